//! Encoding of command replies, which the leader returns to the node that forwarded the command.
//! Outcomes are also stored in snapshots.

use refrain_proto::{
    persisted::{self, outcome::Kind, reply::Result as ReplyResult},
    v1,
};

use super::{DecodeError, Stored, messages, pairs, required};
use crate::{
    outcome::{CommandOutcome, Recorded, Reply},
    rejection::Rejection,
};

impl Stored<persisted::Reply> for Reply {
    fn store(&self) -> persisted::Reply {
        let result = match self {
            Ok(outcome) => ReplyResult::Outcome(outcome.store()),
            Err(rejection) => ReplyResult::Refusal(rejection.store()),
        };
        persisted::Reply { result: Some(result) }
    }

    fn load(stored: &persisted::Reply) -> Result<Self, DecodeError> {
        match &stored.result {
            Some(ReplyResult::Outcome(outcome)) => Stored::load(outcome).map(Ok),
            Some(ReplyResult::Refusal(rejection)) => Stored::load(rejection).map(Err),
            None => Err(DecodeError::Damaged("the reply is missing its `result` field")),
        }
    }
}

/// Implements `Stored` for `CommandOutcome`. The listed variants are converted field by field,
/// while `Preference` and `Signal` are special cases.
macro_rules! outcomes {
    ($($variant:ident = $message:ident { $($same:ident),* })*) => {
        impl Stored<persisted::Outcome> for CommandOutcome {
            fn store(&self) -> persisted::Outcome {
                let kind = match self {
                    Self::Preference(recorded) => Kind::Preference(recorded.store()),
                    Self::Signal { recorded, purposes } => Kind::Signal(persisted::SignalOutcome {
                        preference: recorded.store(),
                        purposes: purposes.store(),
                    }),
                    $(Self::$variant { $($same),* } => {
                        Kind::$variant(persisted::$message {
                            $($same: $same.store(),)*
                        })
                    })*
                };
                persisted::Outcome { kind: Some(kind) }
            }

            fn load(stored: &persisted::Outcome) -> Result<Self, DecodeError> {
                let missing = DecodeError::Damaged("the command outcome is missing its `kind` \
                    field");
                Ok(match stored.kind.as_ref().ok_or(missing)? {
                    Kind::Preference(stored) => Self::Preference(Stored::load(stored)?),
                    Kind::Signal(stored) => Self::Signal {
                        recorded: Stored::load(&stored.preference)?,
                        purposes: Stored::load(&stored.purposes)?,
                    },
                    $(Kind::$variant(stored) => Self::$variant {
                        $($same: Stored::load(&stored.$same)?,)*
                    },)*
                })
            }
        }
    };
}

outcomes! {
    Import = ImportOutcome { changed, unchanged, skipped, refusals, results, next_row, revision }
    OptOuts = OptOutsOutcome { recorded, purposes, refusal }
    Registry = RegistryOutcome { event_id, revision, changed, purpose }
    Erased = ErasedOutcome { event_id, revision, erased, remaining }
    Done = DoneOutcome { revision }
}

messages! {
    Recorded = persisted::PreferenceOutcome {
        event_id, revision, changed, joined_accounts; received_at = received_at_ms
    }
    v1::ImportRowResult = v1::ImportRowResult {
        row, changed, kept_consent, revoked_consent, joined_accounts
    }
}
pairs! {
    (u64, Rejection) = persisted::RowRefusal { row, refusal }
}
required!(CommandOutcome = persisted::Outcome);
required!(Rejection = persisted::Refusal);

impl Stored<persisted::Refusal> for Rejection {
    fn store(&self) -> persisted::Refusal {
        persisted::Refusal {
            reason: self.reason().to_owned(),
            message: self.to_string(),
            kind: self.kind().into(),
        }
    }

    fn load(stored: &persisted::Refusal) -> Result<Self, DecodeError> {
        let kind = Stored::load(&stored.kind)?;
        Ok(Self::relayed(&stored.reason, stored.message.clone(), kind))
    }
}
