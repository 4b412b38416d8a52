"""The last service of the chain, for `opentelemetry-instrument`. Usage: price.py PORT FAULT_FILE"""

import random
import sys
import time
from pathlib import Path

from flask import Flask

app = Flask(__name__)


@app.get("/healthz")
def health() -> str:
    return ""


@app.get("/price")
def price() -> tuple[str, int]:
    failing, seconds = map(float, Path(sys.argv[2]).read_text().split())
    time.sleep(seconds)
    return ("injected fault", 500) if random.random() < failing else ("7", 200)


app.run("127.0.0.1", int(sys.argv[1]))
