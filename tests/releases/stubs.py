"""One HTTPS server on loopback that stands in for Prometheus and for the receiver of webhooks.

A rollout stores the URL of its Prometheus, and a command knows a webhook by its URL. So both have
fixed names, which a proxy leads to this server.
"""

import json
import ssl
import subprocess
import threading
import time
import urllib.parse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from setting import Json, User, tunnel

PROMETHEUS = "https://prometheus.invalid"
RECEIVER = "https://receiver.invalid/events"
# Only the queries for the age of a check's samples contain this label.
AGE_LABEL = "switchyard_selector"


class Stubs(ThreadingHTTPServer):
    """Serves the programs of one user, who gets `prometheus.yaml` and `webhooks.yaml`."""

    def __init__(self, user: User) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        # The result of each query. Prometheus is down for any other.
        self.values: dict[str, int] = {}
        self.failed_queries: list[str] = []
        self.accepts_events = False
        self.events: list[Json] = []

        create_certificate(user)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(user.home / "ca.pem", user.home / "key.pem")
        self.socket = tls.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, daemon=True).start()

        user.variables["HTTPS_PROXY"] = tunnel(self.server_port)
        user.write("prometheus.yaml", json.dumps([{"url": PROMETHEUS, "ca": "ca.pem"}]))
        user.write("webhooks.yaml", json.dumps([{"name": "chat", "url": RECEIVER, "ca": "ca.pem"}]))


class Handler(BaseHTTPRequestHandler):
    server: Stubs

    def do_GET(self) -> None:
        parameters = urllib.parse.parse_qs(urllib.parse.urlsplit(self.path).query)
        [query] = parameters["query"]

        if AGE_LABEL in query:
            self.respond(200, {"status": "success", "data": {"resultType": "vector", "result": []}})
        elif query in self.server.values:
            sample = [time.time(), str(self.server.values[query])]
            data = {"resultType": "scalar", "result": sample}
            self.respond(200, {"status": "success", "data": data})
        else:
            self.server.failed_queries.append(query)
            self.respond(503, {})

    def do_POST(self) -> None:
        event = json.loads(self.rfile.read(int(self.headers["content-length"])))

        if self.server.accepts_events:
            self.server.events.append(event)
            self.respond(200, {})
        else:
            # After a 500, the sender still tries the events of other rollouts.
            self.respond(500, {})

    def respond(self, status: int, content: Json) -> None:
        body = json.dumps(content).encode()
        self.send_response(status)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *arguments: Any) -> None:
        """Keeps the requests out of the output of the recording."""


def create_certificate(user: User) -> None:
    """Writes a certificate for both names, valid even for programs whose clock is set ahead."""
    command = [
        *("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "36500"),
        *("-keyout", "key.pem", "-out", "ca.pem", "-subj", "/CN=stubs"),
        *("-addext", "subjectAltName=DNS:prometheus.invalid,DNS:receiver.invalid"),
        *("-addext", "basicConstraints=critical,CA:FALSE"),
    ]
    subprocess.run(command, cwd=user.home, check=True, capture_output=True)
