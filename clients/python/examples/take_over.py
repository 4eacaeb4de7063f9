"""Takes over a Helm release, or upgrades it if it was taken over already. Without values files, the release keeps its values."""

import sys
from pathlib import Path

import switchyard

if len(sys.argv) < 6:
    sys.exit("usage: take_over.py ADDRESS CLUSTER NAMESPACE NAME CHART [VALUES_FILE ...]")
address, cluster, namespace, name, chart, *values_files = sys.argv[1:]

try:
    request = switchyard.read_request(chart, [cluster])
    if not request.plan.design.HasField("chart"):
        sys.exit(f"error: {chart} is not a chart; pass a folder with Chart.yaml, or a .tgz file")
    request.plan.name = name
    request.plan.options.default_namespace = namespace
    request.plan.design.chart.from_helm = True
    request.plan.design.chart.values.extend(Path(file).read_text("utf-8") for file in values_files)
    with switchyard.Client(address) as client:
        client.deploy(request, switchyard.show)  # Reconnects if the executor is lost, and prints the outcome.
except (switchyard.Error, OSError, ValueError) as error:
    sys.exit(f"error: {error}")
