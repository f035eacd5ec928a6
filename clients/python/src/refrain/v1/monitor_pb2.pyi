from google.protobuf import timestamp_pb2 as _timestamp_pb2
from refrain.v1 import decision_pb2 as _decision_pb2
from refrain.v1 import types_pb2 as _types_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ReportProcessingRequest(_message.Message):
    __slots__ = ("namespace", "service", "schema_version", "reports")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    REPORTS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    service: str
    schema_version: int
    reports: _containers.RepeatedCompositeFieldContainer[Processing]
    def __init__(self, namespace: _Optional[str] = ..., service: _Optional[str] = ..., schema_version: _Optional[int] = ..., reports: _Optional[_Iterable[_Union[Processing, _Mapping]]] = ...) -> None: ...

class Processing(_message.Message):
    __slots__ = ("identifiers", "purpose", "processed_at", "decision_id", "stamp")
    IDENTIFIERS_FIELD_NUMBER: _ClassVar[int]
    PURPOSE_FIELD_NUMBER: _ClassVar[int]
    PROCESSED_AT_FIELD_NUMBER: _ClassVar[int]
    DECISION_ID_FIELD_NUMBER: _ClassVar[int]
    STAMP_FIELD_NUMBER: _ClassVar[int]
    identifiers: _containers.RepeatedCompositeFieldContainer[_types_pb2.Identifier]
    purpose: str
    processed_at: _timestamp_pb2.Timestamp
    decision_id: str
    stamp: str
    def __init__(self, identifiers: _Optional[_Iterable[_Union[_types_pb2.Identifier, _Mapping]]] = ..., purpose: _Optional[str] = ..., processed_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., decision_id: _Optional[str] = ..., stamp: _Optional[str] = ...) -> None: ...

class ReportProcessingResponse(_message.Message):
    __slots__ = ("judged", "violations", "refused")
    JUDGED_FIELD_NUMBER: _ClassVar[int]
    VIOLATIONS_FIELD_NUMBER: _ClassVar[int]
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    judged: int
    violations: _containers.RepeatedCompositeFieldContainer[FoundViolation]
    refused: _containers.RepeatedCompositeFieldContainer[RefusedReport]
    def __init__(self, judged: _Optional[int] = ..., violations: _Optional[_Iterable[_Union[FoundViolation, _Mapping]]] = ..., refused: _Optional[_Iterable[_Union[RefusedReport, _Mapping]]] = ...) -> None: ...

class FoundViolation(_message.Message):
    __slots__ = ("index", "kind", "opt_out_event_id")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    OPT_OUT_EVENT_ID_FIELD_NUMBER: _ClassVar[int]
    index: int
    kind: _types_pb2.ViolationKind
    opt_out_event_id: str
    def __init__(self, index: _Optional[int] = ..., kind: _Optional[_Union[_types_pb2.ViolationKind, str]] = ..., opt_out_event_id: _Optional[str] = ...) -> None: ...

class RefusedReport(_message.Message):
    __slots__ = ("index", "error")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    index: int
    error: _decision_pb2.ItemError
    def __init__(self, index: _Optional[int] = ..., error: _Optional[_Union[_decision_pb2.ItemError, _Mapping]] = ...) -> None: ...

class ListViolationsRequest(_message.Message):
    __slots__ = ("namespace", "service", "since", "limit", "before_revision")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    BEFORE_REVISION_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    service: str
    since: _timestamp_pb2.Timestamp
    limit: int
    before_revision: int
    def __init__(self, namespace: _Optional[str] = ..., service: _Optional[str] = ..., since: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., limit: _Optional[int] = ..., before_revision: _Optional[int] = ...) -> None: ...

class ListViolationsResponse(_message.Message):
    __slots__ = ("events", "next_before_revision")
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    NEXT_BEFORE_REVISION_FIELD_NUMBER: _ClassVar[int]
    events: _containers.RepeatedCompositeFieldContainer[_types_pb2.Event]
    next_before_revision: int
    def __init__(self, events: _Optional[_Iterable[_Union[_types_pb2.Event, _Mapping]]] = ..., next_before_revision: _Optional[int] = ...) -> None: ...

class ListProcessingRequest(_message.Message):
    __slots__ = ("namespace", "identifiers")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    IDENTIFIERS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    identifiers: _containers.RepeatedCompositeFieldContainer[_types_pb2.Identifier]
    def __init__(self, namespace: _Optional[str] = ..., identifiers: _Optional[_Iterable[_Union[_types_pb2.Identifier, _Mapping]]] = ...) -> None: ...

class ListProcessingResponse(_message.Message):
    __slots__ = ("reports", "complete_since", "nodes_missing", "violations")
    REPORTS_FIELD_NUMBER: _ClassVar[int]
    COMPLETE_SINCE_FIELD_NUMBER: _ClassVar[int]
    NODES_MISSING_FIELD_NUMBER: _ClassVar[int]
    VIOLATIONS_FIELD_NUMBER: _ClassVar[int]
    reports: _containers.RepeatedCompositeFieldContainer[ReportedProcessing]
    complete_since: _timestamp_pb2.Timestamp
    nodes_missing: int
    violations: _containers.RepeatedCompositeFieldContainer[_types_pb2.Event]
    def __init__(self, reports: _Optional[_Iterable[_Union[ReportedProcessing, _Mapping]]] = ..., complete_since: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., nodes_missing: _Optional[int] = ..., violations: _Optional[_Iterable[_Union[_types_pb2.Event, _Mapping]]] = ...) -> None: ...

class ReportedProcessing(_message.Message):
    __slots__ = ("service", "purpose", "processed_at", "principal", "allowed_at", "allowed_revision", "violation")
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    PURPOSE_FIELD_NUMBER: _ClassVar[int]
    PROCESSED_AT_FIELD_NUMBER: _ClassVar[int]
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    ALLOWED_AT_FIELD_NUMBER: _ClassVar[int]
    ALLOWED_REVISION_FIELD_NUMBER: _ClassVar[int]
    VIOLATION_FIELD_NUMBER: _ClassVar[int]
    service: str
    purpose: str
    processed_at: _timestamp_pb2.Timestamp
    principal: str
    allowed_at: _timestamp_pb2.Timestamp
    allowed_revision: int
    violation: _types_pb2.ViolationKind
    def __init__(self, service: _Optional[str] = ..., purpose: _Optional[str] = ..., processed_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., principal: _Optional[str] = ..., allowed_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., allowed_revision: _Optional[int] = ..., violation: _Optional[_Union[_types_pb2.ViolationKind, str]] = ...) -> None: ...

class GetScoresRequest(_message.Message):
    __slots__ = ("service", "hours")
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    HOURS_FIELD_NUMBER: _ClassVar[int]
    service: str
    hours: int
    def __init__(self, service: _Optional[str] = ..., hours: _Optional[int] = ...) -> None: ...

class GetScoresResponse(_message.Message):
    __slots__ = ("scores",)
    SCORES_FIELD_NUMBER: _ClassVar[int]
    scores: _containers.RepeatedCompositeFieldContainer[ServiceScore]
    def __init__(self, scores: _Optional[_Iterable[_Union[ServiceScore, _Mapping]]] = ...) -> None: ...

class ServiceScore(_message.Message):
    __slots__ = ("service", "score", "score_before", "judged", "violations")
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    SCORE_FIELD_NUMBER: _ClassVar[int]
    SCORE_BEFORE_FIELD_NUMBER: _ClassVar[int]
    JUDGED_FIELD_NUMBER: _ClassVar[int]
    VIOLATIONS_FIELD_NUMBER: _ClassVar[int]
    service: str
    score: float
    score_before: float
    judged: int
    violations: _containers.RepeatedCompositeFieldContainer[ViolationCount]
    def __init__(self, service: _Optional[str] = ..., score: _Optional[float] = ..., score_before: _Optional[float] = ..., judged: _Optional[int] = ..., violations: _Optional[_Iterable[_Union[ViolationCount, _Mapping]]] = ...) -> None: ...

class ViolationCount(_message.Message):
    __slots__ = ("kind", "count")
    KIND_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    kind: _types_pb2.ViolationKind
    count: int
    def __init__(self, kind: _Optional[_Union[_types_pb2.ViolationKind, str]] = ..., count: _Optional[int] = ...) -> None: ...

class ListAnomaliesRequest(_message.Message):
    __slots__ = ("namespace", "kind", "since", "limit", "before_revision")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    BEFORE_REVISION_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    kind: _types_pb2.AnomalyKind
    since: _timestamp_pb2.Timestamp
    limit: int
    before_revision: int
    def __init__(self, namespace: _Optional[str] = ..., kind: _Optional[_Union[_types_pb2.AnomalyKind, str]] = ..., since: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., limit: _Optional[int] = ..., before_revision: _Optional[int] = ...) -> None: ...

class ListAnomaliesResponse(_message.Message):
    __slots__ = ("events", "next_before_revision")
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    NEXT_BEFORE_REVISION_FIELD_NUMBER: _ClassVar[int]
    events: _containers.RepeatedCompositeFieldContainer[_types_pb2.Event]
    next_before_revision: int
    def __init__(self, events: _Optional[_Iterable[_Union[_types_pb2.Event, _Mapping]]] = ..., next_before_revision: _Optional[int] = ...) -> None: ...

class GetAnomalySettingsRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetAnomalySettingsResponse(_message.Message):
    __slots__ = ("settings", "revision")
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    settings: _types_pb2.AnomalySettings
    revision: int
    def __init__(self, settings: _Optional[_Union[_types_pb2.AnomalySettings, _Mapping]] = ..., revision: _Optional[int] = ...) -> None: ...

class ConfigureAnomaliesRequest(_message.Message):
    __slots__ = ("request_id", "settings")
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    request_id: str
    settings: _types_pb2.AnomalySettings
    def __init__(self, request_id: _Optional[str] = ..., settings: _Optional[_Union[_types_pb2.AnomalySettings, _Mapping]] = ...) -> None: ...

class ConfigureAnomaliesResponse(_message.Message):
    __slots__ = ("event_id", "revision", "changed", "request_id")
    EVENT_ID_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    event_id: str
    revision: int
    changed: bool
    request_id: str
    def __init__(self, event_id: _Optional[str] = ..., revision: _Optional[int] = ..., changed: bool = ..., request_id: _Optional[str] = ...) -> None: ...
