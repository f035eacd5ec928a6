//! Rules for mapping protobuf messages to JSON request bodies.

use prost_reflect::{FieldDescriptor, Kind};

/// The messages used in request bodies. Each entry contains the message name, the `OpenAPI` schema
/// name and the required fields. `*` means that all fields are required.
pub(super) const BODIES: [(&str, &str, &str); 34] = [
    ("AnomalySettings", "AnomalySettings", "*"),
    ("BatchCheckRequest", "Batch", "items"),
    ("BatchWriteItem", "BatchWriteItem", ""),
    ("BatchWriteRequest", "BatchWrite", "items"),
    ("CheckRequest", "Question", "identifiers purpose"),
    ("ConfigureAnomaliesRequest", "NewAnomalySettings", "settings"),
    ("CreateLinkRequest", "LinkWish", "identifiers purposes"),
    ("CreatePageLinkRequest", "WhosePage", "identifiers"),
    ("EraseEvidenceRequest", "ToErase", "identifiers"),
    ("ErasePersonRequest", "PersonToErase", "identifiers"),
    ("Evidence", "Evidence", "statement"),
    ("ExplainRequest", "CheckToExplain", "identifiers purpose"),
    ("GetPreferencesRequest", "WhosePreferences", "identifiers"),
    ("GetTokensRequest", "Identifiers", "identifiers"),
    ("Identifier", "Identifier", "type"),
    ("LinkIdentifiersRequest", "OnePerson", "identifiers"),
    ("ListProcessingRequest", "WhoseProcessing", "identifiers"),
    ("NamespaceSettings", "Settings", ""),
    ("OverrideScope", "ScopeWish", "namespace purposes services"),
    ("PendingChange", "ChangeWish", ""),
    ("MarkIdentifiers", "ToMark", "namespace identifiers mark"),
    ("Processing", "Processing", "identifiers purpose processed_at"),
    ("ProposeOverrideRequest", "OverrideWish", "scope reason expires_at"),
    ("Purpose", "Meaning", "essential"),
    ("ReadEvidenceRequest", "ToRead", "identifiers revision reason"),
    ("RenamePurposeRequest", "NewName", "new_name"),
    ("ReportProcessingRequest", "Reports", "service reports"),
    ("ReportSignalRequest", "Signalled", "identifiers"),
    ("SchemaFloor", "SchemaFloor", "version"),
    ("SetPreferencesRequest", "Patch", "identifiers preferences"),
    ("UnlinkIdentifiers", "ToUnlink", "namespace identifiers"),
    ("UnlinkWithOptions", "ToUnlinkWithOptions", "namespace identifiers"),
    ("UndoImport", "ToUndo", "namespace import_id"),
    ("VerifyStampRequest", "Stamped", "stamp purpose"),
];

/// Returns a field's name in request bodies. Returns `None` for fields that cannot appear in the
/// body: those taken from the path or a header, and those that only the server sets.
pub(super) fn json_name(field: &FieldDescriptor) -> Option<&str> {
    match (field.parent_message().name(), field.name()) {
        (
            "MarkIdentifiers" | "OverrideScope" | "UndoImport" | "UnlinkIdentifiers"
            | "UnlinkWithOptions",
            "namespace",
        )
        | ("BatchWriteItem" | "ConfigureAnomaliesRequest", "request_id") => Some(field.name()),
        (_, "namespace" | "request_id" | "if_last_revision")
        | (
            "Purpose",
            "name" | "schema_version" | "schema_floor" | "since" | "former_names" | "consent_since",
        )
        | ("RenamePurposeRequest", "purpose")
        | ("ReportSignalRequest", "signal")
        | ("SetPreferencesRequest", "opt_in")
        | ("WatchRequest", "from_revision") => None,
        // A single map from each purpose to `out` or `in` populates both `opt_out` and `opt_in`.
        ("SetPreferencesRequest", "opt_out") => Some("preferences"),
        _ => Some(field.name()),
    }
}

/// Returns whether the field is required in a request body.
pub(super) fn is_required(field: &FieldDescriptor) -> bool {
    let message = field.parent_message();
    let body = BODIES.iter().find(|(name, ..)| *name == message.name());
    let required = body.map_or("", |(.., required)| required);
    required == "*" || required.split(' ').any(|name| json_name(field) == Some(name))
}

/// Returns whether `null` is accepted as equivalent to omitting the field.
pub(super) fn may_be_null(field: &FieldDescriptor) -> bool {
    let has_presence = field.supports_presence()
        || field.is_list()
        || matches!(field.kind(), Kind::Enum(_))
        || field.name() == "region"
        || field.full_name() == "refrain.v1.SchemaFloor.purpose";
    has_presence && !is_required(field)
}
