from refrain.v1 import types_pb2 as _types_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class GetCheckpointRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetCheckpointResponse(_message.Message):
    __slots__ = ("checkpoint",)
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    checkpoint: str
    def __init__(self, checkpoint: _Optional[str] = ...) -> None: ...

class ListJournalKeysRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListJournalKeysResponse(_message.Message):
    __slots__ = ("origin", "keys")
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    origin: str
    keys: _containers.RepeatedCompositeFieldContainer[JournalKey]
    def __init__(self, origin: _Optional[str] = ..., keys: _Optional[_Iterable[_Union[JournalKey, _Mapping]]] = ...) -> None: ...

class JournalKey(_message.Message):
    __slots__ = ("node_id", "verifier_key", "added_at", "retired_at")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    VERIFIER_KEY_FIELD_NUMBER: _ClassVar[int]
    ADDED_AT_FIELD_NUMBER: _ClassVar[int]
    RETIRED_AT_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    verifier_key: str
    added_at: int
    retired_at: int
    def __init__(self, node_id: _Optional[str] = ..., verifier_key: _Optional[str] = ..., added_at: _Optional[int] = ..., retired_at: _Optional[int] = ...) -> None: ...

class GetReceiptRequest(_message.Message):
    __slots__ = ("namespace", "revision")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    revision: int
    def __init__(self, namespace: _Optional[str] = ..., revision: _Optional[int] = ...) -> None: ...

class GetReceiptResponse(_message.Message):
    __slots__ = ("receipt",)
    RECEIPT_FIELD_NUMBER: _ClassVar[int]
    receipt: Receipt
    def __init__(self, receipt: _Optional[_Union[Receipt, _Mapping]] = ...) -> None: ...

class Receipt(_message.Message):
    __slots__ = ("leaf", "inclusion_proof", "checkpoint", "event")
    LEAF_FIELD_NUMBER: _ClassVar[int]
    INCLUSION_PROOF_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    EVENT_FIELD_NUMBER: _ClassVar[int]
    leaf: bytes
    inclusion_proof: _containers.RepeatedScalarFieldContainer[bytes]
    checkpoint: str
    event: _types_pb2.Event
    def __init__(self, leaf: _Optional[bytes] = ..., inclusion_proof: _Optional[_Iterable[bytes]] = ..., checkpoint: _Optional[str] = ..., event: _Optional[_Union[_types_pb2.Event, _Mapping]] = ...) -> None: ...
