"""Deploys or undeploys a design, or does a dry run. EXECUTOR is the executor's address.

A second start with the same REQUEST_ID joins the first one's run.
"""

import argparse
import os
import signal
import sys
from pathlib import Path

import switchyard
from switchyard.v1 import plan_pb2


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--token-file")
    parser.add_argument("command", choices=["deploy", "undeploy", "dry-run"])
    parser.add_argument("design")
    parser.add_argument("clusters", nargs="+", metavar="CLUSTER[=KUBECONFIG]")
    arguments = parser.parse_args()
    # A shell starts a background job with this signal ignored.
    signal.signal(signal.SIGINT, signal.default_int_handler)

    clusters = [cluster.partition("=") for cluster in arguments.clusters]
    request = switchyard.read_request(arguments.design, [name for name, _, _ in clusters])
    request.request_id = os.environ.get("REQUEST_ID", "")
    request.plan.dry_run = arguments.command == "dry-run"
    if arguments.command == "undeploy":
        request.plan.operation = plan_pb2.OPERATION_UNDEPLOY
    for name, _, path in clusters:
        if path:
            request.access.add(name=name, kubeconfig=Path(path).read_text())

    with switchyard.Client(os.environ.get("EXECUTOR", "localhost:7002"), token_file=arguments.token_file) as client:
        try:
            client.deploy(request, switchyard.show)
        except (switchyard.Error, KeyboardInterrupt) as error:
            print(error)
            return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
