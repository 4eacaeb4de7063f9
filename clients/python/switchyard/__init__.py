"""Deploys designs, manifests and Helm charts to Kubernetes clusters through a Switchyard executor.

`Client.deploy` sends a request and follows its run to the end, also across lost connections. `Client.watch` and `Client.cancel` find a
request by its ID, and `Client.watch_rollout` follows a rollout. The package `switchyard.v1` contains the messages and the generated stubs.
"""

from switchyard._client import Client, read_request
from switchyard._errors import Cancelled, Error, NotSucceeded, OutcomeUnknown, Refusal, Stopped, Superseded, Unreachable, Violation, Waiting
from switchyard._event import Diff, Event, Result, Retry, show

__all__ = [
    "Cancelled",
    "Client",
    "Diff",
    "Error",
    "Event",
    "NotSucceeded",
    "OutcomeUnknown",
    "Refusal",
    "Result",
    "Retry",
    "Stopped",
    "Superseded",
    "Unreachable",
    "Violation",
    "Waiting",
    "read_request",
    "show",
]
