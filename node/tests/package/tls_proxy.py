"""Puts TLS in front of a plain service, as a cloud's load balancer does: tls_proxy.py ADDRESS PORT BACKEND_PORT CERTIFICATE KEY"""

import asyncio
import ssl
import sys

ADDRESS, PORT, BACKEND_PORT, CERTIFICATE, KEY = sys.argv[1:]


async def copy(reader, writer):
    while data := await reader.read(65536):
        writer.write(data)
        await writer.drain()
    writer.close()


async def forward(client_reader, client_writer):
    reader, writer = await asyncio.open_connection(ADDRESS, BACKEND_PORT)
    await asyncio.gather(copy(client_reader, writer), copy(reader, client_writer), return_exceptions=True)


async def main():
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(CERTIFICATE, KEY)
    server = await asyncio.start_server(forward, ADDRESS, PORT, ssl=context)
    await server.serve_forever()


asyncio.run(main())
