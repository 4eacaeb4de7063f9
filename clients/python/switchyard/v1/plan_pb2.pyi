import datetime

from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Logs(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    LOGS_UNSPECIFIED: _ClassVar[Logs]
    LOGS_AS_ANNOTATED: _ClassVar[Logs]
    LOGS_FOLLOW: _ClassVar[Logs]
    LOGS_NEVER: _ClassVar[Logs]

class Hooks(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    HOOKS_UNSPECIFIED: _ClassVar[Hooks]
    HOOKS_ON_CHANGE: _ClassVar[Hooks]
    HOOKS_ALWAYS: _ClassVar[Hooks]
    HOOKS_NEVER: _ClassVar[Hooks]

class Prune(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    PRUNE_UNSPECIFIED: _ClassVar[Prune]
    PRUNE_REPORT: _ClassVar[Prune]
    PRUNE_NEVER: _ClassVar[Prune]
    PRUNE_DELETE: _ClassVar[Prune]

class Existing(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    EXISTING_UNSPECIFIED: _ClassVar[Existing]
    EXISTING_REFUSE: _ClassVar[Existing]
    EXISTING_SHARE: _ClassVar[Existing]
    EXISTING_TAKE_OVER: _ClassVar[Existing]
    EXISTING_REFUSE_UNMARKED: _ClassVar[Existing]
    EXISTING_ADOPT: _ClassVar[Existing]

class OnFailure(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ON_FAILURE_UNSPECIFIED: _ClassVar[OnFailure]
    ON_FAILURE_CONTINUE: _ClassVar[OnFailure]
    ON_FAILURE_STOP: _ClassVar[OnFailure]
    ON_FAILURE_ROLL_BACK: _ClassVar[OnFailure]

class Operation(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    OPERATION_UNSPECIFIED: _ClassVar[Operation]
    OPERATION_DEPLOY: _ClassVar[Operation]
    OPERATION_UNDEPLOY: _ClassVar[Operation]
    OPERATION_TEST: _ClassVar[Operation]

class AdapterProtocol(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ADAPTER_PROTOCOL_UNSPECIFIED: _ClassVar[AdapterProtocol]
    ADAPTER_PROTOCOL_AUTO: _ClassVar[AdapterProtocol]
    ADAPTER_PROTOCOL_PROVISION: _ClassVar[AdapterProtocol]
    ADAPTER_PROTOCOL_PROCESS_OAM: _ClassVar[AdapterProtocol]

class OnDisconnect(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ON_DISCONNECT_UNSPECIFIED: _ClassVar[OnDisconnect]
    ON_DISCONNECT_STOP: _ClassVar[OnDisconnect]
    ON_DISCONNECT_CONTINUE: _ClassVar[OnDisconnect]

class PlanPartKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    PLAN_PART_KIND_UNSPECIFIED: _ClassVar[PlanPartKind]
    PLAN_PART_KIND_HEADER: _ClassVar[PlanPartKind]
    PLAN_PART_KIND_STEP: _ClassVar[PlanPartKind]
    PLAN_PART_KIND_TRAILER: _ClassVar[PlanPartKind]
    PLAN_PART_KIND_SOURCE: _ClassVar[PlanPartKind]
LOGS_UNSPECIFIED: Logs
LOGS_AS_ANNOTATED: Logs
LOGS_FOLLOW: Logs
LOGS_NEVER: Logs
HOOKS_UNSPECIFIED: Hooks
HOOKS_ON_CHANGE: Hooks
HOOKS_ALWAYS: Hooks
HOOKS_NEVER: Hooks
PRUNE_UNSPECIFIED: Prune
PRUNE_REPORT: Prune
PRUNE_NEVER: Prune
PRUNE_DELETE: Prune
EXISTING_UNSPECIFIED: Existing
EXISTING_REFUSE: Existing
EXISTING_SHARE: Existing
EXISTING_TAKE_OVER: Existing
EXISTING_REFUSE_UNMARKED: Existing
EXISTING_ADOPT: Existing
ON_FAILURE_UNSPECIFIED: OnFailure
ON_FAILURE_CONTINUE: OnFailure
ON_FAILURE_STOP: OnFailure
ON_FAILURE_ROLL_BACK: OnFailure
OPERATION_UNSPECIFIED: Operation
OPERATION_DEPLOY: Operation
OPERATION_UNDEPLOY: Operation
OPERATION_TEST: Operation
ADAPTER_PROTOCOL_UNSPECIFIED: AdapterProtocol
ADAPTER_PROTOCOL_AUTO: AdapterProtocol
ADAPTER_PROTOCOL_PROVISION: AdapterProtocol
ADAPTER_PROTOCOL_PROCESS_OAM: AdapterProtocol
ON_DISCONNECT_UNSPECIFIED: OnDisconnect
ON_DISCONNECT_STOP: OnDisconnect
ON_DISCONNECT_CONTINUE: OnDisconnect
PLAN_PART_KIND_UNSPECIFIED: PlanPartKind
PLAN_PART_KIND_HEADER: PlanPartKind
PLAN_PART_KIND_STEP: PlanPartKind
PLAN_PART_KIND_TRAILER: PlanPartKind
PLAN_PART_KIND_SOURCE: PlanPartKind

class PlanHeader(_message.Message):
    __slots__ = ("plan_id", "operation", "dry_run", "design", "clusters", "include_dependencies", "options", "step_count", "set_aside", "warnings", "traceparent", "partial", "instance", "clusters_differ", "versions", "has_stages", "lacks_chart_facts")
    PLAN_ID_FIELD_NUMBER: _ClassVar[int]
    OPERATION_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    DESIGN_FIELD_NUMBER: _ClassVar[int]
    CLUSTERS_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_DEPENDENCIES_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    STEP_COUNT_FIELD_NUMBER: _ClassVar[int]
    SET_ASIDE_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    TRACEPARENT_FIELD_NUMBER: _ClassVar[int]
    PARTIAL_FIELD_NUMBER: _ClassVar[int]
    INSTANCE_FIELD_NUMBER: _ClassVar[int]
    CLUSTERS_DIFFER_FIELD_NUMBER: _ClassVar[int]
    VERSIONS_FIELD_NUMBER: _ClassVar[int]
    HAS_STAGES_FIELD_NUMBER: _ClassVar[int]
    LACKS_CHART_FACTS_FIELD_NUMBER: _ClassVar[int]
    plan_id: str
    operation: Operation
    dry_run: bool
    design: DesignRef
    clusters: _containers.RepeatedScalarFieldContainer[str]
    include_dependencies: bool
    options: RunOptions
    step_count: int
    set_aside: _containers.RepeatedCompositeFieldContainer[SetAside]
    warnings: _containers.RepeatedCompositeFieldContainer[Warning]
    traceparent: str
    partial: bool
    instance: str
    clusters_differ: bool
    versions: _containers.RepeatedCompositeFieldContainer[ClusterVersion]
    has_stages: bool
    lacks_chart_facts: bool
    def __init__(self, plan_id: _Optional[str] = ..., operation: _Optional[_Union[Operation, str]] = ..., dry_run: _Optional[bool] = ..., design: _Optional[_Union[DesignRef, _Mapping]] = ..., clusters: _Optional[_Iterable[str]] = ..., include_dependencies: _Optional[bool] = ..., options: _Optional[_Union[RunOptions, _Mapping]] = ..., step_count: _Optional[int] = ..., set_aside: _Optional[_Iterable[_Union[SetAside, _Mapping]]] = ..., warnings: _Optional[_Iterable[_Union[Warning, _Mapping]]] = ..., traceparent: _Optional[str] = ..., partial: _Optional[bool] = ..., instance: _Optional[str] = ..., clusters_differ: _Optional[bool] = ..., versions: _Optional[_Iterable[_Union[ClusterVersion, _Mapping]]] = ..., has_stages: _Optional[bool] = ..., lacks_chart_facts: _Optional[bool] = ...) -> None: ...

class ClusterVersion(_message.Message):
    __slots__ = ("clusters", "design", "app_version")
    CLUSTERS_FIELD_NUMBER: _ClassVar[int]
    DESIGN_FIELD_NUMBER: _ClassVar[int]
    APP_VERSION_FIELD_NUMBER: _ClassVar[int]
    clusters: _containers.RepeatedScalarFieldContainer[str]
    design: DesignRef
    app_version: str
    def __init__(self, clusters: _Optional[_Iterable[str]] = ..., design: _Optional[_Union[DesignRef, _Mapping]] = ..., app_version: _Optional[str] = ...) -> None: ...

class PlanStep(_message.Message):
    __slots__ = ("id", "component", "depends_on", "runs_after", "wave", "direct", "adapter", "chart", "object", "depends_on_left_out", "hook_events", "variant")
    ID_FIELD_NUMBER: _ClassVar[int]
    COMPONENT_FIELD_NUMBER: _ClassVar[int]
    DEPENDS_ON_FIELD_NUMBER: _ClassVar[int]
    RUNS_AFTER_FIELD_NUMBER: _ClassVar[int]
    WAVE_FIELD_NUMBER: _ClassVar[int]
    DIRECT_FIELD_NUMBER: _ClassVar[int]
    ADAPTER_FIELD_NUMBER: _ClassVar[int]
    CHART_FIELD_NUMBER: _ClassVar[int]
    OBJECT_FIELD_NUMBER: _ClassVar[int]
    DEPENDS_ON_LEFT_OUT_FIELD_NUMBER: _ClassVar[int]
    HOOK_EVENTS_FIELD_NUMBER: _ClassVar[int]
    VARIANT_FIELD_NUMBER: _ClassVar[int]
    id: str
    component: Component
    depends_on: _containers.RepeatedScalarFieldContainer[str]
    runs_after: _containers.RepeatedScalarFieldContainer[str]
    wave: int
    direct: DirectRoute
    adapter: AdapterRoute
    chart: Chart
    object: ObjectIdentity
    depends_on_left_out: _containers.RepeatedScalarFieldContainer[str]
    hook_events: _containers.RepeatedScalarFieldContainer[str]
    variant: StepVariant
    def __init__(self, id: _Optional[str] = ..., component: _Optional[_Union[Component, _Mapping]] = ..., depends_on: _Optional[_Iterable[str]] = ..., runs_after: _Optional[_Iterable[str]] = ..., wave: _Optional[int] = ..., direct: _Optional[_Union[DirectRoute, _Mapping]] = ..., adapter: _Optional[_Union[AdapterRoute, _Mapping]] = ..., chart: _Optional[_Union[Chart, _Mapping]] = ..., object: _Optional[_Union[ObjectIdentity, _Mapping]] = ..., depends_on_left_out: _Optional[_Iterable[str]] = ..., hook_events: _Optional[_Iterable[str]] = ..., variant: _Optional[_Union[StepVariant, _Mapping]] = ...) -> None: ...

class StepVariant(_message.Message):
    __slots__ = ("depends_on",)
    DEPENDS_ON_FIELD_NUMBER: _ClassVar[int]
    depends_on: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, depends_on: _Optional[_Iterable[str]] = ...) -> None: ...

class PlanTrailer(_message.Message):
    __slots__ = ("plan_id", "step_count", "planner_version")
    PLAN_ID_FIELD_NUMBER: _ClassVar[int]
    STEP_COUNT_FIELD_NUMBER: _ClassVar[int]
    PLANNER_VERSION_FIELD_NUMBER: _ClassVar[int]
    plan_id: str
    step_count: int
    planner_version: str
    def __init__(self, plan_id: _Optional[str] = ..., step_count: _Optional[int] = ..., planner_version: _Optional[str] = ...) -> None: ...

class DesignRef(_message.Message):
    __slots__ = ("id", "name", "version")
    ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    id: str
    name: str
    version: str
    def __init__(self, id: _Optional[str] = ..., name: _Optional[str] = ..., version: _Optional[str] = ...) -> None: ...

class Component(_message.Message):
    __slots__ = ("name", "kind", "api_version", "model", "model_version", "registrant", "registrant_kind")
    NAME_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    API_VERSION_FIELD_NUMBER: _ClassVar[int]
    MODEL_FIELD_NUMBER: _ClassVar[int]
    MODEL_VERSION_FIELD_NUMBER: _ClassVar[int]
    REGISTRANT_FIELD_NUMBER: _ClassVar[int]
    REGISTRANT_KIND_FIELD_NUMBER: _ClassVar[int]
    name: str
    kind: str
    api_version: str
    model: str
    model_version: str
    registrant: str
    registrant_kind: str
    def __init__(self, name: _Optional[str] = ..., kind: _Optional[str] = ..., api_version: _Optional[str] = ..., model: _Optional[str] = ..., model_version: _Optional[str] = ..., registrant: _Optional[str] = ..., registrant_kind: _Optional[str] = ...) -> None: ...

class DirectRoute(_message.Message):
    __slots__ = ("clusters", "manifest")
    CLUSTERS_FIELD_NUMBER: _ClassVar[int]
    MANIFEST_FIELD_NUMBER: _ClassVar[int]
    clusters: _containers.RepeatedScalarFieldContainer[str]
    manifest: str
    def __init__(self, clusters: _Optional[_Iterable[str]] = ..., manifest: _Optional[str] = ...) -> None: ...

class AdapterRoute(_message.Message):
    __slots__ = ("host", "port", "clusters", "declaration", "protocol")
    HOST_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    CLUSTERS_FIELD_NUMBER: _ClassVar[int]
    DECLARATION_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    host: str
    port: int
    clusters: _containers.RepeatedScalarFieldContainer[str]
    declaration: str
    protocol: AdapterProtocol
    def __init__(self, host: _Optional[str] = ..., port: _Optional[int] = ..., clusters: _Optional[_Iterable[str]] = ..., declaration: _Optional[str] = ..., protocol: _Optional[_Union[AdapterProtocol, str]] = ...) -> None: ...

class Chart(_message.Message):
    __slots__ = ("url", "version", "namespace", "values")
    URL_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    url: str
    version: str
    namespace: str
    values: str
    def __init__(self, url: _Optional[str] = ..., version: _Optional[str] = ..., namespace: _Optional[str] = ..., values: _Optional[str] = ...) -> None: ...

class SetAside(_message.Message):
    __slots__ = ("component_id", "name", "kind")
    COMPONENT_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    component_id: str
    name: str
    kind: str
    def __init__(self, component_id: _Optional[str] = ..., name: _Optional[str] = ..., kind: _Optional[str] = ...) -> None: ...

class Warning(_message.Message):
    __slots__ = ("component_id", "field", "code", "message", "at", "file", "named_options")
    COMPONENT_ID_FIELD_NUMBER: _ClassVar[int]
    FIELD_FIELD_NUMBER: _ClassVar[int]
    CODE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    FILE_FIELD_NUMBER: _ClassVar[int]
    NAMED_OPTIONS_FIELD_NUMBER: _ClassVar[int]
    component_id: str
    field: str
    code: str
    message: str
    at: _containers.RepeatedCompositeFieldContainer[Position]
    file: str
    named_options: _containers.RepeatedCompositeFieldContainer[NamedOption]
    def __init__(self, component_id: _Optional[str] = ..., field: _Optional[str] = ..., code: _Optional[str] = ..., message: _Optional[str] = ..., at: _Optional[_Iterable[_Union[Position, _Mapping]]] = ..., file: _Optional[str] = ..., named_options: _Optional[_Iterable[_Union[NamedOption, _Mapping]]] = ...) -> None: ...

class NamedOption(_message.Message):
    __slots__ = ("name", "value")
    NAME_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    name: str
    value: str
    def __init__(self, name: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...

class Position(_message.Message):
    __slots__ = ("line", "column")
    LINE_FIELD_NUMBER: _ClassVar[int]
    COLUMN_FIELD_NUMBER: _ClassVar[int]
    line: int
    column: int
    def __init__(self, line: _Optional[int] = ..., column: _Optional[int] = ...) -> None: ...

class RunOptions(_message.Message):
    __slots__ = ("step_timeout", "max_in_flight", "force_conflicts", "default_namespace", "create_namespaces", "wait_until_ready", "on_disconnect", "delete_foreign", "upgrade_dependencies", "remove_dependencies", "existing", "report_altered", "write_always", "prune", "prune_at_most", "on_failure", "require_ready", "allow_prune_all", "recreate_immutable", "take_over_managers", "roll_back_on_cancel", "keep_crds_in_use", "hooks", "is_rollback", "report_diff", "history_max", "app_version", "logs", "fleet_name", "is_repair", "keep_objects", "revertible", "delete_data", "delete_data_of", "without_waiting", "leave_fleet")
    STEP_TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    MAX_IN_FLIGHT_FIELD_NUMBER: _ClassVar[int]
    FORCE_CONFLICTS_FIELD_NUMBER: _ClassVar[int]
    DEFAULT_NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    CREATE_NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    WAIT_UNTIL_READY_FIELD_NUMBER: _ClassVar[int]
    ON_DISCONNECT_FIELD_NUMBER: _ClassVar[int]
    DELETE_FOREIGN_FIELD_NUMBER: _ClassVar[int]
    UPGRADE_DEPENDENCIES_FIELD_NUMBER: _ClassVar[int]
    REMOVE_DEPENDENCIES_FIELD_NUMBER: _ClassVar[int]
    EXISTING_FIELD_NUMBER: _ClassVar[int]
    REPORT_ALTERED_FIELD_NUMBER: _ClassVar[int]
    WRITE_ALWAYS_FIELD_NUMBER: _ClassVar[int]
    PRUNE_FIELD_NUMBER: _ClassVar[int]
    PRUNE_AT_MOST_FIELD_NUMBER: _ClassVar[int]
    ON_FAILURE_FIELD_NUMBER: _ClassVar[int]
    REQUIRE_READY_FIELD_NUMBER: _ClassVar[int]
    ALLOW_PRUNE_ALL_FIELD_NUMBER: _ClassVar[int]
    RECREATE_IMMUTABLE_FIELD_NUMBER: _ClassVar[int]
    TAKE_OVER_MANAGERS_FIELD_NUMBER: _ClassVar[int]
    ROLL_BACK_ON_CANCEL_FIELD_NUMBER: _ClassVar[int]
    KEEP_CRDS_IN_USE_FIELD_NUMBER: _ClassVar[int]
    HOOKS_FIELD_NUMBER: _ClassVar[int]
    IS_ROLLBACK_FIELD_NUMBER: _ClassVar[int]
    REPORT_DIFF_FIELD_NUMBER: _ClassVar[int]
    HISTORY_MAX_FIELD_NUMBER: _ClassVar[int]
    APP_VERSION_FIELD_NUMBER: _ClassVar[int]
    LOGS_FIELD_NUMBER: _ClassVar[int]
    FLEET_NAME_FIELD_NUMBER: _ClassVar[int]
    IS_REPAIR_FIELD_NUMBER: _ClassVar[int]
    KEEP_OBJECTS_FIELD_NUMBER: _ClassVar[int]
    REVERTIBLE_FIELD_NUMBER: _ClassVar[int]
    DELETE_DATA_FIELD_NUMBER: _ClassVar[int]
    DELETE_DATA_OF_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_WAITING_FIELD_NUMBER: _ClassVar[int]
    LEAVE_FLEET_FIELD_NUMBER: _ClassVar[int]
    step_timeout: _duration_pb2.Duration
    max_in_flight: int
    force_conflicts: bool
    default_namespace: str
    create_namespaces: bool
    wait_until_ready: bool
    on_disconnect: OnDisconnect
    delete_foreign: bool
    upgrade_dependencies: bool
    remove_dependencies: bool
    existing: Existing
    report_altered: bool
    write_always: bool
    prune: Prune
    prune_at_most: int
    on_failure: OnFailure
    require_ready: bool
    allow_prune_all: bool
    recreate_immutable: bool
    take_over_managers: _containers.RepeatedScalarFieldContainer[str]
    roll_back_on_cancel: bool
    keep_crds_in_use: bool
    hooks: Hooks
    is_rollback: bool
    report_diff: bool
    history_max: int
    app_version: str
    logs: Logs
    fleet_name: str
    is_repair: bool
    keep_objects: bool
    revertible: bool
    delete_data: bool
    delete_data_of: _containers.RepeatedScalarFieldContainer[str]
    without_waiting: bool
    leave_fleet: bool
    def __init__(self, step_timeout: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., max_in_flight: _Optional[int] = ..., force_conflicts: _Optional[bool] = ..., default_namespace: _Optional[str] = ..., create_namespaces: _Optional[bool] = ..., wait_until_ready: _Optional[bool] = ..., on_disconnect: _Optional[_Union[OnDisconnect, str]] = ..., delete_foreign: _Optional[bool] = ..., upgrade_dependencies: _Optional[bool] = ..., remove_dependencies: _Optional[bool] = ..., existing: _Optional[_Union[Existing, str]] = ..., report_altered: _Optional[bool] = ..., write_always: _Optional[bool] = ..., prune: _Optional[_Union[Prune, str]] = ..., prune_at_most: _Optional[int] = ..., on_failure: _Optional[_Union[OnFailure, str]] = ..., require_ready: _Optional[bool] = ..., allow_prune_all: _Optional[bool] = ..., recreate_immutable: _Optional[bool] = ..., take_over_managers: _Optional[_Iterable[str]] = ..., roll_back_on_cancel: _Optional[bool] = ..., keep_crds_in_use: _Optional[bool] = ..., hooks: _Optional[_Union[Hooks, str]] = ..., is_rollback: _Optional[bool] = ..., report_diff: _Optional[bool] = ..., history_max: _Optional[int] = ..., app_version: _Optional[str] = ..., logs: _Optional[_Union[Logs, str]] = ..., fleet_name: _Optional[str] = ..., is_repair: _Optional[bool] = ..., keep_objects: _Optional[bool] = ..., revertible: _Optional[bool] = ..., delete_data: _Optional[bool] = ..., delete_data_of: _Optional[_Iterable[str]] = ..., without_waiting: _Optional[bool] = ..., leave_fleet: _Optional[bool] = ...) -> None: ...

class ObjectIdentity(_message.Message):
    __slots__ = ("api_version", "kind", "namespace", "name")
    API_VERSION_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    api_version: str
    kind: str
    namespace: str
    name: str
    def __init__(self, api_version: _Optional[str] = ..., kind: _Optional[str] = ..., namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class EncodedPart(_message.Message):
    __slots__ = ("kind", "bytes")
    KIND_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    kind: PlanPartKind
    bytes: bytes
    def __init__(self, kind: _Optional[_Union[PlanPartKind, str]] = ..., bytes: _Optional[bytes] = ...) -> None: ...
