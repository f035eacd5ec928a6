//! Validation errors detected in the API layer, such as malformed messages, page sizes and stream
//! framing.

use refrain_stamp::StampError;

use super::table::failures;
use crate::limits;

failures! {
    /// The reason a request was rejected as invalid. The request had no effect.
    #[derive(Copy)]
    pub enum Input {
        BatchEmpty "BATCH_EMPTY"
            ("the batch is empty; send 1 to {} items", limits::MAX_BATCH_ITEMS);
        BatchTooLarge "BATCH_TOO_LARGE"
            ("the batch has too many items; send 1 to {} items", limits::MAX_BATCH_ITEMS);
        BatchSizeInvalid "BATCH_SIZE_INVALID"
            ("a batch must have 1 to {} writes", limits::MAX_BATCH_WRITES);
        BatchItemInvalid "BATCH_ITEM_INVALID"
            ("an item must have either `change` or `link`, and leave `request_id` and `namespace` \
              empty inside it");
        BatchDuplicate "BATCH_DUPLICATE"
            ("an opt-out is newer than this opt-in's request ID; if the opt-in reverses an earlier \
              item of the batch, send it again with a new request ID")
            InvalidArgument "if the opt-in reverses an earlier item, resend it with a new request ID";
        BatchHeaderInvalid "BATCH_HEADER_INVALID"
            ("`Idempotency-Key` and `If-Match` do not apply to a batch; give each item a \
              `request_id` instead");
        CorrelationIdInvalid "CORRELATION_ID_INVALID"
            ("`correlation_id` must be at most {} bytes", limits::MAX_CORRELATION_ID_BYTES);
        NamespaceRequired "NAMESPACE_REQUIRED"
            ("choose a namespace: `default` has at most opt-outs, and other namespaces have records");
        TokenKeyWithheld "TOKEN_KEY_WITHHELD"
            ("a node without principals exports its token key only to a local caller")
            FailedPrecondition "run the backup on the node's machine, or configure principals";
        CheckRequired "CHECK_REQUIRED" ("`check` is required");
        PageSizeInvalid "PAGE_SIZE_INVALID"
            (
                "the page size must be 1 to {} events, or 0 for the default of {}",
                limits::MAX_EVENTS_PER_PAGE,
                limits::DEFAULT_EVENTS_PER_PAGE
            );
        HeartbeatInvalid "HEARTBEAT_INVALID"
            ("the heartbeat interval must be {} to {} ms, or 0 for the default of {} ms",
             limits::MIN_WATCH_HEARTBEAT_MS, limits::MAX_WATCH_HEARTBEAT_MS,
             limits::DEFAULT_WATCH_HEARTBEAT_MS);
        ChannelInvalid "CHANNEL_INVALID"
            ("`channel` must be a known value and cannot be combined with `evidence` or `confirm`; \
              `reference` requires `channel` and must be at most {} bytes",
             limits::MAX_EVIDENCE_STATEMENT_BYTES);
        CompanyRequired "COMPANY_REQUIRED"
            ("a signed document needs the company's name; enter it, or set `company.name` in the \
              pages file");
        ConnectorInvalid "CONNECTOR_INVALID"
            ("the connector's name and kind must each have 1 to {} characters from a-z, A-Z, 0-9, \
              `.`, `_` and `-`, and the reasons in `skipped` must be distinct lowercase words",
              limits::MAX_SERVICE_BYTES);
        ConnectorNameTaken "CONNECTOR_NAME_TAKEN"
            ("another principal has reported a connector with this name; choose another name, or \
              run `refrain sync remove NAME` as that principal or with the `cluster` permission");
        TooManyConnectors "TOO_MANY_CONNECTORS"
            ("the limit of {} connectors per principal or {} per cluster has been reached; remove \
              one that is out of use",
             limits::MAX_CONNECTORS_PER_PRINCIPAL, limits::MAX_CONNECTORS);
        DestinationInvalid "DESTINATION_INVALID"
            ("`destination` must have 1 to {} characters from a-z, A-Z, 0-9, `.`, `_`, `-`, `/` \
              and `:`", refrain_formats::backup_label::MAX_BYTES);
        TooManyFilters "TOO_MANY_FILTERS"
            ("too many filters; specify at most {0} namespaces, {0} purposes and {0} subject \
                 tokens", limits::MAX_WATCH_FILTERS);
        SnapshotFromRevision "SNAPSHOT_FROM_REVISION"
            ("`from_revision` must be 0 when requesting a snapshot");
        ImportHeaderRequired "IMPORT_HEADER_REQUIRED"
            ("the first message of an import must be its header");
        ImportHeaderRepeated "IMPORT_HEADER_REPEATED" ("the import has more than one header; send \
            the header once, followed by rows");
        ImportPartRequired "IMPORT_PART_REQUIRED" ("the import stream contains an empty message; \
            each message must contain the header or `rows`");
        ImportShrunk "IMPORT_SHRUNK"
            ("the export has lost more than a fifth of the rows in the list's baseline, so it may \
              be truncated and is not the new baseline");
        IdempotencyKeyInvalid "IDEMPOTENCY_KEY_INVALID"
            ("the `Idempotency-Key` header is empty; send a unique value such as a UUID, or omit \
                 the header");
        IfMatchInvalid "IF_MATCH_INVALID"
            ("invalid `If-Match` header; send the subject's last revision in double quotes, \
                as in the `ETag` header");
        LastEventIdInvalid "LAST_EVENT_ID_INVALID"
            ("the `Last-Event-ID` header must be an event ID from this feed");
        GpcRequired "GPC_REQUIRED"
            ("the `Sec-GPC` header must be `1`; forward the header sent by the visitor's browser");
        PurposeRequired "PURPOSE_REQUIRED" ("`purpose` is required");
        DefaultRequired "DEFAULT_REQUIRED"
            ("`default_deny` is required for a top-level purpose, and below feature level 20; set it \
              to true to deny checks for people with no recorded preference, or to false to allow \
              them");
        ChangeRequired "CHANGE_REQUIRED" ("`change` is required");
        FloorRequired "FLOOR_REQUIRED" ("`floor` is required");
        FloorOfItsOwn "SCHEMA_FLOOR_ELSEWHERE" ("`schema_floor` must be 0 in this request; use \
            `SetSchemaFloor` to change the minimum schema version");
        ScopeRequired "SCOPE_REQUIRED" ("`scope` is required; specify the namespace, purposes and \
             services that the override covers");
        ExpiryRequired "EXPIRY_REQUIRED"
            ("`expires_at` is required; specify when the override expires");
        SettingsRequired "SETTINGS_REQUIRED" ("`settings` is required");
        TimeInvalid "TIME_INVALID" ("the timestamp is missing or invalid; specify a time between \
            the years 1970 and 9999");
        LinkTooLarge "LINK_TOO_LARGE"
            ("the link is too large; a link is limited to {} identifiers, {} purposes and {} \
                characters",
             limits::MAX_LINK_IDENTIFIERS, limits::MAX_LINK_PURPOSES, limits::MAX_LINK_BYTES);
        MinutesInvalid "MINUTES_INVALID"
            (
                "the link's lifetime must be 1 to {} minutes, or 0 for the default of {} minutes",
                limits::MAX_PAGE_LINK_MINUTES,
                limits::DEFAULT_PAGE_LINK_MINUTES
            );
        FileRequired "FILE_REQUIRED" ("no file was uploaded, or the upload was incomplete; choose \
             a file and submit the form again");
        NumberInvalid "NUMBER_INVALID" ("invalid number; enter a whole number using only digits");
        LinkUnknown "LINK_UNKNOWN" ("the link was not issued by this cluster or has been modified")
            NotFound "open the original link without modifying it";
        NotPublished "NOT_PUBLISHED" ("the pages file publishes no purposes for this namespace")
            NotFound "list the purposes under `[published]` in the pages file";
        LinkBodyInvalid "LINK_BODY_INVALID"
            ("the request is not a one-click unsubscribe; send the form field \
                 `List-Unsubscribe=One-Click`");
        TileUnknown "TILE_UNKNOWN"
            ("journal tile or entry bundle not found: the path is not in the tlog-tiles format, or \
              points beyond the end of the journal")
            NotFound "fetch `/checkpoint` first; the tree size in the checkpoint determines which \
                tiles exist";
        EventUnknown "EVENT_UNKNOWN" ("the namespace has no event with this revision")
            NotFound "check the event's namespace and revision; leave the namespace empty for \
                 cluster-wide events";
        RevisionInvalid "REVISION_INVALID" ("the revision must be at least 1");
        ServiceRequired "SERVICE_REQUIRED" ("`service` is required; specify the service that \
             processed the data");
        HistoryTooLong "HISTORY_TOO_LONG"
            ("cannot evaluate past processing: the subject's history has more than {} events, or \
              too many large ones",
             limits::MAX_EVALUATED_EVENTS);
        HistoryErased "HISTORY_ERASED"
            ("cannot evaluate the processing report: the person was erased after the reported \
              processing time, or shortly before it");
        StampKeyForgotten "STAMP_KEY_FORGOTTEN"
            ("cannot evaluate the processing report: the stamp was signed with a key that was \
                retired more than {} days ago or that belongs to another cluster",
             limits::STAMP_KEY_RETENTION_MS / 86_400_000);
        SpanInvalid "SPAN_INVALID" ("the time range must be 1 to 168 hours; specify 0 to use the \
            default of 24 hours");
        AnomalyKindUnknown "ANOMALY_KIND_UNKNOWN"
            ("unknown anomaly kind; specify an `AnomalyKind` value, or omit the filter to list all \
              kinds");
        SpanEmpty "SPAN_EMPTY" ("the time range is empty; `until` must be later than `since`");
        StampInvalid(StampError) "STAMP_INVALID" ("{0}")
            InvalidArgument "do not process the data; the sender must include an unmodified stamp \
                issued by this cluster";
        StampExpired "STAMP_EXPIRED" ("the stamp has expired; request a new one")
            FailedPrecondition "run a new check without the stamp, and process the data only if \
                that check returns ALLOW";
        StampPurposeDiffers "STAMP_PURPOSE_DIFFERS"
            ("the stamp does not cover this purpose; specify a purpose listed in the stamp, or run \
              a check without the stamp");
        StampNamespaceDiffers "STAMP_NAMESPACE_DIFFERS"
            ("the stamp was issued for another namespace; specify the stamp's namespace, or \
                perform a new check instead of using the stamp");
        StampSubjectDiffers "STAMP_SUBJECT_DIFFERS" ("the stamp was issued for another person; do \
            not process the data unless a new check without the stamp returns ALLOW");
    }
}
