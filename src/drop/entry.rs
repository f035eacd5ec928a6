//! The status that is reported to the agency for a list entry.

/// The outcome for a list entry. The discriminants are the agency's status codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    Exempted = 2,
    Deleted = 3,
    OptedOut = 4,
    NotFound = 5,
}

impl Status {
    /// Parses the status that the data broker specifies for a matching record: either `deleted` or
    /// `exempted`.
    pub fn parse(text: &str) -> Result<Self, String> {
        match text.to_lowercase().replace(['-', '_'], " ").as_str() {
            "exempted" | "exempt" | "2" => Ok(Self::Exempted),
            "deleted" | "3" => Ok(Self::Deleted),
            "opted out" | "4" => Err(
                "the status `opted-out` cannot be set manually; use `deleted` or `exempted`, or \
                 omit the status. `refrain drop answer` assigns `opted-out` automatically when \
                 several consumers share an identifier"
                    .to_owned(),
            ),
            _ => Err("expected `deleted` or `exempted`".to_owned()),
        }
    }

    /// Parses a numeric status code from an answer file.
    pub(crate) fn from_code(text: &str) -> Option<Self> {
        let all = [Self::Exempted, Self::Deleted, Self::OptedOut, Self::NotFound];
        let number: u8 = text.parse().ok()?;
        all.into_iter().find(|status| *status as u8 == number)
    }

    /// Combines a new status with the status that was previously reported for the same entry.
    ///
    /// Deleted records are absent from the broker's later exports, which must not change the
    /// earlier result:
    ///
    /// - An entry that matched before never becomes `NotFound`.
    /// - An entry that was `OptedOut` because several consumers shared its identifier never becomes
    ///   `Deleted`, even if only one of those consumers remains.
    pub(crate) fn merge_previous(self, previous: Option<Self>) -> Self {
        match (self, previous) {
            (Self::NotFound, Some(previous)) => previous,
            (Self::Deleted, Some(Self::OptedOut)) => Self::OptedOut,
            _ => self,
        }
    }
}
