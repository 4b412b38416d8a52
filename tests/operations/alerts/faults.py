#!/usr/bin/env python3
"""Injects faults into a running order chain, and judges the collector's alerts.

Usage: faults.py CATENA_BINARY [--jobs N] [NAME ...]

Without names, all faults in the table FAULTS run (about 20 minutes). The name `healthy` runs
varying load for three times the longest window (11 minutes), and expects no alert.

Each case starts fresh processes in its own network and mount namespace, so it needs Linux, root,
`unshare` and `ip`. Data is in a temporary directory; TMPDIR=/dev/shm keeps a busy disk out of the
results. A case needs half a core; an overloaded machine raises true alerts before the fault.
The table goes to stdout, and each case's incidents and topology go to stderr. The exit
status is 1 unless 90 % raise an alert, 80 % name the right cause first, all gradual faults are
reported before their limit, and healthy load raises nothing.

The faults and their accepted causes (model-labelled) are independent of the detector. It is tuned
to the first set, so only the second set measures it.
"""

import argparse
import base64
import contextlib
import http.server
import json
import math
import os
import queue
import random
import re
import signal
import socket
import sqlite3
import subprocess
import sys
import threading
import time
from collections import Counter, namedtuple
from concurrent.futures import ThreadPoolExecutor

from system import System, request, run_case, spawn

BUCKET = 0.25  # seconds; the next three are numbers of buckets
WARM_UP, PATIENCE, SETTLE = 100, 240, 30
QUOTA = 16_000_000
STORE, PROVIDER, WEBHOOK = 2379, 9001, 9002
PORTS = {"order-1": 7001, "order-2": 7002, "inventory-1": 7003, "inventory-2": 7004,
         "payment-1": 7005, "notification-1": 7006}
PROXY = 100  # the distance from an instance's port to that of its proxy

# `cause` is a pattern for "KIND NAME INSTANCE" of the first cause. A gradual fault has a `limit`:
# the bucket in which it is reached, or REFUSAL for the first write that is refused.
Fault = namedtuple("Fault", "inject cause limit", defaults=[None])
REFUSAL = math.inf
FAULTS = {
    # A slow instance. The ramp passes the objective of 250 ms in bucket 125.
    "order-delay": Fault(lambda c: c.delay("order-2", lambda: 0.4), r"order-2|:7[01]02"),
    "inventory-delay-ramp": Fault(
        lambda c: c.delay("inventory-2", lambda: c.ramp(0.4, 200)), r"inventory-2|:7[01]04", 125),
    "order-pauses": Fault(lambda c: c.pause("order-1", 0.7, 0.3), r"order-1|:7[01]01"),
    "payment-pauses": Fault(lambda c: c.pause("payment-1", 1.5, 0.5), r"catena-payment"),
    # Errors. All webhooks fail from bucket 150 on.
    "provider-errors": Fault(lambda c: c.fail(PROVIDER, lambda: 0.3), rf":{PROVIDER}"),
    "order-insert-errors": Fault(
        lambda c: c.refuse("order", "orders", 10), r"sqlite:order\.db|catena-order"),
    "inventory-killed": Fault(lambda c: c.kill("inventory-1", "inventory-2"), r"catena-inventory"),
    "webhook-errors-ramp": Fault(
        lambda c: c.fail(WEBHOOK, lambda: c.ramp(1, 150)), rf":{WEBHOOK}", 150),
    # A slow database. With the ramp, the mean wait for the lock passes 250 ms in bucket 125.
    "order-db-locks": Fault(lambda c: c.lock("order", lambda: 0.6, 0.2), r"sqlite:order\.db"),
    "payment-db-ramp": Fault(
        lambda c: c.lock("payment", lambda: c.ramp(0.8, 200), 0.05), r"sqlite:payment\.db", 125),
    "queue-db-locks": Fault(lambda c: c.lock("queue", lambda: 1, 0.3), r"^queue|sqlite:queue\.db"),
    "inventory-db-stalls": Fault(
        lambda c: c.lock("inventory", lambda: 2, 3), r"sqlite:inventory\.db"),
    # A growing queue. A message must not wait for 180 buckets (30 minutes).
    "notification-killed": Fault(lambda c: c.kill("notification-1"), r"catena-notification", 180),
    "payment-frozen": Fault(lambda c: c.freeze("payment-1"), r"catena-payment", 180),
    "outbox-grows": Fault(
        lambda c: c.refuse("queue", "catena_queue_messages", 100),
        r"^queue|sqlite:queue\.db", REFUSAL),
    "provider-backlog": Fault(lambda c: c.throttle(PROVIDER, 0.5), rf":{PROVIDER}", 180),
    # A filling store. The function gives the share of the quota that is written until a bucket.
    "store-steady": Fault(lambda c: c.fill(lambda b: b / 200), r"^store", REFUSAL),
    "store-accelerating": Fault(lambda c: c.fill(lambda b: (b / 100) ** 3), r"^store", REFUSAL),
    "store-history-steps": Fault(
        lambda c: c.fill(lambda b: (b // 20 + 1) * 0.12, key=b"one"), r"^store", REFUSAL),
    "store-disk": Fault(lambda c: c.fill_disk(150), r"^(store|disk)", REFUSAL),
    # The second set.
    # A slow instance. The curve passes the objective of 250 ms in bucket 103.
    "inventory-delay": Fault(
        lambda c: c.delay("inventory-1", lambda: 0.7), r"inventory-1|:7[01]03"),
    "order-delay-curve": Fault(
        lambda c: c.delay("order-1", lambda: 0.6 * c.ramp(1, 160) ** 2), r"order-1|:7[01]01", 103),
    "order-jitter": Fault(
        lambda c: c.delay("order-2", lambda: random.choice([0, 0, 0.5, 1])), r"order-2|:7[01]02"),
    "notification-pauses": Fault(
        lambda c: c.pause("notification-1", 2, 1), r"catena-notification"),
    # Errors. Half of the charges fail from bucket 120 on.
    "provider-errors-ramp": Fault(
        lambda c: c.fail(PROVIDER, lambda: c.ramp(0.5, 120)), rf":{PROVIDER}", 120),
    "webhook-flapping": Fault(
        lambda c: c.fail(WEBHOOK, lambda: 0.9 if c.age() % 24 < 8 else 0), rf":{WEBHOOK}"),
    "reservation-errors": Fault(
        lambda c: c.refuse("inventory", "reservations", 25),
        r"sqlite:inventory\.db|catena-inventory"),
    "order-killed": Fault(lambda c: c.kill("order-1", "order-2"), r"catena-order"),
    # A slow database. The mean wait for the lock passes 250 ms in buckets 105 and 140.
    "order-db-ramp": Fault(
        lambda c: c.lock("order", lambda: c.ramp(1, 180), 0.1), r"sqlite:order\.db", 105),
    "inventory-db-ramp": Fault(
        lambda c: c.lock("inventory", lambda: c.ramp(0.9, 180), 0.28),
        r"sqlite:inventory\.db", 140),
    "payment-db-stalls": Fault(lambda c: c.lock("payment", lambda: 3, 2), r"sqlite:payment\.db"),
    "notification-db-locks": Fault(
        lambda c: c.lock("notification", lambda: random.uniform(0.3, 1.5), 0.2),
        r"sqlite:notification\.db"),
    # A growing queue. If 1 of 5 webhooks a second is served, one has waited 180 buckets in 225.
    "payment-killed": Fault(lambda c: c.kill("payment-1"), r"catena-payment", 180),
    "notification-frozen": Fault(
        lambda c: c.freeze("notification-1"), r"catena-notification", 180),
    "queue-stuck": Fault(
        lambda c: c.lock("queue", lambda: 600, 0), r"^queue|sqlite:queue\.db", REFUSAL),
    "webhook-backlog": Fault(lambda c: c.throttle(WEBHOOK, 1), rf":{WEBHOOK}", 225),
    # A filling store.
    "store-slowing": Fault(lambda c: c.fill(lambda b: math.sqrt(b / 180)), r"^store", REFUSAL),
    "store-jump-and-creep": Fault(lambda c: c.fill(lambda b: 0.45 + b / 400), r"^store", REFUSAL),
    "store-history-fast": Fault(
        lambda c: c.fill(lambda b: b / 60, key=b"hot"), r"^store", REFUSAL),
    "store-disk-fast": Fault(lambda c: c.fill_disk(70), r"^(store|disk)", REFUSAL),
}


def database(name):
    return sqlite3.connect(f"{name}.db", isolation_level=None, timeout=30)


def forward(source, target, delay):
    """Copies bytes in order, each chunk `delay()` seconds after it has arrived."""
    chunks = queue.SimpleQueue()

    def send():
        with contextlib.suppress(OSError):
            for due, data in iter(chunks.get, None):
                time.sleep(max(0, due - time.monotonic()))
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)

    target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    spawn(send)
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            chunks.put((time.monotonic() + delay(), data))
    chunks.put(None)


class Outside(http.server.BaseHTTPRequestHandler):
    """The payment provider, and the receiver of webhooks."""

    def do_POST(self):
        self.rfile.read(int(self.headers["content-length"]))
        with self.server.turn:
            time.sleep(self.server.service_time)
        with contextlib.suppress(OSError):
            self.send_response(500 if random.random() < self.server.failing() else 204)
            self.end_headers()

    def log_message(self, *_):
        pass


class Chain(System):
    """A running system in the working directory, with its load and the means to harm it."""

    def __init__(self, binary, bucket):
        super().__init__(binary)
        self.bucket, self.delays, self.outside = bucket, {}, {}
        self.statuses = Counter()
        self.began, self.refused = time.time(), math.inf

    def run_instance(self, name):
        service, port = name.split("-")[0], PORTS[name]
        flags = {"id": name, "database": f"sqlite:{service}.db", "listen": f"127.0.0.1:{port}",
                 "advertise": f"127.0.0.1:{port + PROXY}"}
        if service == "payment":
            flags["provider"] = f"http://127.0.0.1:{PROVIDER}"
        if service == "notification":
            flags["webhooks"] = f"http://127.0.0.1:{WEBHOOK}/orders"
            flags["webhook-secret"] = "whsec_" + base64.b64encode(os.urandom(32)).decode()
        self.run(name, "run", service, "--queue-url=sqlite:queue.db", "--queue-outbox-max=250",
                 *(f"--{service}-{key}={value}" for key, value in flags.items()))

    def proxy(self, name):
        listener = socket.create_server(("127.0.0.1", PORTS[name] + PROXY))
        while True:
            caller, _ = listener.accept()
            try:
                callee = socket.create_connection(("127.0.0.1", PORTS[name]))
            except OSError:
                caller.close()
                continue
            spawn(forward, caller, callee, lambda: 0)
            spawn(forward, callee, caller, lambda: self.delays.get(name, lambda: 0)())

    def start(self):
        http.server.ThreadingHTTPServer.request_queue_size = 128  # or bursts wait for a second
        for port in PROVIDER, WEBHOOK:
            server = http.server.ThreadingHTTPServer(("127.0.0.1", port), Outside)
            server.turn, server.service_time, server.failing = threading.Lock(), 0, lambda: 0
            self.outside[port] = server
            spawn(server.serve_forever)
        self.run("store", "server", "--data-dir=disk/store", f"--quota-backend-bytes={QUOTA}")
        self.run("collector", "run", "collector",
                 f"--collector-resolution={round(self.bucket * 1000)}ms")
        self.run("gateway", "run", "gateway")
        for name in PORTS:
            spawn(self.proxy, name)
            self.run_instance(name)
        time.sleep(3)
        for step in [("PUT", "/admin/products/tea", {"name": "Tea", "price_cents": 1}),
                     ("POST", "/admin/products/tea/stock", {"quantity": 1_000_000}),
                     ("GET", "/orders")]:
            while request(*step) != 200:
                if self.age() * self.bucket > 60:
                    raise TimeoutError(f"the chain did not start: {step}")
                time.sleep(0.5)

    def customer(self, mistakes):
        sku, quantity = "tea", 1
        if random.random() < mistakes:
            sku, quantity = random.choice([("unknown", 1), ("tea", 0)])
        spawn(lambda: self.statuses.update([request("GET", f"/products/{sku}")]))
        order = {"user": f"u{random.randrange(50)}", "items": [{"sku": sku, "quantity": quantity}]}
        status = request("POST", "/orders", order)
        self.statuses[status] += 1
        if status == 503:
            self.note_refusal()

    def load(self, rate, mistakes=0):
        while True:
            if now := rate():
                spawn(self.customer, mistakes)
            time.sleep(random.uniform(0.5, 1.5) / (now or 5))

    def age(self):
        """Buckets since the fault began."""
        return (time.time() - self.began) / self.bucket

    def ramp(self, top, buckets):
        return top * min(1, self.age() / buckets)

    def note_refusal(self):
        self.refused = min(self.refused, self.age())

    def delay(self, name, seconds):
        self.delays[name] = seconds

    def fail(self, port, share):
        self.outside[port].failing = share

    def throttle(self, port, service_time):
        self.outside[port].service_time = service_time

    def kill(self, *names):
        for name in names:
            self.processes[name].kill()

    def freeze(self, name):
        """Stops a process at a moment when it does not hold the lock of the shared queue."""
        with contextlib.closing(database("queue")) as db:
            db.execute("BEGIN IMMEDIATE")
            self.processes[name].send_signal(signal.SIGSTOP)
            time.sleep(0.005)

    def pause(self, name, stopped, running):
        while True:
            self.freeze(name)
            time.sleep(stopped)
            self.processes[name].send_signal(signal.SIGCONT)
            time.sleep(running)

    def lock(self, name, held, free):
        db = database(name)
        while True:
            db.execute("BEGIN IMMEDIATE")
            time.sleep(held())
            db.execute("COMMIT")
            time.sleep(free)

    def refuse(self, name, table, percent):
        database(name).execute(
            f"CREATE TRIGGER fault BEFORE INSERT ON {table} WHEN abs(random() % 100) < {percent} "
            "BEGIN SELECT RAISE(ABORT, 'injected fault'); END")

    def fill(self, share, key=None):
        written, size = 0, 40_000
        while True:
            while written >= share(self.age()) * QUOTA:
                time.sleep(0.05)
            pair = {"key": key or b"fill/%d" % written, "value": os.urandom(size)}
            body = {field: base64.b64encode(data).decode() for field, data in pair.items()}
            if request("POST", "/v3/kv/put", body, STORE) != 200:
                return self.note_refusal()
            written += size

    def fill_disk(self, buckets):
        disk = os.statvfs("disk")
        chunk = bytes(disk.f_bavail * disk.f_frsize // buckets)
        with contextlib.suppress(OSError), open("disk/ballast", "wb", buffering=0) as ballast:
            while ballast.write(chunk) == len(chunk):
                time.sleep(self.bucket)
        self.note_refusal()


def run_fault(chain, fault):
    spawn(chain.load, lambda: 5)
    time.sleep(WARM_UP * BUCKET)
    if chain.incidents():
        return {"problem": "an alert before the fault"}
    chain.began, chain.refused = time.time(), math.inf
    spawn(fault.inject, chain)
    while not chain.incidents() and chain.age() < PATIENCE:
        time.sleep(2)
    if not (incidents := chain.incidents()):
        return {"problem": "no alert"}
    seconds = incidents[0]["opened_ms"] / 1000 - chain.began
    time.sleep(max(0, seconds + (SETTLE - chain.age()) * BUCKET))
    incident = chain.incidents()[0]
    kinds = {a["kind"] for a in incidents[0]["alerts"]}
    first = (incident["causes"] or [{}])[0]
    cause = " ".join(filter(None, map(first.get, ["kind", "name", "instance"])))
    limit = chain.refused if fault.limit == REFUSAL else fault.limit
    return {"kind": ", ".join(sorted(kinds)), "seconds": f"{seconds:.1f}", "cause": cause,
            "right": bool(re.search(fault.cause, cause)),
            "early": limit is not None and seconds / BUCKET < limit}


def run_healthy(chain):
    def rate():
        seconds = chain.age() * chain.bucket
        if seconds % 170 > 145:  # idle
            return 0
        if seconds % 47 > 45:  # a burst
            return 30
        return 6 + 4 * math.sin(seconds / 12)

    chain.began = time.time()
    spawn(chain.load, rate, 0.03)
    for half in range(2):
        time.sleep(3 * 2160 * chain.bucket / 2 + 1)
        if half == 0:
            chain.processes["order-1"].terminate()
            chain.processes["order-1"].wait(60)
            chain.run_instance("order-1")
    return {"incidents": len(chain.incidents()), "statuses": dict(chain.statuses)}


def run_inside(binary, name):
    """Runs one case; the process is already in its namespaces and its directory."""
    os.mkdir("disk")
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=256m", "tmpfs", "disk"], check=True)
    chain = Chain(binary, 0.1 if name == "healthy" else BUCKET)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        chain.start()
        result = run_healthy(chain) if name == "healthy" else run_fault(chain, FAULTS[name])
        print(f"=== {name}: {result}", f"responses: {dict(chain.statuses)}", chain.describe(),
              sep="\n", file=sys.stderr)
        print(json.dumps(result))
    finally:
        chain.stop()


def report(results):
    """Prints the table and the totals, and returns whether the test has passed."""
    healthy = results.pop("healthy", None)
    alerts, right, early = (sum(bool(r.get(key)) for r in results.values())
                            for key in ["kind", "right", "early"])
    gradual = sum(FAULTS[name].limit is not None for name in results)
    if results:
        print("| fault | alert | seconds | first cause | right | before the limit |")
        print("|---|---|--:|---|---|---|")
        for name, result in results.items():
            answers = ["yes" if result.get(key) else "NO" for key in ["right", "early"]]
            cells = [name, result.get("kind") or result["problem"], result.get("seconds", ""),
                     result.get("cause", ""), answers[0], answers[1] if FAULTS[name].limit else ""]
            print("|", " | ".join(cells), "|")
        print(f"\nOf {len(results)} faults, {alerts} raised an alert, and {right} named the right "
              f"cause first. Of {gradual} gradual faults, {early} were reported before the limit.")
    if healthy:
        print(f"\nHealthy load: {healthy}")
    return (alerts >= 0.9 * len(results) and right >= 0.8 * len(results) and early == gradual
            and (not healthy or healthy.get("incidents") == 0))


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("names", nargs="*", metavar="NAME")
    parser.add_argument("--jobs", type=int, default=2)
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    args = parser.parse_intermixed_args()
    names = args.names or list(FAULTS)
    if unknown := set(names) - {*FAULTS, "healthy"}:
        parser.error(f"unknown names: {', '.join(sorted(unknown))}")
    if args.inside:
        return run_inside(args.binary, names[0])
    with ThreadPoolExecutor(args.jobs) as pool:
        results = pool.map(lambda name: run_case(args.binary, name), names)
        return 0 if report(dict(zip(names, results, strict=True))) else 1


if __name__ == "__main__":
    sys.exit(main())
