"""The client against an executor with scripted answers. Run with the package installed: python -m unittest discover -s tests"""

import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from unittest import mock

import grpc
from google.rpc import error_details_pb2, status_pb2
from grpc_status import rpc_status

import switchyard
from switchyard.v1 import executor_service_pb2 as v1
from switchyard.v1 import executor_service_pb2_grpc as services


def started(run_id):
    return v1.ExecuteResponse(sequence=1, run_started=v1.RunStarted(run_id=run_id))


def ended(verdict):
    return v1.ExecuteResponse(sequence=2, summary=v1.RunSummary(complete=True, verdict=verdict))


def refused(code, reason):
    status = status_pb2.Status(code=code.value[0], message="refused")
    status.details.add().Pack(error_details_pb2.ErrorInfo(domain="switchyard", reason=reason))
    return status


SUCCEEDED = ended(v1.VERDICT_SUCCEEDED)
LOST = status_pb2.Status(code=grpc.StatusCode.UNAVAILABLE.value[0], message="lost")
FORGOTTEN = refused(grpc.StatusCode.NOT_FOUND, "RUN_UNKNOWN")
CHANGED = refused(grpc.StatusCode.FAILED_PRECONDITION, "STATE_CHANGED")


class ScriptedExecutor(services.ExecutorServiceServicer):
    """Gives its answers in turn, and then repeats the last. An answer is a list of events, which a status may end."""

    def __init__(self, answers):
        self.answers = answers
        self.calls = []

    def Deploy(self, request, context):
        for event in self.answer(f"Deploy {request.request_id}", context):
            yield v1.DeployResponse(event=event)

    def WatchRun(self, request, context):
        for event in self.answer(f"WatchRun {request.run_id} after {request.after_sequence}", context):
            yield v1.WatchRunResponse(event=event)

    def answer(self, call, context):
        answer = self.answers[min(len(self.calls), len(self.answers) - 1)]
        self.calls.append(call)
        for part in answer:
            if isinstance(part, status_pb2.Status):
                context.abort_with_status(rpc_status.to_status(part))
            yield part


class LingeringExecutor(services.ExecutorServiceServicer):
    """Keeps the stream open after the summary, until the client ends the call."""

    def Deploy(self, request, context):
        call_ended = threading.Event()
        context.add_callback(call_ended.set)
        yield v1.DeployResponse(event=started("a"))
        yield v1.DeployResponse(event=SUCCEEDED)
        call_ended.wait()


class Clock:
    """Moves only when the client sleeps, so that the number of retries does not depend on the machine."""

    def __init__(self):
        self.now = 0.0

    def monotonic(self):
        return self.now

    def sleep(self, seconds):
        self.now += seconds


@contextmanager
def client_of(executor):
    server = grpc.server(ThreadPoolExecutor(1))
    services.add_ExecutorServiceServicer_to_server(executor, server)
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()

    try:
        with mock.patch("switchyard._follow.time", Clock()), switchyard.Client(f"127.0.0.1:{port}", retry_limit=5) as client:
            yield client
    finally:
        server.stop(None).wait()


def deploy_against(executor):
    """Returns the class of the result or of the error."""
    with client_of(executor) as client:
        try:
            return type(client.deploy(v1.DeployRequest(request_id="id")))
        except switchyard.Error as error:
            return type(error)


class Deploy(unittest.TestCase):
    def test_error_says_whether_clusters_may_have_changed(self):
        deploy = "Deploy id"
        watch = "WatchRun a after 1"
        cases = {
            "a stream that ends early": ([[started("a")], [SUCCEEDED]], [deploy, watch], switchyard.Result),
            "a failure": ([[started("a"), ended(v1.VERDICT_PARTIAL)]], [deploy], switchyard.NotSucceeded),
            "a refusal": ([[CHANGED]], [deploy], switchyard.Refusal),
            "a refusal after a loss": ([[LOST], [CHANGED]], [deploy, deploy], switchyard.OutcomeUnknown),
            "an outage without end": ([[started("a"), LOST], [LOST]], [deploy, watch, watch, watch], switchyard.OutcomeUnknown),
            "a forgotten run": ([[started("a")], [FORGOTTEN], [started("b"), SUCCEEDED]], [deploy, watch, deploy], switchyard.Result),
            "a forgotten run that cannot be repeated": (
                [[started("a")], [FORGOTTEN], [CHANGED]],
                [deploy, watch, deploy],
                switchyard.OutcomeUnknown,
            ),
        }

        for name, (answers, calls, expected) in cases.items():
            with self.subTest(name):
                executor = ScriptedExecutor(answers)
                self.assertIs(deploy_against(executor), expected)
                self.assertEqual(executor.calls, calls)

    def test_no_thread_reads_the_stream_after_the_return(self):
        readers = []

        def note_readers(event):
            readers.extend(thread for thread in threading.enumerate() if thread.name == "switchyard-stream")

        with client_of(LingeringExecutor()) as client:
            client.deploy(v1.DeployRequest(), note_readers)
            self.assertEqual([reader.is_alive() for reader in set(readers)], [False])

    def test_token_never_leaves_the_machine_in_plaintext(self):
        for address in ["http://executor.invalid:7002", "http://localhost.invalid:7002"]:
            with self.subTest(address), self.assertRaisesRegex(ValueError, "the token is not sent"):
                switchyard.Client(address, token_file="token")

    def test_control_characters_do_not_reach_the_terminal(self):
        progress = v1.ExecuteResponse(step_progress=v1.StepProgress(waiting_for="a\nb"))

        self.assertEqual(str(switchyard.Event(run=progress, component="\x1b[2J")), " [2J waits for a b")
