"""What the fault runs share: the processes of a case, and its own network namespace."""

import contextlib
import http.client
import json
import os
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable
from typing import Any

GATEWAY = 8080
Json = dict[str, Any]


def spawn(function: Callable[..., object], *args: object) -> None:
    threading.Thread(target=function, args=args, daemon=True).start()


def request(method: str, path: str, body: Json | None = None, port: int = GATEWAY, **headers: str) -> int:
    """Returns the status, or 0 if there is no response."""
    headers |= {"content-type": "application/json", "idempotency-key": os.urandom(8).hex()}
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=15)) as client:
        try:
            client.request(method, path, json.dumps(body) if body else None, headers)
            response = client.getresponse()
            response.read()
        except (OSError, http.client.HTTPException):
            return 0
        return response.status


class System:
    """Processes of Catena in the working directory."""

    def __init__(self, binary: str) -> None:
        self.binary = binary
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)

    def run(self, name: str, *args: str) -> None:
        """Starts a process in its own session, since Linux shares the CPU between sessions."""
        with open(f"{name}.log", "a") as log:
            self.processes[name] = subprocess.Popen(
                [self.binary, *args], stdout=log, stderr=log, start_new_session=True)

    def ctl(self, *args: str) -> str:
        command = [self.binary, "ctl", *args]
        return subprocess.run(command, capture_output=True, text=True, check=False).stdout

    def incidents(self) -> list[Json]:
        return sorted(json.loads(self.ctl("alerts", "--json")), key=lambda i: i["id"])

    def describe(self) -> str:
        """The incidents and the topology, for people."""
        shown = [self.ctl("alerts", "show", str(i["id"])) for i in self.incidents()]
        return "\n".join([*shown, self.ctl("topology", "--since", "12s")])

    def stop(self) -> None:
        for process in self.processes.values():
            process.kill()
            process.wait()


def run_case(*args: str) -> Json:
    """Runs this script with `--inside`, in new namespaces and a new directory. It prints JSON."""
    command = ["unshare", "-n", "-m", sys.executable, os.path.abspath(sys.argv[0]), *args]
    with tempfile.TemporaryDirectory(prefix="catena-faults-") as directory:
        done = subprocess.run([*command, "--inside"], cwd=directory, capture_output=True,
                              text=True, check=False, start_new_session=True)
    print(done.stderr, file=sys.stderr, flush=True)
    result: Json = json.loads(done.stdout) if done.stdout else {"problem": "the case did not run"}
    return result
