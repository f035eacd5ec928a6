//! The order in which the rows of a batch are written, and the rows that this order would defeat.

use std::collections::HashMap;

use refrain_base::Pacer;
use refrain_domain::{IdentifierType, PurposeName, Rejection, Token};
use refrain_proto::v1::SetPreferencesRequest;

use super::rows::{Request, Row};
use crate::{
    convert::{self, Converter},
    limits,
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

fn purposes(names: &[String]) -> impl Iterator<Item = PurposeName> {
    let names = names.iter().take(limits::MAX_PURPOSES_PER_REQUEST);
    names.filter_map(|name| PurposeName::parse(name).ok())
}

/// Fails each opt-in that follows an opt-out of one of its identifiers, and would lose to it. The
/// error asks for the opt-in to be sent again, unless that would revoke a later opt-out.
pub async fn reject_reversals(rows: &mut [Row], converter: &Converter<'_>) {
    if rows.iter().all(|row| Phase::of(row) != Phase::OptIns) {
        return;
    }
    let opts_out = |row: &Row| change(row).is_some_and(|one| !one.opt_out.is_empty());
    let (mut opted_out, mut pacer) = (HashMap::<_, Vec<_>>::new(), Pacer::start());
    for (index, row) in rows.iter().enumerate().filter(|(_, row)| opts_out(row)) {
        for token in stored_tokens(row, converter) {
            opted_out.entry(token).or_default().push(index);
        }
        pacer.pace().await;
    }
    for index in 0..rows.len() {
        let row = &rows[index];
        let is_at_risk = !opted_out.is_empty() && Phase::of(row) == Phase::OptIns;
        let Some(opt_in) = change(row).filter(|_| is_at_risk) else { continue };
        let tokens = stored_tokens(row, converter);
        let mut others: Vec<_> =
            tokens.iter().filter_map(|one| opted_out.get(one)).flatten().copied().collect();
        others.sort_unstable();
        others.dedup();
        if others.first().is_some_and(|first| *first < index) {
            let later = others.iter().filter(|other| **other > index);
            let is_revoked = is_revoked(opt_in, later.filter_map(|other| change(&rows[*other])));
            let (revoked, early) = (Rejection::OptedOutSince, Input::BatchDuplicate);
            rows[index].fail(if is_revoked { revoked.into() } else { early.into() });
        }
        pacer.pace().await;
    }
}

/// Returns whether a change has no date, and one of its opt-ins overlaps a later opt-out.
fn is_revoked<'a>(
    change: &SetPreferencesRequest,
    later: impl Iterator<Item = &'a SetPreferencesRequest>,
) -> bool {
    let opt_ins: Vec<_> = purposes(&change.opt_in).collect();
    let overlaps =
        |out: PurposeName| opt_ins.iter().any(|one| one.is_within(&out) || out.is_within(one));
    change.expressed_at.is_none() && later.flat_map(|one| purposes(&one.opt_out)).any(overlaps)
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
