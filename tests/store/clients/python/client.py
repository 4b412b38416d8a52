"""Performs the steps of tests/store/clients/client_program.rs with aetcd, and prints one line for each."""

import asyncio
import sys
from urllib.parse import urlparse

import aetcd

LEASE_TTL_SECONDS = 3


def show(line):
    print(line, flush=True)


def connect():
    url = urlparse(sys.argv[1])
    return aetcd.Client(host=url.hostname, port=url.port)


async def keep_alive(lease):
    """Renews the lease periodically: aetcd renews once per call and does not retry after an outage."""
    while True:
        try:
            await lease.refresh()
            show("renewed")
        except aetcd.ClientError:
            pass
        await asyncio.sleep(LEASE_TTL_SECONDS / 6)


async def watch(revision):
    """Prints events until the key is deleted. When the connection breaks, aetcd ends all watches of the client,
    so a new client continues after the last event."""
    created = False
    while True:
        try:
            async with connect() as client:
                events = await client.watch(b"c/watched", start_revision=revision)
                if not created:
                    show("watching")
                    created = True
                async for event in events:
                    if event.kind == aetcd.EventKind.DELETE:
                        show("event delete")
                        return
                    show("event put " + event.kv.value.decode())
                    revision = event.kv.mod_revision + 1
        except aetcd.ClientError:
            await asyncio.sleep(0.1)


async def main():
    async with connect() as client:
        await client.put(b"c/key", b"one")
        show("put")
        got = await client.get(b"c/key")
        show("get " + got.value.decode())

        txn = client.transactions
        for _ in range(2):
            succeeded, answers = await client.transaction(
                compare=[txn.value(b"c/key") == b"one"],
                success=[txn.put(b"c/key", b"two")],
                failure=[txn.get(b"c/key")],
            )
            show("txn then" if succeeded else "txn else " + answers[0][0][0].decode())

        lease = await client.lease(LEASE_TTL_SECONDS)
        await client.put(b"c/leased", b"", lease=lease)
        renewing = asyncio.create_task(keep_alive(lease))
        show("lease")

        await watch(got.header.revision + 1)
        renewing.cancel()
        await lease.revoke()
        show("done")


asyncio.run(main())
