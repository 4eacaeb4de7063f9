"""The connection to an executor."""

import ipaddress
import os
import re
import threading
import uuid
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

import grpc

from switchyard._errors import Error
from switchyard._event import Event, Result
from switchyard._follow import LONGEST_WAIT, Follower
from switchyard.v1.deployment_service_pb2_grpc import DeploymentServiceStub
from switchyard.v1.executor_service_pb2 import DeployRequest
from switchyard.v1.executor_service_pb2_grpc import ExecutorServiceStub
from switchyard.v1.rollout_service_pb2_grpc import RolloutServiceStub

_OPTIONS = [
    # The largest message that the services send by default. The 4 MiB of gRPC are too little for large designs.
    ("grpc.max_receive_message_length", 16 << 20),
    ("grpc.max_reconnect_backoff_ms", LONGEST_WAIT * 1000),
    # A run can be silent for minutes, so only pings show that a connection is lost.
    ("grpc.keepalive_time_ms", 30_000),
    ("grpc.keepalive_timeout_ms", 10_000),
    ("grpc.http2.max_pings_without_data", 0),
]


def read_request(path: str | os.PathLike[str], clusters: Sequence[str]) -> DeployRequest:
    """Returns a request to deploy the design in a file to clusters, which are contexts of the executor.

    For a file of manifests, also set `plan.name`.
    """
    request = DeployRequest()
    request.plan.design.files.files.add(name=os.fspath(path), content=Path(path).read_bytes())
    request.plan.clusters.extend([clusters] if isinstance(clusters, str) else clusters)
    return request


class Client:
    """A connection to the executor at HOST:PORT, which is contacted by the first call. It may be used from several threads.

    Requests hold secrets, so it uses TLS unless the host is loopback or the address begins with `http://`. With `tls`, from
    `grpc.ssl_channel_credentials`, it always does. `token_file` holds a bearer token, and is read for each call. `deploy` tries again for
    `retry_limit` seconds without any progress.
    """

    def __init__(
        self,
        address: str = "localhost:7002",
        *,
        tls: grpc.ChannelCredentials | None = None,
        token_file: str | os.PathLike[str] | None = None,
        retry_limit: float = 300,
    ) -> None:
        self._token_file = token_file
        self._retry_limit = retry_limit
        self._channel = _channel(address, tls, has_token=token_file is not None)
        self.executor = ExecutorServiceStub(self._channel)
        self.deployments = DeploymentServiceStub(self._channel)
        self.rollouts = RolloutServiceStub(self._channel)

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Ends the connection. Runs go on."""
        self._channel.close()

    def metadata(self) -> list[tuple[str, str]]:
        """Returns the metadata with the token, for a call of one of the stubs."""
        if self._token_file is None:
            return []

        token = Path(self._token_file).read_text(errors="replace").strip()
        if not re.fullmatch(r"[!-~]+", token):
            raise ValueError(f"{os.fspath(self._token_file)} must hold only the token")
        return [("authorization", f"Bearer {token}")]

    def deploy(
        self,
        request: DeployRequest,
        on_event: Callable[[Event], object] = lambda event: None,
        *,
        cancel: threading.Event | None = None,
    ) -> Result:
        """Sends a request, and passes each event of its run to `on_event`, once and in order.

        The request can also be a dry run or an undeploy. It gets a random request id unless it has one.

        The client connects again if the connection or the executor is lost, and waits if the executor asks for that, as it does during
        another run of the same design. If the executor has forgotten the run, the request is carried out again, which leaves finished work
        unchanged.

        Setting `cancel` cancels the run, which gets up to a minute to send its summary. So does Ctrl-C, after which KeyboardInterrupt is
        raised. If `on_event` raises an exception, the run goes on.

        Returns only if the run has succeeded or a rollout has started. Raises `NotSucceeded` or `OutcomeUnknown` if clusters may have
        changed; with any other `Error`, nothing was started.
        """
        sent = DeployRequest()
        sent.CopyFrom(request)
        sent.request_id = request.request_id or str(uuid.uuid4())
        if sent.HasField("plan"):
            sent.plan.problems_as_parts = True

        follower = Follower(self.executor, self.metadata, sent, on_event, self._retry_limit, cancel or threading.Event())
        try:
            return follower.follow()
        except KeyboardInterrupt:
            follower.cancel("Ctrl-C")
            with suppress(Error):
                follower.follow()
            raise
        finally:
            follower.close()


def _channel(address: str, tls: grpc.ChannelCredentials | None, *, has_token: bool) -> grpc.Channel:
    parts = re.fullmatch(r"(?:(https?)://)?(\[[0-9a-fA-F:.]+\]|[\w.-]+):(\d+)/?", address)
    if parts is None:
        raise ValueError("the executor's address must be HOST:PORT, such as localhost:7002")
    scheme, host, port = parts.groups()

    if scheme == "http" and tls is not None:
        raise ValueError(f"{address} is plaintext; with `tls`, use https://")
    if scheme == "https" or tls is not None or (scheme is None and not _is_loopback(host)):
        return grpc.secure_channel(f"dns:///{host}:{port}", tls or grpc.ssl_channel_credentials(), _OPTIONS)
    if has_token and not _is_loopback(host):
        raise ValueError(f"{address} is plaintext and not loopback, so the token is not sent; use https://")

    # A resolver may answer for localhost with another machine.
    if host == "localhost":
        host = "127.0.0.1"
    return grpc.insecure_channel(f"dns:///{host}:{port}", [*_OPTIONS, ("grpc.enable_http_proxy", 0)])


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host.strip("[]")).is_loopback
    except ValueError:
        return host == "localhost"
