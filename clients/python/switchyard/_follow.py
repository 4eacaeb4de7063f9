"""Reads one run to its end, over as many calls as that takes."""

import math
import queue
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import grpc

from switchyard._errors import Error, NotSucceeded, OutcomeUnknown, Refusal, Unreachable, error_of
from switchyard._event import Event, Result, Retry
from switchyard.v1 import executor_service_pb2 as v1
from switchyard.v1.executor_service_pb2_grpc import ExecutorServiceStub

# The longest wait before a lost connection is tried again, in seconds.
LONGEST_WAIT = 4
# A stream that was open for this long has worked, even if the run was silent.
_STEADY = 120
# The time that a cancelled run gets to send its summary.
_CANCEL_LIMIT = 60
# Interval at which a cancel is noticed.
_POLL = 0.1


class _Call:
    """A stream that a thread reads. gRPC's own iterator cannot go on after Ctrl-C has interrupted it."""

    def __init__(self, responses: Any) -> None:
        self._responses = responses
        self.opened = time.monotonic()
        self.inbox: queue.Queue[v1.DeployResponse | Error] = queue.Queue()

        self._has_status = threading.Event()
        if not responses.add_callback(self._has_status.set):
            self._has_status.set()

        self._reader = threading.Thread(target=self._read, name="switchyard-stream", daemon=True)
        self._reader.start()

    def close(self) -> None:
        """Ends the call, and waits until the reader and gRPC's own thread are done with it.

        Python stops daemon threads when it exits. If one holds the call's lock then, the call's destructor waits for that lock forever.
        """
        self._responses.cancel()
        self._reader.join()
        self._has_status.wait()

    def _read(self) -> None:
        problems = []
        try:
            for response in self._responses:
                if isinstance(response, v1.WatchRunResponse):
                    self.inbox.put(v1.DeployResponse(event=response.event))
                elif response.HasField("problem"):
                    problems.append(response.problem)
                else:
                    self.inbox.put(response)
            self.inbox.put(Unreachable("the stream ended before the summary", grpc.StatusCode.UNAVAILABLE))
        except grpc.RpcError as failed:
            self.inbox.put(error_of(failed, problems))


class Follower:
    """`follow` can be called again after Ctrl-C, and goes on where it was."""

    def __init__(
        self,
        executor: ExecutorServiceStub,
        metadata: Callable[[], list[tuple[str, str]]],
        request: v1.DeployRequest,
        on_event: Callable[[Event], object],
        retry_limit: float,
        cancel: threading.Event,
    ) -> None:
        self._executor = executor
        self._metadata = metadata
        self._request = request
        self._on_event = on_event
        self._retry_limit = retry_limit
        self._cancel = cancel

        self._call: _Call | None = None
        # Whether a call may have reached the executor, and was not refused.
        self._may_have_started = False
        self._failing_since: float | None = None
        self._next_call = 0.0
        self._cancel_reason: str | None = None
        self._next_cancel = 0.0
        self._give_up = math.inf
        self._forget_run()

    def _forget_run(self) -> None:
        self._result = Result(self._request.request_id)
        self._sequence = 0
        self._names: dict[str, str] = {}
        self._rows: list[v1.SummaryRow] = []

    def cancel(self, reason: str) -> None:
        if self._cancel_reason is None:
            self._cancel_reason = reason
            self._give_up = time.monotonic() + _CANCEL_LIMIT

    def close(self) -> None:
        if self._call is not None:
            self._call.close()
            self._call = None

    def follow(self) -> Result:
        try:
            while self._result.summary is None and self._result.rollout is None:
                self._pass_cancel_on()
                self._step()
        except Error as error:
            if self._may_have_started or self._call is not None:
                raise OutcomeUnknown(self._result, error) from error
            raise

        if self._result.summary is not None and self._result.summary.verdict != v1.VERDICT_SUCCEEDED:
            raise NotSucceeded(self._result)
        return self._result

    def _pass_cancel_on(self) -> None:
        if self._cancel.is_set():
            self.cancel("cancelled by the client")
        if self._cancel_reason is None:
            return

        # An open call is read on: dropping it would leave its run going, with nobody to cancel it or to report its end.
        started = self._result.started
        if time.monotonic() > self._give_up or (started is None and self._call is None):
            raise Error("the call was cancelled")
        if started is not None and time.monotonic() >= self._next_cancel:
            self._next_cancel = time.monotonic() + 1
            with suppress(grpc.RpcError):
                request = v1.CancelRunRequest(run_id=started.run_id, reason=self._cancel_reason)
                self._executor.CancelRun(request, timeout=10, metadata=self._metadata())
                self._next_cancel = math.inf

    def _step(self) -> None:
        """Opens a call, takes a response, or waits for a moment."""
        if self._call is None:
            if time.monotonic() < self._next_call:
                time.sleep(_POLL)
            else:
                self._call = self._open()
            return

        try:
            response = self._call.inbox.get(timeout=_POLL)
        except queue.Empty:
            return

        if isinstance(response, Error):
            opened = self._call.opened
            self.close()
            self._retry_or_raise(response, opened)
        elif response.HasField("rollout"):
            self._result.rollout = response.rollout
            self._on_event(Event(rollout=response.rollout))
        elif response.HasField("event"):
            self._take(response.event)

    def _open(self) -> _Call:
        if self._result.started is None:
            return _Call(self._executor.Deploy(self._request, metadata=self._metadata()))

        request = v1.WatchRunRequest(run_id=self._result.started.run_id, after_sequence=self._sequence)
        return _Call(self._executor.WatchRun(request, metadata=self._metadata()))

    def _retry_or_raise(self, error: Error, opened: float) -> None:
        now = time.monotonic()
        # gRPC does not tell whether a request was sent before its connection was lost.
        self._may_have_started |= isinstance(error, Unreachable)
        if self._failing_since is None or now - opened > _STEADY:
            self._failing_since = now

        least_wait = error.retry_after
        is_forgotten = isinstance(error, Refusal) and error.reason == "RUN_UNKNOWN" and self._result.started is not None
        if is_forgotten and self._cancel_reason is None:
            self._forget_run()
            least_wait = 0
        if least_wait is None:
            raise error

        failing_for = now - self._failing_since
        wait = max(least_wait, min(max(round(failing_for), 1), LONGEST_WAIT))
        if failing_for + wait > self._retry_limit:
            raise error
        self._next_call = now + wait
        self._on_event(Event(retry=Retry(error, wait)))

    def _take(self, response: v1.ExecuteResponse) -> None:
        kind = response.WhichOneof("event")
        step_id = getattr(getattr(response, kind), "step_id", "") if kind else ""
        if kind == "run_started":
            self._result.started = response.run_started
        elif kind == "step_started":
            self._names[step_id] = response.step_started.component
        elif kind == "step_result":
            self._names[step_id] = response.step_result.component.name
            self._result.steps[step_id] = response.step_result
        elif kind == "summary":
            self._take_summary(response.summary)

        self._sequence = response.sequence
        self._may_have_started = True
        self._failing_since = None
        self._on_event(Event(run=response, component=self._names.get(step_id, step_id)))

    def _take_summary(self, part: v1.RunSummary) -> None:
        """A large summary comes in several messages."""
        self._rows.extend(part.rows)
        if part.complete:
            summary = v1.RunSummary()
            summary.CopyFrom(part)
            del summary.rows[:]
            summary.rows.extend(self._rows)
            self._result.summary = summary
