from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class InstallStage(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    INSTALL_STAGE_UNSPECIFIED: _ClassVar[InstallStage]
    INSTALL_STAGE_INSTALLING: _ClassVar[InstallStage]
    INSTALL_STAGE_INSTALLED: _ClassVar[InstallStage]
INSTALL_STAGE_UNSPECIFIED: InstallStage
INSTALL_STAGE_INSTALLING: InstallStage
INSTALL_STAGE_INSTALLED: InstallStage

class ChartInput(_message.Message):
    __slots__ = ("archive", "values", "cluster_values", "reuse_values", "reset_values", "skip_crds", "skip_schema_validation", "from_helm")
    ARCHIVE_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_VALUES_FIELD_NUMBER: _ClassVar[int]
    REUSE_VALUES_FIELD_NUMBER: _ClassVar[int]
    RESET_VALUES_FIELD_NUMBER: _ClassVar[int]
    SKIP_CRDS_FIELD_NUMBER: _ClassVar[int]
    SKIP_SCHEMA_VALIDATION_FIELD_NUMBER: _ClassVar[int]
    FROM_HELM_FIELD_NUMBER: _ClassVar[int]
    archive: bytes
    values: _containers.RepeatedScalarFieldContainer[str]
    cluster_values: _containers.RepeatedCompositeFieldContainer[ClusterValues]
    reuse_values: bool
    reset_values: bool
    skip_crds: bool
    skip_schema_validation: bool
    from_helm: bool
    def __init__(self, archive: _Optional[bytes] = ..., values: _Optional[_Iterable[str]] = ..., cluster_values: _Optional[_Iterable[_Union[ClusterValues, _Mapping]]] = ..., reuse_values: _Optional[bool] = ..., reset_values: _Optional[bool] = ..., skip_crds: _Optional[bool] = ..., skip_schema_validation: _Optional[bool] = ..., from_helm: _Optional[bool] = ...) -> None: ...

class ClusterValues(_message.Message):
    __slots__ = ("clusters", "values")
    CLUSTERS_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    clusters: _containers.RepeatedScalarFieldContainer[str]
    values: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, clusters: _Optional[_Iterable[str]] = ..., values: _Optional[_Iterable[str]] = ...) -> None: ...

class ChartFacts(_message.Message):
    __slots__ = ("cluster", "kube_version", "api_versions", "warnings", "stage", "next_revision", "last", "release", "lookups", "last_run_id")
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    KUBE_VERSION_FIELD_NUMBER: _ClassVar[int]
    API_VERSIONS_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    STAGE_FIELD_NUMBER: _ClassVar[int]
    NEXT_REVISION_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    LOOKUPS_FIELD_NUMBER: _ClassVar[int]
    LAST_RUN_ID_FIELD_NUMBER: _ClassVar[int]
    cluster: str
    kube_version: KubeVersion
    api_versions: _containers.RepeatedScalarFieldContainer[str]
    warnings: _containers.RepeatedScalarFieldContainer[str]
    stage: InstallStage
    next_revision: int
    last: LastRevision
    release: ReleaseHistory
    lookups: _containers.RepeatedCompositeFieldContainer[LookupResult]
    last_run_id: str
    def __init__(self, cluster: _Optional[str] = ..., kube_version: _Optional[_Union[KubeVersion, _Mapping]] = ..., api_versions: _Optional[_Iterable[str]] = ..., warnings: _Optional[_Iterable[str]] = ..., stage: _Optional[_Union[InstallStage, str]] = ..., next_revision: _Optional[int] = ..., last: _Optional[_Union[LastRevision, _Mapping]] = ..., release: _Optional[_Union[ReleaseHistory, _Mapping]] = ..., lookups: _Optional[_Iterable[_Union[LookupResult, _Mapping]]] = ..., last_run_id: _Optional[str] = ...) -> None: ...

class KubeVersion(_message.Message):
    __slots__ = ("git_version", "major", "minor")
    GIT_VERSION_FIELD_NUMBER: _ClassVar[int]
    MAJOR_FIELD_NUMBER: _ClassVar[int]
    MINOR_FIELD_NUMBER: _ClassVar[int]
    git_version: str
    major: str
    minor: str
    def __init__(self, git_version: _Optional[str] = ..., major: _Optional[str] = ..., minor: _Optional[str] = ...) -> None: ...

class LastRevision(_message.Message):
    __slots__ = ("source", "error", "is_in_place")
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    IS_IN_PLACE_FIELD_NUMBER: _ClassVar[int]
    source: bytes
    error: str
    is_in_place: bool
    def __init__(self, source: _Optional[bytes] = ..., error: _Optional[str] = ..., is_in_place: _Optional[bool] = ...) -> None: ...

class ReleaseHistory(_message.Message):
    __slots__ = ("revisions", "last_number", "is_deployed")
    REVISIONS_FIELD_NUMBER: _ClassVar[int]
    LAST_NUMBER_FIELD_NUMBER: _ClassVar[int]
    IS_DEPLOYED_FIELD_NUMBER: _ClassVar[int]
    revisions: _containers.RepeatedCompositeFieldContainer[ReleaseRevision]
    last_number: int
    is_deployed: bool
    def __init__(self, revisions: _Optional[_Iterable[_Union[ReleaseRevision, _Mapping]]] = ..., last_number: _Optional[int] = ..., is_deployed: _Optional[bool] = ...) -> None: ...

class ReleaseRevision(_message.Message):
    __slots__ = ("number", "chart_name", "chart_version", "values", "notes", "manifest", "hooks", "time")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    CHART_NAME_FIELD_NUMBER: _ClassVar[int]
    CHART_VERSION_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    NOTES_FIELD_NUMBER: _ClassVar[int]
    MANIFEST_FIELD_NUMBER: _ClassVar[int]
    HOOKS_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    number: int
    chart_name: str
    chart_version: str
    values: str
    notes: str
    manifest: str
    hooks: str
    time: str
    def __init__(self, number: _Optional[int] = ..., chart_name: _Optional[str] = ..., chart_version: _Optional[str] = ..., values: _Optional[str] = ..., notes: _Optional[str] = ..., manifest: _Optional[str] = ..., hooks: _Optional[str] = ..., time: _Optional[str] = ...) -> None: ...

class ChartLookup(_message.Message):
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

class LookupResult(_message.Message):
    __slots__ = ("lookup", "json", "error")
    LOOKUP_FIELD_NUMBER: _ClassVar[int]
    JSON_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    lookup: ChartLookup
    json: bytes
    error: str
    def __init__(self, lookup: _Optional[_Union[ChartLookup, _Mapping]] = ..., json: _Optional[bytes] = ..., error: _Optional[str] = ...) -> None: ...

class OpenLookups(_message.Message):
    __slots__ = ("clusters",)
    CLUSTERS_FIELD_NUMBER: _ClassVar[int]
    clusters: _containers.RepeatedCompositeFieldContainer[ClusterLookups]
    def __init__(self, clusters: _Optional[_Iterable[_Union[ClusterLookups, _Mapping]]] = ...) -> None: ...

class ClusterLookups(_message.Message):
    __slots__ = ("cluster", "lookups")
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    LOOKUPS_FIELD_NUMBER: _ClassVar[int]
    cluster: str
    lookups: _containers.RepeatedCompositeFieldContainer[ChartLookup]
    def __init__(self, cluster: _Optional[str] = ..., lookups: _Optional[_Iterable[_Union[ChartLookup, _Mapping]]] = ...) -> None: ...
