#!/usr/bin/env python3
"""Records what the programs of a release do: record.py PROGRAMS OUT.

PROGRAMS is a folder with the release's `switchyard`, `switchyard-planner` and `switchyard-executor`. The current context of
kubectl must be an empty cluster on loopback, such as that of `sandbox-up`.
"""

import base64
import json
import re
import socket
import socketserver
import sqlite3
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

HERE = Path(__file__).resolve().parent
PROGRAMS, OUT = (Path(it).resolve() for it in sys.argv[1:])

# In these lines, $FILES names the manifests and their deployment, and $RUN is the run with the label team=web.
SESSION = [
    "switchyard validate $FILES -o json",
    "sed 's/name: session-login/generateName: x-/' app.yaml | switchyard validate -f - --name session -o json",
    "switchyard completion bash > completion && test -s completion",
    "switchyard plan $FILES -o json",
    "switchyard diff $FILES -o json",
    "switchyard deploy $FILES --dry-run -o json",
    "switchyard deploy $FILES",
    "switchyard deploy $FILES --yes --atomic --kube-context main --labels team=web -o json",
    "switchyard diff $FILES -o json",
    "sed -i s/blue/red/ app.yaml; switchyard diff $FILES -o json",
    "sed -i 's/port: 80/port: 80000/' app.yaml; switchyard deploy $FILES --yes --on-failure roll-back -o json",
    "sed -i '7,$d' app.yaml; switchyard deploy $FILES --yes --prune -o json",
    "switchyard rollback --to $RUN --yes -o json",
    "switchyard runs -o json",
    "switchyard watch $RUN -o json",
    "switchyard cancel $RUN -o json",
    "switchyard report $RUN --report run.html >&2 && test -s run.html",
    "switchyard watch no-such-run",
    # A dry run tries the objects of a new namespace in `default`, and cannot tell if their name is taken there.
    "echo '{apiVersion: v1, kind: List, items: [{apiVersion: v1, kind: Namespace, metadata: {name: session-space}},"
    " {apiVersion: v1, kind: ConfigMap, metadata: {name: session-settings, namespace: session-space}}]}'"
    " | switchyard deploy -f - --name session-unknown --dry-run -o json",
    # No controller gives this Service an address, so the run waits until it is interrupted.
    "echo '{apiVersion: v1, kind: Service, metadata: {name: session-late}, spec: {type: LoadBalancer, ports: [{port: 80}]}}'"
    " > app.yaml; switchyard deploy $FILES --yes --wait -o json > events &"
    " until grep -qs stepStarted events || ! kill -0 $!; do sleep 0.1; done; kill $!; wait $!",
    "switchyard undeploy --name session --yes >&2",
]
STORE = [
    "switchyard deploy $FILES --yes --labels team=web",
    "sed -i 's/blue/red/; s/port: 80/port: 80000/' app.yaml; switchyard deploy $FILES --yes --on-failure roll-back",
    "switchyard undeploy --name stored --yes",
]
RUN = """$(switchyard runs -l team=web -o json | sed 's/.*"runId":"\\([^"]*\\)".*/\\1/')"""


def output(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def save(name, lines):
    text = (it if isinstance(it, str) else json.dumps(it, separators=(",", ":"), ensure_ascii=False) for it in lines)
    (OUT / name).write_text("".join(it + "\n" for it in text))


def options(*command):
    """Yields each flag of a help text, with its short form, aliases, variable, values and default."""
    for text in re.split(r"\n(?= {2,6}-[-a-zA-Z])", output(*command, "--help"))[1:]:
        short, flag = re.match(r" *(?:(-\w), )?(--[\w-]+)", text).groups()
        lists = re.findall(r"\[(?:possible values|alias(?:es)?): ([^\]]+)\]", text)
        values = [it for found in lists for it in found.split(", ")] + re.findall(r"^ +- ([\w-]+)(?::|$)", text, re.M)
        variables, default = re.findall(r"\[env: (\w+)", text), re.findall(r"\[default: ([\w-]+)\]", text)
        yield flag, variables, [*filter(None, [short]), *values, *(f"default:{it}" for it in default)]


def flags():
    for program in ["switchyard-planner", "switchyard-executor"]:
        save(f"{program}.flags", [it for flag, variables, _ in options(PROGRAMS / program) for it in [flag, *variables]])
    command = PROGRAMS / "switchyard"
    listed = output(command, "--help").split("Commands:\n")[1].split("\n\n")[0]
    names = [it for it in re.findall(r"^  (\w+)", listed, re.M) if it != "help"]
    save("switchyard.flags", [" ".join([it, flag, *more, *rest]) for it in names for flag, more, rest in options(command, it)])


def kubeconfig():
    """Returns a kubeconfig for the cluster under a fixed address, because a stored plan runs only at the address it had."""
    config = json.loads(output("kubectl", "config", "view", "--raw", "--minify", "-o", "json"))
    cluster = config["clusters"][0]["cluster"]
    port = int(re.fullmatch(r"https://127\.0\.0\.1:(\d+)", cluster["server"])[1])

    def pass_on(source, sink):
        try:
            while data := source.recv(65536):
                sink.sendall(data)
        except OSError:
            pass

    class Tunnel(socketserver.StreamRequestHandler):
        def handle(self):
            while self.rfile.readline().strip():
                pass
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            with socket.create_connection(("127.0.0.1", port)) as server:
                threading.Thread(target=pass_on, args=(server, self.request), daemon=True).start()
                pass_on(self.request, server)

    proxy = socketserver.ThreadingTCPServer(("127.0.0.1", 0), Tunnel)
    proxy.daemon_threads = True
    threading.Thread(target=proxy.serve_forever, daemon=True).start()
    cluster["server"], cluster["tls-server-name"] = "https://cluster.invalid", "localhost"
    cluster["proxy-url"] = f"http://127.0.0.1:{proxy.server_address[1]}"
    config["contexts"][0]["name"] = config["current-context"] = "main"
    return json.dumps(config)


class User:
    """A home folder with that kubeconfig, the manifests under a name, and the well-known key of the tests' stores."""

    def __init__(self, name):
        self.name, self.folder = name, tempfile.TemporaryDirectory()
        self.home = Path(self.folder.name)
        self.write(".kube/config", KUBECONFIG)
        self.write("app.yaml", (HERE / "manifests.yaml").read_text().replace("fixture-", f"{name}-"))
        self.write(".local/state/switchyard/runs.db.key", base64.b64encode(bytes([7] * 32)).decode() + "\n")

    def write(self, name, text):
        (self.home / name).parent.mkdir(parents=True, exist_ok=True)
        (self.home / name).touch(0o600)
        (self.home / name).write_text(text)

    def run(self, line):
        line = line.replace("$FILES", f"-f app.yaml --name {self.name}").replace("$RUN", RUN)
        variables = {"HOME": str(self.home), "PATH": f"{PROGRAMS}:/usr/bin:/bin"}
        ran = subprocess.run(line, shell=True, cwd=self.home, env=variables, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)
        printed = [json.loads(it) for it in ran.stdout.splitlines()] if line.endswith("-o json") else []
        # Whether a step takes long enough to report its progress depends on the machine.
        return {"line": line, "exit": ran.returncode, "json": [it for it in printed if "stepProgress" not in it]}


def store():
    user = User("stored")
    assert [user.run(line)["exit"] for line in STORE] == [0, 4, 0]
    runs = user.run("switchyard runs -o json")
    save("runs.jsonl", [runs, *(user.run(f"switchyard watch {it['run']['runId']} -o json") for it in runs["json"])])
    (OUT / "runs.db").unlink(missing_ok=True)
    sqlite3.connect(user.home / ".local/state/switchyard/runs.db").execute("VACUUM INTO ?", [str(OUT / "runs.db")])


def objects():
    def get(*what):
        return json.loads(output("kubectl", "get", "-n", "fixture-space", *what, "--show-managed-fields", "-o", "json"))

    def deploy(design, flags):
        user.write("design.json", json.dumps(design))
        assert user.run(f"switchyard deploy -f design.json -n fixture-space --create-namespace --yes {flags}")["exit"] == 0

    user, design = User("objects"), json.loads((HERE / "design.json").read_text())
    # After a prune, the Lease also records that its list of kinds is complete.
    deploy(design, "--prune")
    leases = get("leases", "-n", "kube-system", "-l", "app.kubernetes.io/managed-by=switchyard")["items"]
    [lease] = [it for it in leases if "fixture-design" in json.dumps(it)]
    names = ["configmap/settings", "deployment/web", "persistentvolumeclaim/data", "namespace/kube-fixture-space"]
    save("objects.jsonl", [*map(get, names), lease])
    deploy({**design, "id": "fixture-design-user", "components": design["components"][:1]}, "--existing share")
    save("shared.json", [get(names[0])])


OUT.mkdir(exist_ok=True)
KUBECONFIG = kubeconfig()
flags()
session = User("session")
save("command.jsonl", [session.run(line) for line in SESSION])
store()
objects()
