"""A BMC whose watchdog timer counts down: counting_bmc.py RIG HOST_DIRECTORY ADDRESS PORT UUID

pyghmi serves the LAN. QEMU's ipmi-bmc-extern connects to bmc/in-band in the host's directory. Standard input has the user
and the password, one on each line, and its end stops the BMC.
"""

import os
import pathlib
import socket
import struct
import subprocess
import sys
import threading
import time
import uuid

from pyghmi.ipmi import bmc

APP = 0x06
GET_DEVICE_ID, RESET_TIMER, SET_TIMER, GET_TIMER, GET_SYSTEM_GUID = 0x01, 0x22, 0x24, 0x25, 0x37
DONE, TIMER_NOT_SET, UNKNOWN_COMMAND = 0x00, 0x80, 0xC1
RUNNING = 0x40
DEVICE_ID = bytes([0x20, 0, 1, 0, 0x02, 0, 0, 0, 0, 0, 0])

# The framing of OpenIPMI's protocol for virtual machines.
END_OF_MESSAGE, END_OF_COMMAND, ESCAPE, ESCAPE_BIT = 0xA0, 0xA1, 0xAA, 0x10

RIG, HOST, ADDRESS, PORT, SYSTEM_UUID = sys.argv[1:]


class Timer:
    """The watchdog timer of IPMI 2.0, section 27. It takes no action at its timeout."""

    def __init__(self):
        self.settings = None
        self.restarted = None

    def set(self, data):
        self.settings = bytes(data[:6])
        self.restarted = None

    def reset(self):
        if self.settings is None:
            return TIMER_NOT_SET
        self.restarted = time.monotonic()
        return DONE

    def get(self):
        use, actions, interval, _, initial = struct.unpack("<4BH", self.settings or bytes(6))
        restarted = self.restarted
        if restarted is None:
            return struct.pack("<4B2H", use & ~RUNNING, actions, interval, 0, initial, initial)
        left = max(0, initial - int((time.monotonic() - restarted) * 10))
        return struct.pack("<4B2H", use | RUNNING, actions, interval, 0, initial, left)


TIMER = Timer()


def answer(netfn, command, data):
    """Returns the completion code and the data for a request on either channel."""
    if netfn != APP:
        return UNKNOWN_COMMAND, b""
    if command == GET_DEVICE_ID:
        return DONE, DEVICE_ID
    if command == GET_SYSTEM_GUID:
        return DONE, uuid.UUID(SYSTEM_UUID).bytes_le
    if command == GET_TIMER:
        return DONE, TIMER.get()
    if command == RESET_TIMER:
        return TIMER.reset(), b""
    if command == SET_TIMER:
        TIMER.set(data)
        return DONE, b""
    return UNKNOWN_COMMAND, b""


class Lan(bmc.Bmc):
    def get_power_state(self):
        return int(pathlib.Path(HOST, "power").read_text() or 1)

    def power_off(self):
        subprocess.run(["sh", f"{RIG}/chassis.sh", HOST, "set", "power", "0"], check=True)

    def handle_raw_request(self, request, session):
        if request["netfn"] != APP:
            super().handle_raw_request(request, session)
            return
        code, data = answer(APP, request["command"], request["data"])
        session.send_ipmi_response(code=code, data=list(data))


def messages(connection):
    """Yields the requests of the machine, and skips QEMU's own commands."""
    message = bytearray()
    is_escaped = False
    while chunk := connection.recv(256):
        for byte in chunk:
            if byte == END_OF_MESSAGE:
                yield bytes(message)
            if byte in (END_OF_MESSAGE, END_OF_COMMAND):
                message.clear()
            elif byte != ESCAPE:
                message.append(byte & ~ESCAPE_BIT if is_escaped else byte)
            is_escaped = byte == ESCAPE


def frame(message):
    framed = bytearray()
    for byte in message + bytes([-sum(message) % 256]):
        framed += bytes([ESCAPE, byte | ESCAPE_BIT] if byte in (END_OF_MESSAGE, END_OF_COMMAND, ESCAPE) else [byte])
    return framed + bytes([END_OF_MESSAGE])


def serve_in_band(listener):
    connection, _ = listener.accept()
    for sequence, netfn_and_lun, command, *data, _checksum in messages(connection):
        code, reply = answer(netfn_and_lun >> 2, command, data)
        connection.sendall(frame(bytes([sequence, netfn_and_lun | 0x04, command, code]) + reply))


def end_with_input():
    sys.stdin.read()
    os._exit(0)


def main():
    user = sys.stdin.readline().strip()
    password = sys.stdin.readline().strip()
    lan = Lan({user: password}, port=int(PORT), address=ADDRESS)
    listener = socket.socket(socket.AF_UNIX)
    listener.bind(f"{HOST}/bmc/in-band")
    listener.listen()
    threading.Thread(target=serve_in_band, args=(listener,), daemon=True).start()
    threading.Thread(target=end_with_input, daemon=True).start()
    lan.listen()


main()
