"""A Django site, and real clients for it. Usage: counterparts.py serve ADDRESS, or check PROXY...

The site returns notes, keeps objects as S3 does, and streams completions as OpenAI's API does.
"""

import http.client
import io
import json
import queue
import sys

import boto3
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse, StreamingHttpResponse
from django.urls import path
from gunicorn.app.base import BaseApplication

KEY, SECRET, REGION = "key", "secret", "us-east-1"
WORDS = ["one ", "two ", "three"]

objects = {}
# The site sends the next word only when the client has confirmed the previous one.
confirmations = queue.Queue()


def is_signed(request):
    """Whether the request is still the one that boto3 has signed."""
    fields = dict(field.split("=") for field in request.headers["authorization"].replace(",", "").split()[1:])
    headers = {name: request.headers[name] for name in fields["SignedHeaders"].split(";")}
    signed = AWSRequest(request.method, "http://site" + request.META["RAW_URI"], headers)
    signed.context["timestamp"] = headers["x-amz-date"]
    signer = S3SigV4Auth(Credentials(KEY, SECRET), "s3", REGION)
    text = signer.string_to_sign(signed, signer.canonical_request(signed))
    return signer.signature(text, signed) == fields["Signature"]


def stored_object(request, key):
    if not is_signed(request):
        return HttpResponse(status=403)
    if request.method == "PUT":
        objects[key] = request.body
        return HttpResponse()
    headers = {"content-length": len(objects[key]), "etag": '"1"'}
    return HttpResponse(objects[key], content_type="application/json", headers=headers)


def completions(_request):
    def events():
        for word in WORDS:
            yield f"data: {json.dumps({'choices': [{'index': 0, 'delta': {'content': word}}]})}\n\n"
            confirmations.get(timeout=60)
        yield "data: [DONE]\n\n"

    return StreamingHttpResponse(events(), content_type="text/event-stream", headers={"x-accel-buffering": "no"})


def confirm(_request):
    confirmations.put(True)
    return HttpResponse()


urlpatterns = [
    path("note", lambda request: HttpResponse(request.body)),
    path("confirm", confirm),
    path("v1/chat/completions", completions),
    path("bucket/<path:key>", stored_object),
]


class Site(BaseApplication):
    def load_config(self):
        self.cfg.set("bind", sys.argv[2])
        self.cfg.set("threads", 4)

    def load(self):
        settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], SECRET_KEY="test")
        return get_wsgi_application()


def send(proxy, method, target, body=None, headers=None):
    connection = http.client.HTTPConnection(proxy, timeout=60)
    connection.request(method, target, body, headers or {})
    return connection.getresponse().read()


def check_django(proxy):
    for parts in [[b"hel", b"lo"], [b"x" * 50_000] * 3]:
        for headers in [{}, {"trailer": "x-sum"}, {"expect": "100-continue"}]:
            assert send(proxy, "POST", "/note", iter(parts), headers) == b"".join(parts), headers


def check_boto3(proxy):
    config = Config(s3={"addressing_style": "path"}, retries={"total_max_attempts": 1}, proxies={})
    s3 = boto3.client("s3", REGION, None, False, None, f"http://{proxy}", KEY, SECRET, config=config)
    for key in ["a.json", "a b+c&d=é%41.json", "a//b/"]:
        for content in [b"", b"[1]" * 100_000]:
            s3.put_object(Bucket="bucket", Key=key, Body=io.BytesIO(content), Metadata={"owner": "a  b"})
            assert s3.get_object(Bucket="bucket", Key=key)["Body"].read() == content, key
            assert s3.head_object(Bucket="bucket", Key=key)["ContentLength"] == len(content), key


def check_openai(proxy):
    # The site does not need this package, whose import takes seconds.
    import openai

    http_client = openai.DefaultHttpxClient(trust_env=False)
    client = openai.OpenAI(base_url=f"http://{proxy}/v1", api_key=KEY, max_retries=0, http_client=http_client)
    words = []
    for chunk in client.chat.completions.create(model="m", messages=[{"role": "user", "content": "count"}], stream=True):
        words.append(chunk.choices[0].delta.content)
        send(proxy, "GET", "/confirm")
    assert words == WORDS, words


if sys.argv[1] == "serve":
    Site().run()
else:
    for address in sys.argv[2:]:
        print("checking", address, flush=True)
        check_django(address)
        check_boto3(address)
        check_openai(address)
