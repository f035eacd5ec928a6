//! Downloads, imports and answers the deletion lists of California's DROP.
//!
//! Every operation works on one directory, which keeps the lists, the answers and a journal. Nothing here prints.

mod agency;
mod answer;
mod answers;
mod aside;
mod batch;
mod download;
mod entry;
mod facts;
mod folder;
mod history;
mod import;
mod lists;
mod matched;
mod matches;
mod owed;
mod progress;
mod records;
mod removed;
mod rows;
mod standard;
mod status;
mod tables;
mod unread;
mod upload;

pub use self::{
    agency::{Agency, AgencyOptions, Server},
    answer::{AnswerOptions, Answered, Written},
    download::{Downloaded, download},
    entry::Status,
    facts::Fact,
    import::{Import, ImportOptions, Imported, ImportedFile},
    lists::{FileName, List},
    standard::DateOrder,
    status::{Owed, status},
    tables::Tables,
    unread::Unread,
    upload::{Uploaded, upload},
};

/// A callback that receives progress messages.
pub type Progress<'a> = &'a dyn Fn(&str);
