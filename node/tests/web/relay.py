"""A mail relay for aiosmtpd, with the habits of real ones."""

import asyncio
from pathlib import Path

from aiosmtpd.handlers import Mailbox


class Relay(Mailbox):
    async def handle_RCPT(self, server, session, envelope, address, options):
        if address.startswith("left@") and Path("left").exists():
            return "550 5.1.1 no such user"
        if Path("no-relay").exists():
            return "550 relay not permitted"
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, server, session, envelope):
        if b"lottery" in envelope.content:
            return "554 5.6.0 message content rejected"
        envelope.content = f"X-Greeting: {session.host_name}\r\n".encode() + envelope.content
        answer = await super().handle_DATA(server, session, envelope)
        if Path("slow").exists():
            await asyncio.sleep(12)
        return answer
