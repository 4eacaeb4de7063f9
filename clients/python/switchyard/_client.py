"""The connection to an executor, and its methods."""

import ipaddress
import os
import re
import threading
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from pathlib import Path

import grpc

from switchyard import _chart, _rollout
from switchyard._call import LONGEST_WAIT, AccessSource, Call, EventHandler, Stubs
from switchyard._event import Diff, Result
from switchyard._follow import Follower
from switchyard.v1 import rollout_service_pb2 as rollouts
from switchyard.v1.deployment_service_pb2_grpc import DeploymentServiceStub
from switchyard.v1.executor_service_pb2 import DeployRequest

Token = str | Callable[[], str]

_OPTIONS = [
    # The largest message that the services send by default. The 4 MiB of gRPC are too little for large designs.
    ("grpc.max_receive_message_length", 16 << 20),
    ("grpc.max_reconnect_backoff_ms", LONGEST_WAIT * 1000),
    # A run can be silent for minutes, so only pings show that a connection is lost.
    ("grpc.keepalive_time_ms", 30_000),
    ("grpc.keepalive_timeout_ms", 10_000),
    ("grpc.http2.ping_timeout_ms", 10_000),
    ("grpc.http2.max_pings_without_data", 0),
    # gRPC's own retries would replay a request with an outdated age.
    ("grpc.enable_retries", 0),
]

_EXPOSED_TOKEN = "the executor's address is plaintext and not loopback, so the token is not sent; use https://"


def read_request(path: str | os.PathLike[str], clusters: Sequence[str], *, values: Mapping[str, object] | None = None) -> DeployRequest:
    """Returns a request to deploy a design, a file of manifests or a Helm chart to clusters, which are contexts of the executor.

    A chart is a folder with Chart.yaml, or an archive whose name ends in .tgz or .tar.gz. A folder is packed with the files that
    `helm package` includes. `values` becomes the first document of `plan.design.chart.values`.

    For manifests and charts, also set `plan.name`. Raises OSError if a file cannot be read, and ValueError if a chart cannot be packed.
    """
    request = DeployRequest()
    if _chart.is_chart(Path(path)):
        request.plan.design.chart.archive = _chart.read_chart(Path(path))
        if values is not None:
            request.plan.design.chart.values.append(_chart.values_document(values))
    elif values is None:
        request.plan.design.files.files.add(name=os.fspath(path), content=Path(path).read_bytes())
    else:
        raise ValueError(f"{path} is not a chart, so it takes no values; pass a folder with Chart.yaml, or a .tgz file")
    request.plan.clusters.extend([clusters] if isinstance(clusters, str) else clusters)
    return request


class Client:
    """A connection to the executor at HOST:PORT, which is contacted by the first call. It may be used from several threads.

    Requests hold secrets, so it uses TLS unless the host is loopback or the address begins with `http://`. With `tls`, from
    `grpc.ssl_channel_credentials`, it always does. `token_file` holds a bearer token, and is read for each attempt. A call is retried for
    `retry_limit` seconds without any progress.

    The methods share these parameters:

    - `token` takes the place of `token_file`, so that one client can serve several tenants. A function is called for each attempt.
    - `timeout` ends the call after that many seconds.
    - Setting `stop` ends the call. The run or the rollout continues.
    - `access` returns fresh kubeconfigs, which replace the request's in each attempt. `watch` and `watch_rollout` call it once a
      minute, and renew the kubeconfigs of the rollout when they have changed.
    - With `until_waiting`, the call raises `Waiting` when the rollout is paused or awaits an approval.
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
        self._channel, self._is_exposed = _connect(address, tls)
        if token_file is not None and self._is_exposed:
            self.close()
            raise ValueError(_EXPOSED_TOKEN)

        self._stubs = Stubs(self._channel)
        self.executor = self._stubs.executor
        self.deployments = DeploymentServiceStub(self._channel)
        self.rollouts = self._stubs.rollouts

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Ends the connection. Runs go on."""
        self._channel.close()

    def metadata(self, token: Token | None = None) -> list[tuple[str, str]]:
        """Returns the metadata with the token, for a call of one of the stubs. An empty token never falls back to `token_file`."""
        if token is not None:
            if self._is_exposed:
                raise ValueError(_EXPOSED_TOKEN)
            text, origin = token() if callable(token) else token, "the token of the call"
        elif self._token_file is not None:
            text, origin = Path(self._token_file).read_text(errors="replace"), os.fspath(self._token_file)
        else:
            return []

        if not re.fullmatch(r"[!-~]+", text.strip()):
            raise ValueError(f"{origin} is empty or contains invalid characters; it must hold only the token")
        return [("authorization", f"Bearer {text.strip()}")]

    def deploy(
        self,
        request: DeployRequest,
        on_event: EventHandler | None = None,
        *,
        token: Token | None = None,
        timeout: float | None = None,
        access: AccessSource | None = None,
        request_time: datetime | None = None,
        cancel: threading.Event | None = None,
        stop: threading.Event | None = None,
    ) -> Result:
        """Sends a request, and passes each event of its run to `on_event`, once and in order.

        The request can deploy, undeploy, test, roll back, repair or follow up an earlier run. It gets a random request ID by default.

        The client reconnects if the connection or the executor is lost, and waits if the executor asks for that, as it does during another
        run of the same deployment. If the executor has forgotten the run, the client sends the request again. Each attempt carries the
        request's age, so a retry never overwrites a newer request. For a request that waited in a queue or is repeated after a restart,
        pass the time when it was first made as `request_time`. The default is the time of the call, less the request's `age`.

        Setting `cancel` cancels the request, and waits up to a minute for the outcome. So does Ctrl-C, after which KeyboardInterrupt is
        raised. So does `timeout`, unless the caller chose the request ID: another caller may have started that run, so it continues.
        If `on_event` raises an exception, the run continues too.

        Returns only if the run has succeeded or a rollout has started. Raises `NotSucceeded`, `OutcomeUnknown` or `Waiting` if clusters may
        have changed. With any other `Error`, this call started nothing.
        """
        call = self._call(token, timeout, access, on_event, stop=stop, cancel=cancel)
        return Follower(call, request.request_id).deploy(request, request_time)

    def watch(
        self,
        request_id: str,
        on_event: EventHandler | None = None,
        *,
        token: Token | None = None,
        timeout: float | None = None,
        access: AccessSource | None = None,
        stop: threading.Event | None = None,
        until_waiting: bool = False,
    ) -> Result:
        """Follows the run or the rollout of an earlier request to its end. It never cancels or repeats the request.

        It passes on all events of a run, and follows a rollout as `watch_rollout` does. If the request has not started,
        it waits for that up to the retry limit. It raises the same errors as `deploy`.
        """
        return Follower(self._call(token, timeout, access, on_event, stop=stop), request_id, until_waiting=until_waiting).watch()

    def cancel(
        self,
        request_id: str,
        reason: str = "",
        on_event: EventHandler | None = None,
        *,
        token: Token | None = None,
        timeout: float | None = None,
        access: AccessSource | None = None,
    ) -> Result:
        """Cancels a request, however far it has got, and waits for the outcome. Everybody who can read the run sees the reason.

        It stops the request's run or aborts its rollout. A request that has not started never will.

        `summary` or `rollout_info` of the result holds the outcome, which is a success if the cancel came too late. If both are None, the
        request never started. Raises `OutcomeUnknown`, or `Waiting` if the rollback of a rollout has paused.
        """
        return Follower(self._call(token, timeout, access, on_event), request_id).cancel(reason)

    def watch_rollout(
        self,
        rollout_id: str,
        on_event: EventHandler | None = None,
        *,
        token: Token | None = None,
        timeout: float | None = None,
        access: AccessSource | None = None,
        stop: threading.Event | None = None,
        until_waiting: bool = False,
    ) -> Result:
        """Follows a rollout to its end, also across lost connections. It never aborts the rollout.

        It passes the current state of the rollout, its stages and its clusters to `on_event`, and then each change.

        Returns only if the rollout has succeeded. Raises `NotSucceeded`, `Waiting` or `OutcomeUnknown`.
        """
        return Follower(self._call(token, timeout, access, on_event, stop=stop), "", until_waiting=until_waiting).watch_rollout(rollout_id)

    def stage_diff(
        self, rollout_id: str, stage: str, *, token: Token | None = None, timeout: float | None = None
    ) -> tuple[list[Diff], str]:
        """Returns the distinct diffs of a stage, and the digest that approves them, which is empty unless the stage awaits an approval."""
        return _rollout.stage_diff(self._call(token, timeout), rollout_id, stage)

    def approve(
        self,
        request: rollouts.ApproveRolloutRequest,
        *,
        token: Token | None = None,
        timeout: float | None = None,
        access: AccessSource | None = None,
    ) -> rollouts.RolloutInfo:
        """Approves the stage that awaits an approval, and returns without waiting for the stage.

        After `OutcomeUnknown`, the approval may have been given. The same holds for `pause`, `resume` and `abort`.
        """

        def took_effect(state: rollouts.GetRolloutResponse) -> bool:
            return any(stage.digest == request.digest and stage.HasField("approved") for stage in state.stages)

        return _rollout.steer(self._call(token, timeout, access), self.rollouts.ApproveRollout, request, took_effect=took_effect)

    def pause(
        self, request: rollouts.PauseRolloutRequest, *, token: Token | None = None, timeout: float | None = None
    ) -> rollouts.RolloutInfo:
        """Pauses a rollout. Its runs in progress finish."""
        return _rollout.steer(self._call(token, timeout), self.rollouts.PauseRollout, request)

    def resume(
        self,
        request: rollouts.ResumeRolloutRequest,
        *,
        token: Token | None = None,
        timeout: float | None = None,
        access: AccessSource | None = None,
    ) -> rollouts.RolloutInfo:
        """Continues a paused rollout. With kubeconfigs and `only_interrupted`, it renews them and does not end a deliberate pause.

        Without `only_interrupted`, it is not repeated after a lost response, since it could end a later pause or skip later failures.
        """
        call = self._call(token, timeout, access)
        return _rollout.steer(call, self.rollouts.ResumeRollout, request, at_most_once=not request.only_interrupted)

    def abort(
        self,
        request: rollouts.AbortRolloutRequest,
        *,
        token: Token | None = None,
        timeout: float | None = None,
        access: AccessSource | None = None,
    ) -> rollouts.RolloutInfo:
        """Aborts a rollout, and returns without waiting for its rollback."""

        def took_effect(state: rollouts.GetRolloutResponse) -> bool:
            return state.rollout.state == rollouts.ROLLOUT_STATE_ABORTED

        return _rollout.steer(self._call(token, timeout, access), self.rollouts.AbortRollout, request, took_effect=took_effect)

    def _call(
        self,
        token: Token | None,
        timeout: float | None,
        access: AccessSource | None = None,
        on_event: EventHandler | None = None,
        *,
        stop: threading.Event | None = None,
        cancel: threading.Event | None = None,
    ) -> Call:
        return Call(self._stubs, lambda: self.metadata(token), access, on_event, self._retry_limit, timeout, stop, cancel)


def _connect(address: str, tls: grpc.ChannelCredentials | None) -> tuple[grpc.Channel, bool]:
    """Returns the channel, and whether its calls leave the machine in plaintext."""
    parts = re.fullmatch(r"(?:(https?)://)?(\[[0-9a-fA-F:.]+\]|[\w.-]+):(\d+)/?", address)
    if parts is None:
        raise ValueError("the executor's address must be HOST:PORT, such as localhost:7002")
    scheme, host, port = parts.groups()

    if scheme == "http" and tls is not None:
        raise ValueError(f"{address} is plaintext; with `tls`, use https://")
    if scheme == "https" or tls is not None or (scheme is None and not _is_loopback(host)):
        return grpc.secure_channel(f"dns:///{host}:{port}", tls or grpc.ssl_channel_credentials(), _OPTIONS), False

    # A resolver may answer for localhost with another machine.
    if host == "localhost":
        host = "127.0.0.1"
    return grpc.insecure_channel(f"dns:///{host}:{port}", [*_OPTIONS, ("grpc.enable_http_proxy", 0)]), not _is_loopback(host)


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host.strip("[]")).is_loopback
    except ValueError:
        return host == "localhost"
