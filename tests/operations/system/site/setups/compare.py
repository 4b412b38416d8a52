"""Compare set-ups of nginx and Caddy with their Catena routes: python3 compare.py PATH_OF_CATENA

Each folder has nginx.conf (the content of `http`) or a Caddyfile, routes.yaml and requests.txt.
In these, @PORT@ is the original's port, @WWW@ the folder of FILES, and @APP@ and @EVENTS@ are upstreams.
A request is `METHOD HOST/PATH STATUS [NAME=VALUE ...]`, with the status that the original must return.
The pairs are headers, except `body` (a size) and `from` (the client's address). The value @ETAG@ is the
server's own ETag. Comments that begin with "Left out" mark the known differences.

The test compares the status, the decoded body, HEADERS, the headers that the original sets, and the
request that the upstream received. Only these differences are normalised:

- The body and media type of a server's own errors and redirects: clients act on the status.
- The media type of a 204, which only Catena sends: the response has no content.
- Cache-Control: private on a 401, which only Catena sends: no shared cache may store a refusal.
- ETag values: they are opaque, so each server revalidates its own.
- Relative and absolute Location on the same host: both resolve to one URL. nginx omits its test port.
- Parameters of Content-Type: only the media type is compared.
- application/javascript and text/javascript: RFC 9239 makes them equivalent.
- Connection and Content-Length at the upstream: they are framing, and the body is compared.
- TRACE_HEADERS at the upstream: Catena is a span of the trace.
- X-Forwarded-* headers that only Catena sends: an application behind the original does not rely on them.
"""

import gzip
import hashlib
import http.client
import json
import os
import re
import shlex
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import ExitStack, closing, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import urljoin

TIMEOUT = 60
HEADERS = ["location", "content-type", "content-encoding", "content-range", "cache-control", "set-cookie"]
TRACE_HEADERS = {"traceparent", "tracestate", "b3", "sw8", "x-b3-sampled", "x-b3-spanid", "x-b3-traceid"}
FILES = [
    "index.html", "sw.js", "guide/index.html", "help/index.html", "help/keys/index.html", "packs/app.css",
    "packs/large.js", "system/large.mp4", "system/avatar.png", "uploads/data sheet.pdf", "uploads/parts.csv",
    "build/app.css", "build/app.0123456789ab.css", "build/large.js", "build/font.woff2", "build/logo.svg",
    "build/guide/index.html",
]
NGINX_MAIN = """daemon off; master_process off; pid nginx.pid; events {}
http {
    access_log off; port_in_redirect off; include /etc/nginx/mime.types;
    client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
    include nginx.conf;
}"""


class Echo(BaseHTTPRequestHandler):
    """Reports the request in the header X-Echo, which also works for HEAD."""

    def respond(self):
        length = int(self.headers.get("content-length", 0))
        content = self.rfile.read(length)
        if len(content) < length:
            return
        echo = {name.lower(): self.headers.get_all(name) for name in self.headers}
        echo.update(port=self.server.server_port, method=self.command, target=self.path, body=digest(content))
        body = json.dumps([self.path] * 500).encode()
        if self.path.endswith("/logout"):
            self.send_response(302)
            self.send_header("Location", "/login")
            self.send_header("Set-Cookie", "user=; Path=/")
        elif self.path == "/verify":
            user = self.headers.get("authorization")
            self.send_response(200 if user or "public" in self.headers["x-original-uri"] else 401)
            if user:
                self.send_header("X-User", user)
        else:
            self.send_response(404 if "missing" in self.path else 200)
        self.send_header("X-Echo", json.dumps(echo))
        self.send_header("Content-Type", "application/json")
        if "unsized" not in self.path:
            self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    do_GET = do_HEAD = do_POST = do_PUT = do_DELETE = do_OPTIONS = respond

    def log_message(self, *_):
        pass


def digest(body):
    return f"{len(body)} bytes, SHA-256 {hashlib.sha256(body).hexdigest()[:16]}"


def start_upstream():
    server = ThreadingHTTPServer(("127.0.0.1", 0), Echo)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"127.0.0.1:{server.server_port}"


def start(stack, command, log, ready):
    """Start a process that ends with `stack`, and return the first true result of `ready`."""
    folders = dict.fromkeys(["TMPDIR", "XDG_CONFIG_HOME", "XDG_DATA_HOME"], str(log.parent))
    env = {"PATH": os.environ["PATH"] + ":/usr/sbin", **folders}
    with log.open("w") as output:
        process = subprocess.Popen(command, cwd=log.parent, env=env, stdout=output, stderr=output)
    stack.callback(process.wait)
    stack.callback(process.kill)
    return wait_until(ready, lambda: f"{command[0]} did not start:\n{log.read_text()}", process)


def wait_until(ready, message, process=None):
    deadline = time.monotonic() + TIMEOUT
    while time.monotonic() < deadline and (process is None or process.poll() is None):
        with suppress(ConnectionError):
            if result := ready():
                return result
        time.sleep(0.05)
    sys.exit(message())


def start_original(stack, config, port):
    command = ["caddy", "run", "--config", config]
    if config.name == "nginx.conf":
        config.with_name("main.conf").write_text(NGINX_MAIN)
        command = ["nginx", "-e", "stderr", "-p", config.parent, "-c", "main.conf"]
    start(stack, command, config.with_name("original.log"), lambda: send(port, "GET", "localhost/", {}))


def start_catena(stack, catena, work, www):
    command = [catena, "dev", "--gateway-built-in", "none", "--insecure", "--gateway-folders", www]
    command += [f"--{name}-port=0" for name in ["client", "peer", "http", "collector", "console"]]
    command += ["--trusted-proxies", "none"]
    log = work / "catena.log"
    addresses = re.compile(r"\nstore +(\S+).*\ngateway +http://127.0.0.1:(\d+) ", re.DOTALL)
    store, port = start(stack, command, log, lambda: addresses.search(log.read_text())).groups()
    put = [catena, "ctl", "--endpoints", store, "config", "put", "gateway", "routes.yaml", work / "routes.yaml"]
    subprocess.run(put, check=True, stdout=subprocess.DEVNULL, timeout=TIMEOUT)
    wait_until(lambda: send(port, "GET", "example.test/", {})[0].status == 200, lambda: "the routes were not applied")
    return port


def send(port, method, url, options):
    host, path = url.split("/", 1)
    headers = {"Host": host, "User-Agent": "compare", "Accept-Language": "en", **options}
    body = b"x" * int(headers.pop("body", 0)) or None
    source = (headers.pop("from", "127.0.0.1"), 0)
    for name, value in headers.items():
        if value == "@ETAG@":
            others = {key: text for key, text in options.items() if key != name}
            headers[name] = send(port, "GET", url, others)[0].getheader("etag", "none")
    with closing(http.client.HTTPConnection("127.0.0.1", port, TIMEOUT, source)) as connection:
        # A server can refuse a large body before the client has sent all of it.
        with suppress(BrokenPipeError, ConnectionResetError):
            connection.request(method, "/" + path, body, headers)
        response = connection.getresponse()
        return response, response.read()


def observe(port, method, url, options, headers):
    """Send a request, and return the normalised fields to compare."""
    response, body = send(port, method, url, options)
    fields = {name: response.getheader(name) for name in headers}
    if body and fields["content-encoding"] == "gzip":
        body = gzip.decompress(body)
    fields.update(status=response.status, body=digest(body))
    if method == "HEAD" and response.status == 200:
        fields["content-length"] = response.getheader("content-length")
    if fields["location"]:
        fields["location"] = urljoin("http://" + url, fields["location"])
    media_type = response.getheader("content-type", "").split(";")[0]
    fields["content-type"] = media_type.replace("application/javascript", "text/javascript")
    if response.status == 204:
        del fields["content-type"]
    if response.status == 401 and fields.get("cache-control") == "private":
        fields["cache-control"] = None
    echo = json.loads(response.getheader("x-echo", "{}"))
    if response.status >= 300 and response.status != 304 and not echo:
        del fields["body"], fields["content-type"]
    for name in echo.keys() - {"connection", "content-length"} - TRACE_HEADERS:
        fields[f"upstream {name}"] = echo[name]
    return fields


def differences(request, original, gateway, headers):
    method, url, status, *pairs = shlex.split(request)
    options = dict(pair.split("=", 1) for pair in pairs)
    expected = observe(original, method, url, options, headers)
    actual = observe(gateway, method, url, options, headers)
    if expected["status"] != int(status):
        yield f"the original returned {expected['status']}"
    for name in sorted(expected.keys() | actual.keys()):
        if name.startswith("upstream x-forwarded-") and name not in expected:
            continue
        if expected.get(name) != actual.get(name):
            yield f"{name}: original {expected.get(name)!r}, Catena {actual.get(name)!r}"


def compare(stack, setup, catena, upstreams):
    """Print the differences of one set-up, and return the number of requests that differ."""
    work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    for name in FILES:
        file = work / "www" / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text("".join(f"{name} {line}\n" for line in range(20_000 if "large" in name else 200)))
    # On Linux, a bound socket keeps the port from other tests, while the original can still listen on it.
    reserved = stack.enter_context(socket.socket())
    reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reserved.bind(("127.0.0.1", 0))
    original = reserved.getsockname()[1]
    values = {"PORT": str(original), "WWW": str(work / "www"), **upstreams}
    config = work / ("nginx.conf" if (setup / "nginx.conf").exists() else "Caddyfile")
    for name in [config.name, "routes.yaml"]:
        (work / name).write_text(re.sub(r"@([A-Z]+)@", lambda match: values[match[1]], (setup / name).read_text()))
    start_original(stack, config, original)
    gateway = start_catena(stack, catena, work, values["WWW"])

    headers = HEADERS + re.findall(r"\s(?:add_)?header ([\w-]+)", config.read_text().lower())
    requests = [line for line in (setup / "requests.txt").read_text().splitlines() if line and line[0] != "#"]
    failures = 0
    for request in requests:
        if found := list(differences(request, original, gateway, headers)):
            print(f"{setup.name}: {request}", *found, sep="\n    ")
            failures += 1
    print(f"{setup.name}: {len(requests)} requests, {failures} differ")
    return failures


def main():
    if len(sys.argv) != 2:
        sys.exit("usage: python3 compare.py PATH_OF_CATENA")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    upstreams = {"APP": start_upstream(), "EVENTS": start_upstream()}
    failures = 0
    for routes in sorted(Path(__file__).parent.glob("*/routes.yaml")):
        with ExitStack() as stack:
            failures += compare(stack, routes.parent, Path(sys.argv[1]).resolve(), upstreams)
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()
