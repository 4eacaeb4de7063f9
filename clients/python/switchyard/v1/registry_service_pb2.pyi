from switchyard.v1 import plan_pb2 as _plan_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ModelSource(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    MODEL_SOURCE_UNSPECIFIED: _ClassVar[ModelSource]
    MODEL_SOURCE_CONFIGURED: _ClassVar[ModelSource]
    MODEL_SOURCE_MESHERY: _ClassVar[ModelSource]
    MODEL_SOURCE_CLUSTER: _ClassVar[ModelSource]
    MODEL_SOURCE_REGISTRATION: _ClassVar[ModelSource]
MODEL_SOURCE_UNSPECIFIED: ModelSource
MODEL_SOURCE_CONFIGURED: ModelSource
MODEL_SOURCE_MESHERY: ModelSource
MODEL_SOURCE_CLUSTER: ModelSource
MODEL_SOURCE_REGISTRATION: ModelSource

class ListModelsRequest(_message.Message):
    __slots__ = ("model",)
    MODEL_FIELD_NUMBER: _ClassVar[int]
    model: str
    def __init__(self, model: _Optional[str] = ...) -> None: ...

class ListModelsResponse(_message.Message):
    __slots__ = ("model", "version", "registrant", "adapter_address", "address_problem", "kinds", "chart", "is_annotation", "source", "file", "overridden")
    MODEL_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    REGISTRANT_FIELD_NUMBER: _ClassVar[int]
    ADAPTER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_PROBLEM_FIELD_NUMBER: _ClassVar[int]
    KINDS_FIELD_NUMBER: _ClassVar[int]
    CHART_FIELD_NUMBER: _ClassVar[int]
    IS_ANNOTATION_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    FILE_FIELD_NUMBER: _ClassVar[int]
    OVERRIDDEN_FIELD_NUMBER: _ClassVar[int]
    model: str
    version: str
    registrant: str
    adapter_address: str
    address_problem: str
    kinds: _containers.RepeatedCompositeFieldContainer[ComponentKind]
    chart: _plan_pb2.Chart
    is_annotation: bool
    source: ModelSource
    file: str
    overridden: bool
    def __init__(self, model: _Optional[str] = ..., version: _Optional[str] = ..., registrant: _Optional[str] = ..., adapter_address: _Optional[str] = ..., address_problem: _Optional[str] = ..., kinds: _Optional[_Iterable[_Union[ComponentKind, _Mapping]]] = ..., chart: _Optional[_Union[_plan_pb2.Chart, _Mapping]] = ..., is_annotation: _Optional[bool] = ..., source: _Optional[_Union[ModelSource, str]] = ..., file: _Optional[str] = ..., overridden: _Optional[bool] = ...) -> None: ...

class ComponentKind(_message.Message):
    __slots__ = ("kind", "api_version")
    KIND_FIELD_NUMBER: _ClassVar[int]
    API_VERSION_FIELD_NUMBER: _ClassVar[int]
    kind: str
    api_version: str
    def __init__(self, kind: _Optional[str] = ..., api_version: _Optional[str] = ...) -> None: ...
