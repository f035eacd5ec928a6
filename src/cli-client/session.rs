//! The client state for a single command. This module also adds hints to error messages.

use std::{cell::RefCell, time::Duration};

use refrain_client::{Client, reason};
use refrain_config::closest_match;

use super::{CommandError, client::ClientArgs, output::Output};

/// A command's cluster client, flags and output.
pub struct Session {
    pub flags: ClientArgs,
    pub client: Client,
    pub output: Output,
    /// Command-line flags to suggest in an error message, so that the user can retry the current
    /// change without applying it twice.
    retry_flags: RefCell<Option<String>>,
}

impl Session {
    pub fn new(flags: ClientArgs, output: Output) -> Result<Self, CommandError> {
        Ok(Self {
            client: flags.builder()?.build()?,
            flags,
            output,
            retry_flags: RefCell::default(),
        })
    }

    /// Records the flags needed to retry the change that is about to be sent.
    pub fn set_retry_flags(&self, flags: String) {
        self.retry_flags.replace(Some(flags));
    }

    /// Adds hints to an error. If the outcome of a change is unknown, explains how to retry the
    /// change. If a name was mistyped, suggests a correction.
    pub async fn advise(&self, mut failure: CommandError) -> CommandError {
        if let Some(flags) = self.retry_flags.take()
            && failure.is_outcome_unknown()
            && failure.reason() != "LINK_INVALID"
        {
            failure = failure.advise(format!(
                "the outcome is unknown; run the command again with {flags} to retry it safely"
            ));
        }
        if let Some(hint) = &self.flags.context_hint
            && matches!(
                failure.reason(),
                reason::CONNECTION_FAILED
                    | reason::CONNECTION_BROKEN
                    | reason::CLIENT_DEADLINE
                    | "UNAUTHENTICATED"
            )
        {
            failure = failure.advise(hint);
        }
        match self.suggest_name(&failure).await {
            Some(name) => failure.advise(format!("did you mean `{name}`?")),
            None => failure,
        }
    }

    /// If `failure` reports an unknown purpose or namespace, returns the most similar registered
    /// name.
    async fn suggest_name(&self, failure: &CommandError) -> Option<String> {
        let (reason, name) = failure.unknown_name()?;
        // The suggestion is optional, so use a short deadline to avoid delaying the error message.
        let builder = self.flags.builder().ok()?;
        let client = builder.deadline(Duration::from_millis(500)).build().ok()?;
        let names: Vec<String> = if reason == "PURPOSE_UNKNOWN" {
            let response = client.purposes().await.ok()?;
            response.purposes.into_iter().map(|purpose| purpose.name).collect()
        } else {
            client.namespaces().await.ok()?.namespaces
        };
        let known: Vec<&str> = names.iter().map(String::as_str).collect();
        closest_match(name, &known).map(str::to_owned)
    }
}
