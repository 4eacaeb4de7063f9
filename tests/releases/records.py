"""Records deployments whose Leases and revisions have what formats 5 and 6 add, and what follows from it.

The labels of a project are in `project.py`, and a revision in its soak is in `rollouts.py`.
"""

import json
import time

from rollouts import Case, disturb
from setting import OUT, RELEASE, User, new_objects, object_ids, save, wait_until

# $NAME stands for the namespace, with which the names of the deployments begin.
NAME = f"records-{RELEASE}"
MESH_FLAGS = "-f mesh.json --registry registry.json -n $NAME"

# This chart shows how it was rendered. The API server refuses the port 80000.
CHART = [
    "mkdir -p chart/templates",
    "echo '{apiVersion: v2, name: shop, version: 1.0.0}' > chart/Chart.yaml",
    "echo 'Visit port {{ .Values.port }}.' > chart/templates/NOTES.txt",
    "echo '{apiVersion: v1, kind: Secret, metadata: {name: \"{{ .Release.Name }}\"}}'"
    " > chart/templates/login.yaml",
    "printf '%s\\n' 'apiVersion: v1' 'kind: Service' 'metadata:' '  name: {{ .Release.Name }}'"
    " '  annotations: {install: \"{{ .Release.IsInstall }}\", pin: \"{{ .Values.pin }}\"}'"
    " 'spec: {clusterIP: None, ports: [{port: {{ .Values.port }} }]}' > chart/templates/web.yaml",
]


def settings(deployment: str, version: int, immutable: bool = False) -> str:
    """Returns a line that deploys a version of one ConfigMap."""
    metadata = {"name": deployment, "labels": {"deployment": f"$NAME-{deployment}"}}
    content = {"data": {"number": str(version)}, "immutable": immutable}
    manifest = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, **content}
    target = f"$NAME-{deployment} -n $NAME --app-version {version}"
    return f"echo '{json.dumps(manifest)}' | switchyard deploy -f - {target} --yes"


def leave_chart_with_encrypted_values(user: User) -> None:
    user.expect(0, "; ".join(CHART))
    user.write("pin.yaml", "pin: made-up-for-the-fixture\n")
    user.expect(0, 'age-keygen -o key 2> log && sops -e -i --age "$(age-keygen -y key)" pin.yaml')

    deploy = "SOPS_AGE_KEY_FILE=key switchyard deploy $NAME-chart -n $NAME --chart ./chart --yes"
    user.expect(0, f"{deploy} --values pin.yaml --set port=80 --create-namespace")
    user.expect(0, f"{deploy} --values pin.yaml --set port=81")


def leave_failed_install(user: User) -> None:
    deploy = "switchyard deploy $NAME-install -n $NAME --chart ./chart --yes"
    user.expect(4, f"{deploy} --set port=80000")


def leave_fleet(user: User) -> None:
    patch = {"target": "ConfigMap", "merge": {"data": {"overridden": "yes"}}}
    fleet = {"clusters": [{"name": "main"}], "overrides": [{"select": "*", "patches": [patch]}]}
    user.write("recorded-fleet.yaml", json.dumps(fleet))
    user.expect(0, settings("fleet", 1) + " --fleet recorded-fleet.yaml")


def leave_images(user: User) -> None:
    user.expect(0, workloads("1") + " --yes")


def workloads(tag: str) -> str:
    """Returns a line that deploys two workloads, whose images the record lists."""
    items = []
    for name in ["api", "worker"]:
        labels = {"app": name}
        containers = [{"name": name, "image": f"{name}:{tag}"}]
        template = {"metadata": {"labels": labels}, "spec": {"containers": containers}}
        spec = {"selector": {"matchLabels": labels}, "template": template}
        items.append({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": spec})

    manifests = json.dumps({"apiVersion": "v1", "kind": "List", "items": items})
    return f"echo '{manifests}' | switchyard deploy -f - $NAME-images -n $NAME"


def leave_failed_rollback(user: User) -> None:
    for version in [1, 2, 3]:
        user.expect(0, settings("failed", version, immutable=version == 3))
    user.expect(4, "switchyard rollback $NAME-failed 1 -n $NAME --yes")


def leave_killed_rollback(user: User) -> None:
    for version in [1, 2, 3]:
        user.expect(0, settings("killed", version))
    listener = disturb(Case("killed", "", held=("east", "true")), f"{NAME}-killed")
    # API servers take up a webhook within a second, and show nowhere that they have.
    time.sleep(3)

    rollback = user.start(f"exec switchyard rollback {NAME}-killed -n {NAME} --yes")
    connection, _ = listener.accept()
    rollback.kill()
    rollback.wait()
    connection.close()

    user.expect(0, "kubectl delete validatingwebhookconfiguration $NAME-killed")
    history = "switchyard history $NAME-killed -n $NAME -o json"
    wait_until("the end of its lock", lambda: "inProgress" not in str(user.expect(0, history)))


def leave_acknowledged_component(user: User) -> None:
    adapter = user.start("exec adapter --ok-nothing --port-file adapter")
    try:
        wait_until("the adapter", (user.home / "adapter").exists)
        port = (user.home / "adapter").read_text().split(":")[1].strip()
        user.expect(0, mesh("small", port))
        user.expect(0, f"switchyard deploy {MESH_FLAGS} --adapter-allow 127.0.0.1:{port} --yes")
    finally:
        adapter.terminate()
        adapter.wait()


def mesh(profile: str, port: str) -> str:
    """Returns a line that writes a design whose kind no cluster knows, and its registry."""
    component = {
        "id": "mesh",
        "displayName": "mesh",
        "component": {"kind": "Mesh", "version": "mesh.example/v1"},
        "model": {"name": "mesh"},
        "configuration": {"spec": {"profile": profile}},
    }
    design = {"id": "$NAME-mesh", "name": "$NAME-mesh", "components": [component]}
    registrant = {"name": "mesh", "kind": "meshery", "host": "127.0.0.1", "port": int(port)}
    registry = {"registrants": [registrant], "models": [{"name": "mesh", "registrant": "mesh"}]}
    return f"echo '{json.dumps(design)}' > mesh.json; echo '{json.dumps(registry)}' > registry.json"


# Lines that only read what is stored, and so print the same at any time.
READ = [
    "switchyard list -n $NAME -o json",
    "switchyard history $NAME-chart -n $NAME -o json",
    "switchyard history $NAME-failed -n $NAME -o json",
    "switchyard history $NAME-killed -n $NAME -o json",
    "switchyard get values $NAME-chart -n $NAME --revision 1 -o json",
    "switchyard get values $NAME-chart -n $NAME --show-secrets -o json",
    "switchyard get notes $NAME-chart -n $NAME -o json",
    "switchyard get manifests $NAME-chart -n $NAME --revision 1 -o json",
]

# Exit codes and lines that go on with the deployments. They need neither adapter nor key.
CONTINUED = [
    (0, "; ".join(CHART)),
    # The source of a revision has the values, and says which of them are secret.
    (0, "switchyard diff $NAME-chart -n $NAME --chart ./chart --reuse-values -o json"),
    (1, "switchyard diff $NAME-chart -n $NAME --chart ./chart --set port=81,pin=other -o json"),
    (0, "switchyard rollback $NAME-chart -n $NAME --yes -o json"),
    (0, "switchyard get values $NAME-chart -n $NAME -o json"),
    # An install that has failed is repeated as an install.
    (0, "switchyard render $NAME-install -n $NAME --chart ./chart --set port=80 -o json"),
    # Whoever forgets the fleet is told its name.
    (0, settings("fleet", 2) + " --dry-run 2>&1 | grep -q recorded-fleet"),
    # A partial run replaces only the images of the workloads that it applies.
    (0, workloads("2") + " --only Deployment/api --yes >&2"),
    (0, "switchyard list -n $NAME -o json | grep $NAME-images | grep api:2 | grep -v api:1 | grep -q worker:1"),
    # A rollback that has failed is repeated with its target, and not with the newest good revision.
    (0, "switchyard rollback $NAME-failed -n $NAME --recreate-immutable --yes >&2"),
    (0, "switchyard get manifests $NAME-failed -n $NAME -o json"),
    # So is one that was killed.
    (0, "switchyard rollback $NAME-killed -n $NAME --yes >&2"),
    (0, "switchyard get manifests $NAME-killed -n $NAME -o json"),
    # Only the record knows what an adapter has acknowledged.
    (0, "switchyard status $NAME-mesh -n $NAME -o json"),
    (0, f"{mesh('small', '1')}; switchyard diff {MESH_FLAGS} -o json"),
    (1, f"{mesh('large', '1')}; switchyard diff {MESH_FLAGS} -o json"),
    # An undeploy finds the Secrets of all revisions and of their sources.
    (0, "switchyard undeploy $NAME-chart -n $NAME --yes >&2"),
    (0, "switchyard undeploy $NAME-install -n $NAME --yes >&2"),
    (0, "switchyard undeploy $NAME-fleet -n $NAME --yes >&2"),
    (0, "switchyard undeploy $NAME-images -n $NAME --yes >&2"),
    (0, "switchyard undeploy $NAME-failed -n $NAME --yes >&2"),
    (0, "switchyard undeploy $NAME-killed -n $NAME --yes >&2"),
    (0, "left=$(kubectl get secrets,services,configmaps -n $NAME -o name"
        " -l 'switchyard.dev/revision-of != $NAME-mesh') && test -z \"$left\""),
]


def record() -> None:
    user = User(NAME)
    before = object_ids("east")

    leave_chart_with_encrypted_values(user)
    leave_failed_install(user)
    leave_fleet(user)
    leave_images(user)
    leave_failed_rollback(user)
    leave_killed_rollback(user)
    leave_acknowledged_component(user)

    (OUT / "records").mkdir(exist_ok=True)
    save("records/objects.jsonl", new_objects("east", before))
    save("records/read.jsonl", [user.expect(0, line) for line in READ])
    save("records/continued.jsonl", [user.expect(code, line) for code, line in CONTINUED])
