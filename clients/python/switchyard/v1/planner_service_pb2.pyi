import datetime

from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import struct_pb2 as _struct_pb2
from switchyard.v1 import chart_pb2 as _chart_pb2
from switchyard.v1 import fleet_pb2 as _fleet_pb2
from switchyard.v1 import plan_pb2 as _plan_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class PlanRequest(_message.Message):
    __slots__ = ("design", "operation", "dry_run", "clusters", "include_dependencies", "registry", "options", "encoded", "problems_as_parts", "only", "with_dependencies", "with_dependents", "placements", "instance", "name", "strict", "check_schemas", "fleet", "one_plan", "patches", "images", "refuse_unknown_fields", "refuse_ciphertext", "without_revisions", "chart_facts", "assume_lookups_empty")
    DESIGN_FIELD_NUMBER: _ClassVar[int]
    OPERATION_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    CLUSTERS_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_DEPENDENCIES_FIELD_NUMBER: _ClassVar[int]
    REGISTRY_FIELD_NUMBER: _ClassVar[int]
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    ENCODED_FIELD_NUMBER: _ClassVar[int]
    PROBLEMS_AS_PARTS_FIELD_NUMBER: _ClassVar[int]
    ONLY_FIELD_NUMBER: _ClassVar[int]
    EXCEPT_FIELD_NUMBER: _ClassVar[int]
    WITH_DEPENDENCIES_FIELD_NUMBER: _ClassVar[int]
    WITH_DEPENDENTS_FIELD_NUMBER: _ClassVar[int]
    PLACEMENTS_FIELD_NUMBER: _ClassVar[int]
    INSTANCE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    STRICT_FIELD_NUMBER: _ClassVar[int]
    CHECK_SCHEMAS_FIELD_NUMBER: _ClassVar[int]
    FLEET_FIELD_NUMBER: _ClassVar[int]
    ONE_PLAN_FIELD_NUMBER: _ClassVar[int]
    PATCHES_FIELD_NUMBER: _ClassVar[int]
    IMAGES_FIELD_NUMBER: _ClassVar[int]
    REFUSE_UNKNOWN_FIELDS_FIELD_NUMBER: _ClassVar[int]
    REFUSE_CIPHERTEXT_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_REVISIONS_FIELD_NUMBER: _ClassVar[int]
    CHART_FACTS_FIELD_NUMBER: _ClassVar[int]
    ASSUME_LOOKUPS_EMPTY_FIELD_NUMBER: _ClassVar[int]
    design: Design
    operation: _plan_pb2.Operation
    dry_run: bool
    clusters: _containers.RepeatedScalarFieldContainer[str]
    include_dependencies: bool
    registry: Registry
    options: _plan_pb2.RunOptions
    encoded: bool
    problems_as_parts: bool
    only: _containers.RepeatedScalarFieldContainer[str]
    with_dependencies: bool
    with_dependents: bool
    placements: _containers.RepeatedCompositeFieldContainer[Placement]
    instance: str
    name: str
    strict: bool
    check_schemas: bool
    fleet: FleetInput
    one_plan: bool
    patches: _containers.RepeatedCompositeFieldContainer[File]
    images: _containers.RepeatedCompositeFieldContainer[_fleet_pb2.Image]
    refuse_unknown_fields: bool
    refuse_ciphertext: bool
    without_revisions: bool
    chart_facts: _containers.RepeatedCompositeFieldContainer[_chart_pb2.ChartFacts]
    assume_lookups_empty: bool
    def __init__(self, design: _Optional[_Union[Design, _Mapping]] = ..., operation: _Optional[_Union[_plan_pb2.Operation, str]] = ..., dry_run: _Optional[bool] = ..., clusters: _Optional[_Iterable[str]] = ..., include_dependencies: _Optional[bool] = ..., registry: _Optional[_Union[Registry, _Mapping]] = ..., options: _Optional[_Union[_plan_pb2.RunOptions, _Mapping]] = ..., encoded: _Optional[bool] = ..., problems_as_parts: _Optional[bool] = ..., only: _Optional[_Iterable[str]] = ..., with_dependencies: _Optional[bool] = ..., with_dependents: _Optional[bool] = ..., placements: _Optional[_Iterable[_Union[Placement, _Mapping]]] = ..., instance: _Optional[str] = ..., name: _Optional[str] = ..., strict: _Optional[bool] = ..., check_schemas: _Optional[bool] = ..., fleet: _Optional[_Union[FleetInput, _Mapping]] = ..., one_plan: _Optional[bool] = ..., patches: _Optional[_Iterable[_Union[File, _Mapping]]] = ..., images: _Optional[_Iterable[_Union[_fleet_pb2.Image, _Mapping]]] = ..., refuse_unknown_fields: _Optional[bool] = ..., refuse_ciphertext: _Optional[bool] = ..., without_revisions: _Optional[bool] = ..., chart_facts: _Optional[_Iterable[_Union[_chart_pb2.ChartFacts, _Mapping]]] = ..., assume_lookups_empty: _Optional[bool] = ..., **kwargs) -> None: ...

class FleetInput(_message.Message):
    __slots__ = ("file", "structured", "values_applied")
    FILE_FIELD_NUMBER: _ClassVar[int]
    STRUCTURED_FIELD_NUMBER: _ClassVar[int]
    VALUES_APPLIED_FIELD_NUMBER: _ClassVar[int]
    file: File
    structured: _fleet_pb2.Fleet
    values_applied: bool
    def __init__(self, file: _Optional[_Union[File, _Mapping]] = ..., structured: _Optional[_Union[_fleet_pb2.Fleet, _Mapping]] = ..., values_applied: _Optional[bool] = ...) -> None: ...

class Placement(_message.Message):
    __slots__ = ("components", "clusters")
    COMPONENTS_FIELD_NUMBER: _ClassVar[int]
    CLUSTERS_FIELD_NUMBER: _ClassVar[int]
    components: _containers.RepeatedScalarFieldContainer[str]
    clusters: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, components: _Optional[_Iterable[str]] = ..., clusters: _Optional[_Iterable[str]] = ...) -> None: ...

class PlanResponse(_message.Message):
    __slots__ = ("header", "step", "trailer", "encoded", "problem", "strategy", "open_lookups", "all_fields_known")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    TRAILER_FIELD_NUMBER: _ClassVar[int]
    ENCODED_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    STRATEGY_FIELD_NUMBER: _ClassVar[int]
    OPEN_LOOKUPS_FIELD_NUMBER: _ClassVar[int]
    ALL_FIELDS_KNOWN_FIELD_NUMBER: _ClassVar[int]
    header: _plan_pb2.PlanHeader
    step: _plan_pb2.PlanStep
    trailer: _plan_pb2.PlanTrailer
    encoded: _plan_pb2.EncodedPart
    problem: Problem
    strategy: _fleet_pb2.Strategy
    open_lookups: _chart_pb2.OpenLookups
    all_fields_known: bool
    def __init__(self, header: _Optional[_Union[_plan_pb2.PlanHeader, _Mapping]] = ..., step: _Optional[_Union[_plan_pb2.PlanStep, _Mapping]] = ..., trailer: _Optional[_Union[_plan_pb2.PlanTrailer, _Mapping]] = ..., encoded: _Optional[_Union[_plan_pb2.EncodedPart, _Mapping]] = ..., problem: _Optional[_Union[Problem, _Mapping]] = ..., strategy: _Optional[_Union[_fleet_pb2.Strategy, _Mapping]] = ..., open_lookups: _Optional[_Union[_chart_pb2.OpenLookups, _Mapping]] = ..., all_fields_known: _Optional[bool] = ...) -> None: ...

class Problem(_message.Message):
    __slots__ = ("code", "component_id", "component", "field", "at", "message", "hint", "files", "hits_nothing", "named_options")
    CODE_FIELD_NUMBER: _ClassVar[int]
    COMPONENT_ID_FIELD_NUMBER: _ClassVar[int]
    COMPONENT_FIELD_NUMBER: _ClassVar[int]
    FIELD_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    HINT_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    HITS_NOTHING_FIELD_NUMBER: _ClassVar[int]
    NAMED_OPTIONS_FIELD_NUMBER: _ClassVar[int]
    code: str
    component_id: str
    component: str
    field: str
    at: _containers.RepeatedCompositeFieldContainer[_plan_pb2.Position]
    message: str
    hint: str
    files: _containers.RepeatedScalarFieldContainer[str]
    hits_nothing: bool
    named_options: _containers.RepeatedCompositeFieldContainer[_plan_pb2.NamedOption]
    def __init__(self, code: _Optional[str] = ..., component_id: _Optional[str] = ..., component: _Optional[str] = ..., field: _Optional[str] = ..., at: _Optional[_Iterable[_Union[_plan_pb2.Position, _Mapping]]] = ..., message: _Optional[str] = ..., hint: _Optional[str] = ..., files: _Optional[_Iterable[str]] = ..., hits_nothing: _Optional[bool] = ..., named_options: _Optional[_Iterable[_Union[_plan_pb2.NamedOption, _Mapping]]] = ...) -> None: ...

class PlannerServiceGetCapabilitiesRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class PlannerServiceGetCapabilitiesResponse(_message.Message):
    __slots__ = ("version", "features", "max_message_bytes", "max_clusters", "max_planning_time")
    VERSION_FIELD_NUMBER: _ClassVar[int]
    FEATURES_FIELD_NUMBER: _ClassVar[int]
    MAX_MESSAGE_BYTES_FIELD_NUMBER: _ClassVar[int]
    MAX_CLUSTERS_FIELD_NUMBER: _ClassVar[int]
    MAX_PLANNING_TIME_FIELD_NUMBER: _ClassVar[int]
    version: str
    features: _containers.RepeatedScalarFieldContainer[str]
    max_message_bytes: int
    max_clusters: int
    max_planning_time: _duration_pb2.Duration
    def __init__(self, version: _Optional[str] = ..., features: _Optional[_Iterable[str]] = ..., max_message_bytes: _Optional[int] = ..., max_clusters: _Optional[int] = ..., max_planning_time: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class Design(_message.Message):
    __slots__ = ("document", "structured", "files", "files_by_cluster", "chart")
    DOCUMENT_FIELD_NUMBER: _ClassVar[int]
    STRUCTURED_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    FILES_BY_CLUSTER_FIELD_NUMBER: _ClassVar[int]
    CHART_FIELD_NUMBER: _ClassVar[int]
    document: str
    structured: _struct_pb2.Struct
    files: Files
    files_by_cluster: FilesByCluster
    chart: _chart_pb2.ChartInput
    def __init__(self, document: _Optional[str] = ..., structured: _Optional[_Union[_struct_pb2.Struct, _Mapping]] = ..., files: _Optional[_Union[Files, _Mapping]] = ..., files_by_cluster: _Optional[_Union[FilesByCluster, _Mapping]] = ..., chart: _Optional[_Union[_chart_pb2.ChartInput, _Mapping]] = ...) -> None: ...

class FilesByCluster(_message.Message):
    __slots__ = ("groups",)
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    groups: _containers.RepeatedCompositeFieldContainer[FileGroup]
    def __init__(self, groups: _Optional[_Iterable[_Union[FileGroup, _Mapping]]] = ...) -> None: ...

class FileGroup(_message.Message):
    __slots__ = ("clusters", "files")
    CLUSTERS_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    clusters: _containers.RepeatedScalarFieldContainer[str]
    files: _containers.RepeatedCompositeFieldContainer[File]
    def __init__(self, clusters: _Optional[_Iterable[str]] = ..., files: _Optional[_Iterable[_Union[File, _Mapping]]] = ...) -> None: ...

class Files(_message.Message):
    __slots__ = ("files",)
    FILES_FIELD_NUMBER: _ClassVar[int]
    files: _containers.RepeatedCompositeFieldContainer[File]
    def __init__(self, files: _Optional[_Iterable[_Union[File, _Mapping]]] = ...) -> None: ...

class File(_message.Message):
    __slots__ = ("name", "content", "keep", "rendered", "helm_release", "deployed")
    NAME_FIELD_NUMBER: _ClassVar[int]
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    KEEP_FIELD_NUMBER: _ClassVar[int]
    RENDERED_FIELD_NUMBER: _ClassVar[int]
    HELM_RELEASE_FIELD_NUMBER: _ClassVar[int]
    DEPLOYED_FIELD_NUMBER: _ClassVar[int]
    name: str
    content: bytes
    keep: bool
    rendered: bool
    helm_release: bool
    deployed: bool
    def __init__(self, name: _Optional[str] = ..., content: _Optional[bytes] = ..., keep: _Optional[bool] = ..., rendered: _Optional[bool] = ..., helm_release: _Optional[bool] = ..., deployed: _Optional[bool] = ...) -> None: ...

class Registry(_message.Message):
    __slots__ = ("registrants", "models", "default_registrant")
    REGISTRANTS_FIELD_NUMBER: _ClassVar[int]
    MODELS_FIELD_NUMBER: _ClassVar[int]
    DEFAULT_REGISTRANT_FIELD_NUMBER: _ClassVar[int]
    registrants: _containers.RepeatedCompositeFieldContainer[Registrant]
    models: _containers.RepeatedCompositeFieldContainer[Model]
    default_registrant: str
    def __init__(self, registrants: _Optional[_Iterable[_Union[Registrant, _Mapping]]] = ..., models: _Optional[_Iterable[_Union[Model, _Mapping]]] = ..., default_registrant: _Optional[str] = ...) -> None: ...

class Registrant(_message.Message):
    __slots__ = ("name", "kind", "host", "port", "protocol")
    NAME_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    name: str
    kind: str
    host: str
    port: _struct_pb2.Value
    protocol: _plan_pb2.AdapterProtocol
    def __init__(self, name: _Optional[str] = ..., kind: _Optional[str] = ..., host: _Optional[str] = ..., port: _Optional[_Union[_struct_pb2.Value, _Mapping]] = ..., protocol: _Optional[_Union[_plan_pb2.AdapterProtocol, str]] = ...) -> None: ...

class Model(_message.Message):
    __slots__ = ("name", "version", "registrant", "chart", "is_annotation")
    NAME_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    REGISTRANT_FIELD_NUMBER: _ClassVar[int]
    CHART_FIELD_NUMBER: _ClassVar[int]
    IS_ANNOTATION_FIELD_NUMBER: _ClassVar[int]
    name: str
    version: str
    registrant: str
    chart: _plan_pb2.Chart
    is_annotation: bool
    def __init__(self, name: _Optional[str] = ..., version: _Optional[str] = ..., registrant: _Optional[str] = ..., chart: _Optional[_Union[_plan_pb2.Chart, _Mapping]] = ..., is_annotation: _Optional[bool] = ...) -> None: ...
