from google.protobuf import timestamp_pb2 as _timestamp_pb2
from refrain.v1 import decision_pb2 as _decision_pb2
from refrain.v1 import types_pb2 as _types_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class DecisionRule(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    DECISION_RULE_UNSPECIFIED: _ClassVar[DecisionRule]
    DECISION_RULE_ESSENTIAL: _ClassVar[DecisionRule]
    DECISION_RULE_OPT_OUT: _ClassVar[DecisionRule]
    DECISION_RULE_DESCENDANT_OPT_OUT: _ClassVar[DecisionRule]
    DECISION_RULE_RELATED_OPT_OUT: _ClassVar[DecisionRule]
    DECISION_RULE_CONSENT_EXPIRED: _ClassVar[DecisionRule]
    DECISION_RULE_CONSENT_TEXT_CHANGED: _ClassVar[DecisionRule]
    DECISION_RULE_UNCONFIRMED: _ClassVar[DecisionRule]
    DECISION_RULE_DEFAULT_DENY: _ClassVar[DecisionRule]
    DECISION_RULE_REGIONAL_DENY: _ClassVar[DecisionRule]
    DECISION_RULE_UNKNOWN_REGION: _ClassVar[DecisionRule]
    DECISION_RULE_DEFAULT_ALLOW: _ClassVar[DecisionRule]
    DECISION_RULE_REGIONAL_ALLOW: _ClassVar[DecisionRule]
    DECISION_RULE_CONSENT: _ClassVar[DecisionRule]
    DECISION_RULE_ADDRESS_DECIDES: _ClassVar[DecisionRule]
    DECISION_RULE_EARLIER_ADDRESS: _ClassVar[DecisionRule]
    DECISION_RULE_OVERRIDE: _ClassVar[DecisionRule]

class StatementKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    STATEMENT_KIND_UNSPECIFIED: _ClassVar[StatementKind]
    STATEMENT_KIND_OPT_OUT: _ClassVar[StatementKind]
    STATEMENT_KIND_SIGNAL: _ClassVar[StatementKind]
    STATEMENT_KIND_BOUNCE: _ClassVar[StatementKind]
    STATEMENT_KIND_ERASURE: _ClassVar[StatementKind]
    STATEMENT_KIND_CONSENT: _ClassVar[StatementKind]
    STATEMENT_KIND_ENDED_CONSENT: _ClassVar[StatementKind]
    STATEMENT_KIND_UNCONFIRMED: _ClassVar[StatementKind]
DECISION_RULE_UNSPECIFIED: DecisionRule
DECISION_RULE_ESSENTIAL: DecisionRule
DECISION_RULE_OPT_OUT: DecisionRule
DECISION_RULE_DESCENDANT_OPT_OUT: DecisionRule
DECISION_RULE_RELATED_OPT_OUT: DecisionRule
DECISION_RULE_CONSENT_EXPIRED: DecisionRule
DECISION_RULE_CONSENT_TEXT_CHANGED: DecisionRule
DECISION_RULE_UNCONFIRMED: DecisionRule
DECISION_RULE_DEFAULT_DENY: DecisionRule
DECISION_RULE_REGIONAL_DENY: DecisionRule
DECISION_RULE_UNKNOWN_REGION: DecisionRule
DECISION_RULE_DEFAULT_ALLOW: DecisionRule
DECISION_RULE_REGIONAL_ALLOW: DecisionRule
DECISION_RULE_CONSENT: DecisionRule
DECISION_RULE_ADDRESS_DECIDES: DecisionRule
DECISION_RULE_EARLIER_ADDRESS: DecisionRule
DECISION_RULE_OVERRIDE: DecisionRule
STATEMENT_KIND_UNSPECIFIED: StatementKind
STATEMENT_KIND_OPT_OUT: StatementKind
STATEMENT_KIND_SIGNAL: StatementKind
STATEMENT_KIND_BOUNCE: StatementKind
STATEMENT_KIND_ERASURE: StatementKind
STATEMENT_KIND_CONSENT: StatementKind
STATEMENT_KIND_ENDED_CONSENT: StatementKind
STATEMENT_KIND_UNCONFIRMED: StatementKind

class ExplainRequest(_message.Message):
    __slots__ = ("namespace", "identifiers", "purpose", "schema_version", "min_revision", "service", "region")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    IDENTIFIERS_FIELD_NUMBER: _ClassVar[int]
    PURPOSE_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    MIN_REVISION_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    REGION_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    identifiers: _containers.RepeatedCompositeFieldContainer[_types_pb2.Identifier]
    purpose: str
    schema_version: int
    min_revision: int
    service: str
    region: str
    def __init__(self, namespace: _Optional[str] = ..., identifiers: _Optional[_Iterable[_Union[_types_pb2.Identifier, _Mapping]]] = ..., purpose: _Optional[str] = ..., schema_version: _Optional[int] = ..., min_revision: _Optional[int] = ..., service: _Optional[str] = ..., region: _Optional[str] = ...) -> None: ...

class ExplainResponse(_message.Message):
    __slots__ = ("check", "explanation")
    CHECK_FIELD_NUMBER: _ClassVar[int]
    EXPLANATION_FIELD_NUMBER: _ClassVar[int]
    check: _decision_pb2.CheckResponse
    explanation: Explanation
    def __init__(self, check: _Optional[_Union[_decision_pb2.CheckResponse, _Mapping]] = ..., explanation: _Optional[_Union[Explanation, _Mapping]] = ...) -> None: ...

class Explanation(_message.Message):
    __slots__ = ("sentences", "rule", "identifier", "statement", "other_denials", "outranked", "remedy", "region", "missing_type", "groups")
    SENTENCES_FIELD_NUMBER: _ClassVar[int]
    RULE_FIELD_NUMBER: _ClassVar[int]
    IDENTIFIER_FIELD_NUMBER: _ClassVar[int]
    STATEMENT_FIELD_NUMBER: _ClassVar[int]
    OTHER_DENIALS_FIELD_NUMBER: _ClassVar[int]
    OUTRANKED_FIELD_NUMBER: _ClassVar[int]
    REMEDY_FIELD_NUMBER: _ClassVar[int]
    REGION_FIELD_NUMBER: _ClassVar[int]
    MISSING_TYPE_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    sentences: _containers.RepeatedScalarFieldContainer[str]
    rule: DecisionRule
    identifier: int
    statement: Statement
    other_denials: _containers.RepeatedCompositeFieldContainer[Statement]
    outranked: _containers.RepeatedCompositeFieldContainer[Statement]
    remedy: Remedy
    region: str
    missing_type: str
    groups: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, sentences: _Optional[_Iterable[str]] = ..., rule: _Optional[_Union[DecisionRule, str]] = ..., identifier: _Optional[int] = ..., statement: _Optional[_Union[Statement, _Mapping]] = ..., other_denials: _Optional[_Iterable[_Union[Statement, _Mapping]]] = ..., outranked: _Optional[_Iterable[_Union[Statement, _Mapping]]] = ..., remedy: _Optional[_Union[Remedy, _Mapping]] = ..., region: _Optional[str] = ..., missing_type: _Optional[str] = ..., groups: _Optional[_Iterable[int]] = ...) -> None: ...

class Statement(_message.Message):
    __slots__ = ("kind", "purpose", "stated_at", "repeated_at", "valid_until", "identifier", "inherited", "linked_type", "namespace", "list", "partial_match", "dated_by_import", "several_accounts", "inferred", "revision", "signal", "channel", "service", "requested_at")
    KIND_FIELD_NUMBER: _ClassVar[int]
    PURPOSE_FIELD_NUMBER: _ClassVar[int]
    STATED_AT_FIELD_NUMBER: _ClassVar[int]
    REPEATED_AT_FIELD_NUMBER: _ClassVar[int]
    VALID_UNTIL_FIELD_NUMBER: _ClassVar[int]
    IDENTIFIER_FIELD_NUMBER: _ClassVar[int]
    INHERITED_FIELD_NUMBER: _ClassVar[int]
    LINKED_TYPE_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    LIST_FIELD_NUMBER: _ClassVar[int]
    PARTIAL_MATCH_FIELD_NUMBER: _ClassVar[int]
    DATED_BY_IMPORT_FIELD_NUMBER: _ClassVar[int]
    SEVERAL_ACCOUNTS_FIELD_NUMBER: _ClassVar[int]
    INFERRED_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    SIGNAL_FIELD_NUMBER: _ClassVar[int]
    CHANNEL_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    REQUESTED_AT_FIELD_NUMBER: _ClassVar[int]
    kind: StatementKind
    purpose: str
    stated_at: _timestamp_pb2.Timestamp
    repeated_at: _timestamp_pb2.Timestamp
    valid_until: _timestamp_pb2.Timestamp
    identifier: int
    inherited: bool
    linked_type: str
    namespace: str
    list: str
    partial_match: bool
    dated_by_import: bool
    several_accounts: bool
    inferred: bool
    revision: int
    signal: _types_pb2.Signal
    channel: _types_pb2.Channel
    service: str
    requested_at: _timestamp_pb2.Timestamp
    def __init__(self, kind: _Optional[_Union[StatementKind, str]] = ..., purpose: _Optional[str] = ..., stated_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., repeated_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., valid_until: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., identifier: _Optional[int] = ..., inherited: bool = ..., linked_type: _Optional[str] = ..., namespace: _Optional[str] = ..., list: _Optional[str] = ..., partial_match: bool = ..., dated_by_import: bool = ..., several_accounts: bool = ..., inferred: bool = ..., revision: _Optional[int] = ..., signal: _Optional[_Union[_types_pb2.Signal, str]] = ..., channel: _Optional[_Union[_types_pb2.Channel, str]] = ..., service: _Optional[str] = ..., requested_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ...) -> None: ...

class Remedy(_message.Message):
    __slots__ = ("change", "purposes", "identifiers", "consent_texts", "end_overrides")
    CHANGE_FIELD_NUMBER: _ClassVar[int]
    PURPOSES_FIELD_NUMBER: _ClassVar[int]
    IDENTIFIERS_FIELD_NUMBER: _ClassVar[int]
    CONSENT_TEXTS_FIELD_NUMBER: _ClassVar[int]
    END_OVERRIDES_FIELD_NUMBER: _ClassVar[int]
    change: _types_pb2.Change
    purposes: _containers.RepeatedScalarFieldContainer[str]
    identifiers: _containers.RepeatedScalarFieldContainer[int]
    consent_texts: _containers.RepeatedScalarFieldContainer[str]
    end_overrides: bool
    def __init__(self, change: _Optional[_Union[_types_pb2.Change, str]] = ..., purposes: _Optional[_Iterable[str]] = ..., identifiers: _Optional[_Iterable[int]] = ..., consent_texts: _Optional[_Iterable[str]] = ..., end_overrides: bool = ...) -> None: ...
