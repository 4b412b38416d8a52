"""A program of a project. It answers with its version, or with the answer of the service stock."""

import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.request import ProxyHandler, build_opener

VERSION = "one"


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        body = VERSION.encode()
        if self.path == "/stock":
            body = build_opener(ProxyHandler({})).open(os.environ["STOCK_URL"]).read()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


print("pid", os.getpid())
ThreadingHTTPServer((os.environ["HOST"], int(os.environ["PORT"])), Handler).serve_forever()
