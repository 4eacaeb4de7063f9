import datetime

from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from switchyard.v1 import chart_pb2 as _chart_pb2
from switchyard.v1 import plan_pb2 as _plan_pb2
from switchyard.v1 import planner_service_pb2 as _planner_service_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class RequestState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    REQUEST_STATE_UNSPECIFIED: _ClassVar[RequestState]
    REQUEST_STATE_NOT_STARTED: _ClassVar[RequestState]
    REQUEST_STATE_STARTED: _ClassVar[RequestState]
    REQUEST_STATE_CANCELLED: _ClassVar[RequestState]

class Outcome(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    OUTCOME_UNSPECIFIED: _ClassVar[Outcome]
    OUTCOME_SUCCEEDED: _ClassVar[Outcome]
    OUTCOME_FAILED: _ClassVar[Outcome]
    OUTCOME_WITHHELD: _ClassVar[Outcome]
    OUTCOME_INDETERMINATE: _ClassVar[Outcome]
    OUTCOME_CANCELLED: _ClassVar[Outcome]
    OUTCOME_ROLLED_BACK: _ClassVar[Outcome]

class Route(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ROUTE_UNSPECIFIED: _ClassVar[Route]
    ROUTE_DIRECT: _ClassVar[Route]
    ROUTE_ADAPTER: _ClassVar[Route]

class Change(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CHANGE_UNSPECIFIED: _ClassVar[Change]
    CHANGE_CREATED: _ClassVar[Change]
    CHANGE_CONFIGURED: _ClassVar[Change]
    CHANGE_UNCHANGED: _ClassVar[Change]
    CHANGE_REMOVED: _ClassVar[Change]
    CHANGE_ABSENT: _ClassVar[Change]
    CHANGE_ACKNOWLEDGED: _ClassVar[Change]

class Evidence(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    EVIDENCE_UNSPECIFIED: _ClassVar[Evidence]
    EVIDENCE_WRITTEN: _ClassVar[Evidence]
    EVIDENCE_LISTED: _ClassVar[Evidence]
    EVIDENCE_READ: _ClassVar[Evidence]

class Standing(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    STANDING_UNSPECIFIED: _ClassVar[Standing]
    STANDING_AS_ASKED: _ClassVar[Standing]
    STANDING_DIFFERS: _ClassVar[Standing]
    STANDING_ABSENT: _ClassVar[Standing]
    STANDING_OF_ANOTHER_DESIGN: _ClassVar[Standing]
    STANDING_BEING_DELETED: _ClassVar[Standing]
    STANDING_UNKNOWN: _ClassVar[Standing]

class Readiness(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    READINESS_UNSPECIFIED: _ClassVar[Readiness]
    READINESS_READY: _ClassVar[Readiness]
    READINESS_PROGRESSING: _ClassVar[Readiness]
    READINESS_STALLED: _ClassVar[Readiness]
    READINESS_UNKNOWN: _ClassVar[Readiness]

class DeploymentState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    DEPLOYMENT_STATE_UNSPECIFIED: _ClassVar[DeploymentState]
    DEPLOYMENT_STATE_DEPLOYED: _ClassVar[DeploymentState]
    DEPLOYMENT_STATE_UNTOUCHED: _ClassVar[DeploymentState]
    DEPLOYMENT_STATE_ROLLED_BACK: _ClassVar[DeploymentState]
    DEPLOYMENT_STATE_PARTLY_CHANGED: _ClassVar[DeploymentState]
    DEPLOYMENT_STATE_UNKNOWN: _ClassVar[DeploymentState]
    DEPLOYMENT_STATE_UNDEPLOYED: _ClassVar[DeploymentState]

class Verdict(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    VERDICT_UNSPECIFIED: _ClassVar[Verdict]
    VERDICT_SUCCEEDED: _ClassVar[Verdict]
    VERDICT_PARTIAL: _ClassVar[Verdict]
    VERDICT_FAILED: _ClassVar[Verdict]
    VERDICT_CANCELLED: _ClassVar[Verdict]

class CancelledBy(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CANCELLED_BY_UNSPECIFIED: _ClassVar[CancelledBy]
    CANCELLED_BY_CALLER: _ClassVar[CancelledBy]
    CANCELLED_BY_DISCONNECT: _ClassVar[CancelledBy]
    CANCELLED_BY_DEADLINE: _ClassVar[CancelledBy]
    CANCELLED_BY_SHUTDOWN: _ClassVar[CancelledBy]
    CANCELLED_BY_LOCK_LOST: _ClassVar[CancelledBy]
    CANCELLED_BY_FAILURE: _ClassVar[CancelledBy]
    CANCELLED_BY_EXECUTOR_LOST: _ClassVar[CancelledBy]
REQUEST_STATE_UNSPECIFIED: RequestState
REQUEST_STATE_NOT_STARTED: RequestState
REQUEST_STATE_STARTED: RequestState
REQUEST_STATE_CANCELLED: RequestState
OUTCOME_UNSPECIFIED: Outcome
OUTCOME_SUCCEEDED: Outcome
OUTCOME_FAILED: Outcome
OUTCOME_WITHHELD: Outcome
OUTCOME_INDETERMINATE: Outcome
OUTCOME_CANCELLED: Outcome
OUTCOME_ROLLED_BACK: Outcome
ROUTE_UNSPECIFIED: Route
ROUTE_DIRECT: Route
ROUTE_ADAPTER: Route
CHANGE_UNSPECIFIED: Change
CHANGE_CREATED: Change
CHANGE_CONFIGURED: Change
CHANGE_UNCHANGED: Change
CHANGE_REMOVED: Change
CHANGE_ABSENT: Change
CHANGE_ACKNOWLEDGED: Change
EVIDENCE_UNSPECIFIED: Evidence
EVIDENCE_WRITTEN: Evidence
EVIDENCE_LISTED: Evidence
EVIDENCE_READ: Evidence
STANDING_UNSPECIFIED: Standing
STANDING_AS_ASKED: Standing
STANDING_DIFFERS: Standing
STANDING_ABSENT: Standing
STANDING_OF_ANOTHER_DESIGN: Standing
STANDING_BEING_DELETED: Standing
STANDING_UNKNOWN: Standing
READINESS_UNSPECIFIED: Readiness
READINESS_READY: Readiness
READINESS_PROGRESSING: Readiness
READINESS_STALLED: Readiness
READINESS_UNKNOWN: Readiness
DEPLOYMENT_STATE_UNSPECIFIED: DeploymentState
DEPLOYMENT_STATE_DEPLOYED: DeploymentState
DEPLOYMENT_STATE_UNTOUCHED: DeploymentState
DEPLOYMENT_STATE_ROLLED_BACK: DeploymentState
DEPLOYMENT_STATE_PARTLY_CHANGED: DeploymentState
DEPLOYMENT_STATE_UNKNOWN: DeploymentState
DEPLOYMENT_STATE_UNDEPLOYED: DeploymentState
VERDICT_UNSPECIFIED: Verdict
VERDICT_SUCCEEDED: Verdict
VERDICT_PARTIAL: Verdict
VERDICT_FAILED: Verdict
VERDICT_CANCELLED: Verdict
CANCELLED_BY_UNSPECIFIED: CancelledBy
CANCELLED_BY_CALLER: CancelledBy
CANCELLED_BY_DISCONNECT: CancelledBy
CANCELLED_BY_DEADLINE: CancelledBy
CANCELLED_BY_SHUTDOWN: CancelledBy
CANCELLED_BY_LOCK_LOST: CancelledBy
CANCELLED_BY_FAILURE: CancelledBy
CANCELLED_BY_EXECUTOR_LOST: CancelledBy

class DeployRequest(_message.Message):
    __slots__ = ("plan", "access", "request_id", "labels", "digest", "without_revisions", "age", "rollback", "repair", "follow_up", "renews_access")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    PLAN_FIELD_NUMBER: _ClassVar[int]
    ACCESS_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_REVISIONS_FIELD_NUMBER: _ClassVar[int]
    AGE_FIELD_NUMBER: _ClassVar[int]
    ROLLBACK_FIELD_NUMBER: _ClassVar[int]
    REPAIR_FIELD_NUMBER: _ClassVar[int]
    FOLLOW_UP_FIELD_NUMBER: _ClassVar[int]
    RENEWS_ACCESS_FIELD_NUMBER: _ClassVar[int]
    plan: _planner_service_pb2.PlanRequest
    access: _containers.RepeatedCompositeFieldContainer[ClusterAccess]
    request_id: str
    labels: _containers.ScalarMap[str, str]
    digest: str
    without_revisions: bool
    age: _duration_pb2.Duration
    rollback: StoredPlan
    repair: StoredPlan
    follow_up: FollowUp
    renews_access: bool
    def __init__(self, plan: _Optional[_Union[_planner_service_pb2.PlanRequest, _Mapping]] = ..., access: _Optional[_Iterable[_Union[ClusterAccess, _Mapping]]] = ..., request_id: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., digest: _Optional[str] = ..., without_revisions: _Optional[bool] = ..., age: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., rollback: _Optional[_Union[StoredPlan, _Mapping]] = ..., repair: _Optional[_Union[StoredPlan, _Mapping]] = ..., follow_up: _Optional[_Union[FollowUp, _Mapping]] = ..., renews_access: _Optional[bool] = ...) -> None: ...

class DeployResponse(_message.Message):
    __slots__ = ("event", "rollout", "problem")
    EVENT_FIELD_NUMBER: _ClassVar[int]
    ROLLOUT_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    event: ExecuteResponse
    rollout: RolloutStarted
    problem: _planner_service_pb2.Problem
    def __init__(self, event: _Optional[_Union[ExecuteResponse, _Mapping]] = ..., rollout: _Optional[_Union[RolloutStarted, _Mapping]] = ..., problem: _Optional[_Union[_planner_service_pb2.Problem, _Mapping]] = ...) -> None: ...

class RolloutStarted(_message.Message):
    __slots__ = ("rollout_id", "trace_id", "plan_warnings")
    ROLLOUT_ID_FIELD_NUMBER: _ClassVar[int]
    TRACE_ID_FIELD_NUMBER: _ClassVar[int]
    PLAN_WARNINGS_FIELD_NUMBER: _ClassVar[int]
    rollout_id: str
    trace_id: str
    plan_warnings: _containers.RepeatedCompositeFieldContainer[_plan_pb2.Warning]
    def __init__(self, rollout_id: _Optional[str] = ..., trace_id: _Optional[str] = ..., plan_warnings: _Optional[_Iterable[_Union[_plan_pb2.Warning, _Mapping]]] = ...) -> None: ...

class ExecuteRequest(_message.Message):
    __slots__ = ("header", "step", "trailer", "cluster", "cancel", "encoded", "start", "expect", "stored", "source", "approval", "follow_up")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    TRAILER_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    CANCEL_FIELD_NUMBER: _ClassVar[int]
    ENCODED_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    EXPECT_FIELD_NUMBER: _ClassVar[int]
    STORED_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    APPROVAL_FIELD_NUMBER: _ClassVar[int]
    FOLLOW_UP_FIELD_NUMBER: _ClassVar[int]
    header: _plan_pb2.PlanHeader
    step: _plan_pb2.PlanStep
    trailer: _plan_pb2.PlanTrailer
    cluster: ClusterAccess
    cancel: Cancel
    encoded: _plan_pb2.EncodedPart
    start: Start
    expect: Expectation
    stored: StoredPlan
    source: PlanSource
    approval: Approval
    follow_up: FollowUp
    def __init__(self, header: _Optional[_Union[_plan_pb2.PlanHeader, _Mapping]] = ..., step: _Optional[_Union[_plan_pb2.PlanStep, _Mapping]] = ..., trailer: _Optional[_Union[_plan_pb2.PlanTrailer, _Mapping]] = ..., cluster: _Optional[_Union[ClusterAccess, _Mapping]] = ..., cancel: _Optional[_Union[Cancel, _Mapping]] = ..., encoded: _Optional[_Union[_plan_pb2.EncodedPart, _Mapping]] = ..., start: _Optional[_Union[Start, _Mapping]] = ..., expect: _Optional[_Union[Expectation, _Mapping]] = ..., stored: _Optional[_Union[StoredPlan, _Mapping]] = ..., source: _Optional[_Union[PlanSource, _Mapping]] = ..., approval: _Optional[_Union[Approval, _Mapping]] = ..., follow_up: _Optional[_Union[FollowUp, _Mapping]] = ...) -> None: ...

class Approval(_message.Message):
    __slots__ = ("digest",)
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    digest: str
    def __init__(self, digest: _Optional[str] = ...) -> None: ...

class FollowUp(_message.Message):
    __slots__ = ("run_id", "prune", "revert")
    RUN_ID_FIELD_NUMBER: _ClassVar[int]
    PRUNE_FIELD_NUMBER: _ClassVar[int]
    REVERT_FIELD_NUMBER: _ClassVar[int]
    run_id: str
    prune: FollowUpPrune
    revert: FollowUpRevert
    def __init__(self, run_id: _Optional[str] = ..., prune: _Optional[_Union[FollowUpPrune, _Mapping]] = ..., revert: _Optional[_Union[FollowUpRevert, _Mapping]] = ...) -> None: ...

class FollowUpPrune(_message.Message):
    __slots__ = ("spare", "prune_at_most", "allow_prune_all")
    SPARE_FIELD_NUMBER: _ClassVar[int]
    PRUNE_AT_MOST_FIELD_NUMBER: _ClassVar[int]
    ALLOW_PRUNE_ALL_FIELD_NUMBER: _ClassVar[int]
    spare: _containers.RepeatedCompositeFieldContainer[SparedObject]
    prune_at_most: int
    allow_prune_all: bool
    def __init__(self, spare: _Optional[_Iterable[_Union[SparedObject, _Mapping]]] = ..., prune_at_most: _Optional[int] = ..., allow_prune_all: _Optional[bool] = ...) -> None: ...

class SparedObject(_message.Message):
    __slots__ = ("cluster", "api_version", "kind", "namespace", "name")
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    API_VERSION_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    cluster: str
    api_version: str
    kind: str
    namespace: str
    name: str
    def __init__(self, cluster: _Optional[str] = ..., api_version: _Optional[str] = ..., kind: _Optional[str] = ..., namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class FollowUpRevert(_message.Message):
    __slots__ = ("reason",)
    REASON_FIELD_NUMBER: _ClassVar[int]
    reason: str
    def __init__(self, reason: _Optional[str] = ...) -> None: ...

class PlanSource(_message.Message):
    __slots__ = ("clusters", "chart", "secret_values", "is_install", "replaces", "provided_crds", "provided_namespaces", "has_needs", "provided_webhooks", "request_digest", "known_runs")
    CLUSTERS_FIELD_NUMBER: _ClassVar[int]
    CHART_FIELD_NUMBER: _ClassVar[int]
    SECRET_VALUES_FIELD_NUMBER: _ClassVar[int]
    IS_INSTALL_FIELD_NUMBER: _ClassVar[int]
    REPLACES_FIELD_NUMBER: _ClassVar[int]
    PROVIDED_CRDS_FIELD_NUMBER: _ClassVar[int]
    PROVIDED_NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    HAS_NEEDS_FIELD_NUMBER: _ClassVar[int]
    PROVIDED_WEBHOOKS_FIELD_NUMBER: _ClassVar[int]
    REQUEST_DIGEST_FIELD_NUMBER: _ClassVar[int]
    KNOWN_RUNS_FIELD_NUMBER: _ClassVar[int]
    clusters: _containers.RepeatedScalarFieldContainer[str]
    chart: RenderedChart
    secret_values: _containers.RepeatedScalarFieldContainer[str]
    is_install: bool
    replaces: HelmRelease
    provided_crds: _containers.RepeatedCompositeFieldContainer[ProvidedCrd]
    provided_namespaces: _containers.RepeatedScalarFieldContainer[str]
    has_needs: bool
    provided_webhooks: _containers.RepeatedScalarFieldContainer[str]
    request_digest: bytes
    known_runs: _containers.RepeatedCompositeFieldContainer[KnownRun]
    def __init__(self, clusters: _Optional[_Iterable[str]] = ..., chart: _Optional[_Union[RenderedChart, _Mapping]] = ..., secret_values: _Optional[_Iterable[str]] = ..., is_install: _Optional[bool] = ..., replaces: _Optional[_Union[HelmRelease, _Mapping]] = ..., provided_crds: _Optional[_Iterable[_Union[ProvidedCrd, _Mapping]]] = ..., provided_namespaces: _Optional[_Iterable[str]] = ..., has_needs: _Optional[bool] = ..., provided_webhooks: _Optional[_Iterable[str]] = ..., request_digest: _Optional[bytes] = ..., known_runs: _Optional[_Iterable[_Union[KnownRun, _Mapping]]] = ...) -> None: ...

class KnownRun(_message.Message):
    __slots__ = ("cluster", "run_id")
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    RUN_ID_FIELD_NUMBER: _ClassVar[int]
    cluster: str
    run_id: str
    def __init__(self, cluster: _Optional[str] = ..., run_id: _Optional[str] = ...) -> None: ...

class ProvidedCrd(_message.Message):
    __slots__ = ("group", "kind", "manifest", "deployment")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    MANIFEST_FIELD_NUMBER: _ClassVar[int]
    DEPLOYMENT_FIELD_NUMBER: _ClassVar[int]
    group: str
    kind: str
    manifest: str
    deployment: str
    def __init__(self, group: _Optional[str] = ..., kind: _Optional[str] = ..., manifest: _Optional[str] = ..., deployment: _Optional[str] = ...) -> None: ...

class RenderedChart(_message.Message):
    __slots__ = ("name", "version", "values", "notes", "revision", "omitted_values", "input_digest", "output_digest", "fingerprint", "rendering", "integer_keys", "has_own_values", "lookups")
    NAME_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    NOTES_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    OMITTED_VALUES_FIELD_NUMBER: _ClassVar[int]
    INPUT_DIGEST_FIELD_NUMBER: _ClassVar[int]
    OUTPUT_DIGEST_FIELD_NUMBER: _ClassVar[int]
    FINGERPRINT_FIELD_NUMBER: _ClassVar[int]
    RENDERING_FIELD_NUMBER: _ClassVar[int]
    INTEGER_KEYS_FIELD_NUMBER: _ClassVar[int]
    HAS_OWN_VALUES_FIELD_NUMBER: _ClassVar[int]
    LOOKUPS_FIELD_NUMBER: _ClassVar[int]
    name: str
    version: str
    values: str
    notes: str
    revision: int
    omitted_values: str
    input_digest: bytes
    output_digest: bytes
    fingerprint: bytes
    rendering: bytes
    integer_keys: _containers.RepeatedScalarFieldContainer[str]
    has_own_values: bool
    lookups: _containers.RepeatedCompositeFieldContainer[_chart_pb2.ChartLookup]
    def __init__(self, name: _Optional[str] = ..., version: _Optional[str] = ..., values: _Optional[str] = ..., notes: _Optional[str] = ..., revision: _Optional[int] = ..., omitted_values: _Optional[str] = ..., input_digest: _Optional[bytes] = ..., output_digest: _Optional[bytes] = ..., fingerprint: _Optional[bytes] = ..., rendering: _Optional[bytes] = ..., integer_keys: _Optional[_Iterable[str]] = ..., has_own_values: _Optional[bool] = ..., lookups: _Optional[_Iterable[_Union[_chart_pb2.ChartLookup, _Mapping]]] = ...) -> None: ...

class HelmRelease(_message.Message):
    __slots__ = ("plan", "chart", "time", "objects", "last_number")
    PLAN_FIELD_NUMBER: _ClassVar[int]
    CHART_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    OBJECTS_FIELD_NUMBER: _ClassVar[int]
    LAST_NUMBER_FIELD_NUMBER: _ClassVar[int]
    plan: _containers.RepeatedCompositeFieldContainer[_plan_pb2.EncodedPart]
    chart: RenderedChart
    time: _timestamp_pb2.Timestamp
    objects: _containers.RepeatedCompositeFieldContainer[_plan_pb2.ObjectIdentity]
    last_number: int
    def __init__(self, plan: _Optional[_Iterable[_Union[_plan_pb2.EncodedPart, _Mapping]]] = ..., chart: _Optional[_Union[RenderedChart, _Mapping]] = ..., time: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping]] = ..., objects: _Optional[_Iterable[_Union[_plan_pb2.ObjectIdentity, _Mapping]]] = ..., last_number: _Optional[int] = ...) -> None: ...

class StoredPlan(_message.Message):
    __slots__ = ("run_id", "dry_run", "force_conflicts", "recreate_immutable", "take_over_managers", "prune", "wait", "on_failure", "on_disconnect", "prune_at_most", "keep_crds_in_use", "hooks", "is_rollback", "report_diff", "revision", "history_max", "step_timeout", "logs", "revisions", "is_repair", "delete_data", "delete_data_of", "without_waiting", "deployment")
    RUN_ID_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    FORCE_CONFLICTS_FIELD_NUMBER: _ClassVar[int]
    RECREATE_IMMUTABLE_FIELD_NUMBER: _ClassVar[int]
    TAKE_OVER_MANAGERS_FIELD_NUMBER: _ClassVar[int]
    PRUNE_FIELD_NUMBER: _ClassVar[int]
    WAIT_FIELD_NUMBER: _ClassVar[int]
    ON_FAILURE_FIELD_NUMBER: _ClassVar[int]
    ON_DISCONNECT_FIELD_NUMBER: _ClassVar[int]
    PRUNE_AT_MOST_FIELD_NUMBER: _ClassVar[int]
    KEEP_CRDS_IN_USE_FIELD_NUMBER: _ClassVar[int]
    HOOKS_FIELD_NUMBER: _ClassVar[int]
    IS_ROLLBACK_FIELD_NUMBER: _ClassVar[int]
    REPORT_DIFF_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    HISTORY_MAX_FIELD_NUMBER: _ClassVar[int]
    STEP_TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    LOGS_FIELD_NUMBER: _ClassVar[int]
    REVISIONS_FIELD_NUMBER: _ClassVar[int]
    IS_REPAIR_FIELD_NUMBER: _ClassVar[int]
    DELETE_DATA_FIELD_NUMBER: _ClassVar[int]
    DELETE_DATA_OF_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_WAITING_FIELD_NUMBER: _ClassVar[int]
    DEPLOYMENT_FIELD_NUMBER: _ClassVar[int]
    run_id: str
    dry_run: bool
    force_conflicts: bool
    recreate_immutable: bool
    take_over_managers: _containers.RepeatedScalarFieldContainer[str]
    prune: _plan_pb2.Prune
    wait: bool
    on_failure: _plan_pb2.OnFailure
    on_disconnect: _plan_pb2.OnDisconnect
    prune_at_most: int
    keep_crds_in_use: bool
    hooks: _plan_pb2.Hooks
    is_rollback: bool
    report_diff: bool
    revision: StoredRevision
    history_max: int
    step_timeout: _duration_pb2.Duration
    logs: _plan_pb2.Logs
    revisions: _containers.RepeatedCompositeFieldContainer[StoredRevision]
    is_repair: bool
    delete_data: bool
    delete_data_of: _containers.RepeatedScalarFieldContainer[str]
    without_waiting: bool
    deployment: NamedDeployment
    def __init__(self, run_id: _Optional[str] = ..., dry_run: _Optional[bool] = ..., force_conflicts: _Optional[bool] = ..., recreate_immutable: _Optional[bool] = ..., take_over_managers: _Optional[_Iterable[str]] = ..., prune: _Optional[_Union[_plan_pb2.Prune, str]] = ..., wait: _Optional[bool] = ..., on_failure: _Optional[_Union[_plan_pb2.OnFailure, str]] = ..., on_disconnect: _Optional[_Union[_plan_pb2.OnDisconnect, str]] = ..., prune_at_most: _Optional[int] = ..., keep_crds_in_use: _Optional[bool] = ..., hooks: _Optional[_Union[_plan_pb2.Hooks, str]] = ..., is_rollback: _Optional[bool] = ..., report_diff: _Optional[bool] = ..., revision: _Optional[_Union[StoredRevision, _Mapping]] = ..., history_max: _Optional[int] = ..., step_timeout: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., logs: _Optional[_Union[_plan_pb2.Logs, str]] = ..., revisions: _Optional[_Iterable[_Union[StoredRevision, _Mapping]]] = ..., is_repair: _Optional[bool] = ..., delete_data: _Optional[bool] = ..., delete_data_of: _Optional[_Iterable[str]] = ..., without_waiting: _Optional[bool] = ..., deployment: _Optional[_Union[NamedDeployment, _Mapping]] = ...) -> None: ...

class NamedDeployment(_message.Message):
    __slots__ = ("name", "instance", "namespace", "clusters", "revision")
    NAME_FIELD_NUMBER: _ClassVar[int]
    INSTANCE_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    CLUSTERS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    name: str
    instance: str
    namespace: str
    clusters: _containers.RepeatedScalarFieldContainer[str]
    revision: int
    def __init__(self, name: _Optional[str] = ..., instance: _Optional[str] = ..., namespace: _Optional[str] = ..., clusters: _Optional[_Iterable[str]] = ..., revision: _Optional[int] = ...) -> None: ...

class StoredRevision(_message.Message):
    __slots__ = ("design_id", "namespace", "number", "clusters")
    DESIGN_ID_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    CLUSTERS_FIELD_NUMBER: _ClassVar[int]
    design_id: str
    namespace: str
    number: int
    clusters: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, design_id: _Optional[str] = ..., namespace: _Optional[str] = ..., number: _Optional[int] = ..., clusters: _Optional[_Iterable[str]] = ...) -> None: ...

class Expectation(_message.Message):
    __slots__ = ("step_id", "cluster", "observed")
    STEP_ID_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    OBSERVED_FIELD_NUMBER: _ClassVar[int]
    step_id: str
    cluster: str
    observed: str
    def __init__(self, step_id: _Optional[str] = ..., cluster: _Optional[str] = ..., observed: _Optional[str] = ...) -> None: ...

class Start(_message.Message):
    __slots__ = ("request_id", "labels", "age", "job_id")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    AGE_FIELD_NUMBER: _ClassVar[int]
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    request_id: str
    labels: _containers.ScalarMap[str, str]
    age: _duration_pb2.Duration
    job_id: str
    def __init__(self, request_id: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., age: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., job_id: _Optional[str] = ...) -> None: ...

class ClusterAccess(_message.Message):
    __slots__ = ("name", "kubeconfig", "context")
    NAME_FIELD_NUMBER: _ClassVar[int]
    KUBECONFIG_FIELD_NUMBER: _ClassVar[int]
    CONTEXT_FIELD_NUMBER: _ClassVar[int]
    name: str
    kubeconfig: str
    context: str
    def __init__(self, name: _Optional[str] = ..., kubeconfig: _Optional[str] = ..., context: _Optional[str] = ...) -> None: ...

class Cancel(_message.Message):
    __slots__ = ("reason",)
    REASON_FIELD_NUMBER: _ClassVar[int]
    reason: str
    def __init__(self, reason: _Optional[str] = ...) -> None: ...

class ExecuteResponse(_message.Message):
    __slots__ = ("sequence", "time", "run_started", "step_started", "target_result", "step_result", "summary", "step_progress", "left_over", "run_resumed", "recorded_hook", "no_longer_ready", "container_output")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    RUN_STARTED_FIELD_NUMBER: _ClassVar[int]
    STEP_STARTED_FIELD_NUMBER: _ClassVar[int]
    TARGET_RESULT_FIELD_NUMBER: _ClassVar[int]
    STEP_RESULT_FIELD_NUMBER: _ClassVar[int]
    SUMMARY_FIELD_NUMBER: _ClassVar[int]
    STEP_PROGRESS_FIELD_NUMBER: _ClassVar[int]
    LEFT_OVER_FIELD_NUMBER: _ClassVar[int]
    RUN_RESUMED_FIELD_NUMBER: _ClassVar[int]
    RECORDED_HOOK_FIELD_NUMBER: _ClassVar[int]
    NO_LONGER_READY_FIELD_NUMBER: _ClassVar[int]
    CONTAINER_OUTPUT_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    time: _timestamp_pb2.Timestamp
    run_started: RunStarted
    step_started: StepStarted
    target_result: TargetResult
    step_result: StepResult
    summary: RunSummary
    step_progress: StepProgress
    left_over: LeftOver
    run_resumed: RunResumed
    recorded_hook: TargetResult
    no_longer_ready: TargetResult
    container_output: ContainerOutput
    def __init__(self, sequence: _Optional[int] = ..., time: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping]] = ..., run_started: _Optional[_Union[RunStarted, _Mapping]] = ..., step_started: _Optional[_Union[StepStarted, _Mapping]] = ..., target_result: _Optional[_Union[TargetResult, _Mapping]] = ..., step_result: _Optional[_Union[StepResult, _Mapping]] = ..., summary: _Optional[_Union[RunSummary, _Mapping]] = ..., step_progress: _Optional[_Union[StepProgress, _Mapping]] = ..., left_over: _Optional[_Union[LeftOver, _Mapping]] = ..., run_resumed: _Optional[_Union[RunResumed, _Mapping]] = ..., recorded_hook: _Optional[_Union[TargetResult, _Mapping]] = ..., no_longer_ready: _Optional[_Union[TargetResult, _Mapping]] = ..., container_output: _Optional[_Union[ContainerOutput, _Mapping]] = ...) -> None: ...

class ContainerOutput(_message.Message):
    __slots__ = ("step_id", "cluster", "namespace", "pod", "container", "lines", "not_shown")
    STEP_ID_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    POD_FIELD_NUMBER: _ClassVar[int]
    CONTAINER_FIELD_NUMBER: _ClassVar[int]
    LINES_FIELD_NUMBER: _ClassVar[int]
    NOT_SHOWN_FIELD_NUMBER: _ClassVar[int]
    step_id: str
    cluster: str
    namespace: str
    pod: str
    container: str
    lines: _containers.RepeatedScalarFieldContainer[str]
    not_shown: str
    def __init__(self, step_id: _Optional[str] = ..., cluster: _Optional[str] = ..., namespace: _Optional[str] = ..., pod: _Optional[str] = ..., container: _Optional[str] = ..., lines: _Optional[_Iterable[str]] = ..., not_shown: _Optional[str] = ...) -> None: ...

class RunResumed(_message.Message):
    __slots__ = ("epoch", "warnings", "trace_id", "named_options")
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    TRACE_ID_FIELD_NUMBER: _ClassVar[int]
    NAMED_OPTIONS_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    warnings: _containers.RepeatedScalarFieldContainer[str]
    trace_id: str
    named_options: _containers.RepeatedCompositeFieldContainer[_plan_pb2.NamedOption]
    def __init__(self, epoch: _Optional[int] = ..., warnings: _Optional[_Iterable[str]] = ..., trace_id: _Optional[str] = ..., named_options: _Optional[_Iterable[_Union[_plan_pb2.NamedOption, _Mapping]]] = ...) -> None: ...

class LeftOver(_message.Message):
    __slots__ = ("object", "component_id", "cluster", "outcome", "change", "error", "kept", "warnings")
    OBJECT_FIELD_NUMBER: _ClassVar[int]
    COMPONENT_ID_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    CHANGE_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    KEPT_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    object: ObjectRef
    component_id: str
    cluster: str
    outcome: Outcome
    change: Change
    error: Failure
    kept: KeptObject
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, object: _Optional[_Union[ObjectRef, _Mapping]] = ..., component_id: _Optional[str] = ..., cluster: _Optional[str] = ..., outcome: _Optional[_Union[Outcome, str]] = ..., change: _Optional[_Union[Change, str]] = ..., error: _Optional[_Union[Failure, _Mapping]] = ..., kept: _Optional[_Union[KeptObject, _Mapping]] = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class KeptObject(_message.Message):
    __slots__ = ("reason", "message", "contents", "holds_only_configuration", "named_options")
    REASON_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    CONTENTS_FIELD_NUMBER: _ClassVar[int]
    HOLDS_ONLY_CONFIGURATION_FIELD_NUMBER: _ClassVar[int]
    NAMED_OPTIONS_FIELD_NUMBER: _ClassVar[int]
    reason: str
    message: str
    contents: str
    holds_only_configuration: bool
    named_options: _containers.RepeatedCompositeFieldContainer[_plan_pb2.NamedOption]
    def __init__(self, reason: _Optional[str] = ..., message: _Optional[str] = ..., contents: _Optional[str] = ..., holds_only_configuration: _Optional[bool] = ..., named_options: _Optional[_Iterable[_Union[_plan_pb2.NamedOption, _Mapping]]] = ...) -> None: ...

class RunStarted(_message.Message):
    __slots__ = ("run_id", "plan_id", "trace_id", "step_count", "clusters", "warnings", "operation", "dry_run", "design", "options", "target_count", "labels", "comparison", "caller", "plan_warnings", "named_options")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    RUN_ID_FIELD_NUMBER: _ClassVar[int]
    PLAN_ID_FIELD_NUMBER: _ClassVar[int]
    TRACE_ID_FIELD_NUMBER: _ClassVar[int]
    STEP_COUNT_FIELD_NUMBER: _ClassVar[int]
    CLUSTERS_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    OPERATION_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    DESIGN_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    TARGET_COUNT_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    COMPARISON_FIELD_NUMBER: _ClassVar[int]
    CALLER_FIELD_NUMBER: _ClassVar[int]
    PLAN_WARNINGS_FIELD_NUMBER: _ClassVar[int]
    NAMED_OPTIONS_FIELD_NUMBER: _ClassVar[int]
    run_id: str
    plan_id: str
    trace_id: str
    step_count: int
    clusters: _containers.RepeatedCompositeFieldContainer[ClusterInfo]
    warnings: _containers.RepeatedScalarFieldContainer[str]
    operation: _plan_pb2.Operation
    dry_run: bool
    design: _plan_pb2.DesignRef
    options: _plan_pb2.RunOptions
    target_count: int
    labels: _containers.ScalarMap[str, str]
    comparison: bool
    caller: str
    plan_warnings: _containers.RepeatedCompositeFieldContainer[_plan_pb2.Warning]
    named_options: _containers.RepeatedCompositeFieldContainer[_plan_pb2.NamedOption]
    def __init__(self, run_id: _Optional[str] = ..., plan_id: _Optional[str] = ..., trace_id: _Optional[str] = ..., step_count: _Optional[int] = ..., clusters: _Optional[_Iterable[_Union[ClusterInfo, _Mapping]]] = ..., warnings: _Optional[_Iterable[str]] = ..., operation: _Optional[_Union[_plan_pb2.Operation, str]] = ..., dry_run: _Optional[bool] = ..., design: _Optional[_Union[_plan_pb2.DesignRef, _Mapping]] = ..., options: _Optional[_Union[_plan_pb2.RunOptions, _Mapping]] = ..., target_count: _Optional[int] = ..., labels: _Optional[_Mapping[str, str]] = ..., comparison: _Optional[bool] = ..., caller: _Optional[str] = ..., plan_warnings: _Optional[_Iterable[_Union[_plan_pb2.Warning, _Mapping]]] = ..., named_options: _Optional[_Iterable[_Union[_plan_pb2.NamedOption, _Mapping]]] = ...) -> None: ...

class ClusterInfo(_message.Message):
    __slots__ = ("name", "server", "version")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SERVER_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    name: str
    server: str
    version: str
    def __init__(self, name: _Optional[str] = ..., server: _Optional[str] = ..., version: _Optional[str] = ...) -> None: ...

class StepStarted(_message.Message):
    __slots__ = ("step_id", "component")
    STEP_ID_FIELD_NUMBER: _ClassVar[int]
    COMPONENT_FIELD_NUMBER: _ClassVar[int]
    step_id: str
    component: str
    def __init__(self, step_id: _Optional[str] = ..., component: _Optional[str] = ...) -> None: ...

class StepProgress(_message.Message):
    __slots__ = ("step_id", "cluster", "adapter_address", "waiting_for", "readiness", "attempts")
    STEP_ID_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    ADAPTER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    WAITING_FOR_FIELD_NUMBER: _ClassVar[int]
    READINESS_FIELD_NUMBER: _ClassVar[int]
    ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    step_id: str
    cluster: str
    adapter_address: str
    waiting_for: str
    readiness: Readiness
    attempts: int
    def __init__(self, step_id: _Optional[str] = ..., cluster: _Optional[str] = ..., adapter_address: _Optional[str] = ..., waiting_for: _Optional[str] = ..., readiness: _Optional[_Union[Readiness, str]] = ..., attempts: _Optional[int] = ...) -> None: ...

class TargetResult(_message.Message):
    __slots__ = ("step_id", "cluster", "adapter_address", "outcome", "change", "error", "attempts", "elapsed", "warnings", "object", "readiness", "diff", "shared_with", "altered", "diff_left_out", "evidence", "observed", "standing", "kept", "recreated", "hook", "would_fail", "container_log", "content", "content_lines_left_out", "adopts_if_approved", "named_options")
    STEP_ID_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    ADAPTER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    CHANGE_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    ELAPSED_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    OBJECT_FIELD_NUMBER: _ClassVar[int]
    READINESS_FIELD_NUMBER: _ClassVar[int]
    DIFF_FIELD_NUMBER: _ClassVar[int]
    SHARED_WITH_FIELD_NUMBER: _ClassVar[int]
    ALTERED_FIELD_NUMBER: _ClassVar[int]
    DIFF_LEFT_OUT_FIELD_NUMBER: _ClassVar[int]
    EVIDENCE_FIELD_NUMBER: _ClassVar[int]
    OBSERVED_FIELD_NUMBER: _ClassVar[int]
    STANDING_FIELD_NUMBER: _ClassVar[int]
    KEPT_FIELD_NUMBER: _ClassVar[int]
    RECREATED_FIELD_NUMBER: _ClassVar[int]
    HOOK_FIELD_NUMBER: _ClassVar[int]
    WOULD_FAIL_FIELD_NUMBER: _ClassVar[int]
    CONTAINER_LOG_FIELD_NUMBER: _ClassVar[int]
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    CONTENT_LINES_LEFT_OUT_FIELD_NUMBER: _ClassVar[int]
    ADOPTS_IF_APPROVED_FIELD_NUMBER: _ClassVar[int]
    NAMED_OPTIONS_FIELD_NUMBER: _ClassVar[int]
    step_id: str
    cluster: str
    adapter_address: str
    outcome: Outcome
    change: Change
    error: Failure
    attempts: int
    elapsed: _duration_pb2.Duration
    warnings: _containers.RepeatedScalarFieldContainer[str]
    object: ObjectRef
    readiness: Readiness
    diff: _containers.RepeatedCompositeFieldContainer[FieldDiff]
    shared_with: str
    altered: _containers.RepeatedCompositeFieldContainer[FieldDiff]
    diff_left_out: int
    evidence: Evidence
    observed: str
    standing: Standing
    kept: KeptObject
    recreated: bool
    hook: HookResult
    would_fail: Failure
    container_log: Cause
    content: str
    content_lines_left_out: int
    adopts_if_approved: bool
    named_options: _containers.RepeatedCompositeFieldContainer[_plan_pb2.NamedOption]
    def __init__(self, step_id: _Optional[str] = ..., cluster: _Optional[str] = ..., adapter_address: _Optional[str] = ..., outcome: _Optional[_Union[Outcome, str]] = ..., change: _Optional[_Union[Change, str]] = ..., error: _Optional[_Union[Failure, _Mapping]] = ..., attempts: _Optional[int] = ..., elapsed: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., warnings: _Optional[_Iterable[str]] = ..., object: _Optional[_Union[ObjectRef, _Mapping]] = ..., readiness: _Optional[_Union[Readiness, str]] = ..., diff: _Optional[_Iterable[_Union[FieldDiff, _Mapping]]] = ..., shared_with: _Optional[str] = ..., altered: _Optional[_Iterable[_Union[FieldDiff, _Mapping]]] = ..., diff_left_out: _Optional[int] = ..., evidence: _Optional[_Union[Evidence, str]] = ..., observed: _Optional[str] = ..., standing: _Optional[_Union[Standing, str]] = ..., kept: _Optional[_Union[KeptObject, _Mapping]] = ..., recreated: _Optional[bool] = ..., hook: _Optional[_Union[HookResult, _Mapping]] = ..., would_fail: _Optional[_Union[Failure, _Mapping]] = ..., container_log: _Optional[_Union[Cause, _Mapping]] = ..., content: _Optional[str] = ..., content_lines_left_out: _Optional[int] = ..., adopts_if_approved: _Optional[bool] = ..., named_options: _Optional[_Iterable[_Union[_plan_pb2.NamedOption, _Mapping]]] = ...) -> None: ...

class HookResult(_message.Message):
    __slots__ = ("event", "because")
    EVENT_FIELD_NUMBER: _ClassVar[int]
    BECAUSE_FIELD_NUMBER: _ClassVar[int]
    event: str
    because: str
    def __init__(self, event: _Optional[str] = ..., because: _Optional[str] = ...) -> None: ...

class ObjectRef(_message.Message):
    __slots__ = ("api_version", "kind", "namespace", "name", "uid", "resource_version")
    API_VERSION_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    UID_FIELD_NUMBER: _ClassVar[int]
    RESOURCE_VERSION_FIELD_NUMBER: _ClassVar[int]
    api_version: str
    kind: str
    namespace: str
    name: str
    uid: str
    resource_version: str
    def __init__(self, api_version: _Optional[str] = ..., kind: _Optional[str] = ..., namespace: _Optional[str] = ..., name: _Optional[str] = ..., uid: _Optional[str] = ..., resource_version: _Optional[str] = ...) -> None: ...

class FieldDiff(_message.Message):
    __slots__ = ("path", "before", "after", "before_cut", "after_cut", "changed_by", "item", "unified_diff", "lines_left_out")
    PATH_FIELD_NUMBER: _ClassVar[int]
    BEFORE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    BEFORE_CUT_FIELD_NUMBER: _ClassVar[int]
    AFTER_CUT_FIELD_NUMBER: _ClassVar[int]
    CHANGED_BY_FIELD_NUMBER: _ClassVar[int]
    ITEM_FIELD_NUMBER: _ClassVar[int]
    UNIFIED_DIFF_FIELD_NUMBER: _ClassVar[int]
    LINES_LEFT_OUT_FIELD_NUMBER: _ClassVar[int]
    path: str
    before: str
    after: str
    before_cut: bool
    after_cut: bool
    changed_by: FieldOwner
    item: str
    unified_diff: str
    lines_left_out: int
    def __init__(self, path: _Optional[str] = ..., before: _Optional[str] = ..., after: _Optional[str] = ..., before_cut: _Optional[bool] = ..., after_cut: _Optional[bool] = ..., changed_by: _Optional[_Union[FieldOwner, _Mapping]] = ..., item: _Optional[str] = ..., unified_diff: _Optional[str] = ..., lines_left_out: _Optional[int] = ...) -> None: ...

class StepResult(_message.Message):
    __slots__ = ("step_id", "component", "route", "outcome", "targets", "withheld", "prerequisites", "elapsed", "error", "would_be_withheld", "rolled_back")
    STEP_ID_FIELD_NUMBER: _ClassVar[int]
    COMPONENT_FIELD_NUMBER: _ClassVar[int]
    ROUTE_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    TARGETS_FIELD_NUMBER: _ClassVar[int]
    WITHHELD_FIELD_NUMBER: _ClassVar[int]
    PREREQUISITES_FIELD_NUMBER: _ClassVar[int]
    ELAPSED_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    WOULD_BE_WITHHELD_FIELD_NUMBER: _ClassVar[int]
    ROLLED_BACK_FIELD_NUMBER: _ClassVar[int]
    step_id: str
    component: _plan_pb2.Component
    route: Route
    outcome: Outcome
    targets: _containers.RepeatedCompositeFieldContainer[TargetResult]
    withheld: Withheld
    prerequisites: _containers.RepeatedCompositeFieldContainer[PrerequisiteResult]
    elapsed: _duration_pb2.Duration
    error: Failure
    would_be_withheld: Withheld
    rolled_back: _containers.RepeatedCompositeFieldContainer[TargetResult]
    def __init__(self, step_id: _Optional[str] = ..., component: _Optional[_Union[_plan_pb2.Component, _Mapping]] = ..., route: _Optional[_Union[Route, str]] = ..., outcome: _Optional[_Union[Outcome, str]] = ..., targets: _Optional[_Iterable[_Union[TargetResult, _Mapping]]] = ..., withheld: _Optional[_Union[Withheld, _Mapping]] = ..., prerequisites: _Optional[_Iterable[_Union[PrerequisiteResult, _Mapping]]] = ..., elapsed: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., error: _Optional[_Union[Failure, _Mapping]] = ..., would_be_withheld: _Optional[_Union[Withheld, _Mapping]] = ..., rolled_back: _Optional[_Iterable[_Union[TargetResult, _Mapping]]] = ...) -> None: ...

class Withheld(_message.Message):
    __slots__ = ("step_id", "component", "root_step_id", "root_component", "root_error")
    STEP_ID_FIELD_NUMBER: _ClassVar[int]
    COMPONENT_FIELD_NUMBER: _ClassVar[int]
    ROOT_STEP_ID_FIELD_NUMBER: _ClassVar[int]
    ROOT_COMPONENT_FIELD_NUMBER: _ClassVar[int]
    ROOT_ERROR_FIELD_NUMBER: _ClassVar[int]
    step_id: str
    component: str
    root_step_id: str
    root_component: str
    root_error: Failure
    def __init__(self, step_id: _Optional[str] = ..., component: _Optional[str] = ..., root_step_id: _Optional[str] = ..., root_component: _Optional[str] = ..., root_error: _Optional[_Union[Failure, _Mapping]] = ...) -> None: ...

class PrerequisiteResult(_message.Message):
    __slots__ = ("cluster", "chart", "outcome", "error", "release", "change", "note", "named_options")
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    CHART_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    CHANGE_FIELD_NUMBER: _ClassVar[int]
    NOTE_FIELD_NUMBER: _ClassVar[int]
    NAMED_OPTIONS_FIELD_NUMBER: _ClassVar[int]
    cluster: str
    chart: _plan_pb2.Chart
    outcome: Outcome
    error: Failure
    release: str
    change: Change
    note: str
    named_options: _containers.RepeatedCompositeFieldContainer[_plan_pb2.NamedOption]
    def __init__(self, cluster: _Optional[str] = ..., chart: _Optional[_Union[_plan_pb2.Chart, _Mapping]] = ..., outcome: _Optional[_Union[Outcome, str]] = ..., error: _Optional[_Union[Failure, _Mapping]] = ..., release: _Optional[str] = ..., change: _Optional[_Union[Change, str]] = ..., note: _Optional[str] = ..., named_options: _Optional[_Iterable[_Union[_plan_pb2.NamedOption, _Mapping]]] = ...) -> None: ...

class Failure(_message.Message):
    __slots__ = ("reason", "message", "retryable", "causes", "named_options")
    REASON_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    RETRYABLE_FIELD_NUMBER: _ClassVar[int]
    CAUSES_FIELD_NUMBER: _ClassVar[int]
    NAMED_OPTIONS_FIELD_NUMBER: _ClassVar[int]
    reason: str
    message: str
    retryable: bool
    causes: _containers.RepeatedCompositeFieldContainer[Cause]
    named_options: _containers.RepeatedCompositeFieldContainer[_plan_pb2.NamedOption]
    def __init__(self, reason: _Optional[str] = ..., message: _Optional[str] = ..., retryable: _Optional[bool] = ..., causes: _Optional[_Iterable[_Union[Cause, _Mapping]]] = ..., named_options: _Optional[_Iterable[_Union[_plan_pb2.NamedOption, _Mapping]]] = ...) -> None: ...

class Cause(_message.Message):
    __slots__ = ("field", "reason", "message")
    FIELD_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    field: str
    reason: str
    message: str
    def __init__(self, field: _Optional[str] = ..., reason: _Optional[str] = ..., message: _Optional[str] = ...) -> None: ...

class RunSummary(_message.Message):
    __slots__ = ("verdict", "counts", "rows", "complete", "trace_id", "elapsed", "run_id", "critical_path", "cancelled_by", "not_ready", "left_overs", "standings", "warnings", "kept", "state", "clusters", "cancel_reason", "digest", "deleted_data", "deleted_data_count", "search_gaps", "not_ready_after_rollback", "named_options")
    class CountsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    class StandingsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    VERDICT_FIELD_NUMBER: _ClassVar[int]
    COUNTS_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    COMPLETE_FIELD_NUMBER: _ClassVar[int]
    TRACE_ID_FIELD_NUMBER: _ClassVar[int]
    ELAPSED_FIELD_NUMBER: _ClassVar[int]
    RUN_ID_FIELD_NUMBER: _ClassVar[int]
    CRITICAL_PATH_FIELD_NUMBER: _ClassVar[int]
    CANCELLED_BY_FIELD_NUMBER: _ClassVar[int]
    NOT_READY_FIELD_NUMBER: _ClassVar[int]
    LEFT_OVERS_FIELD_NUMBER: _ClassVar[int]
    STANDINGS_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    KEPT_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    CLUSTERS_FIELD_NUMBER: _ClassVar[int]
    CANCEL_REASON_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    DELETED_DATA_FIELD_NUMBER: _ClassVar[int]
    DELETED_DATA_COUNT_FIELD_NUMBER: _ClassVar[int]
    SEARCH_GAPS_FIELD_NUMBER: _ClassVar[int]
    NOT_READY_AFTER_ROLLBACK_FIELD_NUMBER: _ClassVar[int]
    NAMED_OPTIONS_FIELD_NUMBER: _ClassVar[int]
    verdict: Verdict
    counts: _containers.ScalarMap[str, int]
    rows: _containers.RepeatedCompositeFieldContainer[SummaryRow]
    complete: bool
    trace_id: str
    elapsed: _duration_pb2.Duration
    run_id: str
    critical_path: _containers.RepeatedScalarFieldContainer[str]
    cancelled_by: CancelledBy
    not_ready: int
    left_overs: int
    standings: _containers.ScalarMap[str, int]
    warnings: _containers.RepeatedScalarFieldContainer[str]
    kept: int
    state: DeploymentState
    clusters: _containers.RepeatedCompositeFieldContainer[ClusterState]
    cancel_reason: str
    digest: str
    deleted_data: _containers.RepeatedCompositeFieldContainer[DeletedData]
    deleted_data_count: int
    search_gaps: _containers.RepeatedScalarFieldContainer[str]
    not_ready_after_rollback: str
    named_options: _containers.RepeatedCompositeFieldContainer[_plan_pb2.NamedOption]
    def __init__(self, verdict: _Optional[_Union[Verdict, str]] = ..., counts: _Optional[_Mapping[str, int]] = ..., rows: _Optional[_Iterable[_Union[SummaryRow, _Mapping]]] = ..., complete: _Optional[bool] = ..., trace_id: _Optional[str] = ..., elapsed: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., run_id: _Optional[str] = ..., critical_path: _Optional[_Iterable[str]] = ..., cancelled_by: _Optional[_Union[CancelledBy, str]] = ..., not_ready: _Optional[int] = ..., left_overs: _Optional[int] = ..., standings: _Optional[_Mapping[str, int]] = ..., warnings: _Optional[_Iterable[str]] = ..., kept: _Optional[int] = ..., state: _Optional[_Union[DeploymentState, str]] = ..., clusters: _Optional[_Iterable[_Union[ClusterState, _Mapping]]] = ..., cancel_reason: _Optional[str] = ..., digest: _Optional[str] = ..., deleted_data: _Optional[_Iterable[_Union[DeletedData, _Mapping]]] = ..., deleted_data_count: _Optional[int] = ..., search_gaps: _Optional[_Iterable[str]] = ..., not_ready_after_rollback: _Optional[str] = ..., named_options: _Optional[_Iterable[_Union[_plan_pb2.NamedOption, _Mapping]]] = ...) -> None: ...

class DeletedData(_message.Message):
    __slots__ = ("cluster", "object", "unconfirmed")
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    OBJECT_FIELD_NUMBER: _ClassVar[int]
    UNCONFIRMED_FIELD_NUMBER: _ClassVar[int]
    cluster: str
    object: ObjectRef
    unconfirmed: bool
    def __init__(self, cluster: _Optional[str] = ..., object: _Optional[_Union[ObjectRef, _Mapping]] = ..., unconfirmed: _Optional[bool] = ...) -> None: ...

class ClusterState(_message.Message):
    __slots__ = ("cluster", "state", "not_ready_after_rollback")
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    NOT_READY_AFTER_ROLLBACK_FIELD_NUMBER: _ClassVar[int]
    cluster: str
    state: DeploymentState
    not_ready_after_rollback: bool
    def __init__(self, cluster: _Optional[str] = ..., state: _Optional[_Union[DeploymentState, str]] = ..., not_ready_after_rollback: _Optional[bool] = ...) -> None: ...

class SummaryRow(_message.Message):
    __slots__ = ("step_id", "component", "model", "route", "fulfilled_by", "outcome", "because", "prerequisites", "readiness", "warnings", "targets_failed")
    STEP_ID_FIELD_NUMBER: _ClassVar[int]
    COMPONENT_FIELD_NUMBER: _ClassVar[int]
    MODEL_FIELD_NUMBER: _ClassVar[int]
    ROUTE_FIELD_NUMBER: _ClassVar[int]
    FULFILLED_BY_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    BECAUSE_FIELD_NUMBER: _ClassVar[int]
    PREREQUISITES_FIELD_NUMBER: _ClassVar[int]
    READINESS_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    TARGETS_FAILED_FIELD_NUMBER: _ClassVar[int]
    step_id: str
    component: str
    model: str
    route: Route
    fulfilled_by: _containers.RepeatedScalarFieldContainer[str]
    outcome: Outcome
    because: str
    prerequisites: _containers.RepeatedCompositeFieldContainer[PrerequisiteResult]
    readiness: Readiness
    warnings: int
    targets_failed: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, step_id: _Optional[str] = ..., component: _Optional[str] = ..., model: _Optional[str] = ..., route: _Optional[_Union[Route, str]] = ..., fulfilled_by: _Optional[_Iterable[str]] = ..., outcome: _Optional[_Union[Outcome, str]] = ..., because: _Optional[str] = ..., prerequisites: _Optional[_Iterable[_Union[PrerequisiteResult, _Mapping]]] = ..., readiness: _Optional[_Union[Readiness, str]] = ..., warnings: _Optional[int] = ..., targets_failed: _Optional[_Iterable[str]] = ...) -> None: ...

class WatchRunRequest(_message.Message):
    __slots__ = ("run_id", "after_sequence")
    RUN_ID_FIELD_NUMBER: _ClassVar[int]
    AFTER_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    run_id: str
    after_sequence: int
    def __init__(self, run_id: _Optional[str] = ..., after_sequence: _Optional[int] = ...) -> None: ...

class WatchRunResponse(_message.Message):
    __slots__ = ("event",)
    EVENT_FIELD_NUMBER: _ClassVar[int]
    event: ExecuteResponse
    def __init__(self, event: _Optional[_Union[ExecuteResponse, _Mapping]] = ...) -> None: ...

class ListRunsRequest(_message.Message):
    __slots__ = ("page_size", "page_token", "design_id", "cluster", "labels", "verdict", "going_on", "name", "run_id_prefix", "before_run_id", "dry_run")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    DESIGN_ID_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    VERDICT_FIELD_NUMBER: _ClassVar[int]
    GOING_ON_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    RUN_ID_PREFIX_FIELD_NUMBER: _ClassVar[int]
    BEFORE_RUN_ID_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    page_size: int
    page_token: str
    design_id: str
    cluster: str
    labels: _containers.ScalarMap[str, str]
    verdict: Verdict
    going_on: bool
    name: str
    run_id_prefix: str
    before_run_id: str
    dry_run: bool
    def __init__(self, page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., design_id: _Optional[str] = ..., cluster: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., verdict: _Optional[_Union[Verdict, str]] = ..., going_on: _Optional[bool] = ..., name: _Optional[str] = ..., run_id_prefix: _Optional[str] = ..., before_run_id: _Optional[str] = ..., dry_run: _Optional[bool] = ...) -> None: ...

class ListRunsResponse(_message.Message):
    __slots__ = ("runs", "next_page_token")
    RUNS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    runs: _containers.RepeatedCompositeFieldContainer[RunInfo]
    next_page_token: str
    def __init__(self, runs: _Optional[_Iterable[_Union[RunInfo, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class GetRunRequest(_message.Message):
    __slots__ = ("run_id", "with_outline")
    RUN_ID_FIELD_NUMBER: _ClassVar[int]
    WITH_OUTLINE_FIELD_NUMBER: _ClassVar[int]
    run_id: str
    with_outline: bool
    def __init__(self, run_id: _Optional[str] = ..., with_outline: _Optional[bool] = ...) -> None: ...

class GetRunResponse(_message.Message):
    __slots__ = ("run", "header", "summary", "outline", "outline_left_out")
    RUN_FIELD_NUMBER: _ClassVar[int]
    HEADER_FIELD_NUMBER: _ClassVar[int]
    SUMMARY_FIELD_NUMBER: _ClassVar[int]
    OUTLINE_FIELD_NUMBER: _ClassVar[int]
    OUTLINE_LEFT_OUT_FIELD_NUMBER: _ClassVar[int]
    run: RunInfo
    header: _plan_pb2.PlanHeader
    summary: RunSummary
    outline: _containers.RepeatedCompositeFieldContainer[_plan_pb2.PlanStep]
    outline_left_out: int
    def __init__(self, run: _Optional[_Union[RunInfo, _Mapping]] = ..., header: _Optional[_Union[_plan_pb2.PlanHeader, _Mapping]] = ..., summary: _Optional[_Union[RunSummary, _Mapping]] = ..., outline: _Optional[_Iterable[_Union[_plan_pb2.PlanStep, _Mapping]]] = ..., outline_left_out: _Optional[int] = ...) -> None: ...

class CancelRunRequest(_message.Message):
    __slots__ = ("run_id", "reason")
    RUN_ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    run_id: str
    reason: str
    def __init__(self, run_id: _Optional[str] = ..., reason: _Optional[str] = ...) -> None: ...

class CancelRunResponse(_message.Message):
    __slots__ = ("run",)
    RUN_FIELD_NUMBER: _ClassVar[int]
    run: RunInfo
    def __init__(self, run: _Optional[_Union[RunInfo, _Mapping]] = ...) -> None: ...

class GetRequestRequest(_message.Message):
    __slots__ = ("request_id",)
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    request_id: str
    def __init__(self, request_id: _Optional[str] = ...) -> None: ...

class GetRequestResponse(_message.Message):
    __slots__ = ("request",)
    REQUEST_FIELD_NUMBER: _ClassVar[int]
    request: RequestInfo
    def __init__(self, request: _Optional[_Union[RequestInfo, _Mapping]] = ...) -> None: ...

class CancelRequestRequest(_message.Message):
    __slots__ = ("request_id", "reason", "access")
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    ACCESS_FIELD_NUMBER: _ClassVar[int]
    request_id: str
    reason: str
    access: _containers.RepeatedCompositeFieldContainer[ClusterAccess]
    def __init__(self, request_id: _Optional[str] = ..., reason: _Optional[str] = ..., access: _Optional[_Iterable[_Union[ClusterAccess, _Mapping]]] = ...) -> None: ...

class CancelRequestResponse(_message.Message):
    __slots__ = ("request",)
    REQUEST_FIELD_NUMBER: _ClassVar[int]
    request: RequestInfo
    def __init__(self, request: _Optional[_Union[RequestInfo, _Mapping]] = ...) -> None: ...

class RequestInfo(_message.Message):
    __slots__ = ("state", "run", "rollout_id")
    STATE_FIELD_NUMBER: _ClassVar[int]
    RUN_FIELD_NUMBER: _ClassVar[int]
    ROLLOUT_ID_FIELD_NUMBER: _ClassVar[int]
    state: RequestState
    run: RunInfo
    rollout_id: str
    def __init__(self, state: _Optional[_Union[RequestState, str]] = ..., run: _Optional[_Union[RunInfo, _Mapping]] = ..., rollout_id: _Optional[str] = ...) -> None: ...

class ExecutorServiceGetCapabilitiesRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ExecutorServiceGetCapabilitiesResponse(_message.Message):
    __slots__ = ("version", "features", "max_message_bytes", "max_plan_bytes", "max_runs", "max_in_flight", "has_helm", "takes_kubeconfigs", "contexts")
    VERSION_FIELD_NUMBER: _ClassVar[int]
    FEATURES_FIELD_NUMBER: _ClassVar[int]
    MAX_MESSAGE_BYTES_FIELD_NUMBER: _ClassVar[int]
    MAX_PLAN_BYTES_FIELD_NUMBER: _ClassVar[int]
    MAX_RUNS_FIELD_NUMBER: _ClassVar[int]
    MAX_IN_FLIGHT_FIELD_NUMBER: _ClassVar[int]
    HAS_HELM_FIELD_NUMBER: _ClassVar[int]
    TAKES_KUBECONFIGS_FIELD_NUMBER: _ClassVar[int]
    CONTEXTS_FIELD_NUMBER: _ClassVar[int]
    version: str
    features: _containers.RepeatedScalarFieldContainer[str]
    max_message_bytes: int
    max_plan_bytes: int
    max_runs: int
    max_in_flight: int
    has_helm: bool
    takes_kubeconfigs: bool
    contexts: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, version: _Optional[str] = ..., features: _Optional[_Iterable[str]] = ..., max_message_bytes: _Optional[int] = ..., max_plan_bytes: _Optional[int] = ..., max_runs: _Optional[int] = ..., max_in_flight: _Optional[int] = ..., has_helm: _Optional[bool] = ..., takes_kubeconfigs: _Optional[bool] = ..., contexts: _Optional[_Iterable[str]] = ...) -> None: ...

class RunInfo(_message.Message):
    __slots__ = ("run_id", "plan_id", "design", "clusters", "operation", "dry_run", "started", "finished", "verdict", "last_sequence", "trace_id", "labels", "comparison", "epoch", "caller", "state", "instance", "revertible")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    RUN_ID_FIELD_NUMBER: _ClassVar[int]
    PLAN_ID_FIELD_NUMBER: _ClassVar[int]
    DESIGN_FIELD_NUMBER: _ClassVar[int]
    CLUSTERS_FIELD_NUMBER: _ClassVar[int]
    OPERATION_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    STARTED_FIELD_NUMBER: _ClassVar[int]
    FINISHED_FIELD_NUMBER: _ClassVar[int]
    VERDICT_FIELD_NUMBER: _ClassVar[int]
    LAST_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    TRACE_ID_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    COMPARISON_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    CALLER_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    INSTANCE_FIELD_NUMBER: _ClassVar[int]
    REVERTIBLE_FIELD_NUMBER: _ClassVar[int]
    run_id: str
    plan_id: str
    design: _plan_pb2.DesignRef
    clusters: _containers.RepeatedScalarFieldContainer[str]
    operation: _plan_pb2.Operation
    dry_run: bool
    started: _timestamp_pb2.Timestamp
    finished: _timestamp_pb2.Timestamp
    verdict: Verdict
    last_sequence: int
    trace_id: str
    labels: _containers.ScalarMap[str, str]
    comparison: bool
    epoch: int
    caller: str
    state: DeploymentState
    instance: str
    revertible: bool
    def __init__(self, run_id: _Optional[str] = ..., plan_id: _Optional[str] = ..., design: _Optional[_Union[_plan_pb2.DesignRef, _Mapping]] = ..., clusters: _Optional[_Iterable[str]] = ..., operation: _Optional[_Union[_plan_pb2.Operation, str]] = ..., dry_run: _Optional[bool] = ..., started: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping]] = ..., finished: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping]] = ..., verdict: _Optional[_Union[Verdict, str]] = ..., last_sequence: _Optional[int] = ..., trace_id: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., comparison: _Optional[bool] = ..., epoch: _Optional[int] = ..., caller: _Optional[str] = ..., state: _Optional[_Union[DeploymentState, str]] = ..., instance: _Optional[str] = ..., revertible: _Optional[bool] = ...) -> None: ...

class FieldOwner(_message.Message):
    __slots__ = ("manager", "operation", "subresource", "time")
    MANAGER_FIELD_NUMBER: _ClassVar[int]
    OPERATION_FIELD_NUMBER: _ClassVar[int]
    SUBRESOURCE_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    manager: str
    operation: str
    subresource: str
    time: _timestamp_pb2.Timestamp
    def __init__(self, manager: _Optional[str] = ..., operation: _Optional[str] = ..., subresource: _Optional[str] = ..., time: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping]] = ...) -> None: ...
