//! Error constructor for damaged backups.

use refrain_command::CommandError;

/// Returns the error for a damaged backup, with advice on how to recover.
pub fn damaged(detail: impl std::fmt::Display) -> CommandError {
    CommandError::data(format!("the backup is damaged: {detail}")).advise(
        "do not delete any of its objects. If the original cluster is still running, back it up \
         again, to a new destination if the damage remains. Otherwise, use another copy of the \
         backup, after checking it with `refrain backup verify`",
    )
}
