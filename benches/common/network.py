#!/usr/bin/env python3
"""A forwarder that delays the traffic to the servers, for NETWORK=delayed of production_shape.sh.

    network.py FIRST_PORT LAST_PORT LIBRARY

Builds LIBRARY, which redirects the connections of a process that preloads it to the forwarder. Needs cc.
"""
import asyncio
import os
import pathlib
import subprocess
import sys

# The forwarder listens this far above each server's port.
OFFSET = 100
REDIRECT = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netinet/in.h>
int connect(int fd, const struct sockaddr *to, socklen_t size) {
  int (*real)(int, const struct sockaddr *, socklen_t) = dlsym(RTLD_NEXT, "connect");
  if (to->sa_family != AF_INET) return real(fd, to, size);
  struct sockaddr_in via = *(struct sockaddr_in *)to;
  int port = ntohs(via.sin_port);
  if (port >= FIRST && port <= LAST) via.sin_port = htons(port + OFFSET);
  return real(fd, (struct sockaddr *)&via, sizeof via);
}"""
DELAY_FILE = pathlib.Path(os.environ["DELAY_FILE"])


def set_delay(seconds_per_round_trip):
    new = DELAY_FILE.with_suffix(".new")
    new.write_text(str(seconds_per_round_trip))
    new.replace(DELAY_FILE)


async def pipe(reader, writer):
    loop, queue = asyncio.get_running_loop(), asyncio.Queue()

    async def send():
        while (item := await queue.get())[1]:
            await asyncio.sleep(max(0, item[0] - loop.time()))
            writer.write(item[1])
        writer.close()

    sender, data = asyncio.create_task(send()), True
    while data:
        try:
            data = await reader.read(1 << 16)
        except OSError:
            data = b""
        queue.put_nowait((loop.time() + float(DELAY_FILE.read_text()) / 2, data))
    await sender


async def accept(reader, writer):
    try:
        upstream = await asyncio.open_connection("127.0.0.1", writer.get_extra_info("sockname")[1] - OFFSET)
    except OSError:
        return writer.close()
    await asyncio.gather(pipe(reader, upstream[1]), pipe(upstream[0], writer))


async def serve(first, last, library):
    for port in range(int(first), int(last) + 1):
        await asyncio.start_server(accept, "127.0.0.1", port + OFFSET)
    ports = [f"-DFIRST={first}", f"-DLAST={last}", f"-DOFFSET={OFFSET}"]
    subprocess.run(["cc", "-shared", "-fPIC", *ports, "-xc", "-", "-o", f"{library}.part"], input=REDIRECT, text=True,
                   check=True)
    os.rename(f"{library}.part", library)  # tells production_shape.sh that the forwarder is ready
    await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(serve(*sys.argv[1:]))
