"""Records a registry folder with each kind of file that a release writes: registrations, and imports of both sources."""

import base64
import json
import shutil
import urllib.request

from setting import OUT, Json, User, save

# Model, kind, and the port of the adapter that registers it.
REGISTERED = [("mesh", "Install", 1), ("mesh", "Route", 1), ("mesh", "Addon", 2)]


def component(model: str, api_version: str, kind: str) -> Json:
    name = kind.lower()
    described = {"name": model, "model": {"version": "1.0.0"}}
    return {"id": name, "displayName": name, "component": {"kind": kind, "version": api_version}, "model": described}


def register(user: User) -> None:
    flags = "--registry registry --register-listen 127.0.0.1:0 --register-allow '127.0.0.1:*'"
    planner = user.start(f"exec switchyard-planner --listen 127.0.0.1:0 {flags} 2>&1")
    try:
        assert planner.stdout
        address = next(json.loads(line)["address"] for line in planner.stdout if "adapters can register" in line)
        for model, kind, port in REGISTERED:
            entity = json.dumps({"kind": kind, "apiVersion": "mesh.example/v1", "model": {"name": model, "version": "1.0.0"}})
            host = {"Hostname": "127.0.0.1", "Port": port}
            body = {"host": host, "entityType": "component", "entity": base64.b64encode(entity.encode()).decode()}
            urllib.request.urlopen(f"http://{address}/api/meshmodel/components/register", json.dumps(body).encode())
    finally:
        planner.terminate()
        planner.wait()


def record() -> None:
    user = User("registry")
    tool = component("tool", "tool.example/v1", "Tool")
    model = {**tool["model"], "schemaVersion": "models.meshery.io/v1beta1", "registrant": {"kind": "artifacthub"}}
    with_chart = {**tool, "model": model, "metadata": {"source_uri": "https://charts.example/tool-1.0.0.tgz"}}
    user.write("models.json", json.dumps([model, with_chart]))
    user.expect(0, "switchyard registry import models.json -o registry/meshery.json")
    user.expect(0, "switchyard registry import --context east -o registry/east.json")
    register(user)

    components = [tool, component("kubernetes", "v1", "ConfigMap")]
    components += [component(model, "mesh.example/v1", kind) for model, kind, _ in REGISTERED]
    design = json.dumps({"id": "routed", "name": "routed", "components": components})
    lines = [
        "switchyard registry list --registry registry -o json",
        f"echo '{design}' | switchyard plan -f - --registry registry -o json",
    ]
    save("registry.jsonl", [user.expect(0, line) for line in lines])
    shutil.rmtree(OUT / "registry", ignore_errors=True)
    shutil.copytree(user.home / "registry", OUT / "registry", ignore=shutil.ignore_patterns(".lock"))
