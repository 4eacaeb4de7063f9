"""Records a store with two finished runs that a caller of the API can still prune or revert."""

import json

from rollouts import manifests
from setting import OUT, RELEASE, STORE, User, new_objects, object_ids, save

NAMESPACE = f"follow-ups-{RELEASE}"


def deploy(user: User, address: str, action: str, version: str) -> None:
    """Deploys a version through Deploy. The label `step` identifies the run."""
    name = f"{action}-{NAMESPACE}"
    options = {"defaultNamespace": NAMESPACE, "revertible": True, "historyMax": 10}
    design = {"document": manifests(name, version)}
    plan = {"name": name, "design": design, "clusters": ["east"], "options": options}
    user.write("request.json", json.dumps({"plan": plan, "labels": {"step": f"{action}-{version}"}}))

    call = f"grpcurl -plaintext -d @ {address} switchyard.v1.ExecutorService/Deploy"
    user.expect(0, f"{call} < request.json > events && grep -q VERDICT_SUCCEEDED events")


def record() -> None:
    user = User("follow-ups")
    before = object_ids("east")
    user.expect(0, f"kubectl create namespace {NAMESPACE}")

    server, address = user.start_server(f"switchyard serve --store sqlite://{user.home / STORE}")
    try:
        for action in ["prune", "revert"]:
            deploy(user, address, action, "1")
            deploy(user, address, action, "2")
    finally:
        server.terminate()
        server.wait()

    (OUT / "follow-ups").mkdir(exist_ok=True)
    user.copy_store(OUT / "follow-ups/runs.db")
    save("follow-ups/objects.jsonl", new_objects("east", before))
