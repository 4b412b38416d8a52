#!/usr/bin/env python3
"""Injects a list of faults into services with stock OpenTelemetry agents, and judges the alerts.

    load ──► gateway ──► shop (Go) ──► stock (Java) ──► price (Python)

Each service runs behind `catena register`, and no OTEL_* variable is set by hand. Catena has its
default settings, except for buckets of 1 s. agents/faults.txt is a list, and explains the format.

Each fault gets fresh processes in their own network namespace, and takes about 3 minutes at a
quarter of a core. It needs Linux, root, `unshare`, `ip`, Go, Java 25 and Maven. The table goes to
stdout, and the incidents and the topology to stderr. The exit status is 1 unless 95 % of the faults
raise an alert, 90 % name the right cause first, and none opens several incidents. An overloaded
machine raises true alerts before the fault.
"""

import argparse
import contextlib
import json
import os
import random
import signal
import subprocess
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from system import Json, System, request, run_case, spawn

SOURCES = Path(__file__).resolve().parent / "agents"
PROGRAMS = Path(os.environ.get("CARGO_TARGET_DIR", SOURCES.parents[3] / "target")).resolve() / "peers/agents"
JAVA_AGENT = "io.opentelemetry.javaagent:opentelemetry-javaagent:2.34.0"

PORTS = {"shop": 7010, "stock": 7020, "price": 7030}  # an instance adds its number
UNSAMPLED = f"00-{1:032x}-{1:016x}-00"
RATE = 20  # requests per second
WARM_UP, PATIENCE, SETTLE = 90, 90, 30  # seconds: before the fault, until an alert, after it
# The highest strength of each kind; 0 if it has none.
KINDS = {"kill": 0, "vanish": 0, "freeze": 0, "crash-loop": 60, "pauses": 60, "errors": 1, "latency": 60}


class Fault(NamedTuple):
    service: str
    kind: str
    harmed: int
    running: int
    strength: float

    @classmethod
    def parse(cls, line: str) -> "Fault":
        words = line.split()
        if len(words) < 3 or words[0] not in PORTS or words[1] not in KINDS:
            raise ValueError(f"expected one of {list(PORTS)}, one of {list(KINDS)}, and instances")
        harmed, _, running = words[2].partition("/")
        if not (harmed.isdigit() and running.isdigit() and 1 <= int(harmed) <= int(running) <= 9):
            raise ValueError("expected the harmed and the running instances, such as 1/2")
        highest = KINDS[words[1]]
        if len(words) != (4 if highest else 3) or (highest and not 0 < float(words[3]) <= highest):
            raise ValueError(f"expected a strength up to {highest}" if highest else "expected no strength")
        return cls(words[0], words[1], int(harmed), int(running), float(words[3]) if highest else 0)

    def is_named_by(self, cause: Json) -> bool:
        """If the service has healthy instances too, the cause must name the only harmed one."""
        is_one = self.harmed == 1 < self.running
        return cause.get("name") == self.service and (
            not is_one or cause.get("instance") == f"{self.service}-1")


def build() -> None:
    """Compiles the services, and downloads their pinned packages."""
    def run(*command: object) -> None:
        subprocess.run(list(map(str, command)), stdout=sys.stderr, check=True)

    PROGRAMS.mkdir(parents=True, exist_ok=True)
    run("go", "-C", SOURCES / "shop", "build", "-buildvcs=false", "-o", PROGRAMS / "shop")
    run("javac", "-Xlint:all", "-Werror", "-d", PROGRAMS, SOURCES / "Stock.java")
    run("mvn", "--batch-mode", "--quiet", "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy",
        f"-Dartifact={JAVA_AGENT}", f"-DoutputDirectory={PROGRAMS}", "-Dmdep.stripVersion")
    if not (PROGRAMS / "python").exists():
        run(sys.executable, "-m", "venv", PROGRAMS / "python")
    run(PROGRAMS / "python/bin/pip", "install", "--quiet", "--disable-pip-version-check",
        "--requirement", SOURCES / "requirements.txt")


class Chain(System):
    """The running services, with their load and the means to harm them."""

    def __init__(self, binary: str, fault: Fault, through_gateway: bool) -> None:
        super().__init__(binary)
        self.fault, self.through_gateway = fault, through_gateway
        self.statuses: Counter[int] = Counter()
        self.starting = threading.Lock()

    def numbers(self, service: str) -> range:
        return range(1, 1 + (self.fault.running if service == self.fault.service else 1))

    def urls(self, service: str) -> list[str]:
        ports = [8080] if self.through_gateway else [PORTS[service] + n for n in self.numbers(service)]
        return [f"http://127.0.0.1:{port}/{service}" for port in ports]

    def run_instance(self, service: str, number: int) -> None:
        name, port = f"{service}-{number}", str(PORTS[service] + number)
        self.set_fault(name, 0, 0)
        own = [port, f"{name}.fault"]
        command = {
            "shop": [f"{PROGRAMS}/shop", *own, *self.urls("stock")],
            "stock": ["java", f"-javaagent:{PROGRAMS}/opentelemetry-javaagent.jar", "-Xmx128m",
                      "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", str(PROGRAMS), "Stock",
                      *own, *self.urls("price")],
            "price": [f"{PROGRAMS}/python/bin/opentelemetry-instrument", f"{PROGRAMS}/python/bin/python",
                      f"{SOURCES}/price.py", *own],
        }[service]
        self.run(name, "register", service, f"--id={name}", f"--url=http://127.0.0.1:{port}",
                 "--health=/healthz", "--", "sh", "-c", f'echo $$ >{name}.pid; exec "$@"', "sh", *command)

    def start(self) -> None:
        self.run("store", "server", "--data-dir=store")
        self.run("gateway", "run", "gateway")
        for service in PORTS:
            for number in self.numbers(service):
                self.run_instance(service, number)
        routes = [{"path": f"/{service}", "service": service} for service in PORTS]
        Path("routes.json").write_text(json.dumps({"gateway": {"routes": routes}}))
        deadline, successes = time.time() + 180, 0
        # The first requests of a runtime are slow, so they have no spans, and the collector starts later.
        while successes < 50:
            if time.time() > deadline:
                logs = [f"--- {log}\n{log.read_text()[-1000:]}" for log in Path().glob("*.log")]
                raise TimeoutError("\n".join(["the chain did not start", *logs]))
            status = request("GET", "/shop", traceparent=UNSAMPLED)
            successes = successes + 1 if status == 200 else 0
            if status == 404:
                self.ctl("config", "put", "gateway", "routes.json", "routes.json")
            time.sleep(0.02 if successes else 1)
        self.run("collector", "run", "collector", "--collector-resolution=1s")

    def load(self) -> None:
        while True:
            spawn(lambda: self.statuses.update([request("GET", "/shop")]))
            time.sleep(random.uniform(0.5, 1.5) / RATE)

    def set_fault(self, name: str, failing: float, seconds: float) -> None:
        Path(f"{name}.new").write_text(f"{failing} {seconds}")
        os.replace(f"{name}.new", f"{name}.fault")

    def send(self, name: str, number: signal.Signals) -> None:
        """Sends a signal to the program of an instance, unless it has ended."""
        if self.processes[name].poll() is None:
            with contextlib.suppress(OSError, ValueError):
                os.kill(int(Path(f"{name}.pid").read_text()), number)

    def inject(self, number: int) -> None:
        service, kind, _, _, strength = self.fault
        name = f"{service}-{number}"
        match kind:
            case "errors":
                self.set_fault(name, strength, 0)
            case "latency":
                self.set_fault(name, 0, strength)
            case "freeze":
                self.send(name, signal.SIGSTOP)
            case "kill":
                self.send(name, signal.SIGKILL)
            case "vanish":
                self.processes[name].send_signal(signal.SIGSTOP)
                self.send(name, signal.SIGKILL)
                self.processes[name].kill()
        while kind == "pauses":
            self.send(name, signal.SIGSTOP)
            time.sleep(strength)
            self.send(name, signal.SIGCONT)
            time.sleep(strength)
        while kind == "crash-loop":
            self.send(name, signal.SIGKILL)
            self.processes[name].wait()
            time.sleep(strength)
            with self.starting:
                self.run_instance(service, number)
            time.sleep(strength)

    def stop(self) -> None:
        self.starting.acquire()  # a crash loop starts nothing more
        for name in self.processes:
            self.send(name, signal.SIGKILL)
        super().stop()


def run_fault(chain: Chain) -> Json:
    chain.start()
    spawn(chain.load)
    time.sleep(WARM_UP)
    if chain.incidents():
        return {"problem": "an alert before the fault"}
    began = time.time()
    for number in range(1, 1 + chain.fault.harmed):
        spawn(chain.inject, number)
    while not chain.incidents():
        if time.time() - began > PATIENCE:
            return {"problem": "no alert"}
        time.sleep(3)
    time.sleep(SETTLE)
    incidents = chain.incidents()
    cause = (incidents[0]["causes"] or [{}])[0]
    return {"seconds": f"{incidents[0]['opened_ms'] / 1000 - began:.0f}", "incidents": len(incidents),
            "cause": " ".join(filter(None, map(cause.get, ["kind", "name", "instance"]))),
            "right": chain.fault.is_named_by(cause)}


def run_inside(binary: str, line: str, through_gateway: bool) -> None:
    """Runs one fault; the process is already in its namespaces and its directory."""
    for name in [name for name in os.environ if name.startswith(("OTEL_", "CATENA_"))]:
        del os.environ[name]
    chain = Chain(binary, Fault.parse(line), through_gateway)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        result = run_fault(chain)
        print(f"=== {line}: {result}", f"responses: {dict(chain.statuses)}", chain.describe(),
              sep="\n", file=sys.stderr)
        print(json.dumps(result))
    finally:
        chain.stop()


def report(lines: list[str], results: list[Json]) -> bool:
    """Prints the table and the totals, and returns whether the run has passed."""
    print("| fault | alert after seconds | incidents | first cause | right |")
    print("|---|--:|--:|---|---|")
    for line, result in zip(lines, results, strict=True):
        cells = [line, result.get("problem") or result["seconds"], result.get("incidents", 0),
                 result.get("cause", ""), "yes" if result.get("right") else "NO"]
        print("|", " | ".join(map(str, cells)), "|")
    alerts, right = (sum(bool(r.get(key)) for r in results) for key in ["incidents", "right"])
    several = sum(r.get("incidents", 0) > 1 for r in results)
    print(f"\nOf {len(lines)} faults, {alerts} raised an alert, {right} named the right cause first, "
          f"and {several} opened more than one incident.")
    return alerts >= 0.95 * len(lines) and right >= 0.9 * len(lines) and not several


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("binary", type=os.path.abspath, help="the program catena")
    parser.add_argument("faults", nargs="?", default=str(SOURCES / "faults.txt"), help="the list")
    parser.add_argument("--jobs", type=int, default=2, help="faults at the same time")
    parser.add_argument("--through-gateway", action="store_true",
                        help="services call each other through the gateway, not at their addresses")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    args = parser.parse_intermixed_args()
    if args.inside:
        run_inside(args.binary, args.faults, args.through_gateway)
        return 0
    lines = [" ".join(line.partition("#")[0].split()) for line in Path(args.faults).read_text().splitlines()]
    lines = list(filter(None, lines))
    for line in lines:
        try:
            Fault.parse(line)
        except ValueError as error:
            parser.error(f"invalid fault {line!r}: {error}")
    if not lines:
        parser.error(f"{args.faults} has no faults")
    build()
    flags = ["--through-gateway"] * args.through_gateway
    with ThreadPoolExecutor(args.jobs) as pool:
        results = list(pool.map(lambda line: run_case(args.binary, line, *flags), lines))
    return 0 if report(lines, results) else 1


if __name__ == "__main__":
    sys.exit(main())
