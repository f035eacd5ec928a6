//! Code shared by all commands: flags, contexts, sessions, output and errors.

mod client;
pub mod context;
mod context_store;
mod flags;
mod list;
mod metrics;
mod output;
mod paint;
mod phone_country;
mod propose;
mod runtime;
mod session;
mod shutdown;
pub mod time;
pub mod token;

pub use refrain_command::{CommandError, code_name, exit};
pub use refrain_formats::{
    json::{with, without},
    labels::{group_digits, pluralize, rfc3339, short_enum_name, size},
};
pub use refrain_lists::escape_formula;

pub use self::{
    client::ClientArgs,
    flags::{CallerArgs, EventArgs, RequestArgs, SubjectArgs, one_of, revision},
    list::{TableArgs, list_failure, open_list},
    metrics::{serve_http, serve_metrics},
    output::{
        Format, JOINED_ACCOUNTS, Output, json, print_stderr, print_warning, progress, spinner, warn,
    },
    paint::{
        Column, Paint,
        Tone::{Bad, Bold, Dim, Good, Plain},
        format_duration, non_empty_or, sanitize_line,
    },
    phone_country::PhoneCountry,
    propose::ProposeArgs,
    runtime::{CommandFuture, block_on_with},
    session::Session,
    shutdown::shutdown_signal,
};

/// The exit status of a command, or its error.
pub type CommandResult = Result<u8, CommandError>;
