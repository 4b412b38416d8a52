"""Performs the steps of tests/store/clients/client_program.rs over TLS and with a password, with etcd-sdk-python."""

import sys
import threading
from urllib.parse import urlparse

import pyetcd

LEASE_TTL_SECONDS = 3


def show(line):
    # One write, because two threads print.
    print(line + "\n", end="", flush=True)


def keep_alive(lease, stopped):
    while not stopped.wait(LEASE_TTL_SECONDS / 6):
        if lease.refresh()[0].TTL > 0:
            show("renewed")


def watch(client):
    """Prints events until the key is deleted."""
    events, cancel = client.watch("c/watched")
    show("watching")
    for event in events:
        if isinstance(event, pyetcd.events.DeleteEvent):
            show("event delete")
            break
        show("event put " + event.value.decode())
    cancel()


def main(endpoint, authority, user, password):
    url = urlparse(endpoint)
    with pyetcd.client(url.hostname, url.port, ca_cert=authority, user=user, password=password) as client:
        client.put("c/key", "one")
        show("put")
        show("get " + client.get("c/key")[0].decode())

        txn = client.transactions
        for _ in range(2):
            succeeded, answers = client.transaction(
                compare=[txn.value("c/key") == "one"],
                success=[txn.put("c/key", "two")],
                failure=[txn.get("c/key")],
            )
            show("txn then" if succeeded else "txn else " + answers[0][0][0].decode())

        lease = client.lease(LEASE_TTL_SECONDS)
        client.put("c/leased", "", lease=lease)
        stopped = threading.Event()
        renewing = threading.Thread(target=keep_alive, args=(lease, stopped), daemon=True)
        renewing.start()
        show("lease")

        watch(client)
        stopped.set()
        renewing.join()
        lease.revoke()
        show("done")


main(*sys.argv[1:])
