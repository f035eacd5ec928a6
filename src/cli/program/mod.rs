//! The program's own machinery: flags that commands share, nodes and contexts, output, failures.

mod client;
pub mod context;
pub mod event;
mod flags;
pub mod http;
mod output;
mod paint;
mod saved;
mod scraped;
mod session;
pub mod shell;
mod stopped;
pub mod time;
pub mod token;

pub use refrain_command::{Failure, code_name, exit};
pub use refrain_formats::{
    json::{with, without},
    words::{counted, grouped, moment, size, word},
};
pub use refrain_table::harmless;

pub use self::{
    client::ClientArgs,
    flags::{CallerArgs, EventArgs, RequestArgs, SubjectArgs, TableArgs, one_of, revision},
    output::{Format, Output, json, progress, say, spinner},
    paint::{
        Paint,
        Tone::{Bad, Bold, Dim, Good, Plain},
        foreign, or, span,
    },
    scraped::serve_metrics,
    session::Session,
    stopped::stopped,
};

/// How a command ended: its exit status, or why it failed.
pub type Ended = Result<u8, Failure>;
