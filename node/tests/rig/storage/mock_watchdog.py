"""A watchdog device on FUSE, with the habits of a Linux driver: mock_watchdog.py DRIVER MOUNT_POINT RECORD

    hpwdt    has a pretimeout of 9 s, which can be switched off
    stuck    has one that cannot
    itco     has none, and refuses a timeout below 3 s
    alarm    only raises an alarm

It appends "armed", "disarmed", "reset" and "panic" to RECORD. While RECORD.stall exists, every look into the folder `bin` hangs.
"""

import ctypes
import errno
import os
import stat
import sys
import threading
import time

from fusepy import FUSE, FuseOSError, Operations

driver, mount_point, record = sys.argv[1:]

# The numbers and flags of linux/watchdog.h.
GET_SUPPORT, SET_OPTIONS, SET_TIMEOUT, GET_TIMEOUT, SET_PRETIMEOUT, GET_PRETIMEOUT = 0, 4, 6, 7, 8, 9
USUAL_OPTIONS, HAS_PRETIMEOUT, ALARM_ONLY = 0x8180, 0x200, 0x400
OPTIONS = USUAL_OPTIONS | {"hpwdt": HAS_PRETIMEOUT, "stuck": HAS_PRETIMEOUT, "itco": 0, "alarm": ALARM_ONLY}[driver]


def note(word):
    with open(record, "a", encoding="ascii") as file:
        file.write(f"{word} ")


class Watchdog(Operations):
    timeout = 30
    pretimeout = 9 if OPTIONS & HAS_PRETIMEOUT else 0
    countdown = None
    expects_close = False

    def restart(self):
        if self.countdown:
            self.countdown.cancel()
        # The hardware counts in ticks of 128 ms, and rounds down.
        seconds = (self.timeout - self.pretimeout) // 0.128 * 0.128
        self.countdown = threading.Timer(seconds, note, ["panic" if self.pretimeout else "reset"])
        self.countdown.start()

    def stop(self):
        if self.countdown:
            self.countdown.cancel()
            self.countdown = None
            note("disarmed")

    def getattr(self, path, fh=None):
        if path.startswith("/bin/") and os.path.exists(f"{record}.stall"):
            note("stalled")
            for _ in range(1200):
                if os.path.exists(f"{record}.stall"):
                    time.sleep(0.1)
        kind = {"/": stat.S_IFDIR, "/bin": stat.S_IFDIR, "/watchdog0": stat.S_IFREG}.get(path)
        if not kind:
            raise FuseOSError(errno.ENOENT)
        return {"st_mode": kind | 0o700, "st_nlink": 1}

    def open(self, path, flags):
        note("armed")
        self.restart()
        return 0

    def write(self, path, data, offset, fh):
        self.expects_close = b"V" in data
        self.restart()
        return len(data)

    def release(self, path, fh):
        if self.expects_close:
            self.stop()

    def ioctl(self, path, command, argument, fh, flags, data):
        number = command & 0xFF
        value = ctypes.c_int.from_address(data)
        if number == GET_SUPPORT:
            value.value = OPTIONS
        elif number == GET_TIMEOUT:
            value.value = self.timeout
        elif number == GET_PRETIMEOUT:
            value.value = self.pretimeout
        elif number == SET_OPTIONS:
            # FUSE does not pass this argument on. Only a stop is ever asked for.
            self.stop()
        elif number == SET_TIMEOUT and value.value >= 3:
            self.timeout = value.value
            self.restart()
        elif number == SET_PRETIMEOUT and driver == "hpwdt":
            self.pretimeout = 9 if value.value else 0
            self.restart()
        else:
            raise FuseOSError(errno.EINVAL)
        return 0


FUSE(Watchdog(), mount_point, foreground=True, direct_io=True)
