"""The setting of a recording: its arguments, the clusters under fixed addresses, and a user of the release's command."""

import base64
import json
import os
import re
import socket
import socketserver
import sqlite3
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

Json = dict[str, Any]

HERE = Path(__file__).resolve().parent
PROGRAMS = Path(sys.argv[1]).resolve()
OUT = Path(sys.argv[2]).resolve()
POSTGRES = sys.argv[3]
RELEASE = OUT.name

# The id of the run with the label team=web, for the shell.
RUN = """$(switchyard runs -l team=web -o json | sed 's/.*"runId":"\\([^"]*\\)".*/\\1/')"""
STORE = ".local/state/switchyard/runs.db"


def output(*command: str | Path, text: str = "") -> str:
    """Runs a program with `text` as its input, and returns its output."""
    return subprocess.run(command, check=True, input=text, stdout=subprocess.PIPE, text=True).stdout


def save(name: str, lines: Iterable[str | Json]) -> None:
    with open(OUT / name, "w") as file:
        for line in lines:
            print(line if isinstance(line, str) else json.dumps(line, separators=(",", ":"), ensure_ascii=False), file=file)


def wait_until(what: str, holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + 120
    while not holds():
        assert time.monotonic() < deadline, f"waited in vain for {what}"
        time.sleep(0.1)


def objects_on(context: str) -> list[Json]:
    kinds = "namespaces,configmaps,secrets,services,deployments,persistentvolumeclaims,leases"
    return json.loads(output("kubectl", "--context", context, "get", kinds, "-A", "--show-managed-fields", "-o", "json"))["items"]


def object_ids(context: str) -> set[str]:
    return {found["metadata"]["uid"] for found in objects_on(context)}


def new_objects(context: str, before: set[str]) -> list[Json]:
    """Returns the objects that were created since `object_ids` returned `before`, Namespaces first."""
    return [found for found in objects_on(context) if found["metadata"]["uid"] not in before]


def dump_database(name: str) -> None:
    """Saves the PostgreSQL database."""
    dump = output("pg_dump", "--no-owner", "--inserts", "--dbname", POSTGRES)
    # Comments, psql's commands and settings differ between versions of PostgreSQL.
    left_out = ("--", "\\", "SET ")
    save(name, [line for line in dump.splitlines() if line and not line.startswith(left_out)])


def tunnel(port: int) -> str:
    """Starts an HTTP proxy that leads every connection to a port on loopback, and returns the proxy's URL."""

    def pass_on(source: socket.socket, sink: socket.socket) -> None:
        try:
            while data := source.recv(65536):
                sink.sendall(data)
        except OSError:
            pass

    class Tunnel(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            while self.rfile.readline().strip():
                pass
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            with socket.create_connection(("127.0.0.1", port)) as server:
                threading.Thread(target=pass_on, args=(server, self.request), daemon=True).start()
                pass_on(self.request, server)

    proxy = socketserver.ThreadingTCPServer(("127.0.0.1", 0), Tunnel)
    proxy.daemon_threads = True
    threading.Thread(target=proxy.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{proxy.server_address[1]}"


def kubeconfig() -> str:
    """Returns a kubeconfig with fixed addresses, because a stored plan runs only at the address it had.

    Its current context, `main`, is the cluster `east` under another address.
    """
    config = json.loads(output("kubectl", "config", "view", "--raw", "-o", "json"))
    known = {entry["name"]: entry["cluster"] for entry in config["clusters"]}
    config.update({"clusters": [], "contexts": [], "current-context": "main"})
    for context, name, host in [("main", "east", "cluster"), ("east", "east", "east"), ("west", "west", "west")]:
        address = re.fullmatch(r"https://127\.0\.0\.1:(\d+)", known[name]["server"])
        assert address, f"the cluster {name} is not on loopback"
        fixed = {"server": f"https://{host}.invalid", "tls-server-name": "localhost", "proxy-url": tunnel(int(address[1]))}
        config["clusters"].append({"name": context, "cluster": {**known[name], **fixed}})
        config["contexts"].append({"name": context, "context": {"cluster": context, "user": name}})
    return json.dumps(config)


KUBECONFIG = kubeconfig()


class User:
    """A home folder with that kubeconfig, the manifests under a name, and the well-known key of the tests' stores."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.folder = tempfile.TemporaryDirectory()
        self.home = Path(self.folder.name)
        self.variables = {"HOME": str(self.home), "SHELL": "/bin/sh", "PATH": f"{PROGRAMS}:{os.environ['PATH']}"}
        self.write(".kube/config", KUBECONFIG)
        self.write("app.yaml", (HERE / "manifests.yaml").read_text().replace("fixture-", f"{name}-"))
        self.write(f"{STORE}.key", base64.b64encode(bytes([7] * 32)).decode() + "\n")

    def write(self, name: str, text: str) -> None:
        (self.home / name).parent.mkdir(parents=True, exist_ok=True)
        (self.home / name).touch(0o600)
        (self.home / name).write_text(text)

    def start(self, line: str) -> subprocess.Popen[str]:
        return subprocess.Popen(
            line, shell=True, cwd=self.home, env=self.variables, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True
        )

    def run(self, line: str) -> Json:
        """Runs a line of the shell, and returns it with its exit code and its JSON output."""
        line = line.replace("$FILES", "-f app.yaml --name $NAME").replace("$NAME", self.name)
        line = line.replace("$RUN", RUN)
        process = self.start(line)
        text, _ = process.communicate()
        events = [json.loads(printed) for printed in text.splitlines()] if line.endswith("-o json") else []
        # Whether a step takes long enough to report its progress depends on the machine.
        return {"line": line, "exit": process.returncode, "json": [event for event in events if "stepProgress" not in event]}

    def expect(self, code: int, line: str) -> Json:
        ran = self.run(line)
        assert ran["exit"] == code, ran
        return ran

    def start_executor(self, flags: str) -> tuple[subprocess.Popen[str], str]:
        """Starts a server on PostgreSQL, and returns it with its address."""
        self.variables.update(SWITCHYARD_STORE=POSTGRES, SWITCHYARD_STORE_KEY_FILE=f"{STORE}.key")
        return self.start_server(f"switchyard-executor {flags}")

    def start_server(self, command: str) -> tuple[subprocess.Popen[str], str]:
        """Starts a server on a free port, and returns it with its address."""
        address = self.home / "address"
        address.unlink(missing_ok=True)

        common = "--listen 127.0.0.1:0 --port-file address --kubeconfig .kube/config"
        server = self.start(f"exec {command} {common} 2> log")
        wait_until("the executor", lambda: address.exists() or server.poll() is not None)
        assert server.poll() is None, (self.home / "log").read_text()
        return server, address.read_text().strip()

    def copy_store(self, target: Path) -> None:
        target.unlink(missing_ok=True)
        sqlite3.connect(self.home / STORE).execute("VACUUM INTO ?", [str(target)])
