"""Records stores with a rollout in each state, and the clusters as these rollouts have left them.

Each rollout takes a deployment of its own from version 1 to version 2, first on `east` and then on `west`.
"""

import json
import socket
import subprocess
import time
from dataclasses import dataclass, field

from setting import OUT, POSTGRES, RELEASE, STORE, Json, User, new_objects, object_ids, output, save

CLUSTERS = ["east", "west"]
# Conditions in CEL on a request for a ConfigMap.
IS_NEW = "object != null && object.data.version == '2'"
IS_WRITE = f"!request.dryRun && {IS_NEW}"


@dataclass
class Case:
    """A rollout, and how it is brought into its state."""

    name: str
    state: str
    on_failure: str = "pause"
    # Settings of the stages for `east` and `west`.
    stages: tuple[Json, Json] = field(default_factory=lambda: ({}, {}))
    # The requests that `west` refuses.
    refused: str = "false"
    # A cluster, and the request at which the rollout stands still there until its executor is killed.
    held: tuple[str, str] | None = None


CASES = [
    Case("succeeded", "SUCCEEDED"),
    Case("partial", "PARTIAL", stages=({}, {"maxFailures": 1}), refused=IS_WRITE),
    Case("refused", "REFUSED", refused=IS_NEW),
    Case("rolled-back", "ROLLED_BACK", "rollBackAll", refused=IS_WRITE),
    Case("failed", "FAILED", "rollBackStage", refused=IS_WRITE),
    Case("aborted", "ABORTED", stages=({}, {"approval": True})),
    Case("paused", "PAUSED", refused=IS_WRITE),
    Case("awaiting", "AWAITING_APPROVAL", stages=({}, {"approval": True})),
    Case("checking", "CHECKING", held=("west", IS_NEW)),
    Case("deploying", "RUNNING", held=("west", f"{IS_WRITE} && request.name.endsWith('only-2')")),
    Case("testing", "RUNNING", stages=({"runTests": True}, {}), held=("east", "!request.dryRun && request.name.endsWith('test')")),
    Case("pruning", "PRUNING", held=("west", "!request.dryRun && object == null")),
    Case("going-back", "ROLLING_BACK", "rollBackAll", refused=IS_WRITE, held=("east", "!request.dryRun && object == null")),
    # Nothing holds a soak, so this one comes last.
    Case("soaking", "RUNNING", stages=({"soak": "3s"}, {})),
]


def manifests(name: str, version: str) -> str:
    """Returns a ConfigMap that each version changes, one that only this version has, and a test hook."""
    items = []
    for suffix, annotations in [("shared", {}), (f"only-{version}", {}), ("test", {"helm.sh/hook": "test"})]:
        metadata = {"name": f"{name}-{suffix}", "labels": {"deployment": name}, "annotations": annotations}
        items.append({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"version": version}})
    return json.dumps({"apiVersion": "v1", "kind": "List", "items": items})


def admit(context: str, kind: str, name: str, content: Json) -> None:
    created = {"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": {"name": name}, **content}
    output("kubectl", "--context", context, "create", "-f", "-", text=json.dumps(created))


def disturb(case: Case, name: str) -> socket.socket:
    """Has the clusters refuse and hold the requests of a case. Returns a socket that gets a connection for each held request."""
    selector = {"matchLabels": {"deployment": name}}
    rules = [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["*"], "resources": ["configmaps"]}]
    policy = {"matchConstraints": {"resourceRules": rules, "objectSelector": selector}}
    admit("west", "ValidatingAdmissionPolicy", name, {"spec": {**policy, "validations": [{"expression": f"!({case.refused})"}]}})
    admit("west", "ValidatingAdmissionPolicyBinding", name, {"spec": {"policyName": name, "validationActions": ["Deny"]}})
    listener = socket.create_server(("127.0.0.1", 0))
    listener.settimeout(60)
    if case.held:
        context, condition = case.held
        webhook = {
            "name": "hold.switchyard.test",
            "clientConfig": {"url": f"https://127.0.0.1:{listener.getsockname()[1]}"},
            "rules": rules,
            "objectSelector": selector,
            "matchConditions": [{"name": "held", "expression": condition}],
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
            "timeoutSeconds": 30,
        }
        admit(context, "ValidatingWebhookConfiguration", name, {"webhooks": [webhook]})
    return listener


def record(user: User, executor: str, processes: list[subprocess.Popen[str]]) -> None:
    """Brings each case into its state, kills `processes` and its own, and saves the objects. `executor` is a flag or empty."""
    namespace = f"{user.name}-{RELEASE}"
    before = {context: object_ids(context) for context in CLUSTERS}
    listeners = {}
    try:
        for case in CASES:
            name = f"{case.name}-{namespace}"
            user.write("app.yaml", manifests(name, "1"))
            first = f"--name {name} -n {namespace} --create-namespace --context east,west --app-version 1"
            user.expect(0, f"switchyard deploy -f app.yaml {first} --store none --yes")
            listeners[case.name] = disturb(case, name)
        # API servers take up a policy within a second, and show nowhere that they have.
        time.sleep(3)

        for case in CASES:
            name = f"{case.name}-{namespace}"
            clusters = [{"name": context, "labels": {"is": context}} for context in CLUSTERS]
            stages = [{"name": context, "select": f"is={context}", **more} for context, more in zip(CLUSTERS, case.stages)]
            user.write("fleet.yaml", json.dumps({"clusters": clusters, "stages": stages, "onFailure": case.on_failure}))
            user.write("app.yaml", manifests(name, "2"))
            flags = f"--name {name} -n {namespace} --fleet fleet.yaml --prune --app-version 2 --yes -o json {executor}"
            deploying = user.start(f"exec switchyard deploy -f app.yaml {flags}")
            processes.append(deploying)
            assert deploying.stdout
            if case.held:
                listeners[case.name], _ = listeners[case.name].accept()
            elif case.name == "soaking":
                next(line for line in deploying.stdout if '"soaked"' in line)
            else:
                deploying.communicate()
            if case.name == "aborted":
                user.expect(0, f"switchyard rollout abort {name} {executor}")
    finally:
        for process in processes:
            process.kill()
            process.wait()
    for context in CLUSTERS:
        save(f"rollouts/{user.name}.{context}.jsonl", new_objects(context, before[context]))


def read(user: User) -> None:
    """Saves what the command shows of the rollouts. It may end their runs, so the store has to be saved before."""
    lines = [user.expect(0, "switchyard rollout list -o json")]
    for case in CASES:
        name = f"{case.name}-{user.name}-{RELEASE}"
        status = user.run(f"switchyard rollout status {name} -o json")
        rollout = status["json"][0]["status"]["rollout"]
        assert rollout["state"] == f"ROLLOUT_STATE_{case.state}", status
        lines.append(status)
        if not rollout.get("busy"):
            lines.append(user.run(f"switchyard rollout watch {name} -o json"))
    save(f"rollouts/{user.name}.jsonl", lines)


def record_command() -> None:
    (OUT / "rollouts").mkdir(exist_ok=True)
    user = User("command")
    record(user, "", [])
    user.copy_store(OUT / "rollouts/command.db")
    read(user)


def record_server() -> None:
    user = User("server")
    user.variables.update(SWITCHYARD_STORE=POSTGRES, SWITCHYARD_STORE_KEY_FILE=f"{STORE}.key")
    server = user.start("exec switchyard-executor --listen 127.0.0.1:0 --port-file address --kubeconfig .kube/config 2> log")
    address = user.home / "address"
    while not address.exists():
        assert server.poll() is None, (user.home / "log").read_text()
        time.sleep(0.1)
    record(user, f"--executor {address.read_text().strip()}", [server])
    # Comments, psql's commands and settings differ between versions of PostgreSQL.
    dump = output("pg_dump", "--no-owner", "--inserts", "--dbname", POSTGRES)
    save("rollouts/server.sql", [line for line in dump.splitlines() if line and not line.startswith(("--", "\\", "SET "))])
    read(user)
