"""A service with event streams. Usage: streams.py PORT.

Each stream has one event, and ends when a line arrives on stdin. At SIGTERM, the service closes its port,
and exits after its last stream.
"""

import asyncio
import resource
import signal
import sys

HEAD = b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-type: text/event-stream\r\n\r\n"


async def main(port):
    loop = asyncio.get_running_loop()
    may_finish, is_stopped = asyncio.Event(), asyncio.Event()

    async def serve(reader, writer):
        try:
            head = await reader.readuntil(b"\r\n\r\n")
            writer.write(HEAD + b"data: port %d\n\n" % port)
            if b"/events" in head:
                await may_finish.wait()
                writer.write(b"data: done\n\n")
        except asyncio.IncompleteReadError:
            pass  # A health check only connects.
        writer.close()

    def read_input():
        loop.remove_reader(sys.stdin)
        may_finish.set()

    loop.add_reader(sys.stdin, read_input)
    loop.add_signal_handler(signal.SIGTERM, is_stopped.set)
    server = await asyncio.start_server(serve, "127.0.0.1", port, backlog=1000)
    await is_stopped.wait()
    server.close()
    await server.wait_closed()


_, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
asyncio.run(main(int(sys.argv[1])))
