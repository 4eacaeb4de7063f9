#!/usr/bin/env python3
"""Records what the programs of a release do: record.py PROGRAMS OUT POSTGRES.

PROGRAMS is a folder with the release's `switchyard`, `switchyard-planner` and `switchyard-executor`. OUT is named after the
release. POSTGRES is the URL of an empty database. kubectl must have the contexts `east` and `west`, two empty clusters on
loopback as `sandbox-up east west` starts them. README.md lists the other programs that it needs.
"""

import json

import follow_ups
import project
import records
import registry
import rollouts
import volumes
import webhooks
from setting import HERE, OUT, POSTGRES, RELEASE, User, new_objects, object_ids, output, save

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
    # A dry run cannot tell whether an operator will define a kind.
    "echo '{apiVersion: v1, kind: List, items: [{apiVersion: apps/v1, kind: Deployment, metadata: {name: session-operator},"
    " spec: {selector: {matchLabels: {app: operator}}, template: {metadata: {labels: {app: operator}},"
    " spec: {containers: [{name: app, image: app}]}}}},"
    " {apiVersion: session.example/v1, kind: Thing, metadata: {name: session-thing,"
    " annotations: {config.kubernetes.io/depends-on: apps/namespaces/default/Deployment/session-operator}}}]}'"
    " | switchyard deploy -f - --name session-unknown --dry-run -o json",
    # No controller gives this Service an address, so the run waits until it is interrupted.
    "echo '{apiVersion: v1, kind: Service, metadata: {name: session-late}, spec: {type: LoadBalancer, ports: [{port: 80}]}}'"
    " > app.yaml; switchyard deploy $FILES --yes --wait -o json > events &"
    " until grep -qs stepStarted events || ! kill -0 $!; do sleep 0.1; done; kill $!; wait $!",
    "switchyard undeploy --name session --yes >&2",
    "echo '{apiVersion: v1, kind: ConfigMap, metadata: {name: session-staged}}' > app.yaml;"
    " echo '{clusters: [{name: main}], stages: [{name: all, approval: true}]}' > fleet.yaml;"
    " switchyard plan $FILES --fleet fleet.yaml -o json",
    "switchyard deploy $FILES --fleet fleet.yaml --yes -o json",
    "switchyard rollout list --active -o json",
    "switchyard rollout pause session --reason wait -o json",
    "switchyard rollout resume session -o json",
    "switchyard rollout approve session --digest wrong",
    "switchyard rollout abort session --reason wrong -o json",
    "switchyard deploy $FILES --fleet fleet.yaml --yes >&2",
    "switchyard rollout approve session --yes -o json",
    "switchyard rollout report session -o rollout.html >&2 && test -s rollout.html",
    "switchyard undeploy --name session --yes >&2",
    "echo '{apiVersion: v1, kind: Service, metadata: {name: session-web}, spec: {clusterIP: None}}'"
    " > app.yaml; echo '{target: Service, merge: {spec: {ports: [{port: 80}]}}}' > patch.yaml;"
    " switchyard render $FILES --patch patch.yaml -o json",
    "switchyard deploy session -f app.yaml --patch patch.yaml --labels drift=session --yes -o json",
    "switchyard get manifests session -o json",
    "switchyard diff --all -l drift=session -o json",
    "kubectl delete service session-web >&2; switchyard diff session -o json",
    "switchyard deploy session --yes -o json",
    "sed 's/80/81/' patch.yaml > other.yaml; switchyard deploy $FILES --patch other.yaml --yes >&2",
    "switchyard rollback session 1 --yes -o json",
    "switchyard diff $FILES -o json > preview; digest=$(grep -o '\"digest\":\"[^\"]*' preview | cut -d'\"' -f4);"
    " switchyard deploy $FILES --digest $digest -o json",
    "switchyard undeploy session --keep-objects --yes -o json",
    "switchyard deploy $FILES --existing adopt --yes >&2 && switchyard undeploy session --yes >&2",
]
STORE = [
    "switchyard deploy $FILES --yes --labels team=web",
    "sed -i 's/blue/red/; s/port: 80/port: 80000/' app.yaml; switchyard deploy $FILES --yes --on-failure roll-back",
    "switchyard undeploy --name stored --yes",
]


def store():
    user = User("stored")
    assert [user.run(line)["exit"] for line in STORE] == [0, 4, 0]
    runs = user.run("switchyard runs -o json")
    save("runs.jsonl", [runs, *(user.run(f"switchyard watch {it['run']['runId']} -o json") for it in runs["json"])])
    user.copy_store(OUT / "runs.db")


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


def revisions() -> None:
    """Records a deployment with two revisions and a test hook."""
    name = f"revisions-{RELEASE}"
    user = User(name)
    before = object_ids("east")
    annotations = {"helm.sh/hook": "test"}
    hook = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "check", "annotations": annotations}}
    user.write("hook.json", json.dumps(hook))
    deploy = f"switchyard deploy $FILES -f hook.json -n {name} --create-namespace --yes --labels team=web"
    user.expect(0, f"sed -i s,/default/,/{name}/, app.yaml; {deploy} --app-version 1.0")
    user.expect(0, f"sed -i 's/blue/red/; s/made-up/changed/' app.yaml; {deploy} --app-version 2.0")
    save("revisions.objects.jsonl", new_objects("east", before))
    lines = [f"switchyard {words} -n {name} -o json" for words in ["list", f"status {name}", f"history {name}"]]
    save("revisions.jsonl", [user.expect(0, line) for line in lines])


def require_empty_database() -> None:
    """The recording drops all tables between its parts, so none of them may be somebody else's."""
    query = "SELECT relname FROM pg_class WHERE relnamespace = 'public'::regnamespace"
    if output("psql", POSTGRES, "--tuples-only", "--command", query).strip():
        raise SystemExit("the database has tables, which the recording would drop; name an empty one")


require_empty_database()
OUT.mkdir(exist_ok=True)
session = User("session")
save("../interface/command.jsonl", [session.run(line) for line in SESSION])
store()
objects()
revisions()
registry.record()
records.record()
project.record()
follow_ups.record()
volumes.record()
rollouts.record_command()
rollouts.record_server()
webhooks.record_command()
webhooks.record_server()
