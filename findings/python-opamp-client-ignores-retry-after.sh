#!/usr/bin/env bash
# OpenTelemetry's Python OpAMP client ignores Retry-After: it retries an overloaded server after about a second.
#
# After a 503, opentelemetry-opamp-client 0.5b0 uses its own backoff, which starts at one second, regardless of the
# header. The specification expects clients to honour Retry-After on 503 and 429. A server therefore cannot use the
# header to spread the reconnects of these agents over time.
#
# Needs Python 3.10 or newer. Exits with 0 if the bug reproduces, and with 1 otherwise.
#
# Seen with Python 3.11 on Linux:
#   asked to wait 15 s, came back after 1.0 s
set -euo pipefail

dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
cd "$dir"

python3 -m venv venv
venv/bin/pip install --quiet --disable-pip-version-check opentelemetry-opamp-client==0.5b0 opentelemetry-api==1.45.2 \
	protobuf==7.36.2 requests==2.34.2

cat >finding.py <<'PYTHON'
import os
import queue
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer

from opentelemetry._opamp.agent import OpAMPAgent
from opentelemetry._opamp.callbacks import OpAMPCallbacks
from opentelemetry._opamp.client import OpAMPClient

WAIT_SECONDS = 15
arrivals = queue.Queue()


class Busy(BaseHTTPRequestHandler):
    def do_POST(self):
        arrivals.put(time.monotonic())
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(503)
        self.send_header("Retry-After", str(WAIT_SECONDS))
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


server = HTTPServer(("127.0.0.1", 0), Busy)
threading.Thread(target=server.serve_forever, daemon=True).start()
client = OpAMPClient(
    endpoint=f"http://127.0.0.1:{server.server_port}/v1/opamp",
    agent_identifying_attributes={"service.name": "checkout"},
)
OpAMPAgent(interval=30, callbacks=OpAMPCallbacks(), client=client).start()
first = arrivals.get(timeout=20)
second = arrivals.get(timeout=3 * WAIT_SECONDS)
passed = second - first
print(f"asked to wait {WAIT_SECONDS} s, came back after {passed:.1f} s", flush=True)
os._exit(0 if passed < WAIT_SECONDS * 0.9 else 1)
PYTHON
timeout 120 venv/bin/python finding.py 2>finding.log || { code=$?; tail -n 5 finding.log; exit "$code"; }
