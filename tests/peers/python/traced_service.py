"""A receiver of webhooks with the OpenTelemetry SDK. Usage: traced_service.py PORT GATEWAY.

It records as two services: `mailer` exports over gRPC, and `stock-check` over HTTP.
"""

import sys
import urllib.request
from http.server import BaseHTTPRequestHandler, HTTPServer

from opentelemetry import propagate
from opentelemetry.exporter.otlp.proto.grpc import trace_exporter as grpc
from opentelemetry.exporter.otlp.proto.http import trace_exporter as http
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from opentelemetry.trace import SpanKind


def tracer(service, exporter):
    provider = TracerProvider(resource=Resource.create({"service.name": service}))
    provider.add_span_processor(BatchSpanProcessor(exporter))
    return provider.get_tracer("test")


MAILER = tracer("mailer", grpc.OTLPSpanExporter())
STOCK_CHECK = tracer("stock-check", http.OTLPSpanExporter())


def read_products():
    with STOCK_CHECK.start_as_current_span("GET", kind=SpanKind.CLIENT):
        headers = {}
        propagate.inject(headers)
        request = urllib.request.Request(f"http://{sys.argv[2]}/products", headers=headers)
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request).close()


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["content-length"]))
        headers = {name.lower(): value for name, value in self.headers.items()}
        recorded = {f"http.request.header.{name}": [value] for name, value in headers.items()}
        with MAILER.start_as_current_span("POST /hook", propagate.extract(headers), SpanKind.SERVER, recorded):
            database = {"db.system.name": "postgresql", "db.namespace": "mail"}
            MAILER.start_span("SELECT", kind=SpanKind.CLIENT, attributes=database).end()
            read_products()
        self.send_response(204)
        self.end_headers()


server = HTTPServer(("127.0.0.1", int(sys.argv[1])), Handler)
print("listening", flush=True)
server.serve_forever()
