import datetime

from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class OnNoData(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ON_NO_DATA_UNSPECIFIED: _ClassVar[OnNoData]
    ON_NO_DATA_WAIT: _ClassVar[OnNoData]
    ON_NO_DATA_PASS: _ClassVar[OnNoData]
    ON_NO_DATA_FAIL: _ClassVar[OnNoData]

class OnStageFailure(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ON_STAGE_FAILURE_UNSPECIFIED: _ClassVar[OnStageFailure]
    ON_STAGE_FAILURE_PAUSE: _ClassVar[OnStageFailure]
    ON_STAGE_FAILURE_ROLL_BACK_STAGE: _ClassVar[OnStageFailure]
    ON_STAGE_FAILURE_ROLL_BACK_ALL: _ClassVar[OnStageFailure]
    ON_STAGE_FAILURE_WITH_CHECKS: _ClassVar[OnStageFailure]
ON_NO_DATA_UNSPECIFIED: OnNoData
ON_NO_DATA_WAIT: OnNoData
ON_NO_DATA_PASS: OnNoData
ON_NO_DATA_FAIL: OnNoData
ON_STAGE_FAILURE_UNSPECIFIED: OnStageFailure
ON_STAGE_FAILURE_PAUSE: OnStageFailure
ON_STAGE_FAILURE_ROLL_BACK_STAGE: OnStageFailure
ON_STAGE_FAILURE_ROLL_BACK_ALL: OnStageFailure
ON_STAGE_FAILURE_WITH_CHECKS: OnStageFailure

class Fleet(_message.Message):
    __slots__ = ("clusters", "overrides", "stages", "on_failure", "prometheus")
    CLUSTERS_FIELD_NUMBER: _ClassVar[int]
    OVERRIDES_FIELD_NUMBER: _ClassVar[int]
    STAGES_FIELD_NUMBER: _ClassVar[int]
    ON_FAILURE_FIELD_NUMBER: _ClassVar[int]
    PROMETHEUS_FIELD_NUMBER: _ClassVar[int]
    clusters: _containers.RepeatedCompositeFieldContainer[FleetCluster]
    overrides: _containers.RepeatedCompositeFieldContainer[Override]
    stages: _containers.RepeatedCompositeFieldContainer[Stage]
    on_failure: str
    prometheus: Prometheus
    def __init__(self, clusters: _Optional[_Iterable[_Union[FleetCluster, _Mapping]]] = ..., overrides: _Optional[_Iterable[_Union[Override, _Mapping]]] = ..., stages: _Optional[_Iterable[_Union[Stage, _Mapping]]] = ..., on_failure: _Optional[str] = ..., prometheus: _Optional[_Union[Prometheus, _Mapping]] = ...) -> None: ...

class Prometheus(_message.Message):
    __slots__ = ("service", "url")
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    URL_FIELD_NUMBER: _ClassVar[int]
    service: str
    url: str
    def __init__(self, service: _Optional[str] = ..., url: _Optional[str] = ...) -> None: ...

class FleetCluster(_message.Message):
    __slots__ = ("name", "labels")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    name: str
    labels: _containers.ScalarMap[str, str]
    def __init__(self, name: _Optional[str] = ..., labels: _Optional[_Mapping[str, str]] = ...) -> None: ...

class Override(_message.Message):
    __slots__ = ("select", "patches", "values", "images")
    SELECT_FIELD_NUMBER: _ClassVar[int]
    PATCHES_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    IMAGES_FIELD_NUMBER: _ClassVar[int]
    select: str
    patches: _containers.RepeatedCompositeFieldContainer[Patch]
    values: _containers.RepeatedScalarFieldContainer[str]
    images: _containers.RepeatedCompositeFieldContainer[Image]
    def __init__(self, select: _Optional[str] = ..., patches: _Optional[_Iterable[_Union[Patch, _Mapping]]] = ..., values: _Optional[_Iterable[str]] = ..., images: _Optional[_Iterable[_Union[Image, _Mapping]]] = ...) -> None: ...

class Image(_message.Message):
    __slots__ = ("name", "new_name", "new_tag", "digest")
    NAME_FIELD_NUMBER: _ClassVar[int]
    NEW_NAME_FIELD_NUMBER: _ClassVar[int]
    NEW_TAG_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    name: str
    new_name: str
    new_tag: str
    digest: str
    def __init__(self, name: _Optional[str] = ..., new_name: _Optional[str] = ..., new_tag: _Optional[str] = ..., digest: _Optional[str] = ...) -> None: ...

class Patch(_message.Message):
    __slots__ = ("target", "merge", "label_selector")
    TARGET_FIELD_NUMBER: _ClassVar[int]
    MERGE_FIELD_NUMBER: _ClassVar[int]
    LABEL_SELECTOR_FIELD_NUMBER: _ClassVar[int]
    target: str
    merge: str
    label_selector: str
    def __init__(self, target: _Optional[str] = ..., merge: _Optional[str] = ..., label_selector: _Optional[str] = ...) -> None: ...

class Stage(_message.Message):
    __slots__ = ("name", "select", "at_once", "max_failures", "soak", "run_tests", "approval", "separate_approver", "checks")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SELECT_FIELD_NUMBER: _ClassVar[int]
    AT_ONCE_FIELD_NUMBER: _ClassVar[int]
    MAX_FAILURES_FIELD_NUMBER: _ClassVar[int]
    SOAK_FIELD_NUMBER: _ClassVar[int]
    RUN_TESTS_FIELD_NUMBER: _ClassVar[int]
    APPROVAL_FIELD_NUMBER: _ClassVar[int]
    SEPARATE_APPROVER_FIELD_NUMBER: _ClassVar[int]
    CHECKS_FIELD_NUMBER: _ClassVar[int]
    name: str
    select: str
    at_once: str
    max_failures: str
    soak: str
    run_tests: bool
    approval: bool
    separate_approver: bool
    checks: _containers.RepeatedCompositeFieldContainer[Check]
    def __init__(self, name: _Optional[str] = ..., select: _Optional[str] = ..., at_once: _Optional[str] = ..., max_failures: _Optional[str] = ..., soak: _Optional[str] = ..., run_tests: _Optional[bool] = ..., approval: _Optional[bool] = ..., separate_approver: _Optional[bool] = ..., checks: _Optional[_Iterable[_Union[Check, _Mapping]]] = ...) -> None: ...

class Check(_message.Message):
    __slots__ = ("name", "query", "min", "max", "on_no_data", "max_failures", "after")
    NAME_FIELD_NUMBER: _ClassVar[int]
    QUERY_FIELD_NUMBER: _ClassVar[int]
    MIN_FIELD_NUMBER: _ClassVar[int]
    MAX_FIELD_NUMBER: _ClassVar[int]
    ON_NO_DATA_FIELD_NUMBER: _ClassVar[int]
    MAX_FAILURES_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    name: str
    query: str
    min: float
    max: float
    on_no_data: str
    max_failures: int
    after: str
    def __init__(self, name: _Optional[str] = ..., query: _Optional[str] = ..., min: _Optional[float] = ..., max: _Optional[float] = ..., on_no_data: _Optional[str] = ..., max_failures: _Optional[int] = ..., after: _Optional[str] = ...) -> None: ...

class Strategy(_message.Message):
    __slots__ = ("stages", "on_failure", "without_stage", "on_failure_with_checks", "prometheus", "labeled")
    STAGES_FIELD_NUMBER: _ClassVar[int]
    ON_FAILURE_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_STAGE_FIELD_NUMBER: _ClassVar[int]
    ON_FAILURE_WITH_CHECKS_FIELD_NUMBER: _ClassVar[int]
    PROMETHEUS_FIELD_NUMBER: _ClassVar[int]
    LABELED_FIELD_NUMBER: _ClassVar[int]
    stages: _containers.RepeatedCompositeFieldContainer[PlannedStage]
    on_failure: OnStageFailure
    without_stage: _containers.RepeatedScalarFieldContainer[str]
    on_failure_with_checks: OnStageFailure
    prometheus: Prometheus
    labeled: _containers.RepeatedCompositeFieldContainer[FleetCluster]
    def __init__(self, stages: _Optional[_Iterable[_Union[PlannedStage, _Mapping]]] = ..., on_failure: _Optional[_Union[OnStageFailure, str]] = ..., without_stage: _Optional[_Iterable[str]] = ..., on_failure_with_checks: _Optional[_Union[OnStageFailure, str]] = ..., prometheus: _Optional[_Union[Prometheus, _Mapping]] = ..., labeled: _Optional[_Iterable[_Union[FleetCluster, _Mapping]]] = ...) -> None: ...

class PlannedStage(_message.Message):
    __slots__ = ("name", "clusters", "at_once", "max_failures", "soak", "run_tests", "approval", "separate_approver", "checks")
    NAME_FIELD_NUMBER: _ClassVar[int]
    CLUSTERS_FIELD_NUMBER: _ClassVar[int]
    AT_ONCE_FIELD_NUMBER: _ClassVar[int]
    MAX_FAILURES_FIELD_NUMBER: _ClassVar[int]
    SOAK_FIELD_NUMBER: _ClassVar[int]
    RUN_TESTS_FIELD_NUMBER: _ClassVar[int]
    APPROVAL_FIELD_NUMBER: _ClassVar[int]
    SEPARATE_APPROVER_FIELD_NUMBER: _ClassVar[int]
    CHECKS_FIELD_NUMBER: _ClassVar[int]
    name: str
    clusters: _containers.RepeatedScalarFieldContainer[str]
    at_once: int
    max_failures: int
    soak: _duration_pb2.Duration
    run_tests: bool
    approval: bool
    separate_approver: bool
    checks: _containers.RepeatedCompositeFieldContainer[PlannedCheck]
    def __init__(self, name: _Optional[str] = ..., clusters: _Optional[_Iterable[str]] = ..., at_once: _Optional[int] = ..., max_failures: _Optional[int] = ..., soak: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., run_tests: _Optional[bool] = ..., approval: _Optional[bool] = ..., separate_approver: _Optional[bool] = ..., checks: _Optional[_Iterable[_Union[PlannedCheck, _Mapping]]] = ...) -> None: ...

class PlannedCheck(_message.Message):
    __slots__ = ("name", "query", "min", "max", "on_no_data", "max_failures", "after")
    NAME_FIELD_NUMBER: _ClassVar[int]
    QUERY_FIELD_NUMBER: _ClassVar[int]
    MIN_FIELD_NUMBER: _ClassVar[int]
    MAX_FIELD_NUMBER: _ClassVar[int]
    ON_NO_DATA_FIELD_NUMBER: _ClassVar[int]
    MAX_FAILURES_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    name: str
    query: str
    min: float
    max: float
    on_no_data: OnNoData
    max_failures: int
    after: _duration_pb2.Duration
    def __init__(self, name: _Optional[str] = ..., query: _Optional[str] = ..., min: _Optional[float] = ..., max: _Optional[float] = ..., on_no_data: _Optional[_Union[OnNoData, str]] = ..., max_failures: _Optional[int] = ..., after: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ...) -> None: ...
