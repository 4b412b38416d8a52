"""An HTTP service that knows nothing about the mesh. Usage: mesh_service.py PORT.

/call/PATH calls the service `greeter`. /slow never answers in time. /fail/KEY/N fails N times
for each key. Any other path answers with the caller that Envoy reports.
"""

import json
import os
import sys
import time
import urllib.error
import urllib.request
from collections import Counter
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

REQUESTS = Counter()
DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def answer(self):
        self.rfile.read(int(self.headers.get("content-length", 0)))
        status, body = self.result()
        self.send_response(status)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_POST = do_DELETE = do_QUERY = answer

    def result(self):
        if self.path.startswith("/call/"):
            url = os.environ["MESH_GREETER_URL"] + self.path.removeprefix("/call")
            try:
                with DIRECT.open(url) as response:
                    return response.status, response.read()
            except urllib.error.HTTPError as error:
                return error.code, error.read()
        if self.path == "/slow":
            time.sleep(600)
        if self.path.startswith("/fail/"):
            REQUESTS[self.path] += 1
            if REQUESTS[self.path] <= int(self.path.rsplit("/", 1)[1]):
                return 503, b"not now"
        if any("_" in name for name in self.headers):
            return 400, b"WSGI would read this header as another one"
        identity = self.headers.get("x-forwarded-client-cert", "").split("URI=")[-1]
        return 200, json.dumps(f"shop for {identity}").encode()

    def log_message(self, *_):
        pass


ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
