"""Records stores with a rollout in each state, and the clusters as these rollouts have left them.

Each rollout takes a deployment of its own from version 1 to version 2, first on `east` and then on `west`.
"""

import json
import socket
import subprocess
import time
from dataclasses import dataclass, field

from setting import OUT, RELEASE, Json, User, dump_database, new_objects, object_ids, output, save, wait_until
from stubs import PROMETHEUS, Stubs

CLUSTERS = ["east", "west"]
# Conditions in CEL on a request for a ConfigMap.
IS_NEW = "object != null && object.data.version == '2'"
IS_WRITE = f"!request.dryRun && {IS_NEW}"
IS_DELETE = "!request.dryRun && object == null"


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
    # What Prometheus returns for the check of `east`, which allows 0. Without it there is no check.
    errors: int | None = None


CASES = [
    Case("succeeded", "SUCCEEDED"),
    Case("partial", "PARTIAL", refused=IS_DELETE),
    Case("refused", "REFUSED", refused=IS_NEW),
    Case("rolled-back", "ROLLED_BACK", "rollBackAll", refused=IS_WRITE),
    Case("failed", "FAILED", "rollBackStage", refused=IS_WRITE),
    Case("aborted", "ABORTED", stages=({}, {"approval": True})),
    Case("paused", "PAUSED", refused=IS_WRITE),
    Case("awaiting", "AWAITING_APPROVAL", stages=({}, {"approval": True})),
    Case("check-passed", "SUCCEEDED", stages=({"soak": "1s"}, {}), errors=0),
    Case("check-failed", "ROLLED_BACK", "rollBackAll", stages=({"soak": "1s"}, {}), errors=1),
    # Prometheus goes down for these two: in the soak, and before the look that precedes `west`.
    Case("check-soaking", "RUNNING", "rollBackAll", stages=({"soak": "3s"}, {}), errors=0),
    Case("check-repeated", "RUNNING", stages=({"soak": "1s"}, {"approval": True}), errors=0),
    Case("checking", "CHECKING", held=("west", IS_NEW)),
    Case("deploying", "RUNNING", held=("west", f"{IS_WRITE} && request.name.endsWith('only-2')")),
    Case("testing", "RUNNING", stages=({"runTests": True}, {}), held=("east", "!request.dryRun && request.name.endsWith('test')")),
    Case("pruning", "PRUNING", held=("west", IS_DELETE)),
    Case("going-back", "ROLLING_BACK", "rollBackAll", refused=IS_WRITE, held=("east", IS_DELETE)),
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


def query_of(case: Case) -> str:
    return f'errors{{case="{case.name}"}}'


def fleet_of(case: Case) -> Json:
    clusters = [{"name": context, "labels": {"is": context}} for context in CLUSTERS]
    stages = [{"name": context, "select": f"is={context}", **more} for context, more in zip(CLUSTERS, case.stages)]
    fleet = {"clusters": clusters, "stages": stages, "onFailure": case.on_failure}

    if case.errors is not None:
        stages[0]["checks"] = [{"name": "errors", "query": query_of(case), "max": 0}]
        return {**fleet, "prometheus": {"url": PROMETHEUS}}
    return fleet


def record(user: User, stubs: Stubs, executor: str, processes: list[subprocess.Popen[str]]) -> None:
    """Brings each case into its state, kills `processes` and its own, and saves the objects.

    `executor` has the flags with which the command finds a server, or else Prometheus.
    """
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
            query = query_of(case)
            if case.errors is not None:
                stubs.values[query] = case.errors
            user.write("fleet.yaml", json.dumps(fleet_of(case)))
            user.write("app.yaml", manifests(name, "2"))
            flags = f"--name {name} -n {namespace} --fleet fleet.yaml --prune --app-version 2 --yes -o json {executor}"
            deploying = user.start(f"exec switchyard deploy -f app.yaml {flags}")
            processes.append(deploying)
            assert deploying.stdout
            if case.held:
                listeners[case.name], _ = listeners[case.name].accept()
            elif case.name == "soaking":
                next(line for line in deploying.stdout if '"soaked"' in line)
            elif case.name == "check-soaking":
                next(line for line in deploying.stdout if '"soaked"' in line and '"checks"' in line)
            else:
                deploying.communicate()

            if case.name == "aborted":
                user.expect(0, f"switchyard rollout abort {name} {executor}")
            if case.name in ["check-soaking", "check-repeated"]:
                del stubs.values[query]
                if case.name == "check-repeated":
                    processes.append(user.start(f"exec switchyard rollout approve {name} --yes {executor}"))
                wait_until("a query in the outage", lambda: query in stubs.failed_queries)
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

    # The record of this cluster says that its revision has not passed the soak.
    namespace = f"{user.name}-{RELEASE}"
    lines.append(user.expect(0, f"switchyard history soaking-{namespace} -n {namespace} --context east -o json"))
    save(f"rollouts/{user.name}.jsonl", lines)


def record_command() -> None:
    (OUT / "rollouts").mkdir(exist_ok=True)
    user = User("command")
    record(user, Stubs(user), "--prometheus-config prometheus.yaml", [])
    user.copy_store(OUT / "rollouts/command.db")
    read(user)


def record_server() -> None:
    user = User("server")
    stubs = Stubs(user)
    server, address = user.start_executor("--prometheus-config prometheus.yaml")
    record(user, stubs, f"--executor {address}", [server])
    dump_database("rollouts/server.sql")
    read(user)
