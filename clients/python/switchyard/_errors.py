"""Why `Client.deploy` has not succeeded."""

from collections.abc import Sequence
from typing import Any, cast

import grpc
from google.rpc import error_details_pb2
from grpc_status import rpc_status

from switchyard._event import Result, printable, word
from switchyard.v1.executor_service_pb2 import RunSummary, Verdict
from switchyard.v1.planner_service_pb2 import Problem


class Error(Exception):
    """The base of all errors of a call."""

    #: Seconds after which the same call may succeed; None if it will not.
    retry_after: float | None = None


class Refusal(Error):
    """An error status of Switchyard.

    `reason` is the name of an ErrorReason without its prefix, such as `DESIGN_INVALID`. `metadata` has values that depend on it, and
    `problems` all problems of an invalid design.
    """

    def __init__(self, status: Any, info: Any, problems: Sequence[Problem]) -> None:
        self.reason: str = info.reason
        self.metadata: dict[str, str] = dict(info.metadata)
        self.problems = list(problems)
        for retry in _details(status, error_details_pb2.RetryInfo):
            self.retry_after = retry.retry_delay.ToTimedelta().total_seconds()

        causes = [f"{_place(problem)}{problem.code}: {problem.message}" for problem in problems]
        if not causes:
            for failure in _details(status, error_details_pb2.PreconditionFailure):
                causes += [violation.description for violation in failure.violations]
            for request in _details(status, error_details_pb2.BadRequest):
                causes += [f"{violation.field}: {violation.description}" for violation in request.field_violations]
            causes = [cause for cause in causes if cause not in status.message]
        super().__init__(printable([f"{self.reason}: {status.message}", *(f"  {cause}" for cause in causes)]))


class Unreachable(Error):
    """An error of the network, of a proxy or of gRPC itself."""

    def __init__(self, message: str, code: grpc.StatusCode) -> None:
        super().__init__(message)
        self.code = code
        if code in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.INTERNAL, grpc.StatusCode.UNKNOWN):
            self.retry_after = 0


class NotSucceeded(Error):
    """The run has ended with another verdict than SUCCEEDED. `result.summary` says why."""

    def __init__(self, result: Result) -> None:
        summary = result.summary or RunSummary()
        super().__init__(f"the run did not succeed: run {summary.run_id} is {word(Verdict, summary.verdict)}")
        self.result = result


class OutcomeUnknown(Error):
    """A run may have started, and its end was not seen. It may still be in progress."""

    def __init__(self, result: Result, cause: Error) -> None:
        super().__init__(f"the outcome of the run is not known: {cause}; repeat the request with the request id {result.request_id}")
        self.result = result


def error_of(failed: grpc.RpcError, problems: Sequence[Problem]) -> Error:
    try:
        status = rpc_status.from_call(cast(grpc.Call, failed))
    except ValueError:
        # A proxy has changed the message or the code, which then differ from the details.
        status = None

    for info in _details(status, error_details_pb2.ErrorInfo):
        if info.domain == "switchyard":
            return Refusal(status, info, problems)
    return Unreachable(failed.details() or failed.code().name, failed.code())


def _details(status: Any, kind: Any) -> list[Any]:
    details = status.details if status is not None else []
    return [kind.FromString(detail.value) for detail in details if detail.Is(kind.DESCRIPTOR)]


def _place(problem: Problem) -> str:
    """Returns a prefix such as `shop.yaml:12:7: `."""
    if not problem.at:
        return ""
    file = f"{problem.files[0]}:" if problem.files else ""
    return f"{file}{problem.at[0].line}:{problem.at[0].column}: "
