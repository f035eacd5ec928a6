//! The table of command kinds.

use super::script::Script;
use crate::Body;

pub struct Kind {
    pub name: &'static str,
    /// The first level at which the command can have an effect.
    pub level: u32,
    /// The relative frequency of `step`.
    pub weight: usize,
    /// Sends a command of this kind, and any commands that it depends on.
    pub step: fn(&mut Script),
}

/// Defines the table together with an exhaustive match, so that every [`Body`] needs a row.
macro_rules! kinds {
    ($($name:ident: $level:literal, $weight:literal, $step:ident;)+) => {
        pub const KINDS: &[Kind] = &[$(Kind {
            name: stringify!($name),
            level: $level,
            weight: $weight,
            step: Script::$step,
        }),+];

        pub fn kind_name(body: &Body) -> &'static str {
            match body {
                $(Body::$name { .. } => stringify!($name),)+
            }
        }
    };
}

// The columns are level, weight and step. Append new kinds, and leave existing rows unchanged.
kinds! {
    Create: 1, 1, create;
    SetPreference: 1, 150, set_preference;
    ReportSignal: 1, 16, report_signal;
    ImportChunk: 1, 30, import_chunk;
    PutPurpose: 1, 8, put_purpose;
    AddNamespace: 1, 1, add_namespace;
    ConfigureNamespace: 1, 8, configure_namespace;
    SetSchemaFloor: 1, 1, set_schema_floor;
    ConfigureAnomalies: 1, 2, configure_anomalies;
    Propose: 1, 4, propose;
    Approve: 1, 44, approve;
    Withdraw: 1, 3, withdraw;
    StampKey: 1, 1, stamp_key;
    JournalKey: 1, 1, journal_key;
    RecordMembership: 1, 1, record_membership;
    ReportUsage: 1, 3, report_usage;
    ReportViolations: 1, 2, report_violations;
    EraseEvidence: 1, 3, erase_evidence;
    RewrapEvidence: 1, 2, rewrap_evidence;
    RotateWrappingKey: 1, 2, rotate_wrapping_key;
    RaiseFeatureLevel: 2, 1, raise_feature_level;
    LinkIdentifiers: 3, 24, link_identifiers;
    BackfillLinks: 3, 3, backfill_links;
    DatePurposes: 3, 1, date_purposes;
    RemovePurpose: 3, 1, remove_purpose;
    RemoveNamespace: 3, 1, remove_namespace;
    RenamePurpose: 3, 1, rename_purpose;
    CleanUpUndone: 4, 12, clean_up_undone;
    ReadEvidence: 7, 2, read_evidence;
    ChangeGates: 8, 2, change_gates;
    ExportEvidenceKeys: 9, 1, export_evidence_keys;
    AppendRows: 11, 10, append_rows;
    ErasePerson: 15, 14, erase_person;
    RemoveEvents: 15, 3, remove_events;
    BackfillTypes: 16, 3, backfill_types;
    RestateOptOuts: 17, 3, restate_opt_outs;
    ResetTime: 18, 2, reset_time;
}
