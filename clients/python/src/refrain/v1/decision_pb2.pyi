from google.protobuf import timestamp_pb2 as _timestamp_pb2
from refrain.v1 import types_pb2 as _types_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class CheckRequest(_message.Message):
    __slots__ = ("namespace", "identifiers", "purpose", "schema_version", "min_revision", "service", "want_stamp", "region", "gpc")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    IDENTIFIERS_FIELD_NUMBER: _ClassVar[int]
    PURPOSE_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    MIN_REVISION_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    WANT_STAMP_FIELD_NUMBER: _ClassVar[int]
    REGION_FIELD_NUMBER: _ClassVar[int]
    GPC_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    identifiers: _containers.RepeatedCompositeFieldContainer[_types_pb2.Identifier]
    purpose: str
    schema_version: int
    min_revision: int
    service: str
    want_stamp: bool
    region: str
    gpc: bool
    def __init__(self, namespace: _Optional[str] = ..., identifiers: _Optional[_Iterable[_Union[_types_pb2.Identifier, _Mapping]]] = ..., purpose: _Optional[str] = ..., schema_version: _Optional[int] = ..., min_revision: _Optional[int] = ..., service: _Optional[str] = ..., want_stamp: bool = ..., region: _Optional[str] = ..., gpc: bool = ...) -> None: ...

class CheckResponse(_message.Message):
    __slots__ = ("decision", "reason", "event_id", "revision", "decision_id", "evaluated_at", "stamp", "override_id", "refused_part", "no_override_for", "warnings")
    DECISION_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    EVENT_ID_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    DECISION_ID_FIELD_NUMBER: _ClassVar[int]
    EVALUATED_AT_FIELD_NUMBER: _ClassVar[int]
    STAMP_FIELD_NUMBER: _ClassVar[int]
    OVERRIDE_ID_FIELD_NUMBER: _ClassVar[int]
    REFUSED_PART_FIELD_NUMBER: _ClassVar[int]
    NO_OVERRIDE_FOR_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    decision: _types_pb2.Decision
    reason: _types_pb2.Reason
    event_id: str
    revision: int
    decision_id: str
    evaluated_at: _timestamp_pb2.Timestamp
    stamp: str
    override_id: str
    refused_part: str
    no_override_for: str
    warnings: _containers.RepeatedCompositeFieldContainer[_types_pb2.IdentifierWarning]
    def __init__(self, decision: _Optional[_Union[_types_pb2.Decision, str]] = ..., reason: _Optional[_Union[_types_pb2.Reason, str]] = ..., event_id: _Optional[str] = ..., revision: _Optional[int] = ..., decision_id: _Optional[str] = ..., evaluated_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., stamp: _Optional[str] = ..., override_id: _Optional[str] = ..., refused_part: _Optional[str] = ..., no_override_for: _Optional[str] = ..., warnings: _Optional[_Iterable[_Union[_types_pb2.IdentifierWarning, _Mapping]]] = ...) -> None: ...

class BatchCheckRequest(_message.Message):
    __slots__ = ("items",)
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    items: _containers.RepeatedCompositeFieldContainer[CheckRequest]
    def __init__(self, items: _Optional[_Iterable[_Union[CheckRequest, _Mapping]]] = ...) -> None: ...

class BatchCheckItem(_message.Message):
    __slots__ = ("ok", "error")
    OK_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    ok: CheckResponse
    error: ItemError
    def __init__(self, ok: _Optional[_Union[CheckResponse, _Mapping]] = ..., error: _Optional[_Union[ItemError, _Mapping]] = ...) -> None: ...

class ItemError(_message.Message):
    __slots__ = ("code", "reason", "message", "decision")
    CODE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    DECISION_FIELD_NUMBER: _ClassVar[int]
    code: int
    reason: str
    message: str
    decision: _types_pb2.Decision
    def __init__(self, code: _Optional[int] = ..., reason: _Optional[str] = ..., message: _Optional[str] = ..., decision: _Optional[_Union[_types_pb2.Decision, str]] = ...) -> None: ...

class BatchCheckResponse(_message.Message):
    __slots__ = ("results", "revision")
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[BatchCheckItem]
    revision: int
    def __init__(self, results: _Optional[_Iterable[_Union[BatchCheckItem, _Mapping]]] = ..., revision: _Optional[int] = ...) -> None: ...

class CheckStreamRequest(_message.Message):
    __slots__ = ("correlation_id", "check")
    CORRELATION_ID_FIELD_NUMBER: _ClassVar[int]
    CHECK_FIELD_NUMBER: _ClassVar[int]
    correlation_id: str
    check: CheckRequest
    def __init__(self, correlation_id: _Optional[str] = ..., check: _Optional[_Union[CheckRequest, _Mapping]] = ...) -> None: ...

class CheckStreamResponse(_message.Message):
    __slots__ = ("correlation_id", "ok", "error")
    CORRELATION_ID_FIELD_NUMBER: _ClassVar[int]
    OK_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    correlation_id: str
    ok: CheckResponse
    error: ItemError
    def __init__(self, correlation_id: _Optional[str] = ..., ok: _Optional[_Union[CheckResponse, _Mapping]] = ..., error: _Optional[_Union[ItemError, _Mapping]] = ...) -> None: ...
