from google.protobuf import timestamp_pb2 as _timestamp_pb2
from refrain.v1 import explanation_pb2 as _explanation_pb2
from refrain.v1 import journal_pb2 as _journal_pb2
from refrain.v1 import types_pb2 as _types_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class SetOptOutRequest(_message.Message):
    __slots__ = ("request_id", "namespace", "identifiers", "purposes", "signal", "schema_version", "min_revision", "service", "if_last_revision", "receipt", "expressed_at", "region", "return_at_commit", "channel", "reference")
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    IDENTIFIERS_FIELD_NUMBER: _ClassVar[int]
    PURPOSES_FIELD_NUMBER: _ClassVar[int]
    SIGNAL_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    MIN_REVISION_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    IF_LAST_REVISION_FIELD_NUMBER: _ClassVar[int]
    RECEIPT_FIELD_NUMBER: _ClassVar[int]
    EXPRESSED_AT_FIELD_NUMBER: _ClassVar[int]
    REGION_FIELD_NUMBER: _ClassVar[int]
    RETURN_AT_COMMIT_FIELD_NUMBER: _ClassVar[int]
    CHANNEL_FIELD_NUMBER: _ClassVar[int]
    REFERENCE_FIELD_NUMBER: _ClassVar[int]
    request_id: str
    namespace: str
    identifiers: _containers.RepeatedCompositeFieldContainer[_types_pb2.Identifier]
    purposes: _containers.RepeatedScalarFieldContainer[str]
    signal: _types_pb2.Signal
    schema_version: int
    min_revision: int
    service: str
    if_last_revision: int
    receipt: bool
    expressed_at: _timestamp_pb2.Timestamp
    region: str
    return_at_commit: bool
    channel: _types_pb2.Channel
    reference: str
    def __init__(self, request_id: _Optional[str] = ..., namespace: _Optional[str] = ..., identifiers: _Optional[_Iterable[_Union[_types_pb2.Identifier, _Mapping]]] = ..., purposes: _Optional[_Iterable[str]] = ..., signal: _Optional[_Union[_types_pb2.Signal, str]] = ..., schema_version: _Optional[int] = ..., min_revision: _Optional[int] = ..., service: _Optional[str] = ..., if_last_revision: _Optional[int] = ..., receipt: bool = ..., expressed_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., region: _Optional[str] = ..., return_at_commit: bool = ..., channel: _Optional[_Union[_types_pb2.Channel, str]] = ..., reference: _Optional[str] = ...) -> None: ...

class SetOptOutResponse(_message.Message):
    __slots__ = ("event_id", "revision", "changed", "received_at", "request_id", "receipt", "receipt_missing", "committed", "effective", "joined_accounts", "warnings", "outranked_purposes")
    EVENT_ID_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    RECEIVED_AT_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    RECEIPT_FIELD_NUMBER: _ClassVar[int]
    RECEIPT_MISSING_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_FIELD_NUMBER: _ClassVar[int]
    EFFECTIVE_FIELD_NUMBER: _ClassVar[int]
    JOINED_ACCOUNTS_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    OUTRANKED_PURPOSES_FIELD_NUMBER: _ClassVar[int]
    event_id: str
    revision: int
    changed: bool
    received_at: _timestamp_pb2.Timestamp
    request_id: str
    receipt: _journal_pb2.Receipt
    receipt_missing: str
    committed: bool
    effective: bool
    joined_accounts: bool
    warnings: _containers.RepeatedCompositeFieldContainer[_types_pb2.IdentifierWarning]
    outranked_purposes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, event_id: _Optional[str] = ..., revision: _Optional[int] = ..., changed: bool = ..., received_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., request_id: _Optional[str] = ..., receipt: _Optional[_Union[_journal_pb2.Receipt, _Mapping]] = ..., receipt_missing: _Optional[str] = ..., committed: bool = ..., effective: bool = ..., joined_accounts: bool = ..., warnings: _Optional[_Iterable[_Union[_types_pb2.IdentifierWarning, _Mapping]]] = ..., outranked_purposes: _Optional[_Iterable[str]] = ...) -> None: ...

class Evidence(_message.Message):
    __slots__ = ("statement", "ip_address", "user_agent")
    STATEMENT_FIELD_NUMBER: _ClassVar[int]
    IP_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    USER_AGENT_FIELD_NUMBER: _ClassVar[int]
    statement: str
    ip_address: str
    user_agent: str
    def __init__(self, statement: _Optional[str] = ..., ip_address: _Optional[str] = ..., user_agent: _Optional[str] = ...) -> None: ...

class SetOptInRequest(_message.Message):
    __slots__ = ("request_id", "namespace", "identifiers", "purposes", "signal", "schema_version", "min_revision", "evidence", "service", "if_last_revision", "receipt", "expressed_at", "region", "valid_for_days", "consent_text", "confirm", "list")
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    IDENTIFIERS_FIELD_NUMBER: _ClassVar[int]
    PURPOSES_FIELD_NUMBER: _ClassVar[int]
    SIGNAL_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    MIN_REVISION_FIELD_NUMBER: _ClassVar[int]
    EVIDENCE_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    IF_LAST_REVISION_FIELD_NUMBER: _ClassVar[int]
    RECEIPT_FIELD_NUMBER: _ClassVar[int]
    EXPRESSED_AT_FIELD_NUMBER: _ClassVar[int]
    REGION_FIELD_NUMBER: _ClassVar[int]
    VALID_FOR_DAYS_FIELD_NUMBER: _ClassVar[int]
    CONSENT_TEXT_FIELD_NUMBER: _ClassVar[int]
    CONFIRM_FIELD_NUMBER: _ClassVar[int]
    LIST_FIELD_NUMBER: _ClassVar[int]
    request_id: str
    namespace: str
    identifiers: _containers.RepeatedCompositeFieldContainer[_types_pb2.Identifier]
    purposes: _containers.RepeatedScalarFieldContainer[str]
    signal: _types_pb2.Signal
    schema_version: int
    min_revision: int
    evidence: Evidence
    service: str
    if_last_revision: int
    receipt: bool
    expressed_at: _timestamp_pb2.Timestamp
    region: str
    valid_for_days: int
    consent_text: str
    confirm: bool
    list: str
    def __init__(self, request_id: _Optional[str] = ..., namespace: _Optional[str] = ..., identifiers: _Optional[_Iterable[_Union[_types_pb2.Identifier, _Mapping]]] = ..., purposes: _Optional[_Iterable[str]] = ..., signal: _Optional[_Union[_types_pb2.Signal, str]] = ..., schema_version: _Optional[int] = ..., min_revision: _Optional[int] = ..., evidence: _Optional[_Union[Evidence, _Mapping]] = ..., service: _Optional[str] = ..., if_last_revision: _Optional[int] = ..., receipt: bool = ..., expressed_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., region: _Optional[str] = ..., valid_for_days: _Optional[int] = ..., consent_text: _Optional[str] = ..., confirm: bool = ..., list: _Optional[str] = ...) -> None: ...

class SetOptInResponse(_message.Message):
    __slots__ = ("event_id", "revision", "changed", "received_at", "request_id", "receipt", "receipt_missing", "confirmation_path", "committed", "effective", "joined_accounts", "warnings", "remaining_opt_outs")
    EVENT_ID_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    RECEIVED_AT_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    RECEIPT_FIELD_NUMBER: _ClassVar[int]
    RECEIPT_MISSING_FIELD_NUMBER: _ClassVar[int]
    CONFIRMATION_PATH_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_FIELD_NUMBER: _ClassVar[int]
    EFFECTIVE_FIELD_NUMBER: _ClassVar[int]
    JOINED_ACCOUNTS_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    REMAINING_OPT_OUTS_FIELD_NUMBER: _ClassVar[int]
    event_id: str
    revision: int
    changed: bool
    received_at: _timestamp_pb2.Timestamp
    request_id: str
    receipt: _journal_pb2.Receipt
    receipt_missing: str
    confirmation_path: str
    committed: bool
    effective: bool
    joined_accounts: bool
    warnings: _containers.RepeatedCompositeFieldContainer[_types_pb2.IdentifierWarning]
    remaining_opt_outs: _containers.RepeatedCompositeFieldContainer[RemainingOptOut]
    def __init__(self, event_id: _Optional[str] = ..., revision: _Optional[int] = ..., changed: bool = ..., received_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., request_id: _Optional[str] = ..., receipt: _Optional[_Union[_journal_pb2.Receipt, _Mapping]] = ..., receipt_missing: _Optional[str] = ..., confirmation_path: _Optional[str] = ..., committed: bool = ..., effective: bool = ..., joined_accounts: bool = ..., warnings: _Optional[_Iterable[_Union[_types_pb2.IdentifierWarning, _Mapping]]] = ..., remaining_opt_outs: _Optional[_Iterable[_Union[RemainingOptOut, _Mapping]]] = ...) -> None: ...

class SetPreferencesRequest(_message.Message):
    __slots__ = ("request_id", "namespace", "identifiers", "opt_out", "opt_in", "signal", "schema_version", "min_revision", "evidence", "service", "if_last_revision", "receipt", "expressed_at", "region", "valid_for_days", "consent_text", "confirm", "list", "return_at_commit", "channel", "reference")
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    IDENTIFIERS_FIELD_NUMBER: _ClassVar[int]
    OPT_OUT_FIELD_NUMBER: _ClassVar[int]
    OPT_IN_FIELD_NUMBER: _ClassVar[int]
    SIGNAL_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    MIN_REVISION_FIELD_NUMBER: _ClassVar[int]
    EVIDENCE_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    IF_LAST_REVISION_FIELD_NUMBER: _ClassVar[int]
    RECEIPT_FIELD_NUMBER: _ClassVar[int]
    EXPRESSED_AT_FIELD_NUMBER: _ClassVar[int]
    REGION_FIELD_NUMBER: _ClassVar[int]
    VALID_FOR_DAYS_FIELD_NUMBER: _ClassVar[int]
    CONSENT_TEXT_FIELD_NUMBER: _ClassVar[int]
    CONFIRM_FIELD_NUMBER: _ClassVar[int]
    LIST_FIELD_NUMBER: _ClassVar[int]
    RETURN_AT_COMMIT_FIELD_NUMBER: _ClassVar[int]
    CHANNEL_FIELD_NUMBER: _ClassVar[int]
    REFERENCE_FIELD_NUMBER: _ClassVar[int]
    request_id: str
    namespace: str
    identifiers: _containers.RepeatedCompositeFieldContainer[_types_pb2.Identifier]
    opt_out: _containers.RepeatedScalarFieldContainer[str]
    opt_in: _containers.RepeatedScalarFieldContainer[str]
    signal: _types_pb2.Signal
    schema_version: int
    min_revision: int
    evidence: Evidence
    service: str
    if_last_revision: int
    receipt: bool
    expressed_at: _timestamp_pb2.Timestamp
    region: str
    valid_for_days: int
    consent_text: str
    confirm: bool
    list: str
    return_at_commit: bool
    channel: _types_pb2.Channel
    reference: str
    def __init__(self, request_id: _Optional[str] = ..., namespace: _Optional[str] = ..., identifiers: _Optional[_Iterable[_Union[_types_pb2.Identifier, _Mapping]]] = ..., opt_out: _Optional[_Iterable[str]] = ..., opt_in: _Optional[_Iterable[str]] = ..., signal: _Optional[_Union[_types_pb2.Signal, str]] = ..., schema_version: _Optional[int] = ..., min_revision: _Optional[int] = ..., evidence: _Optional[_Union[Evidence, _Mapping]] = ..., service: _Optional[str] = ..., if_last_revision: _Optional[int] = ..., receipt: bool = ..., expressed_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., region: _Optional[str] = ..., valid_for_days: _Optional[int] = ..., consent_text: _Optional[str] = ..., confirm: bool = ..., list: _Optional[str] = ..., return_at_commit: bool = ..., channel: _Optional[_Union[_types_pb2.Channel, str]] = ..., reference: _Optional[str] = ...) -> None: ...

class SetPreferencesResponse(_message.Message):
    __slots__ = ("event_id", "revision", "changed", "received_at", "request_id", "receipt", "receipt_missing", "confirmation_path", "committed", "effective", "joined_accounts", "warnings", "remaining_opt_outs", "outranked_purposes")
    EVENT_ID_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    RECEIVED_AT_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    RECEIPT_FIELD_NUMBER: _ClassVar[int]
    RECEIPT_MISSING_FIELD_NUMBER: _ClassVar[int]
    CONFIRMATION_PATH_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_FIELD_NUMBER: _ClassVar[int]
    EFFECTIVE_FIELD_NUMBER: _ClassVar[int]
    JOINED_ACCOUNTS_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    REMAINING_OPT_OUTS_FIELD_NUMBER: _ClassVar[int]
    OUTRANKED_PURPOSES_FIELD_NUMBER: _ClassVar[int]
    event_id: str
    revision: int
    changed: bool
    received_at: _timestamp_pb2.Timestamp
    request_id: str
    receipt: _journal_pb2.Receipt
    receipt_missing: str
    confirmation_path: str
    committed: bool
    effective: bool
    joined_accounts: bool
    warnings: _containers.RepeatedCompositeFieldContainer[_types_pb2.IdentifierWarning]
    remaining_opt_outs: _containers.RepeatedCompositeFieldContainer[RemainingOptOut]
    outranked_purposes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, event_id: _Optional[str] = ..., revision: _Optional[int] = ..., changed: bool = ..., received_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., request_id: _Optional[str] = ..., receipt: _Optional[_Union[_journal_pb2.Receipt, _Mapping]] = ..., receipt_missing: _Optional[str] = ..., confirmation_path: _Optional[str] = ..., committed: bool = ..., effective: bool = ..., joined_accounts: bool = ..., warnings: _Optional[_Iterable[_Union[_types_pb2.IdentifierWarning, _Mapping]]] = ..., remaining_opt_outs: _Optional[_Iterable[_Union[RemainingOptOut, _Mapping]]] = ..., outranked_purposes: _Optional[_Iterable[str]] = ...) -> None: ...

class LinkIdentifiersRequest(_message.Message):
    __slots__ = ("request_id", "namespace", "identifiers", "region")
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    IDENTIFIERS_FIELD_NUMBER: _ClassVar[int]
    REGION_FIELD_NUMBER: _ClassVar[int]
    request_id: str
    namespace: str
    identifiers: _containers.RepeatedCompositeFieldContainer[_types_pb2.Identifier]
    region: str
    def __init__(self, request_id: _Optional[str] = ..., namespace: _Optional[str] = ..., identifiers: _Optional[_Iterable[_Union[_types_pb2.Identifier, _Mapping]]] = ..., region: _Optional[str] = ...) -> None: ...

class BatchWriteRequest(_message.Message):
    __slots__ = ("namespace", "items")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    items: _containers.RepeatedCompositeFieldContainer[BatchWriteItem]
    def __init__(self, namespace: _Optional[str] = ..., items: _Optional[_Iterable[_Union[BatchWriteItem, _Mapping]]] = ...) -> None: ...

class BatchWriteItem(_message.Message):
    __slots__ = ("request_id", "change", "link")
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    CHANGE_FIELD_NUMBER: _ClassVar[int]
    LINK_FIELD_NUMBER: _ClassVar[int]
    request_id: str
    change: SetPreferencesRequest
    link: LinkIdentifiersRequest
    def __init__(self, request_id: _Optional[str] = ..., change: _Optional[_Union[SetPreferencesRequest, _Mapping]] = ..., link: _Optional[_Union[LinkIdentifiersRequest, _Mapping]] = ...) -> None: ...

class BatchWriteResponse(_message.Message):
    __slots__ = ("results",)
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[BatchWriteResult]
    def __init__(self, results: _Optional[_Iterable[_Union[BatchWriteResult, _Mapping]]] = ...) -> None: ...

class BatchWriteResult(_message.Message):
    __slots__ = ("change", "link", "error")
    CHANGE_FIELD_NUMBER: _ClassVar[int]
    LINK_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    change: SetPreferencesResponse
    link: LinkIdentifiersResponse
    error: BatchWriteError
    def __init__(self, change: _Optional[_Union[SetPreferencesResponse, _Mapping]] = ..., link: _Optional[_Union[LinkIdentifiersResponse, _Mapping]] = ..., error: _Optional[_Union[BatchWriteError, _Mapping]] = ...) -> None: ...

class BatchWriteError(_message.Message):
    __slots__ = ("code", "reason", "message", "outcome", "opted_out", "recorded_identifiers", "event_id", "revision", "retry_after_ms")
    CODE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    OPTED_OUT_FIELD_NUMBER: _ClassVar[int]
    RECORDED_IDENTIFIERS_FIELD_NUMBER: _ClassVar[int]
    EVENT_ID_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    RETRY_AFTER_MS_FIELD_NUMBER: _ClassVar[int]
    code: int
    reason: str
    message: str
    outcome: str
    opted_out: _containers.RepeatedScalarFieldContainer[str]
    recorded_identifiers: _containers.RepeatedScalarFieldContainer[int]
    event_id: str
    revision: int
    retry_after_ms: int
    def __init__(self, code: _Optional[int] = ..., reason: _Optional[str] = ..., message: _Optional[str] = ..., outcome: _Optional[str] = ..., opted_out: _Optional[_Iterable[str]] = ..., recorded_identifiers: _Optional[_Iterable[int]] = ..., event_id: _Optional[str] = ..., revision: _Optional[int] = ..., retry_after_ms: _Optional[int] = ...) -> None: ...

class LinkIdentifiersResponse(_message.Message):
    __slots__ = ("event_id", "revision", "changed", "request_id", "joined_accounts", "warnings", "remaining_opt_outs", "missing_consents")
    EVENT_ID_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    JOINED_ACCOUNTS_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    REMAINING_OPT_OUTS_FIELD_NUMBER: _ClassVar[int]
    MISSING_CONSENTS_FIELD_NUMBER: _ClassVar[int]
    event_id: str
    revision: int
    changed: bool
    request_id: str
    joined_accounts: bool
    warnings: _containers.RepeatedCompositeFieldContainer[_types_pb2.IdentifierWarning]
    remaining_opt_outs: _containers.RepeatedCompositeFieldContainer[RemainingOptOut]
    missing_consents: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, event_id: _Optional[str] = ..., revision: _Optional[int] = ..., changed: bool = ..., request_id: _Optional[str] = ..., joined_accounts: bool = ..., warnings: _Optional[_Iterable[_Union[_types_pb2.IdentifierWarning, _Mapping]]] = ..., remaining_opt_outs: _Optional[_Iterable[_Union[RemainingOptOut, _Mapping]]] = ..., missing_consents: _Optional[_Iterable[str]] = ...) -> None: ...

class RemainingOptOut(_message.Message):
    __slots__ = ("purpose", "named", "outranked")
    PURPOSE_FIELD_NUMBER: _ClassVar[int]
    NAMED_FIELD_NUMBER: _ClassVar[int]
    OUTRANKED_FIELD_NUMBER: _ClassVar[int]
    purpose: str
    named: bool
    outranked: bool
    def __init__(self, purpose: _Optional[str] = ..., named: bool = ..., outranked: bool = ...) -> None: ...

class ReportSignalRequest(_message.Message):
    __slots__ = ("request_id", "namespace", "identifiers", "signal", "schema_version", "service")
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    IDENTIFIERS_FIELD_NUMBER: _ClassVar[int]
    SIGNAL_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    request_id: str
    namespace: str
    identifiers: _containers.RepeatedCompositeFieldContainer[_types_pb2.Identifier]
    signal: _types_pb2.Signal
    schema_version: int
    service: str
    def __init__(self, request_id: _Optional[str] = ..., namespace: _Optional[str] = ..., identifiers: _Optional[_Iterable[_Union[_types_pb2.Identifier, _Mapping]]] = ..., signal: _Optional[_Union[_types_pb2.Signal, str]] = ..., schema_version: _Optional[int] = ..., service: _Optional[str] = ...) -> None: ...

class ReportSignalResponse(_message.Message):
    __slots__ = ("event_id", "revision", "changed", "received_at", "request_id", "purposes", "joined_accounts", "warnings")
    EVENT_ID_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    RECEIVED_AT_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    PURPOSES_FIELD_NUMBER: _ClassVar[int]
    JOINED_ACCOUNTS_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    event_id: str
    revision: int
    changed: bool
    received_at: _timestamp_pb2.Timestamp
    request_id: str
    purposes: _containers.RepeatedScalarFieldContainer[str]
    joined_accounts: bool
    warnings: _containers.RepeatedCompositeFieldContainer[_types_pb2.IdentifierWarning]
    def __init__(self, event_id: _Optional[str] = ..., revision: _Optional[int] = ..., changed: bool = ..., received_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., request_id: _Optional[str] = ..., purposes: _Optional[_Iterable[str]] = ..., joined_accounts: bool = ..., warnings: _Optional[_Iterable[_Union[_types_pb2.IdentifierWarning, _Mapping]]] = ...) -> None: ...

class EraseEvidenceRequest(_message.Message):
    __slots__ = ("request_id", "namespace", "identifiers")
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    IDENTIFIERS_FIELD_NUMBER: _ClassVar[int]
    request_id: str
    namespace: str
    identifiers: _containers.RepeatedCompositeFieldContainer[_types_pb2.Identifier]
    def __init__(self, request_id: _Optional[str] = ..., namespace: _Optional[str] = ..., identifiers: _Optional[_Iterable[_Union[_types_pb2.Identifier, _Mapping]]] = ...) -> None: ...

class EraseEvidenceResponse(_message.Message):
    __slots__ = ("event_id", "revision", "erased", "remaining", "request_id")
    EVENT_ID_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    ERASED_FIELD_NUMBER: _ClassVar[int]
    REMAINING_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    event_id: str
    revision: int
    erased: int
    remaining: int
    request_id: str
    def __init__(self, event_id: _Optional[str] = ..., revision: _Optional[int] = ..., erased: _Optional[int] = ..., remaining: _Optional[int] = ..., request_id: _Optional[str] = ...) -> None: ...

class ReadEvidenceRequest(_message.Message):
    __slots__ = ("request_id", "namespace", "identifiers", "revision", "reason")
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    IDENTIFIERS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    request_id: str
    namespace: str
    identifiers: _containers.RepeatedCompositeFieldContainer[_types_pb2.Identifier]
    revision: int
    reason: str
    def __init__(self, request_id: _Optional[str] = ..., namespace: _Optional[str] = ..., identifiers: _Optional[_Iterable[_Union[_types_pb2.Identifier, _Mapping]]] = ..., revision: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class ReadEvidenceResponse(_message.Message):
    __slots__ = ("evidence", "event_id", "request_id")
    EVIDENCE_FIELD_NUMBER: _ClassVar[int]
    EVENT_ID_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    evidence: Evidence
    event_id: str
    request_id: str
    def __init__(self, evidence: _Optional[_Union[Evidence, _Mapping]] = ..., event_id: _Optional[str] = ..., request_id: _Optional[str] = ...) -> None: ...

class ImportOptOutsRequest(_message.Message):
    __slots__ = ("header", "rows")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    header: ImportHeader
    rows: ImportRows
    def __init__(self, header: _Optional[_Union[ImportHeader, _Mapping]] = ..., rows: _Optional[_Union[ImportRows, _Mapping]] = ...) -> None: ...

class ImportEntriesRequest(_message.Message):
    __slots__ = ("header", "first_row", "entries", "return_at_commit", "complete")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    FIRST_ROW_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    RETURN_AT_COMMIT_FIELD_NUMBER: _ClassVar[int]
    COMPLETE_FIELD_NUMBER: _ClassVar[int]
    header: ImportHeader
    first_row: int
    entries: _containers.RepeatedCompositeFieldContainer[ImportEntry]
    return_at_commit: bool
    complete: CompleteImport
    def __init__(self, header: _Optional[_Union[ImportHeader, _Mapping]] = ..., first_row: _Optional[int] = ..., entries: _Optional[_Iterable[_Union[ImportEntry, _Mapping]]] = ..., return_at_commit: bool = ..., complete: _Optional[_Union[CompleteImport, _Mapping]] = ...) -> None: ...

class CompleteImport(_message.Message):
    __slots__ = ("baseline_purposes", "covers_earlier_purposes", "allow_shrink")
    BASELINE_PURPOSES_FIELD_NUMBER: _ClassVar[int]
    COVERS_EARLIER_PURPOSES_FIELD_NUMBER: _ClassVar[int]
    ALLOW_SHRINK_FIELD_NUMBER: _ClassVar[int]
    baseline_purposes: _containers.RepeatedScalarFieldContainer[str]
    covers_earlier_purposes: bool
    allow_shrink: bool
    def __init__(self, baseline_purposes: _Optional[_Iterable[str]] = ..., covers_earlier_purposes: bool = ..., allow_shrink: bool = ...) -> None: ...

class ImportEntriesResponse(_message.Message):
    __slots__ = ("report", "is_first_baseline")
    REPORT_FIELD_NUMBER: _ClassVar[int]
    IS_FIRST_BASELINE_FIELD_NUMBER: _ClassVar[int]
    report: ImportOptOutsResponse
    is_first_baseline: bool
    def __init__(self, report: _Optional[_Union[ImportOptOutsResponse, _Mapping]] = ..., is_first_baseline: bool = ...) -> None: ...

class ImportEntry(_message.Message):
    __slots__ = ("opt_out", "bounce")
    OPT_OUT_FIELD_NUMBER: _ClassVar[int]
    BOUNCE_FIELD_NUMBER: _ClassVar[int]
    opt_out: ImportRow
    bounce: ImportRow
    def __init__(self, opt_out: _Optional[_Union[ImportRow, _Mapping]] = ..., bounce: _Optional[_Union[ImportRow, _Mapping]] = ...) -> None: ...

class ImportHeader(_message.Message):
    __slots__ = ("import_id", "namespace", "schema_version", "list", "column_types")
    IMPORT_ID_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    LIST_FIELD_NUMBER: _ClassVar[int]
    COLUMN_TYPES_FIELD_NUMBER: _ClassVar[int]
    import_id: str
    namespace: str
    schema_version: int
    list: str
    column_types: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, import_id: _Optional[str] = ..., namespace: _Optional[str] = ..., schema_version: _Optional[int] = ..., list: _Optional[str] = ..., column_types: _Optional[_Iterable[str]] = ...) -> None: ...

class ImportRows(_message.Message):
    __slots__ = ("first_row", "rows")
    FIRST_ROW_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    first_row: int
    rows: _containers.RepeatedCompositeFieldContainer[ImportRow]
    def __init__(self, first_row: _Optional[int] = ..., rows: _Optional[_Iterable[_Union[ImportRow, _Mapping]]] = ...) -> None: ...

class ImportRow(_message.Message):
    __slots__ = ("identifiers", "purposes", "expressed_at")
    IDENTIFIERS_FIELD_NUMBER: _ClassVar[int]
    PURPOSES_FIELD_NUMBER: _ClassVar[int]
    EXPRESSED_AT_FIELD_NUMBER: _ClassVar[int]
    identifiers: _containers.RepeatedCompositeFieldContainer[_types_pb2.Identifier]
    purposes: _containers.RepeatedScalarFieldContainer[str]
    expressed_at: _timestamp_pb2.Timestamp
    def __init__(self, identifiers: _Optional[_Iterable[_Union[_types_pb2.Identifier, _Mapping]]] = ..., purposes: _Optional[_Iterable[str]] = ..., expressed_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ...) -> None: ...

class ImportOptOutsResponse(_message.Message):
    __slots__ = ("rows", "changed", "unchanged", "skipped", "refused", "refusals", "revision", "next_row", "gates_pending", "results", "kept_consent", "revoked_consent", "joined_accounts", "warnings")
    ROWS_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    UNCHANGED_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_FIELD_NUMBER: _ClassVar[int]
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    REFUSALS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    NEXT_ROW_FIELD_NUMBER: _ClassVar[int]
    GATES_PENDING_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    KEPT_CONSENT_FIELD_NUMBER: _ClassVar[int]
    REVOKED_CONSENT_FIELD_NUMBER: _ClassVar[int]
    JOINED_ACCOUNTS_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    rows: int
    changed: int
    unchanged: int
    skipped: int
    refused: int
    refusals: _containers.RepeatedCompositeFieldContainer[ImportRefusal]
    revision: int
    next_row: int
    gates_pending: bool
    results: _containers.RepeatedCompositeFieldContainer[ImportRowResult]
    kept_consent: int
    revoked_consent: int
    joined_accounts: int
    warnings: _containers.RepeatedCompositeFieldContainer[_types_pb2.IdentifierWarning]
    def __init__(self, rows: _Optional[int] = ..., changed: _Optional[int] = ..., unchanged: _Optional[int] = ..., skipped: _Optional[int] = ..., refused: _Optional[int] = ..., refusals: _Optional[_Iterable[_Union[ImportRefusal, _Mapping]]] = ..., revision: _Optional[int] = ..., next_row: _Optional[int] = ..., gates_pending: bool = ..., results: _Optional[_Iterable[_Union[ImportRowResult, _Mapping]]] = ..., kept_consent: _Optional[int] = ..., revoked_consent: _Optional[int] = ..., joined_accounts: _Optional[int] = ..., warnings: _Optional[_Iterable[_Union[_types_pb2.IdentifierWarning, _Mapping]]] = ...) -> None: ...

class ImportRowResult(_message.Message):
    __slots__ = ("row", "changed", "kept_consent", "revoked_consent", "joined_accounts")
    ROW_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    KEPT_CONSENT_FIELD_NUMBER: _ClassVar[int]
    REVOKED_CONSENT_FIELD_NUMBER: _ClassVar[int]
    JOINED_ACCOUNTS_FIELD_NUMBER: _ClassVar[int]
    row: int
    changed: bool
    kept_consent: bool
    revoked_consent: bool
    joined_accounts: bool
    def __init__(self, row: _Optional[int] = ..., changed: bool = ..., kept_consent: bool = ..., revoked_consent: bool = ..., joined_accounts: bool = ...) -> None: ...

class ImportRefusal(_message.Message):
    __slots__ = ("row", "reason", "message")
    ROW_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    row: int
    reason: str
    message: str
    def __init__(self, row: _Optional[int] = ..., reason: _Optional[str] = ..., message: _Optional[str] = ...) -> None: ...

class GetImportRequest(_message.Message):
    __slots__ = ("import_id", "namespace")
    IMPORT_ID_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    import_id: str
    namespace: str
    def __init__(self, import_id: _Optional[str] = ..., namespace: _Optional[str] = ...) -> None: ...

class GetImportResponse(_message.Message):
    __slots__ = ("next_row", "accepts_bounces")
    NEXT_ROW_FIELD_NUMBER: _ClassVar[int]
    ACCEPTS_BOUNCES_FIELD_NUMBER: _ClassVar[int]
    next_row: int
    accepts_bounces: bool
    def __init__(self, next_row: _Optional[int] = ..., accepts_bounces: bool = ...) -> None: ...

class ListImportsRequest(_message.Message):
    __slots__ = ("namespace",)
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    def __init__(self, namespace: _Optional[str] = ...) -> None: ...

class ListImportsResponse(_message.Message):
    __slots__ = ("imports",)
    IMPORTS_FIELD_NUMBER: _ClassVar[int]
    imports: _containers.RepeatedCompositeFieldContainer[ListedImport]
    def __init__(self, imports: _Optional[_Iterable[_Union[ListedImport, _Mapping]]] = ...) -> None: ...

class ListedImport(_message.Message):
    __slots__ = ("import_id", "list", "principal", "began_at", "rows", "undone")
    IMPORT_ID_FIELD_NUMBER: _ClassVar[int]
    LIST_FIELD_NUMBER: _ClassVar[int]
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    BEGAN_AT_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    UNDONE_FIELD_NUMBER: _ClassVar[int]
    import_id: str
    list: str
    principal: str
    began_at: _timestamp_pb2.Timestamp
    rows: int
    undone: bool
    def __init__(self, import_id: _Optional[str] = ..., list: _Optional[str] = ..., principal: _Optional[str] = ..., began_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., rows: _Optional[int] = ..., undone: bool = ...) -> None: ...

class GetPreferencesRequest(_message.Message):
    __slots__ = ("namespace", "identifiers", "schema_version", "min_revision", "service", "linked", "region")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    IDENTIFIERS_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    MIN_REVISION_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    LINKED_FIELD_NUMBER: _ClassVar[int]
    REGION_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    identifiers: _containers.RepeatedCompositeFieldContainer[_types_pb2.Identifier]
    schema_version: int
    min_revision: int
    service: str
    linked: bool
    region: str
    def __init__(self, namespace: _Optional[str] = ..., identifiers: _Optional[_Iterable[_Union[_types_pb2.Identifier, _Mapping]]] = ..., schema_version: _Optional[int] = ..., min_revision: _Optional[int] = ..., service: _Optional[str] = ..., linked: bool = ..., region: _Optional[str] = ...) -> None: ...

class Preference(_message.Message):
    __slots__ = ("token", "type", "purpose", "change", "event_id", "revision", "received_at", "signalled", "valid_until", "unconfirmed", "list", "stated_at", "inherited", "bounce")
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    PURPOSE_FIELD_NUMBER: _ClassVar[int]
    CHANGE_FIELD_NUMBER: _ClassVar[int]
    EVENT_ID_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    RECEIVED_AT_FIELD_NUMBER: _ClassVar[int]
    SIGNALLED_FIELD_NUMBER: _ClassVar[int]
    VALID_UNTIL_FIELD_NUMBER: _ClassVar[int]
    UNCONFIRMED_FIELD_NUMBER: _ClassVar[int]
    LIST_FIELD_NUMBER: _ClassVar[int]
    STATED_AT_FIELD_NUMBER: _ClassVar[int]
    INHERITED_FIELD_NUMBER: _ClassVar[int]
    BOUNCE_FIELD_NUMBER: _ClassVar[int]
    token: str
    type: str
    purpose: str
    change: _types_pb2.Change
    event_id: str
    revision: int
    received_at: _timestamp_pb2.Timestamp
    signalled: bool
    valid_until: _timestamp_pb2.Timestamp
    unconfirmed: bool
    list: str
    stated_at: _timestamp_pb2.Timestamp
    inherited: bool
    bounce: bool
    def __init__(self, token: _Optional[str] = ..., type: _Optional[str] = ..., purpose: _Optional[str] = ..., change: _Optional[_Union[_types_pb2.Change, str]] = ..., event_id: _Optional[str] = ..., revision: _Optional[int] = ..., received_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., signalled: bool = ..., valid_until: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., unconfirmed: bool = ..., list: _Optional[str] = ..., stated_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., inherited: bool = ..., bounce: bool = ...) -> None: ...

class GetPreferencesResponse(_message.Message):
    __slots__ = ("preferences", "decisions", "revision", "last_revision", "linked", "warnings", "regions")
    PREFERENCES_FIELD_NUMBER: _ClassVar[int]
    DECISIONS_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    LAST_REVISION_FIELD_NUMBER: _ClassVar[int]
    LINKED_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    REGIONS_FIELD_NUMBER: _ClassVar[int]
    preferences: _containers.RepeatedCompositeFieldContainer[Preference]
    decisions: _containers.RepeatedCompositeFieldContainer[_types_pb2.PurposeDecision]
    revision: int
    last_revision: int
    linked: _containers.RepeatedCompositeFieldContainer[_types_pb2.LinkedIdentifiers]
    warnings: _containers.RepeatedCompositeFieldContainer[_types_pb2.IdentifierWarning]
    regions: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, preferences: _Optional[_Iterable[_Union[Preference, _Mapping]]] = ..., decisions: _Optional[_Iterable[_Union[_types_pb2.PurposeDecision, _Mapping]]] = ..., revision: _Optional[int] = ..., last_revision: _Optional[int] = ..., linked: _Optional[_Iterable[_Union[_types_pb2.LinkedIdentifiers, _Mapping]]] = ..., warnings: _Optional[_Iterable[_Union[_types_pb2.IdentifierWarning, _Mapping]]] = ..., regions: _Optional[_Iterable[str]] = ...) -> None: ...

class ListEventsRequest(_message.Message):
    __slots__ = ("namespace", "identifiers", "page_size", "before_revision", "min_revision", "schema_version", "service", "linked")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    IDENTIFIERS_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    BEFORE_REVISION_FIELD_NUMBER: _ClassVar[int]
    MIN_REVISION_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    SERVICE_FIELD_NUMBER: _ClassVar[int]
    LINKED_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    identifiers: _containers.RepeatedCompositeFieldContainer[_types_pb2.Identifier]
    page_size: int
    before_revision: int
    min_revision: int
    schema_version: int
    service: str
    linked: bool
    def __init__(self, namespace: _Optional[str] = ..., identifiers: _Optional[_Iterable[_Union[_types_pb2.Identifier, _Mapping]]] = ..., page_size: _Optional[int] = ..., before_revision: _Optional[int] = ..., min_revision: _Optional[int] = ..., schema_version: _Optional[int] = ..., service: _Optional[str] = ..., linked: bool = ...) -> None: ...

class ListEventsResponse(_message.Message):
    __slots__ = ("events", "next_before_revision", "revision", "linked", "warnings")
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    NEXT_BEFORE_REVISION_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    LINKED_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    events: _containers.RepeatedCompositeFieldContainer[_types_pb2.Event]
    next_before_revision: int
    revision: int
    linked: _containers.RepeatedCompositeFieldContainer[_types_pb2.LinkedIdentifiers]
    warnings: _containers.RepeatedCompositeFieldContainer[_types_pb2.IdentifierWarning]
    def __init__(self, events: _Optional[_Iterable[_Union[_types_pb2.Event, _Mapping]]] = ..., next_before_revision: _Optional[int] = ..., revision: _Optional[int] = ..., linked: _Optional[_Iterable[_Union[_types_pb2.LinkedIdentifiers, _Mapping]]] = ..., warnings: _Optional[_Iterable[_Union[_types_pb2.IdentifierWarning, _Mapping]]] = ...) -> None: ...

class GetTokensRequest(_message.Message):
    __slots__ = ("namespace", "identifiers")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    IDENTIFIERS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    identifiers: _containers.RepeatedCompositeFieldContainer[_types_pb2.Identifier]
    def __init__(self, namespace: _Optional[str] = ..., identifiers: _Optional[_Iterable[_Union[_types_pb2.Identifier, _Mapping]]] = ...) -> None: ...

class GetTokensResponse(_message.Message):
    __slots__ = ("tokens",)
    TOKENS_FIELD_NUMBER: _ClassVar[int]
    tokens: _containers.RepeatedCompositeFieldContainer[_types_pb2.Identifier]
    def __init__(self, tokens: _Optional[_Iterable[_Union[_types_pb2.Identifier, _Mapping]]] = ...) -> None: ...

class CreateLinkRequest(_message.Message):
    __slots__ = ("namespace", "identifiers", "purposes")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    IDENTIFIERS_FIELD_NUMBER: _ClassVar[int]
    PURPOSES_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    identifiers: _containers.RepeatedCompositeFieldContainer[_types_pb2.Identifier]
    purposes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, namespace: _Optional[str] = ..., identifiers: _Optional[_Iterable[_Union[_types_pb2.Identifier, _Mapping]]] = ..., purposes: _Optional[_Iterable[str]] = ...) -> None: ...

class CreateLinkResponse(_message.Message):
    __slots__ = ("path", "warnings")
    PATH_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    path: str
    warnings: _containers.RepeatedCompositeFieldContainer[_types_pb2.IdentifierWarning]
    def __init__(self, path: _Optional[str] = ..., warnings: _Optional[_Iterable[_Union[_types_pb2.IdentifierWarning, _Mapping]]] = ...) -> None: ...

class CreatePageLinkRequest(_message.Message):
    __slots__ = ("namespace", "identifiers", "minutes", "for_site", "region")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    IDENTIFIERS_FIELD_NUMBER: _ClassVar[int]
    MINUTES_FIELD_NUMBER: _ClassVar[int]
    FOR_SITE_FIELD_NUMBER: _ClassVar[int]
    REGION_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    identifiers: _containers.RepeatedCompositeFieldContainer[_types_pb2.Identifier]
    minutes: int
    for_site: bool
    region: str
    def __init__(self, namespace: _Optional[str] = ..., identifiers: _Optional[_Iterable[_Union[_types_pb2.Identifier, _Mapping]]] = ..., minutes: _Optional[int] = ..., for_site: bool = ..., region: _Optional[str] = ...) -> None: ...

class CreatePageLinkResponse(_message.Message):
    __slots__ = ("path", "expires_at", "warnings")
    PATH_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    path: str
    expires_at: _timestamp_pb2.Timestamp
    warnings: _containers.RepeatedCompositeFieldContainer[_types_pb2.IdentifierWarning]
    def __init__(self, path: _Optional[str] = ..., expires_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., warnings: _Optional[_Iterable[_Union[_types_pb2.IdentifierWarning, _Mapping]]] = ...) -> None: ...

class ErasePersonRequest(_message.Message):
    __slots__ = ("request_id", "namespace", "identifiers", "linked", "related_namespaces", "preview", "scope", "several_accounts", "whole_person")
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    IDENTIFIERS_FIELD_NUMBER: _ClassVar[int]
    LINKED_FIELD_NUMBER: _ClassVar[int]
    RELATED_NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    PREVIEW_FIELD_NUMBER: _ClassVar[int]
    SCOPE_FIELD_NUMBER: _ClassVar[int]
    SEVERAL_ACCOUNTS_FIELD_NUMBER: _ClassVar[int]
    WHOLE_PERSON_FIELD_NUMBER: _ClassVar[int]
    request_id: str
    namespace: str
    identifiers: _containers.RepeatedCompositeFieldContainer[_types_pb2.Identifier]
    linked: bool
    related_namespaces: bool
    preview: bool
    scope: str
    several_accounts: bool
    whole_person: bool
    def __init__(self, request_id: _Optional[str] = ..., namespace: _Optional[str] = ..., identifiers: _Optional[_Iterable[_Union[_types_pb2.Identifier, _Mapping]]] = ..., linked: bool = ..., related_namespaces: bool = ..., preview: bool = ..., scope: _Optional[str] = ..., several_accounts: bool = ..., whole_person: bool = ...) -> None: ...

class ErasePersonResponse(_message.Message):
    __slots__ = ("namespaces", "identifier_types", "other_identifiers", "other_namespaces", "events", "scope", "removed_by", "event_id", "revision", "confirmation", "request_id", "incomplete_namespaces", "needs_several_accounts", "opted_out_devices", "whole_person", "unchanged_groups")
    NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    IDENTIFIER_TYPES_FIELD_NUMBER: _ClassVar[int]
    OTHER_IDENTIFIERS_FIELD_NUMBER: _ClassVar[int]
    OTHER_NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    SCOPE_FIELD_NUMBER: _ClassVar[int]
    REMOVED_BY_FIELD_NUMBER: _ClassVar[int]
    EVENT_ID_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CONFIRMATION_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    INCOMPLETE_NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    NEEDS_SEVERAL_ACCOUNTS_FIELD_NUMBER: _ClassVar[int]
    OPTED_OUT_DEVICES_FIELD_NUMBER: _ClassVar[int]
    WHOLE_PERSON_FIELD_NUMBER: _ClassVar[int]
    UNCHANGED_GROUPS_FIELD_NUMBER: _ClassVar[int]
    namespaces: _containers.RepeatedScalarFieldContainer[str]
    identifier_types: _containers.RepeatedScalarFieldContainer[str]
    other_identifiers: int
    other_namespaces: int
    events: _types_pb2.ErasedEventCounts
    scope: str
    removed_by: _timestamp_pb2.Timestamp
    event_id: str
    revision: int
    confirmation: str
    request_id: str
    incomplete_namespaces: _containers.RepeatedScalarFieldContainer[str]
    needs_several_accounts: bool
    opted_out_devices: int
    whole_person: bool
    unchanged_groups: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, namespaces: _Optional[_Iterable[str]] = ..., identifier_types: _Optional[_Iterable[str]] = ..., other_identifiers: _Optional[int] = ..., other_namespaces: _Optional[int] = ..., events: _Optional[_Union[_types_pb2.ErasedEventCounts, _Mapping]] = ..., scope: _Optional[str] = ..., removed_by: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., event_id: _Optional[str] = ..., revision: _Optional[int] = ..., confirmation: _Optional[str] = ..., request_id: _Optional[str] = ..., incomplete_namespaces: _Optional[_Iterable[str]] = ..., needs_several_accounts: bool = ..., opted_out_devices: _Optional[int] = ..., whole_person: bool = ..., unchanged_groups: _Optional[_Iterable[str]] = ...) -> None: ...
