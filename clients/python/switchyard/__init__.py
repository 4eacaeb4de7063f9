"""Deploys designs and manifests to Kubernetes clusters through a Switchyard executor.

`Client.deploy` makes the call and follows its run to the end, also across lost connections. The package `switchyard.v1` has the messages,
and the generated stubs of all other methods.
"""

from switchyard._client import Client, read_request
from switchyard._errors import Error, NotSucceeded, OutcomeUnknown, Refusal, Unreachable
from switchyard._event import Event, Result, Retry, show

__all__ = [
    "Client",
    "Error",
    "Event",
    "NotSucceeded",
    "OutcomeUnknown",
    "Refusal",
    "Result",
    "Retry",
    "Unreachable",
    "read_request",
    "show",
]
