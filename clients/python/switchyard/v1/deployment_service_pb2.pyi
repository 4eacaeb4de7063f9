import datetime

from google.protobuf import timestamp_pb2 as _timestamp_pb2
from switchyard.v1 import chart_pb2 as _chart_pb2
from switchyard.v1 import executor_service_pb2 as _executor_service_pb2
from switchyard.v1 import plan_pb2 as _plan_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Health(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    HEALTH_UNSPECIFIED: _ClassVar[Health]
    HEALTH_HEALTHY: _ClassVar[Health]
    HEALTH_UNHEALTHY: _ClassVar[Health]
    HEALTH_UNKNOWN: _ClassVar[Health]
HEALTH_UNSPECIFIED: Health
HEALTH_HEALTHY: Health
HEALTH_UNHEALTHY: Health
HEALTH_UNKNOWN: Health

class DeploymentFilter(_message.Message):
    __slots__ = ("clusters", "name", "instance", "namespace", "labels")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    CLUSTERS_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    INSTANCE_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    clusters: _containers.RepeatedScalarFieldContainer[str]
    name: str
    instance: str
    namespace: str
    labels: _containers.ScalarMap[str, str]
    def __init__(self, clusters: _Optional[_Iterable[str]] = ..., name: _Optional[str] = ..., instance: _Optional[str] = ..., namespace: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ...) -> None: ...

class ListDeploymentsRequest(_message.Message):
    __slots__ = ("filter", "access")
    FILTER_FIELD_NUMBER: _ClassVar[int]
    ACCESS_FIELD_NUMBER: _ClassVar[int]
    filter: DeploymentFilter
    access: _containers.RepeatedCompositeFieldContainer[_executor_service_pb2.ClusterAccess]
    def __init__(self, filter: _Optional[_Union[DeploymentFilter, _Mapping]] = ..., access: _Optional[_Iterable[_Union[_executor_service_pb2.ClusterAccess, _Mapping]]] = ...) -> None: ...

class ListDeploymentsResponse(_message.Message):
    __slots__ = ("cluster", "deployment", "error", "warning", "forbidden")
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    DEPLOYMENT_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    WARNING_FIELD_NUMBER: _ClassVar[int]
    FORBIDDEN_FIELD_NUMBER: _ClassVar[int]
    cluster: str
    deployment: Deployment
    error: str
    warning: str
    forbidden: bool
    def __init__(self, cluster: _Optional[str] = ..., deployment: _Optional[_Union[Deployment, _Mapping]] = ..., error: _Optional[str] = ..., warning: _Optional[str] = ..., forbidden: _Optional[bool] = ...) -> None: ...

class GetStatusRequest(_message.Message):
    __slots__ = ("filter", "access")
    FILTER_FIELD_NUMBER: _ClassVar[int]
    ACCESS_FIELD_NUMBER: _ClassVar[int]
    filter: DeploymentFilter
    access: _containers.RepeatedCompositeFieldContainer[_executor_service_pb2.ClusterAccess]
    def __init__(self, filter: _Optional[_Union[DeploymentFilter, _Mapping]] = ..., access: _Optional[_Iterable[_Union[_executor_service_pb2.ClusterAccess, _Mapping]]] = ...) -> None: ...

class GetRevisionRequest(_message.Message):
    __slots__ = ("revision", "show_secrets", "without_objects", "access")
    REVISION_FIELD_NUMBER: _ClassVar[int]
    SHOW_SECRETS_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_OBJECTS_FIELD_NUMBER: _ClassVar[int]
    ACCESS_FIELD_NUMBER: _ClassVar[int]
    revision: _executor_service_pb2.StoredRevision
    show_secrets: bool
    without_objects: bool
    access: _executor_service_pb2.ClusterAccess
    def __init__(self, revision: _Optional[_Union[_executor_service_pb2.StoredRevision, _Mapping]] = ..., show_secrets: _Optional[bool] = ..., without_objects: _Optional[bool] = ..., access: _Optional[_Union[_executor_service_pb2.ClusterAccess, _Mapping]] = ...) -> None: ...

class GetClusterRequest(_message.Message):
    __slots__ = ("cluster", "access")
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    ACCESS_FIELD_NUMBER: _ClassVar[int]
    cluster: str
    access: _executor_service_pb2.ClusterAccess
    def __init__(self, cluster: _Optional[str] = ..., access: _Optional[_Union[_executor_service_pb2.ClusterAccess, _Mapping]] = ...) -> None: ...

class GetClusterResponse(_message.Message):
    __slots__ = ("cluster", "api_versions", "warnings")
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    API_VERSIONS_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    cluster: _executor_service_pb2.ClusterInfo
    api_versions: _containers.RepeatedScalarFieldContainer[str]
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, cluster: _Optional[_Union[_executor_service_pb2.ClusterInfo, _Mapping]] = ..., api_versions: _Optional[_Iterable[str]] = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class GetChartFactsRequest(_message.Message):
    __slots__ = ("cluster", "access", "name", "instance", "namespace", "operation", "from_helm", "without_capabilities", "lookups")
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    ACCESS_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    INSTANCE_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    OPERATION_FIELD_NUMBER: _ClassVar[int]
    FROM_HELM_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_CAPABILITIES_FIELD_NUMBER: _ClassVar[int]
    LOOKUPS_FIELD_NUMBER: _ClassVar[int]
    cluster: str
    access: _executor_service_pb2.ClusterAccess
    name: str
    instance: str
    namespace: str
    operation: _plan_pb2.Operation
    from_helm: bool
    without_capabilities: bool
    lookups: _containers.RepeatedCompositeFieldContainer[_chart_pb2.ChartLookup]
    def __init__(self, cluster: _Optional[str] = ..., access: _Optional[_Union[_executor_service_pb2.ClusterAccess, _Mapping]] = ..., name: _Optional[str] = ..., instance: _Optional[str] = ..., namespace: _Optional[str] = ..., operation: _Optional[_Union[_plan_pb2.Operation, str]] = ..., from_helm: _Optional[bool] = ..., without_capabilities: _Optional[bool] = ..., lookups: _Optional[_Iterable[_Union[_chart_pb2.ChartLookup, _Mapping]]] = ...) -> None: ...

class GetChartFactsResponse(_message.Message):
    __slots__ = ("facts",)
    FACTS_FIELD_NUMBER: _ClassVar[int]
    facts: _chart_pb2.ChartFacts
    def __init__(self, facts: _Optional[_Union[_chart_pb2.ChartFacts, _Mapping]] = ...) -> None: ...

class GetRevisionResponse(_message.Message):
    __slots__ = ("source", "manifest")
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    MANIFEST_FIELD_NUMBER: _ClassVar[int]
    source: _executor_service_pb2.PlanSource
    manifest: str
    def __init__(self, source: _Optional[_Union[_executor_service_pb2.PlanSource, _Mapping]] = ..., manifest: _Optional[str] = ...) -> None: ...

class GetStatusResponse(_message.Message):
    __slots__ = ("cluster", "deployment", "error", "warnings", "health", "objects", "objects_left_out", "addresses")
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    DEPLOYMENT_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    HEALTH_FIELD_NUMBER: _ClassVar[int]
    OBJECTS_FIELD_NUMBER: _ClassVar[int]
    OBJECTS_LEFT_OUT_FIELD_NUMBER: _ClassVar[int]
    ADDRESSES_FIELD_NUMBER: _ClassVar[int]
    cluster: str
    deployment: Deployment
    error: str
    warnings: _containers.RepeatedScalarFieldContainer[str]
    health: Health
    objects: _containers.RepeatedCompositeFieldContainer[ObjectStatus]
    objects_left_out: int
    addresses: _containers.RepeatedCompositeFieldContainer[Address]
    def __init__(self, cluster: _Optional[str] = ..., deployment: _Optional[_Union[Deployment, _Mapping]] = ..., error: _Optional[str] = ..., warnings: _Optional[_Iterable[str]] = ..., health: _Optional[_Union[Health, str]] = ..., objects: _Optional[_Iterable[_Union[ObjectStatus, _Mapping]]] = ..., objects_left_out: _Optional[int] = ..., addresses: _Optional[_Iterable[_Union[Address, _Mapping]]] = ...) -> None: ...

class Address(_message.Message):
    __slots__ = ("object", "host", "port", "url", "load_balancers")
    OBJECT_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    URL_FIELD_NUMBER: _ClassVar[int]
    LOAD_BALANCERS_FIELD_NUMBER: _ClassVar[int]
    object: _executor_service_pb2.ObjectRef
    host: str
    port: int
    url: str
    load_balancers: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, object: _Optional[_Union[_executor_service_pb2.ObjectRef, _Mapping]] = ..., host: _Optional[str] = ..., port: _Optional[int] = ..., url: _Optional[str] = ..., load_balancers: _Optional[_Iterable[str]] = ...) -> None: ...

class Deployment(_message.Message):
    __slots__ = ("design_id", "name", "instance", "namespace", "default_namespace", "version", "labels", "caller", "time", "run_id", "state", "in_progress", "partial", "revision", "revisions", "last_good_revision", "installing", "images", "only_data_left")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    DESIGN_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    INSTANCE_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    DEFAULT_NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    CALLER_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    RUN_ID_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    IN_PROGRESS_FIELD_NUMBER: _ClassVar[int]
    PARTIAL_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    REVISIONS_FIELD_NUMBER: _ClassVar[int]
    LAST_GOOD_REVISION_FIELD_NUMBER: _ClassVar[int]
    INSTALLING_FIELD_NUMBER: _ClassVar[int]
    IMAGES_FIELD_NUMBER: _ClassVar[int]
    ONLY_DATA_LEFT_FIELD_NUMBER: _ClassVar[int]
    design_id: str
    name: str
    instance: str
    namespace: str
    default_namespace: str
    version: str
    labels: _containers.ScalarMap[str, str]
    caller: str
    time: _timestamp_pb2.Timestamp
    run_id: str
    state: _executor_service_pb2.DeploymentState
    in_progress: bool
    partial: bool
    revision: int
    revisions: _containers.RepeatedCompositeFieldContainer[Revision]
    last_good_revision: int
    installing: bool
    images: _containers.RepeatedScalarFieldContainer[str]
    only_data_left: bool
    def __init__(self, design_id: _Optional[str] = ..., name: _Optional[str] = ..., instance: _Optional[str] = ..., namespace: _Optional[str] = ..., default_namespace: _Optional[str] = ..., version: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ..., caller: _Optional[str] = ..., time: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping]] = ..., run_id: _Optional[str] = ..., state: _Optional[_Union[_executor_service_pb2.DeploymentState, str]] = ..., in_progress: _Optional[bool] = ..., partial: _Optional[bool] = ..., revision: _Optional[int] = ..., revisions: _Optional[_Iterable[_Union[Revision, _Mapping]]] = ..., last_good_revision: _Optional[int] = ..., installing: _Optional[bool] = ..., images: _Optional[_Iterable[str]] = ..., only_data_left: _Optional[bool] = ...) -> None: ...

class Revision(_message.Message):
    __slots__ = ("number", "digest", "version", "state", "time", "caller", "run_id", "is_rollback", "namespace", "unverified", "chart", "source_digest")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    CALLER_FIELD_NUMBER: _ClassVar[int]
    RUN_ID_FIELD_NUMBER: _ClassVar[int]
    IS_ROLLBACK_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    UNVERIFIED_FIELD_NUMBER: _ClassVar[int]
    CHART_FIELD_NUMBER: _ClassVar[int]
    SOURCE_DIGEST_FIELD_NUMBER: _ClassVar[int]
    number: int
    digest: str
    version: str
    state: _executor_service_pb2.DeploymentState
    time: _timestamp_pb2.Timestamp
    caller: str
    run_id: str
    is_rollback: bool
    namespace: str
    unverified: bool
    chart: str
    source_digest: str
    def __init__(self, number: _Optional[int] = ..., digest: _Optional[str] = ..., version: _Optional[str] = ..., state: _Optional[_Union[_executor_service_pb2.DeploymentState, str]] = ..., time: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping]] = ..., caller: _Optional[str] = ..., run_id: _Optional[str] = ..., is_rollback: _Optional[bool] = ..., namespace: _Optional[str] = ..., unverified: _Optional[bool] = ..., chart: _Optional[str] = ..., source_digest: _Optional[str] = ...) -> None: ...

class ObjectStatus(_message.Message):
    __slots__ = ("object", "health", "readiness", "missing", "left_over", "cause", "changed_by", "container_log")
    OBJECT_FIELD_NUMBER: _ClassVar[int]
    HEALTH_FIELD_NUMBER: _ClassVar[int]
    READINESS_FIELD_NUMBER: _ClassVar[int]
    MISSING_FIELD_NUMBER: _ClassVar[int]
    LEFT_OVER_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    CHANGED_BY_FIELD_NUMBER: _ClassVar[int]
    CONTAINER_LOG_FIELD_NUMBER: _ClassVar[int]
    object: _executor_service_pb2.ObjectRef
    health: Health
    readiness: _executor_service_pb2.Readiness
    missing: bool
    left_over: bool
    cause: str
    changed_by: _containers.RepeatedCompositeFieldContainer[ForeignChange]
    container_log: _executor_service_pb2.Cause
    def __init__(self, object: _Optional[_Union[_executor_service_pb2.ObjectRef, _Mapping]] = ..., health: _Optional[_Union[Health, str]] = ..., readiness: _Optional[_Union[_executor_service_pb2.Readiness, str]] = ..., missing: _Optional[bool] = ..., left_over: _Optional[bool] = ..., cause: _Optional[str] = ..., changed_by: _Optional[_Iterable[_Union[ForeignChange, _Mapping]]] = ..., container_log: _Optional[_Union[_executor_service_pb2.Cause, _Mapping]] = ...) -> None: ...

class ForeignChange(_message.Message):
    __slots__ = ("owner", "fields", "fields_left_out")
    OWNER_FIELD_NUMBER: _ClassVar[int]
    FIELDS_FIELD_NUMBER: _ClassVar[int]
    FIELDS_LEFT_OUT_FIELD_NUMBER: _ClassVar[int]
    owner: _executor_service_pb2.FieldOwner
    fields: _containers.RepeatedScalarFieldContainer[str]
    fields_left_out: int
    def __init__(self, owner: _Optional[_Union[_executor_service_pb2.FieldOwner, _Mapping]] = ..., fields: _Optional[_Iterable[str]] = ..., fields_left_out: _Optional[int] = ...) -> None: ...
