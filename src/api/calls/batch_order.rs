//! The order in which the rows of a batch are written, and the rows that this order would defeat.

use std::collections::HashSet;

use refrain_base::Pacer;
use refrain_domain::{IdentifierType, Token};
use refrain_proto::v1::SetPreferencesRequest;

use super::rows::{Request, Row};
use crate::{
    convert::{self, Converter},
    status::Input,
};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Opt-ins come first, so that an item that only opts out wins even through a link.
    OptIns,
    Others,
    /// Opt-outs with a reference can wait for the key that encrypts it.
    References,
}

impl Phase {
    pub fn of(row: &Row) -> Self {
        match change(row).filter(|_| !row.has_failed()) {
            Some(change) if !change.opt_in.is_empty() => Self::OptIns,
            Some(change) if !change.reference.is_empty() => Self::References,
            Some(_) | None => Self::Others,
        }
    }
}

fn change(row: &Row) -> Option<&SetPreferencesRequest> {
    match &row.request {
        Request::Change(change) => Some(change),
        Request::Link(_) => None,
    }
}

/// Fails each opt-in that would overtake an opt-out or a link of one of its identifiers. The later
/// items with its identifiers fail too, so that resending them all keeps their order.
pub async fn reject_overtaking(rows: &mut [Row], converter: &Converter<'_>) {
    let holds_back = |row: &Row| change(row).is_none_or(|one| !one.opt_out.is_empty());
    if !rows.iter().skip_while(|row| !holds_back(row)).any(|row| Phase::of(row) == Phase::OptIns) {
        return;
    }
    let (mut held, mut rejected, mut pacer) = (HashSet::new(), HashSet::new(), Pacer::start());
    for row in rows {
        let tokens = stored_tokens(row, converter);
        let overtakes = |one| Phase::of(row) == Phase::OptIns && held.contains(one);
        if !row.has_failed() && tokens.iter().any(|one| overtakes(one) || rejected.contains(one)) {
            row.fail(Input::BatchDuplicate.into());
            rejected.extend(tokens);
        } else if holds_back(row) {
            held.extend(tokens);
        }
        pacer.pace().await;
    }
}

/// Returns the tokens under which a row is recorded. Of an invalid row, those are the valid ones.
fn stored_tokens(row: &Row, converter: &Converter<'_>) -> Vec<Token> {
    let stored = match &row.tokens {
        Some(Ok(tokens)) => convert::writable_tokens(tokens.clone()),
        Some(Err(_)) | None => converter.valid_tokens(&row.identifiers).unwrap_or_default().0,
    };
    let real = stored.iter().filter(|one| one.identifier_type != IdentifierType::PLACEHOLDER);
    real.map(|one| one.token).collect()
}
