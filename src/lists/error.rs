//! The error type of this crate.

use std::io;

use super::Question;

/// A reason why a list cannot be processed. Messages never contain identifiers.
#[derive(Debug, thiserror::Error)]
pub enum TableError {
    #[error("cannot be read: {0}")]
    Unreadable(#[from] io::Error),
    /// The file or the mapping is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The file has several interpretations, and the user must answer these questions.
    #[error("{}", .0.iter().map(Question::to_string).collect::<Vec<_>>().join("\n"))]
    Ambiguous(Vec<Question>),
}

impl TableError {
    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::Invalid(message.into())
    }
}

impl From<Question> for TableError {
    fn from(question: Question) -> Self {
        Self::Ambiguous(vec![question])
    }
}
