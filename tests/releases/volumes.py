"""Records runs and open rollouts that would delete a bound PVC if their prune or rollback did not spare it."""

import json

from rollouts import manifests
from setting import OUT, RELEASE, STORE, User, new_objects, object_ids, output, save, wait_until

NAMESPACE = f"volumes-{RELEASE}"


def with_claim(name: str, version: str) -> str:
    """Returns the manifests of a version, and a PVC with the name of the deployment."""
    listed = json.loads(manifests(name, version))
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    listed["items"].append({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec})
    return json.dumps(listed)


def kubectl(*arguments: str) -> str:
    return output("kubectl", "--context", "east", "-n", NAMESPACE, *arguments)


def bind(name: str) -> None:
    """Does the work of the volume controller, which these clusters lack."""
    kubectl("patch", "pvc", name, "--type=merge", "-p", json.dumps({"spec": {"volumeName": name}}))
    kubectl("patch", "pvc", name, "--type=merge", "--subresource=status", "-p", json.dumps({"status": {"phase": "Bound"}}))


def deploy(user: User, address: str, name: str, step: str, document: str, prune: str = "PRUNE_REPORT") -> None:
    """Deploys through Deploy. The label `step` identifies the run."""
    options = {"defaultNamespace": NAMESPACE, "revertible": True, "historyMax": 10, "prune": prune}
    plan = {"name": name, "design": {"document": document}, "clusters": ["east"], "options": options}
    user.write("request.json", json.dumps({"plan": plan, "labels": {"step": step}}))

    call = f"grpcurl -plaintext -d @ {address} switchyard.v1.ExecutorService/Deploy"
    user.expect(0, f"{call} < request.json > events && grep -q VERDICT_SUCCEEDED events")


def record_runs(user: User) -> None:
    """Leaves a run to prune after, a run to revert, and a run with a prune whose plan can be deployed again."""
    server, address = user.start_server(f"switchyard serve --store sqlite://{user.home / STORE}")
    try:
        name = f"prune-{NAMESPACE}"
        deploy(user, address, name, "first", with_claim(name, "1"))
        deploy(user, address, name, "prune", manifests(name, "2"))

        name = f"revert-{NAMESPACE}"
        deploy(user, address, name, "first", manifests(name, "1"))
        deploy(user, address, name, "revert", with_claim(name, "2"))

        name = f"again-{NAMESPACE}"
        deploy(user, address, name, "again", manifests(name, "1"), "PRUNE_DELETE")
        deploy(user, address, name, "second", with_claim(name, "2"), "PRUNE_DELETE")
    finally:
        server.terminate()
        server.wait()

    for case in ["prune", "revert", "again"]:
        bind(f"{case}-{NAMESPACE}")


def record_rollouts(user: User) -> None:
    """Leaves a rollout that prunes a PVC once it is approved, and a rollout that waits for a new PVC."""
    name = f"approve-{NAMESPACE}"
    deploy = f"switchyard deploy {name} -f app.yaml -n {NAMESPACE} --yes"
    user.write("app.yaml", with_claim(name, "1"))
    user.expect(0, f"{deploy} --context east")
    bind(name)
    user.write("app.yaml", manifests(name, "2"))
    user.write("fleet.yaml", json.dumps({"clusters": [{"name": "east"}], "stages": [{"name": "all", "approval": True}]}))
    user.expect(6, f"{deploy} --fleet fleet.yaml --prune")

    name = f"abort-{NAMESPACE}"
    deploy = f"switchyard deploy {name} -f app.yaml -n {NAMESPACE} --yes"
    user.write("app.yaml", manifests(name, "1"))
    user.expect(0, f"{deploy} --context east")
    user.write("app.yaml", with_claim(name, "2"))
    user.write("fleet.yaml", json.dumps({"clusters": [{"name": "east"}], "stages": [{"name": "all"}]}))
    # The cluster has not passed yet when the command is killed.
    deploying = user.start(f"exec {deploy} --fleet fleet.yaml --timeout 1h -o json")
    try:
        wait_until("the new version", lambda: kubectl("get", "configmap", f"{name}-only-2", "--ignore-not-found"))
        wait_until("the new PVC", lambda: kubectl("get", "pvc", name, "--ignore-not-found"))
    finally:
        deploying.kill()
        deploying.wait()
    bind(name)


def record() -> None:
    user = User("volumes")
    before = object_ids("east")
    user.expect(0, f"kubectl create namespace {NAMESPACE}")

    record_runs(user)
    record_rollouts(user)

    (OUT / "volumes").mkdir(exist_ok=True)
    user.copy_store(OUT / "volumes/runs.db")
    save("volumes/objects.jsonl", new_objects("east", before))
