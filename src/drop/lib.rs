//! Downloads, imports and answers the deletion lists of California's DROP (Delete Request and
//! Opt-out Platform).
//!
//! "The agency" is the state agency that operates DROP. An "answer" is the status that a data
//! broker reports to the agency for a list entry.
//!
//! Every operation uses one working directory, which stores the lists, the answer files and a
//! journal. This crate does not print; it reports progress through a callback.

mod agency;
mod answer;
mod answer_file;
mod batch;
mod download;
mod entry;
mod fields;
mod history;
mod import;
mod lists;
mod match_report;
mod matching;
mod normalize;
mod pending;
mod progress;
mod records;
mod removed;
mod row_errors;
mod rows;
mod status;
mod tables;
mod upload;
mod work_dir;

pub use self::{
    agency::{Agency, AgencyOptions, Server},
    answer::{AnswerOptions, AnswerOutcome, AnswerOutput},
    download::{Downloaded, download},
    entry::Status,
    fields::ConsumerField,
    import::{Import, ImportOptions, Imported, ImportedFile},
    lists::{FileName, List},
    normalize::DateOrder,
    row_errors::RowErrors,
    status::{PendingWork, status},
    tables::ConsumerTables,
    upload::{Uploaded, upload},
};

/// A callback that receives progress messages.
pub type Progress<'a> = &'a dyn Fn(&str);
