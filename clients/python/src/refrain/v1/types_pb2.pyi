from google.protobuf import timestamp_pb2 as _timestamp_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Change(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CHANGE_UNSPECIFIED: _ClassVar[Change]
    CHANGE_OPT_OUT: _ClassVar[Change]
    CHANGE_OPT_IN: _ClassVar[Change]

class Signal(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SIGNAL_UNSPECIFIED: _ClassVar[Signal]
    SIGNAL_USER: _ClassVar[Signal]
    SIGNAL_GPC: _ClassVar[Signal]
    SIGNAL_LIST_UNSUBSCRIBE: _ClassVar[Signal]
    SIGNAL_IMPORT: _ClassVar[Signal]
    SIGNAL_OPERATOR: _ClassVar[Signal]
    SIGNAL_PROBE: _ClassVar[Signal]
    SIGNAL_LINK: _ClassVar[Signal]
    SIGNAL_UNCONFIRMED: _ClassVar[Signal]

class Derivation(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    DERIVATION_UNSPECIFIED: _ClassVar[Derivation]
    DERIVATION_INHERITED: _ClassVar[Derivation]
    DERIVATION_KEPT: _ClassVar[Derivation]
    DERIVATION_REDATED: _ClassVar[Derivation]
    DERIVATION_RESTATED: _ClassVar[Derivation]
    DERIVATION_SPLIT: _ClassVar[Derivation]
    DERIVATION_PLACEHOLDER: _ClassVar[Derivation]
    DERIVATION_SHARED: _ClassVar[Derivation]
    DERIVATION_UNMARKED: _ClassVar[Derivation]
    DERIVATION_INHERITED_PART: _ClassVar[Derivation]
    DERIVATION_KEPT_PART: _ClassVar[Derivation]
    DERIVATION_LIFTED: _ClassVar[Derivation]
    DERIVATION_UNDONE: _ClassVar[Derivation]

class Mark(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    MARK_UNSPECIFIED: _ClassVar[Mark]
    MARK_PERSONAL: _ClassVar[Mark]
    MARK_PLACEHOLDER: _ClassVar[Mark]
    MARK_SHARED: _ClassVar[Mark]

class Channel(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CHANNEL_UNSPECIFIED: _ClassVar[Channel]
    CHANNEL_EMAIL: _ClassVar[Channel]
    CHANNEL_PHONE: _ClassVar[Channel]
    CHANNEL_LETTER: _ClassVar[Channel]
    CHANNEL_CHAT: _ClassVar[Channel]
    CHANNEL_IN_PERSON: _ClassVar[Channel]
    CHANNEL_AGENT: _ClassVar[Channel]
    CHANNEL_OTHER: _ClassVar[Channel]

class Decision(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    DECISION_UNSPECIFIED: _ClassVar[Decision]
    DECISION_DENY: _ClassVar[Decision]
    DECISION_ALLOW: _ClassVar[Decision]

class Reason(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    REASON_UNSPECIFIED: _ClassVar[Reason]
    REASON_OPTED_OUT: _ClassVar[Reason]
    REASON_DEFAULT_DENY: _ClassVar[Reason]
    REASON_OPTED_IN: _ClassVar[Reason]
    REASON_DEFAULT_ALLOW: _ClassVar[Reason]
    REASON_ESSENTIAL: _ClassVar[Reason]
    REASON_OVERRIDDEN: _ClassVar[Reason]
    REASON_UNCONFIRMED: _ClassVar[Reason]
    REASON_CONSENT_ENDED: _ClassVar[Reason]
    REASON_BOUNCED: _ClassVar[Reason]

class EventKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    EVENT_KIND_UNSPECIFIED: _ClassVar[EventKind]
    EVENT_KIND_CREATED: _ClassVar[EventKind]
    EVENT_KIND_OPT_OUT: _ClassVar[EventKind]
    EVENT_KIND_OPT_IN: _ClassVar[EventKind]
    EVENT_KIND_PURPOSE: _ClassVar[EventKind]
    EVENT_KIND_NAMESPACE: _ClassVar[EventKind]
    EVENT_KIND_FEATURE_LEVEL: _ClassVar[EventKind]
    EVENT_KIND_PREFERENCES: _ClassVar[EventKind]
    EVENT_KIND_NAMESPACE_SETTINGS: _ClassVar[EventKind]
    EVENT_KIND_SCHEMA_FLOOR: _ClassVar[EventKind]
    EVENT_KIND_CHANGE_PROPOSED: _ClassVar[EventKind]
    EVENT_KIND_CHANGE_WITHDRAWN: _ClassVar[EventKind]
    EVENT_KIND_OVERRIDE_BEGAN: _ClassVar[EventKind]
    EVENT_KIND_OVERRIDE_REVOKED: _ClassVar[EventKind]
    EVENT_KIND_OVERRIDE_ENDED: _ClassVar[EventKind]
    EVENT_KIND_STAMP_KEY: _ClassVar[EventKind]
    EVENT_KIND_MEMBERSHIP: _ClassVar[EventKind]
    EVENT_KIND_ANOMALY: _ClassVar[EventKind]
    EVENT_KIND_ANOMALY_SETTINGS: _ClassVar[EventKind]
    EVENT_KIND_VIOLATION: _ClassVar[EventKind]
    EVENT_KIND_EVIDENCE_ERASED: _ClassVar[EventKind]
    EVENT_KIND_JOURNAL_KEY: _ClassVar[EventKind]
    EVENT_KIND_LINKED: _ClassVar[EventKind]
    EVENT_KIND_UNLINKED: _ClassVar[EventKind]
    EVENT_KIND_RELEASED: _ClassVar[EventKind]
    EVENT_KIND_NAMESPACE_REMOVED: _ClassVar[EventKind]
    EVENT_KIND_IMPORT_UNDONE: _ClassVar[EventKind]
    EVENT_KIND_RESTORED: _ClassVar[EventKind]
    EVENT_KIND_EVIDENCE_READ: _ClassVar[EventKind]
    EVENT_KIND_REPEATED: _ClassVar[EventKind]
    EVENT_KIND_EVIDENCE_KEYS_EXPORTED: _ClassVar[EventKind]
    EVENT_KIND_REGION: _ClassVar[EventKind]
    EVENT_KIND_EVENTS_REMOVED: _ClassVar[EventKind]
    EVENT_KIND_TIME_RESET: _ClassVar[EventKind]

class MembershipAct(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    MEMBERSHIP_ACT_UNSPECIFIED: _ClassVar[MembershipAct]
    MEMBERSHIP_ACT_LEARNER: _ClassVar[MembershipAct]
    MEMBERSHIP_ACT_VOTER: _ClassVar[MembershipAct]
    MEMBERSHIP_ACT_REMOVED: _ClassVar[MembershipAct]
    MEMBERSHIP_ACT_REMOVED_BY_FORCE: _ClassVar[MembershipAct]
    MEMBERSHIP_ACT_FOUNDED: _ClassVar[MembershipAct]

class AnomalyKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ANOMALY_KIND_UNSPECIFIED: _ClassVar[AnomalyKind]
    ANOMALY_KIND_FLAPPING: _ClassVar[AnomalyKind]
    ANOMALY_KIND_MANY_CHANGES: _ClassVar[AnomalyKind]
    ANOMALY_KIND_BURST: _ClassVar[AnomalyKind]
    ANOMALY_KIND_REPEATED: _ClassVar[AnomalyKind]
    ANOMALY_KIND_IMPORT_SIZE: _ClassVar[AnomalyKind]
    ANOMALY_KIND_SHARED_IDENTIFIER: _ClassVar[AnomalyKind]

class ViolationKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    VIOLATION_KIND_UNSPECIFIED: _ClassVar[ViolationKind]
    VIOLATION_KIND_AFTER_OPT_OUT: _ClassVar[ViolationKind]
    VIOLATION_KIND_STALE_STAMP: _ClassVar[ViolationKind]
    VIOLATION_KIND_EXPIRED_OVERRIDE: _ClassVar[ViolationKind]
    VIOLATION_KIND_FALSE_PROOF: _ClassVar[ViolationKind]
    VIOLATION_KIND_NO_CHECK: _ClassVar[ViolationKind]
    VIOLATION_KIND_BELOW_FLOOR: _ClassVar[ViolationKind]
CHANGE_UNSPECIFIED: Change
CHANGE_OPT_OUT: Change
CHANGE_OPT_IN: Change
SIGNAL_UNSPECIFIED: Signal
SIGNAL_USER: Signal
SIGNAL_GPC: Signal
SIGNAL_LIST_UNSUBSCRIBE: Signal
SIGNAL_IMPORT: Signal
SIGNAL_OPERATOR: Signal
SIGNAL_PROBE: Signal
SIGNAL_LINK: Signal
SIGNAL_UNCONFIRMED: Signal
DERIVATION_UNSPECIFIED: Derivation
DERIVATION_INHERITED: Derivation
DERIVATION_KEPT: Derivation
DERIVATION_REDATED: Derivation
DERIVATION_RESTATED: Derivation
DERIVATION_SPLIT: Derivation
DERIVATION_PLACEHOLDER: Derivation
DERIVATION_SHARED: Derivation
DERIVATION_UNMARKED: Derivation
DERIVATION_INHERITED_PART: Derivation
DERIVATION_KEPT_PART: Derivation
DERIVATION_LIFTED: Derivation
DERIVATION_UNDONE: Derivation
MARK_UNSPECIFIED: Mark
MARK_PERSONAL: Mark
MARK_PLACEHOLDER: Mark
MARK_SHARED: Mark
CHANNEL_UNSPECIFIED: Channel
CHANNEL_EMAIL: Channel
CHANNEL_PHONE: Channel
CHANNEL_LETTER: Channel
CHANNEL_CHAT: Channel
CHANNEL_IN_PERSON: Channel
CHANNEL_AGENT: Channel
CHANNEL_OTHER: Channel
DECISION_UNSPECIFIED: Decision
DECISION_DENY: Decision
DECISION_ALLOW: Decision
REASON_UNSPECIFIED: Reason
REASON_OPTED_OUT: Reason
REASON_DEFAULT_DENY: Reason
REASON_OPTED_IN: Reason
REASON_DEFAULT_ALLOW: Reason
REASON_ESSENTIAL: Reason
REASON_OVERRIDDEN: Reason
REASON_UNCONFIRMED: Reason
REASON_CONSENT_ENDED: Reason
REASON_BOUNCED: Reason
EVENT_KIND_UNSPECIFIED: EventKind
EVENT_KIND_CREATED: EventKind
EVENT_KIND_OPT_OUT: EventKind
EVENT_KIND_OPT_IN: EventKind
EVENT_KIND_PURPOSE: EventKind
EVENT_KIND_NAMESPACE: EventKind
EVENT_KIND_FEATURE_LEVEL: EventKind
EVENT_KIND_PREFERENCES: EventKind
EVENT_KIND_NAMESPACE_SETTINGS: EventKind
EVENT_KIND_SCHEMA_FLOOR: EventKind
EVENT_KIND_CHANGE_PROPOSED: EventKind
EVENT_KIND_CHANGE_WITHDRAWN: EventKind
EVENT_KIND_OVERRIDE_BEGAN: EventKind
EVENT_KIND_OVERRIDE_REVOKED: EventKind
EVENT_KIND_OVERRIDE_ENDED: EventKind
EVENT_KIND_STAMP_KEY: EventKind
EVENT_KIND_MEMBERSHIP: EventKind
EVENT_KIND_ANOMALY: EventKind
EVENT_KIND_ANOMALY_SETTINGS: EventKind
EVENT_KIND_VIOLATION: EventKind
EVENT_KIND_EVIDENCE_ERASED: EventKind
EVENT_KIND_JOURNAL_KEY: EventKind
EVENT_KIND_LINKED: EventKind
EVENT_KIND_UNLINKED: EventKind
EVENT_KIND_RELEASED: EventKind
EVENT_KIND_NAMESPACE_REMOVED: EventKind
EVENT_KIND_IMPORT_UNDONE: EventKind
EVENT_KIND_RESTORED: EventKind
EVENT_KIND_EVIDENCE_READ: EventKind
EVENT_KIND_REPEATED: EventKind
EVENT_KIND_EVIDENCE_KEYS_EXPORTED: EventKind
EVENT_KIND_REGION: EventKind
EVENT_KIND_EVENTS_REMOVED: EventKind
EVENT_KIND_TIME_RESET: EventKind
MEMBERSHIP_ACT_UNSPECIFIED: MembershipAct
MEMBERSHIP_ACT_LEARNER: MembershipAct
MEMBERSHIP_ACT_VOTER: MembershipAct
MEMBERSHIP_ACT_REMOVED: MembershipAct
MEMBERSHIP_ACT_REMOVED_BY_FORCE: MembershipAct
MEMBERSHIP_ACT_FOUNDED: MembershipAct
ANOMALY_KIND_UNSPECIFIED: AnomalyKind
ANOMALY_KIND_FLAPPING: AnomalyKind
ANOMALY_KIND_MANY_CHANGES: AnomalyKind
ANOMALY_KIND_BURST: AnomalyKind
ANOMALY_KIND_REPEATED: AnomalyKind
ANOMALY_KIND_IMPORT_SIZE: AnomalyKind
ANOMALY_KIND_SHARED_IDENTIFIER: AnomalyKind
VIOLATION_KIND_UNSPECIFIED: ViolationKind
VIOLATION_KIND_AFTER_OPT_OUT: ViolationKind
VIOLATION_KIND_STALE_STAMP: ViolationKind
VIOLATION_KIND_EXPIRED_OVERRIDE: ViolationKind
VIOLATION_KIND_FALSE_PROOF: ViolationKind
VIOLATION_KIND_NO_CHECK: ViolationKind
VIOLATION_KIND_BELOW_FLOOR: ViolationKind

class Identifier(_message.Message):
    __slots__ = ("type", "value", "sha256", "token")
    TYPE_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    SHA256_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    type: str
    value: str
    sha256: bytes
    token: str
    def __init__(self, type: _Optional[str] = ..., value: _Optional[str] = ..., sha256: _Optional[bytes] = ..., token: _Optional[str] = ...) -> None: ...

class IdentifierWarning(_message.Message):
    __slots__ = ("reason", "identifier_type", "nearest_type", "message")
    REASON_FIELD_NUMBER: _ClassVar[int]
    IDENTIFIER_TYPE_FIELD_NUMBER: _ClassVar[int]
    NEAREST_TYPE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    reason: str
    identifier_type: str
    nearest_type: str
    message: str
    def __init__(self, reason: _Optional[str] = ..., identifier_type: _Optional[str] = ..., nearest_type: _Optional[str] = ..., message: _Optional[str] = ...) -> None: ...

class IdentifierMistake(_message.Message):
    __slots__ = ("namespace", "service", "warning", "calls", "last_seen")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    WARNING_FIELD_NUMBER: _ClassVar[int]
    CALLS_FIELD_NUMBER: _ClassVar[int]
    LAST_SEEN_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    service: str
    warning: IdentifierWarning
    calls: int
    last_seen: _timestamp_pb2.Timestamp
    def __init__(self, namespace: _Optional[str] = ..., service: _Optional[str] = ..., warning: _Optional[_Union[IdentifierWarning, _Mapping]] = ..., calls: _Optional[int] = ..., last_seen: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ...) -> None: ...

class EventToken(_message.Message):
    __slots__ = ("type", "token", "previous_revision")
    TYPE_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    PREVIOUS_REVISION_FIELD_NUMBER: _ClassVar[int]
    type: str
    token: str
    previous_revision: int
    def __init__(self, type: _Optional[str] = ..., token: _Optional[str] = ..., previous_revision: _Optional[int] = ...) -> None: ...

class Event(_message.Message):
    __slots__ = ("id", "revision", "kind", "namespace", "tokens", "purposes", "signal", "principal", "received_at", "evidence_sha256", "opted_in_purposes", "change_id", "proposed_by", "lifted", "service", "anomaly", "anomaly_settings", "membership", "violations", "erased_evidence", "expressed_at", "follows", "linked", "region", "valid_until", "consent_text", "decisions", "from_parent", "list", "import_id", "restored", "evidence_read", "override_terms", "schema_floor", "purpose_rule", "reason", "channel", "parent_namespace", "erasure", "removed_events", "derivation", "bounce", "is_backdated")
    ID_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    TOKENS_FIELD_NUMBER: _ClassVar[int]
    PURPOSES_FIELD_NUMBER: _ClassVar[int]
    SIGNAL_FIELD_NUMBER: _ClassVar[int]
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    RECEIVED_AT_FIELD_NUMBER: _ClassVar[int]
    EVIDENCE_SHA256_FIELD_NUMBER: _ClassVar[int]
    OPTED_IN_PURPOSES_FIELD_NUMBER: _ClassVar[int]
    CHANGE_ID_FIELD_NUMBER: _ClassVar[int]
    PROPOSED_BY_FIELD_NUMBER: _ClassVar[int]
    LIFTED_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    ANOMALY_FIELD_NUMBER: _ClassVar[int]
    ANOMALY_SETTINGS_FIELD_NUMBER: _ClassVar[int]
    MEMBERSHIP_FIELD_NUMBER: _ClassVar[int]
    VIOLATIONS_FIELD_NUMBER: _ClassVar[int]
    ERASED_EVIDENCE_FIELD_NUMBER: _ClassVar[int]
    EXPRESSED_AT_FIELD_NUMBER: _ClassVar[int]
    FOLLOWS_FIELD_NUMBER: _ClassVar[int]
    LINKED_FIELD_NUMBER: _ClassVar[int]
    REGION_FIELD_NUMBER: _ClassVar[int]
    VALID_UNTIL_FIELD_NUMBER: _ClassVar[int]
    CONSENT_TEXT_FIELD_NUMBER: _ClassVar[int]
    DECISIONS_FIELD_NUMBER: _ClassVar[int]
    FROM_PARENT_FIELD_NUMBER: _ClassVar[int]
    LIST_FIELD_NUMBER: _ClassVar[int]
    IMPORT_ID_FIELD_NUMBER: _ClassVar[int]
    RESTORED_FIELD_NUMBER: _ClassVar[int]
    EVIDENCE_READ_FIELD_NUMBER: _ClassVar[int]
    OVERRIDE_TERMS_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_FLOOR_FIELD_NUMBER: _ClassVar[int]
    PURPOSE_RULE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    CHANNEL_FIELD_NUMBER: _ClassVar[int]
    PARENT_NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ERASURE_FIELD_NUMBER: _ClassVar[int]
    REMOVED_EVENTS_FIELD_NUMBER: _ClassVar[int]
    DERIVATION_FIELD_NUMBER: _ClassVar[int]
    BOUNCE_FIELD_NUMBER: _ClassVar[int]
    IS_BACKDATED_FIELD_NUMBER: _ClassVar[int]
    id: str
    revision: int
    kind: EventKind
    namespace: str
    tokens: _containers.RepeatedCompositeFieldContainer[EventToken]
    purposes: _containers.RepeatedScalarFieldContainer[str]
    signal: Signal
    principal: str
    received_at: _timestamp_pb2.Timestamp
    evidence_sha256: bytes
    opted_in_purposes: _containers.RepeatedScalarFieldContainer[str]
    change_id: str
    proposed_by: str
    lifted: _containers.RepeatedCompositeFieldContainer[ServiceCount]
    service: str
    anomaly: Anomaly
    anomaly_settings: AnomalySettings
    membership: Membership
    violations: Violations
    erased_evidence: ErasedEvidence
    expressed_at: _timestamp_pb2.Timestamp
    follows: str
    linked: _containers.RepeatedCompositeFieldContainer[LinkedIdentifiers]
    region: str
    valid_until: _timestamp_pb2.Timestamp
    consent_text: str
    decisions: _containers.RepeatedCompositeFieldContainer[PurposeDecision]
    from_parent: bool
    list: str
    import_id: str
    restored: Restored
    evidence_read: EvidenceRead
    override_terms: OverrideTerms
    schema_floor: SchemaFloor
    purpose_rule: PurposeRule
    reason: str
    channel: Channel
    parent_namespace: str
    erasure: Erasure
    removed_events: int
    derivation: Derivation
    bounce: bool
    is_backdated: bool
    def __init__(self, id: _Optional[str] = ..., revision: _Optional[int] = ..., kind: _Optional[_Union[EventKind, str]] = ..., namespace: _Optional[str] = ..., tokens: _Optional[_Iterable[_Union[EventToken, _Mapping]]] = ..., purposes: _Optional[_Iterable[str]] = ..., signal: _Optional[_Union[Signal, str]] = ..., principal: _Optional[str] = ..., received_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., evidence_sha256: _Optional[bytes] = ..., opted_in_purposes: _Optional[_Iterable[str]] = ..., change_id: _Optional[str] = ..., proposed_by: _Optional[str] = ..., lifted: _Optional[_Iterable[_Union[ServiceCount, _Mapping]]] = ..., service: _Optional[str] = ..., anomaly: _Optional[_Union[Anomaly, _Mapping]] = ..., anomaly_settings: _Optional[_Union[AnomalySettings, _Mapping]] = ..., membership: _Optional[_Union[Membership, _Mapping]] = ..., violations: _Optional[_Union[Violations, _Mapping]] = ..., erased_evidence: _Optional[_Union[ErasedEvidence, _Mapping]] = ..., expressed_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., follows: _Optional[str] = ..., linked: _Optional[_Iterable[_Union[LinkedIdentifiers, _Mapping]]] = ..., region: _Optional[str] = ..., valid_until: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., consent_text: _Optional[str] = ..., decisions: _Optional[_Iterable[_Union[PurposeDecision, _Mapping]]] = ..., from_parent: bool = ..., list: _Optional[str] = ..., import_id: _Optional[str] = ..., restored: _Optional[_Union[Restored, _Mapping]] = ..., evidence_read: _Optional[_Union[EvidenceRead, _Mapping]] = ..., override_terms: _Optional[_Union[OverrideTerms, _Mapping]] = ..., schema_floor: _Optional[_Union[SchemaFloor, _Mapping]] = ..., purpose_rule: _Optional[_Union[PurposeRule, _Mapping]] = ..., reason: _Optional[str] = ..., channel: _Optional[_Union[Channel, str]] = ..., parent_namespace: _Optional[str] = ..., erasure: _Optional[_Union[Erasure, _Mapping]] = ..., removed_events: _Optional[int] = ..., derivation: _Optional[_Union[Derivation, str]] = ..., bounce: bool = ..., is_backdated: bool = ...) -> None: ...

class Erasure(_message.Message):
    __slots__ = ("is_first", "counts", "other_identifiers", "is_shared")
    IS_FIRST_FIELD_NUMBER: _ClassVar[int]
    COUNTS_FIELD_NUMBER: _ClassVar[int]
    OTHER_IDENTIFIERS_FIELD_NUMBER: _ClassVar[int]
    IS_SHARED_FIELD_NUMBER: _ClassVar[int]
    is_first: bool
    counts: ErasedEventCounts
    other_identifiers: int
    is_shared: bool
    def __init__(self, is_first: bool = ..., counts: _Optional[_Union[ErasedEventCounts, _Mapping]] = ..., other_identifiers: _Optional[int] = ..., is_shared: bool = ...) -> None: ...

class ErasedEventCounts(_message.Message):
    __slots__ = ("removed", "kept")
    REMOVED_FIELD_NUMBER: _ClassVar[int]
    KEPT_FIELD_NUMBER: _ClassVar[int]
    removed: int
    kept: int
    def __init__(self, removed: _Optional[int] = ..., kept: _Optional[int] = ...) -> None: ...

class EvidenceRead(_message.Message):
    __slots__ = ("tokens", "revision", "reason")
    TOKENS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    tokens: _containers.RepeatedCompositeFieldContainer[EventToken]
    revision: int
    reason: str
    def __init__(self, tokens: _Optional[_Iterable[_Union[EventToken, _Mapping]]] = ..., revision: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class OverrideTerms(_message.Message):
    __slots__ = ("services", "subject", "reason", "expires_at")
    SERVICES_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_FIELD_NUMBER: _ClassVar[int]
    services: _containers.RepeatedScalarFieldContainer[str]
    subject: EventToken
    reason: str
    expires_at: _timestamp_pb2.Timestamp
    def __init__(self, services: _Optional[_Iterable[str]] = ..., subject: _Optional[_Union[EventToken, _Mapping]] = ..., reason: _Optional[str] = ..., expires_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ...) -> None: ...

class PurposeRule(_message.Message):
    __slots__ = ("default_deny", "essential", "removed", "description", "also_denied_by", "denied_in", "allowed_in", "consent_text", "deciding_type", "follows_parent", "inherited_regions")
    DEFAULT_DENY_FIELD_NUMBER: _ClassVar[int]
    ESSENTIAL_FIELD_NUMBER: _ClassVar[int]
    REMOVED_FIELD_NUMBER: _ClassVar[int]
    DESCRIPTION_FIELD_NUMBER: _ClassVar[int]
    ALSO_DENIED_BY_FIELD_NUMBER: _ClassVar[int]
    DENIED_IN_FIELD_NUMBER: _ClassVar[int]
    ALLOWED_IN_FIELD_NUMBER: _ClassVar[int]
    CONSENT_TEXT_FIELD_NUMBER: _ClassVar[int]
    DECIDING_TYPE_FIELD_NUMBER: _ClassVar[int]
    FOLLOWS_PARENT_FIELD_NUMBER: _ClassVar[int]
    INHERITED_REGIONS_FIELD_NUMBER: _ClassVar[int]
    default_deny: bool
    essential: bool
    removed: bool
    description: str
    also_denied_by: _containers.RepeatedScalarFieldContainer[str]
    denied_in: _containers.RepeatedScalarFieldContainer[str]
    allowed_in: _containers.RepeatedScalarFieldContainer[str]
    consent_text: str
    deciding_type: str
    follows_parent: bool
    inherited_regions: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, default_deny: bool = ..., essential: bool = ..., removed: bool = ..., description: _Optional[str] = ..., also_denied_by: _Optional[_Iterable[str]] = ..., denied_in: _Optional[_Iterable[str]] = ..., allowed_in: _Optional[_Iterable[str]] = ..., consent_text: _Optional[str] = ..., deciding_type: _Optional[str] = ..., follows_parent: bool = ..., inherited_regions: _Optional[_Iterable[str]] = ...) -> None: ...

class Restored(_message.Message):
    __slots__ = ("cluster_id", "former_cluster_id", "until_revision")
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    FORMER_CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    UNTIL_REVISION_FIELD_NUMBER: _ClassVar[int]
    cluster_id: str
    former_cluster_id: str
    until_revision: int
    def __init__(self, cluster_id: _Optional[str] = ..., former_cluster_id: _Optional[str] = ..., until_revision: _Optional[int] = ...) -> None: ...

class PurposeDecision(_message.Message):
    __slots__ = ("purpose", "decision", "reason", "event_id", "ask_again_at", "depends_on_region")
    PURPOSE_FIELD_NUMBER: _ClassVar[int]
    DECISION_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    EVENT_ID_FIELD_NUMBER: _ClassVar[int]
    ASK_AGAIN_AT_FIELD_NUMBER: _ClassVar[int]
    DEPENDS_ON_REGION_FIELD_NUMBER: _ClassVar[int]
    purpose: str
    decision: Decision
    reason: Reason
    event_id: str
    ask_again_at: _timestamp_pb2.Timestamp
    depends_on_region: bool
    def __init__(self, purpose: _Optional[str] = ..., decision: _Optional[_Union[Decision, str]] = ..., reason: _Optional[_Union[Reason, str]] = ..., event_id: _Optional[str] = ..., ask_again_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., depends_on_region: bool = ...) -> None: ...

class LinkedIdentifiers(_message.Message):
    __slots__ = ("tokens",)
    TOKENS_FIELD_NUMBER: _ClassVar[int]
    tokens: _containers.RepeatedCompositeFieldContainer[EventToken]
    def __init__(self, tokens: _Optional[_Iterable[_Union[EventToken, _Mapping]]] = ...) -> None: ...

class ErasedEvidence(_message.Message):
    __slots__ = ("tokens", "revisions")
    TOKENS_FIELD_NUMBER: _ClassVar[int]
    REVISIONS_FIELD_NUMBER: _ClassVar[int]
    tokens: _containers.RepeatedCompositeFieldContainer[EventToken]
    revisions: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, tokens: _Optional[_Iterable[_Union[EventToken, _Mapping]]] = ..., revisions: _Optional[_Iterable[int]] = ...) -> None: ...

class Membership(_message.Message):
    __slots__ = ("node_id", "peer_address", "act")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    PEER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    ACT_FIELD_NUMBER: _ClassVar[int]
    node_id: str
    peer_address: str
    act: MembershipAct
    def __init__(self, node_id: _Optional[str] = ..., peer_address: _Optional[str] = ..., act: _Optional[_Union[MembershipAct, str]] = ...) -> None: ...

class Anomaly(_message.Message):
    __slots__ = ("kind", "type", "token", "count", "expected", "window_s")
    KIND_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_FIELD_NUMBER: _ClassVar[int]
    WINDOW_S_FIELD_NUMBER: _ClassVar[int]
    kind: AnomalyKind
    type: str
    token: str
    count: int
    expected: int
    window_s: int
    def __init__(self, kind: _Optional[_Union[AnomalyKind, str]] = ..., type: _Optional[str] = ..., token: _Optional[str] = ..., count: _Optional[int] = ..., expected: _Optional[int] = ..., window_s: _Optional[int] = ...) -> None: ...

class AnomalySettings(_message.Message):
    __slots__ = ("subject_window_s", "subject_changes", "subject_turns", "caller_window_s", "caller_changes", "repeat_window_s", "repeats", "import_factor", "import_rows")
    SUBJECT_WINDOW_S_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_CHANGES_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_TURNS_FIELD_NUMBER: _ClassVar[int]
    CALLER_WINDOW_S_FIELD_NUMBER: _ClassVar[int]
    CALLER_CHANGES_FIELD_NUMBER: _ClassVar[int]
    REPEAT_WINDOW_S_FIELD_NUMBER: _ClassVar[int]
    REPEATS_FIELD_NUMBER: _ClassVar[int]
    IMPORT_FACTOR_FIELD_NUMBER: _ClassVar[int]
    IMPORT_ROWS_FIELD_NUMBER: _ClassVar[int]
    subject_window_s: int
    subject_changes: int
    subject_turns: int
    caller_window_s: int
    caller_changes: int
    repeat_window_s: int
    repeats: int
    import_factor: int
    import_rows: int
    def __init__(self, subject_window_s: _Optional[int] = ..., subject_changes: _Optional[int] = ..., subject_turns: _Optional[int] = ..., caller_window_s: _Optional[int] = ..., caller_changes: _Optional[int] = ..., repeat_window_s: _Optional[int] = ..., repeats: _Optional[int] = ..., import_factor: _Optional[int] = ..., import_rows: _Optional[int] = ...) -> None: ...

class SchemaFloor(_message.Message):
    __slots__ = ("purpose", "version")
    PURPOSE_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    purpose: str
    version: int
    def __init__(self, purpose: _Optional[str] = ..., version: _Optional[int] = ...) -> None: ...

class Violations(_message.Message):
    __slots__ = ("service", "kind", "count", "first_at", "last_at", "samples")
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    FIRST_AT_FIELD_NUMBER: _ClassVar[int]
    LAST_AT_FIELD_NUMBER: _ClassVar[int]
    SAMPLES_FIELD_NUMBER: _ClassVar[int]
    service: str
    kind: ViolationKind
    count: int
    first_at: _timestamp_pb2.Timestamp
    last_at: _timestamp_pb2.Timestamp
    samples: _containers.RepeatedCompositeFieldContainer[ViolationSample]
    def __init__(self, service: _Optional[str] = ..., kind: _Optional[_Union[ViolationKind, str]] = ..., count: _Optional[int] = ..., first_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., last_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., samples: _Optional[_Iterable[_Union[ViolationSample, _Mapping]]] = ...) -> None: ...

class ViolationSample(_message.Message):
    __slots__ = ("type", "token", "processed_at", "opt_out_event_id")
    TYPE_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    PROCESSED_AT_FIELD_NUMBER: _ClassVar[int]
    OPT_OUT_EVENT_ID_FIELD_NUMBER: _ClassVar[int]
    type: str
    token: str
    processed_at: _timestamp_pb2.Timestamp
    opt_out_event_id: str
    def __init__(self, type: _Optional[str] = ..., token: _Optional[str] = ..., processed_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., opt_out_event_id: _Optional[str] = ...) -> None: ...

class ServiceCount(_message.Message):
    __slots__ = ("service", "count")
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    service: str
    count: int
    def __init__(self, service: _Optional[str] = ..., count: _Optional[int] = ...) -> None: ...
