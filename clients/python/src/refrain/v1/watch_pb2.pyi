from google.protobuf import timestamp_pb2 as _timestamp_pb2
from refrain.v1 import types_pb2 as _types_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class WatchRequest(_message.Message):
    __slots__ = ("from_revision", "snapshot", "namespaces", "purposes", "heartbeat_interval_ms", "tokens", "schema_version", "service")
    FROM_REVISION_FIELD_NUMBER: _ClassVar[int]
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    PURPOSES_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    TOKENS_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    from_revision: int
    snapshot: bool
    namespaces: _containers.RepeatedScalarFieldContainer[str]
    purposes: _containers.RepeatedScalarFieldContainer[str]
    heartbeat_interval_ms: int
    tokens: _containers.RepeatedScalarFieldContainer[str]
    schema_version: int
    service: str
    def __init__(self, from_revision: _Optional[int] = ..., snapshot: bool = ..., namespaces: _Optional[_Iterable[str]] = ..., purposes: _Optional[_Iterable[str]] = ..., heartbeat_interval_ms: _Optional[int] = ..., tokens: _Optional[_Iterable[str]] = ..., schema_version: _Optional[int] = ..., service: _Optional[str] = ...) -> None: ...

class WatchResponse(_message.Message):
    __slots__ = ("event", "heartbeat", "standing", "synced")
    EVENT_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_FIELD_NUMBER: _ClassVar[int]
    STANDING_FIELD_NUMBER: _ClassVar[int]
    SYNCED_FIELD_NUMBER: _ClassVar[int]
    event: _types_pb2.Event
    heartbeat: Heartbeat
    standing: Standing
    synced: Synced
    def __init__(self, event: _Optional[_Union[_types_pb2.Event, _Mapping]] = ..., heartbeat: _Optional[_Union[Heartbeat, _Mapping]] = ..., standing: _Optional[_Union[Standing, _Mapping]] = ..., synced: _Optional[_Union[Synced, _Mapping]] = ...) -> None: ...

class Heartbeat(_message.Message):
    __slots__ = ("revision", "sent_at")
    REVISION_FIELD_NUMBER: _ClassVar[int]
    SENT_AT_FIELD_NUMBER: _ClassVar[int]
    revision: int
    sent_at: _timestamp_pb2.Timestamp
    def __init__(self, revision: _Optional[int] = ..., sent_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ...) -> None: ...

class Standing(_message.Message):
    __slots__ = ("namespace", "token", "purpose", "change", "event_id", "revision", "signalled", "list", "received_at", "stated_at", "opted_out_at", "valid_until", "unconfirmed", "inherited", "ended", "denies", "allows", "bounce")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    PURPOSE_FIELD_NUMBER: _ClassVar[int]
    CHANGE_FIELD_NUMBER: _ClassVar[int]
    EVENT_ID_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    SIGNALLED_FIELD_NUMBER: _ClassVar[int]
    LIST_FIELD_NUMBER: _ClassVar[int]
    RECEIVED_AT_FIELD_NUMBER: _ClassVar[int]
    STATED_AT_FIELD_NUMBER: _ClassVar[int]
    OPTED_OUT_AT_FIELD_NUMBER: _ClassVar[int]
    VALID_UNTIL_FIELD_NUMBER: _ClassVar[int]
    UNCONFIRMED_FIELD_NUMBER: _ClassVar[int]
    INHERITED_FIELD_NUMBER: _ClassVar[int]
    ENDED_FIELD_NUMBER: _ClassVar[int]
    DENIES_FIELD_NUMBER: _ClassVar[int]
    ALLOWS_FIELD_NUMBER: _ClassVar[int]
    BOUNCE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    token: str
    purpose: str
    change: _types_pb2.Change
    event_id: str
    revision: int
    signalled: bool
    list: str
    received_at: _timestamp_pb2.Timestamp
    stated_at: _timestamp_pb2.Timestamp
    opted_out_at: _timestamp_pb2.Timestamp
    valid_until: _timestamp_pb2.Timestamp
    unconfirmed: bool
    inherited: bool
    ended: bool
    denies: _containers.RepeatedScalarFieldContainer[str]
    allows: _containers.RepeatedScalarFieldContainer[str]
    bounce: bool
    def __init__(self, namespace: _Optional[str] = ..., token: _Optional[str] = ..., purpose: _Optional[str] = ..., change: _Optional[_Union[_types_pb2.Change, str]] = ..., event_id: _Optional[str] = ..., revision: _Optional[int] = ..., signalled: bool = ..., list: _Optional[str] = ..., received_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., stated_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., opted_out_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., valid_until: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., unconfirmed: bool = ..., inherited: bool = ..., ended: bool = ..., denies: _Optional[_Iterable[str]] = ..., allows: _Optional[_Iterable[str]] = ..., bounce: bool = ...) -> None: ...

class Synced(_message.Message):
    __slots__ = ("revision",)
    REVISION_FIELD_NUMBER: _ClassVar[int]
    revision: int
    def __init__(self, revision: _Optional[int] = ...) -> None: ...
