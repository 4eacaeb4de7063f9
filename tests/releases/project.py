"""Records a project: its files, what the command makes of them, and two clusters that have it."""

import json
import re
import shutil
from collections.abc import Iterator

from rollouts import CLUSTERS
from setting import HERE, OUT, RELEASE, Json, User, new_objects, object_ids, save

# $NAME stands for the name of the project, which is also its namespace.
NAME = f"project-{RELEASE}"

PROJECT = """\
name: $NAME
mergeVars: true
healthRules: health.yaml
inputs:
  seats: {type: integer, default: 4, env: SEATS, description: Seats of the licence}
  licence: {file: licence.txt}
vars:
  - vars.yaml
  - {tag: null, replicas: 1, waits: false, url: "https://${{ vars.domain }}", pool: {size: 2}}
environments:
  staging:
    clusters: [{name: east, labels: &eu {region: eu}}]
    vars: {domain: staging.example}
  prod:
    fleet: fleets/prod.yaml
    vars: [{domain: example.com}]
  staged:
    clusters: [{name: east, labels: *eu}, {name: "w*", labels: {region: us}}]
    prometheus: {service: "monitoring/prometheus:9090"}
    stages:
      - name: canary
        select: region=eu
        soak: 10m
        runTests: false
        checks:
          - {name: up, query: up, min: 1, max: 9, onNoData: fail, maxFailures: 2, after: 1m}
      - {name: rest, atOnce: 50%, maxFailures: 1, approval: true, separateApprover: true}
    onFailure: rollBackAll
  other-spellings:
    clusters: [{name: east, labels: *eu}]
    prometheus: {url: "https://prometheus.example"}
    overrides:
      - select: "*"
        images: [{name: worker, new_name: other, new_tag: "2"}]
        patches: [{label_selector: app=worker, merge: {spec: {paused: true}}}]
    stages:
      - name: all
        at_once: 1
        max_failures: 0
        run_tests: false
        separate_approver: false
        soak: 1m
        checks: [{name: up, query: up, min: 1, on_no_data: pass, max_failures: 3}]
defaults:
  namespace: $NAME
  createNamespace: true
  wait: "${{ vars.waits }}"
  timeout: 2m
  historyMax: 5
  appVersion: "${{ vars.tag }}"
deployments:
  - name: $NAME-db
    manifests: [db/]
    substitute: true
  - name: $NAME-theme
    kustomize: theme
    select: region=eu
  - name: $NAME-shop
    needs: [$NAME-db, {name: $NAME-disabled, until: applied}]
    chart: ./shop
    postRenderer: sed
    postRendererArgs: [s/EUR/euro/]
    skipCrds: true
    values: [shop.yaml, {tag: "${{ vars.tag }}"}]
    patches:
      - {target: ConfigMap/shop, merge: {data: {patched: "${{ environment }}"}}}
  - name: $NAME-worker
    environments: [staging, other-spellings]
    namespace: $NAME-${{ environment }}
    manifests: worker.yaml
    substitute: true
    images:
      - {name: proxy, newName: registry.example/proxy, newTag: "${{ vars.tag }}"}
      - name: logs
        digest: sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
    patches: [{labelSelector: app=worker, merge: {spec: {minReadySeconds: 5}}}]
    hooks: never
    existing: share
    forceConflicts: true
    takeOverManagers: [helm]
    recreateImmutable: true
    keepCrdsInUse: true
  - {name: $NAME-retired, manifests: [retired.yaml], environments: prod}
  - {name: $NAME-disabled, manifests: [retired.yaml], enabled: false}
  - name: $NAME-nowhere
    environments: []
    chart: unused
    repo: https://charts.example
    version: ^1.0
    devel: true
    dependencyUpdate: true
    verify: true
    keyring: keys.gpg
    username: reader
    password: "${{ env.REPO_PASSWORD }}"
    passCredentials: true
    plainHttp: true
    caFile: ca.pem
"""

# All environments share `cache`, and each pull request has its own `web`.
PREVIEWS = """\
name: $NAME-previews
inputs:
  pr: {type: integer, default: 0}
environments:
  staging: {clusters: [{name: east}], vars: {suffix: staging}}
  preview: {clusters: [{name: east}], vars: {suffix: "pr${{ vars.pr }}"}}
defaults: {namespace: $NAME-previews, createNamespace: true}
deployments:
  - {name: $NAME-cache, manifests: [cache.yaml]}
  - {name: "$NAME-web-${{ vars.suffix }}", manifests: [web.yaml], substitute: true}
"""
PREVIEW_ENVIRONMENTS = ["staging", "preview --var pr=1", "preview --var pr=2"]

FILES = {
    "switchyard.yaml": PROJECT,
    "previews.yaml": PREVIEWS,
    "cache.yaml": "{apiVersion: v1, kind: ConfigMap, metadata: {name: cache}}\n",
    "web.yaml": '{apiVersion: v1, kind: ConfigMap, metadata: {name: "${{ vars.suffix }}"}}\n',
    "health.yaml": "[{apiVersion: shop.example/v1, kind: Cart, current: status.open}]\n",
    "licence.txt": "made up\n",
    "vars.yaml": "domain: none.example\npool: {size: 1, idle: 1}\n",
    "fleets/prod.yaml": """\
clusters:
  - {name: east, labels: {region: eu}}
  - {name: west, labels: {region: us}}
overrides:
  - select: region=us
    values: [us.yaml]
    patches:
      - {target: ConfigMap/db, merge: {data: {replica: "true"}}}
""",
    "fleets/us.yaml": "currency: USD\n",
    "db/settings.yaml": """\
apiVersion: v1
kind: ConfigMap
metadata: {name: db}
data:
  url: "${{ vars.url }}/db"
  pool: "size ${{ vars.pool.size }}, idle ${{ vars.pool.idle }}"
  licence: "${{ vars.seats }} seats, ${{ vars.licence }}"
  place: "${{ cluster.name }} in ${{ cluster.labels.region }}"
  shell: "${{ env.SHELL }}"
  literal: "$${{ vars.url }}"
""",
    "theme/kustomization.yaml": "configMapGenerator: [{name: theme, literals: [colour=blue]}]\n",
    "shop.yaml": "currency: EUR\nurl: ${{ vars.url }}\ntag: replaced\n",
    "shop/Chart.yaml": "{apiVersion: v2, name: shop, version: 1.0.0}\n",
    "shop/crds/skipped.yaml": """\
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: carts.shop.example}
spec:
  group: shop.example
  scope: Namespaced
  names: {kind: Cart, plural: carts}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
""",
    "shop/templates/settings.yaml": """\
apiVersion: v1
kind: ConfigMap
metadata: {name: shop}
data: {{ toJson .Values }}
""",
    "worker.yaml": """\
apiVersion: apps/v1
kind: Deployment
metadata: {name: worker, labels: {app: worker}}
spec:
  replicas: "${{ vars.replicas }}"
  selector: {matchLabels: {app: worker}}
  template:
    metadata: {labels: {app: worker}}
    spec:
      containers:
        - {name: worker, image: worker}
        - {name: proxy, image: proxy}
        - {name: logs, image: logs}
""",
    "retired.yaml": "{apiVersion: v1, kind: ConfigMap, metadata: {name: retired}}\n",
}

# Exit codes and lines that contact no cluster.
OFFLINE = [
    (2, "switchyard validate -e prod"),
    (2, "switchyard validate --var tag=1.10"),
    (0, "switchyard validate -e prod --var tag=1.10 -o json"),
    (0, "switchyard plan -e prod --var tag=1.10 -o json"),
    (0, "switchyard plan -e staged --var tag=1.10 -o json"),
    (0, "switchyard plan -e other-spellings --var tag=1.10 -o json"),
    (0, "switchyard render -e other-spellings --var tag=1.10 --offline -o json"),
    (0, "switchyard plan -e prod --var tag=1.10 --only $NAME-shop --with-dependencies -o json"),
    (0, "switchyard render -e staging --var tag=1.10 --var replicas=3 --offline -o json"),
    (0, "switchyard render -e prod --var tag=1.10 --offline -o json"),
    # More JSON than was recorded is allowed, but a further object is not.
    (0, "test $(switchyard render -e prod --var tag=1.10 --offline | grep -c ^kind:) = 6"),
]


def has_config_maps(context: str, names: str, namespace: str = "$NAME") -> tuple[int, str]:
    """Returns a line that succeeds if a cluster has exactly these ConfigMaps."""
    listing = f"kubectl get configmaps -n {namespace} --context {context} -o name > listed"
    # The name of a generated ConfigMap ends with a digest.
    found = "$(cut -d/ -f2 listed | cut -d- -f1 | xargs)"
    return 0, f"{listing} && test \"{found}\" = '{names}'"


# Exit codes and lines for the clusters on which the environment `prod` is deployed.
DEPLOYED = [
    (0, "switchyard list -n $NAME --context east,west -o json"),
    (0, "switchyard status -e prod -o json"),
    (0, "switchyard diff -e prod --var tag=1.10 --prune -o json"),
    (3, "sed '1s/$/-other/' switchyard.yaml > other.yaml;"
        " switchyard deploy --project other.yaml -e prod --var tag=1.10 --yes"),
    (1, "sed -i /-retired/d switchyard.yaml;"
        " switchyard diff -e prod --var tag=1.11 --prune -o json"),
    (0, "switchyard deploy -e prod --var tag=1.11 --prune --yes -o json"),
    has_config_maps("east", "db shop theme"),
    has_config_maps("west", "db shop"),
    (0, "switchyard rollback $NAME-shop -n $NAME --context east,west --yes -o json"),
    (0, "switchyard get values $NAME-shop -n $NAME --context west -o json"),
    (0, "switchyard undeploy -e prod --yes -o json"),
    has_config_maps("east", ""),
    has_config_maps("west", ""),
]

# Exit codes and lines for the previews. Only the records say who shares `cache`.
DEPLOYED_PREVIEWS = [
    (0, "switchyard list -n $NAME-previews --context east -o json"),
    *((0, f"switchyard diff --project previews.yaml -e {name} --prune") for name in PREVIEW_ENVIRONMENTS),
    (0, "switchyard undeploy --project previews.yaml -e preview --var pr=1 --prune --yes"),
    has_config_maps("east", "cache pr2 staging", "$NAME-previews"),
    (0, "switchyard undeploy --project previews.yaml -e staging --prune --yes"),
    has_config_maps("east", "cache pr2", "$NAME-previews"),
    (0, "switchyard undeploy --project previews.yaml -e preview --var pr=2 --prune --yes"),
    has_config_maps("east", "", "$NAME-previews"),
]


def keys_of(schema: object) -> Iterator[str]:
    """Yields the keys that a JSON Schema describes, at any depth."""
    if isinstance(schema, dict):
        yield from schema.get("properties", {})
        schema = list(schema.values())
    if isinstance(schema, list):
        for part in schema:
            yield from keys_of(part)


def assert_every_key_is_used() -> None:
    schema = json.loads((HERE / "../../docs/schemas/project.json").read_text())
    used = re.findall(r"(\w+):", PROJECT + FILES["fleets/prod.yaml"])
    missing = set(keys_of(schema)) - set(used)
    assert not missing, f"add these keys to the project: {sorted(missing)}"


def only_results(ran: Json) -> Json:
    """Leaves out the events that show into how many runs a project's command divides its work.

    That is no promise. `command.jsonl` has all events of a single run.
    """
    events = [event for event in ran["json"] if "sequence" not in event or "targetResult" in event]
    return {**ran, "json": events}


def record() -> None:
    assert_every_key_is_used()
    user = User(NAME)
    shutil.rmtree(OUT / "project", ignore_errors=True)
    for name, text in FILES.items():
        path = OUT / "project/files" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text.replace("$NAME", NAME))
    shutil.copytree(OUT / "project/files", user.home, dirs_exist_ok=True)
    save("project/offline.jsonl", [user.expect(code, line) for code, line in OFFLINE])

    before = {context: object_ids(context) for context in CLUSTERS}
    user.expect(0, "switchyard deploy -e prod --var tag=1.10 --yes")
    for environment in PREVIEW_ENVIRONMENTS:
        user.expect(0, f"switchyard deploy --project previews.yaml -e {environment} --yes")
    for context in CLUSTERS:
        save(f"project/{context}.jsonl", new_objects(context, before[context]))
    results = [only_results(user.expect(code, line)) for code, line in DEPLOYED + DEPLOYED_PREVIEWS]
    save("project/deployed.jsonl", results)
