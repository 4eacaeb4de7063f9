"""Deploys or undeploys a design, or does a dry run:

    client.py [--token-file FILE] deploy|undeploy|dry-run DESIGN CLUSTER[=KUBECONFIG]...

PLANNER and EXECUTOR are the addresses of the two services. A second start with the same REQUEST_ID joins the first one's run.
"""

import os
import re
import signal
import sys
import time
import uuid
from pathlib import Path

import grpc
from google.rpc import error_details_pb2
from grpc_status import rpc_status

from switchyard.v1 import executor_service_pb2, executor_service_pb2_grpc, plan_pb2, planner_service_pb2, planner_service_pb2_grpc
from switchyard.v1.executor_service_pb2 import ExecuteRequest

OPTIONS = [
    # The largest message that the services send. The default of 4 MiB is too small for large designs.
    ("grpc.max_receive_message_length", 16 << 20),
    # A run can be silent for minutes, so a lost connection is only noticed with keepalive.
    ("grpc.keepalive_time_ms", 30_000),
    ("grpc.keepalive_timeout_ms", 10_000),
]


def dial(address, token_file):
    if token_file and not re.fullmatch(r"(localhost|127\.0\.0\.1|\[::1\]):\d+", address):
        sys.exit(f"this client has no TLS, so it sends a token only to loopback, not to {address}")
    return grpc.insecure_channel(address, [*OPTIONS, ("grpc.enable_http_proxy", 0)] if token_file else OPTIONS)


def bearer(token_file):
    """Returns the metadata of a call. The file is read for each call, because tokens are rotated."""
    if not token_file:
        return []
    token = Path(token_file).read_text().strip()
    if not re.fullmatch(r"[!-~]+", token):
        sys.exit(f"{token_file} must hold only the token")
    return [("authorization", f"Bearer {token}")]


def plan(planner, token_file, command, design, clusters):
    """Plans the design. Prints each problem of a refused design with its line and column."""
    request = planner_service_pb2.PlanRequest(
        design={"document": Path(design).read_text()},
        operation=plan_pb2.OPERATION_UNDEPLOY if command == "undeploy" else plan_pb2.OPERATION_DEPLOY,
        dry_run=command == "dry-run",
        clusters=clusters,
        problems_as_parts=True,
        # Encoded, so that fields of a newer planner, which these protos lack, reach the executor too.
        encoded=True,
        # The run goes on if the connection is lost, and the client reconnects.
        options={"on_disconnect": plan_pb2.ON_DISCONNECT_CONTINUE},
    )
    parts = []
    for answer in planner.Plan(request, timeout=60, metadata=bearer(token_file)):
        if answer.HasField("encoded"):
            parts.append(ExecuteRequest(encoded=answer.encoded))
        if answer.HasField("problem"):
            at = [*answer.problem.at, plan_pb2.Position()][0]
            print(f"{at.line}:{at.column}: {answer.problem.code}: {answer.problem.message}")
    return parts


class Run:
    """The state of a run."""

    def __init__(self, executor, token_file):
        signal.signal(signal.SIGINT, signal.default_int_handler)  # Needed if the shell has set it to be ignored.
        self.executor = executor
        self.token_file = token_file
        self.names = {}
        self.run_id = ""
        self.last = 0
        self.verdict = None

    def follow(self, parts):
        """Reads the run to its end, and reconnects if the connection is lost. Ctrl-C cancels the run."""
        for _ in range(60):
            try:
                self.read(parts)
                error = "the stream ended before its summary"
                wait = 1.0
            except grpc.RpcError as lost:
                wait = retry_after(lost)
                if wait is None:
                    raise
                error = lost.details()
            except KeyboardInterrupt:
                if not self.run_id:
                    raise
                request = executor_service_pb2.CancelRunRequest(run_id=self.run_id, reason="Ctrl-C")
                self.executor.CancelRun(request, metadata=bearer(self.token_file))
                continue
            if self.verdict is not None:
                return self.verdict == executor_service_pb2.VERDICT_SUCCEEDED
            print(f"after event {self.last}: {error}; retrying in {wait} s", flush=True)
            time.sleep(wait)
        raise TimeoutError("the executor cannot be reached")

    def read(self, parts):
        """Starts the run, or resumes reading it after the last event."""
        if self.run_id:
            request = executor_service_pb2.WatchRunRequest(run_id=self.run_id, after_sequence=self.last)
            for answer in self.executor.WatchRun(request, metadata=bearer(self.token_file)):
                self.take(answer.event)
        else:
            # After the last part, this side of the stream is closed. That does not cancel the run.
            for event in self.executor.Execute(iter(parts), metadata=bearer(self.token_file)):
                self.take(event)

    def take(self, event):
        """Prints one event."""
        self.last = event.sequence
        kind = event.WhichOneof("event")
        body = getattr(event, kind) if kind else None  # None: an event that these protos lack.
        if kind == "run_started":
            self.run_id = body.run_id
            print("run", body.run_id)
        elif kind == "step_started":
            self.names[body.step_id] = body.component
        elif kind == "step_progress":
            print(self.names[body.step_id], "waits for", body.waiting_for)
        elif kind == "target_result":
            outcome = executor_service_pb2.Outcome.Name(body.outcome)
            change = executor_service_pb2.Change.Name(body.change)
            print(self.names[body.step_id], "on", body.cluster or body.adapter_address, outcome, change, body.error.message)
            for diff in body.diff:
                print(f"  {diff.path}: {diff.before} -> {diff.after}")
        elif kind == "summary":
            for row in body.rows:
                print(row.component, executor_service_pb2.Outcome.Name(row.outcome), row.because)
            if body.complete:  # A large summary comes in several messages; the last one has the verdict.
                self.verdict = body.verdict
                print(executor_service_pb2.Verdict.Name(body.verdict))
        sys.stdout.flush()


def details(error):
    """Yields the details of an error's status."""
    status = rpc_status.from_call(error)
    for detail in status.details if status else []:
        for kind in (
            error_details_pb2.ErrorInfo,
            error_details_pb2.RetryInfo,
            error_details_pb2.BadRequest,
            error_details_pb2.PreconditionFailure,
        ):
            if detail.Is(kind.DESCRIPTOR):
                message = kind()
                detail.Unpack(message)
                yield message


def retry_after(error):
    """Returns the seconds after which the call may be retried, or None if it may not."""
    found = {detail.DESCRIPTOR.name: detail for detail in details(error)}
    if "RetryInfo" in found:
        return found["RetryInfo"].retry_delay.ToTimedelta().total_seconds()
    # Errors without details from planner or executor are network errors.
    lost = grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.INTERNAL, grpc.StatusCode.UNKNOWN
    return 1.0 if error.code() in lost and "ErrorInfo" not in found else None


def main():
    token_file = sys.argv[2] if sys.argv[1] == "--token-file" else None
    command, design, *clusters = sys.argv[1:] if token_file is None else sys.argv[3:]
    names = [cluster.partition("=")[0] for cluster in clusters]
    parts = [ExecuteRequest(start={"request_id": os.environ.get("REQUEST_ID") or str(uuid.uuid4())})]
    for name, _, path in (cluster.partition("=") for cluster in clusters):
        if path:  # Without a kubeconfig, the name is a context of the executor's own.
            parts.append(ExecuteRequest(cluster={"name": name, "kubeconfig": Path(path).read_text()}))
    with (
        dial(os.environ.get("PLANNER", "localhost:7001"), token_file) as to_planner,
        dial(os.environ.get("EXECUTOR", "localhost:7002"), token_file) as to_executor,
    ):
        try:
            parts += plan(planner_service_pb2_grpc.PlannerServiceStub(to_planner), token_file, command, design, names)
            run = Run(executor_service_pb2_grpc.ExecutorServiceStub(to_executor), token_file)
            return run.follow(parts)
        except grpc.RpcError as refused:
            print(f"{refused.code()}: {refused.details()}")
            for detail in details(refused):
                print(f"  {detail}")
            return False


if __name__ == "__main__":
    sys.exit(0 if main() else 1)
