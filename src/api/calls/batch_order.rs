//! The order in which the rows of a batch are written. Rows that share an identifier keep their
//! order, and the others are written together.

use std::{cmp::Reverse, collections::HashMap};

use refrain_base::Pacer;
use refrain_domain::{IdentifierType, Millis, RequestId, Token};
use refrain_proto::v1::SetPreferencesRequest;

use super::rows::{Request, Row};
use crate::{
    convert::{self, Converter},
    limits,
};

/// A group of rows that are written together.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Turn {
    /// The number of times that the phases start again after this turn.
    waves_left: Reverse<usize>,
    pub phase: Phase,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Opt-ins come first, so that an item that only opts out wins even through a link.
    OptIns,
    Others,
    /// Opt-outs with a reference can wait for the key that encrypts it.
    References,
}

impl Phase {
    fn of(row: &Row) -> Self {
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

fn opts_out(row: &Row) -> bool {
    change(row).is_some_and(|one| !one.opt_out.is_empty())
}

/// Returns each row's turn, which is the latest that does not follow a later row with one of its
/// identifiers.
pub async fn schedule(rows: &mut [Row], converter: &Converter<'_>, now: Millis) -> Vec<Turn> {
    let last = |row| Turn { waves_left: Reverse(0), phase: Phase::of(row) };
    let mut turns: Vec<_> = rows.iter().map(last).collect();
    if turns.is_sorted() && !rows.iter().any(|row| Phase::of(row) == Phase::OptIns && opts_out(row))
    {
        return turns;
    }
    let (mut tokens, mut pacer) = (Vec::with_capacity(rows.len()), Pacer::start());
    for row in &*rows {
        tokens.push(stored_tokens(row, converter));
        pacer.pace().await;
    }
    let mut next = HashMap::<Token, Turn>::new();
    for (turn, tokens) in turns.iter_mut().zip(&tokens).rev() {
        let earliest = tokens.iter().filter_map(|token| next.get(token)).min();
        if let Some(&Turn { waves_left: Reverse(left), phase }) = earliest {
            turn.waves_left = Reverse(left + usize::from(turn.phase > phase));
        }
        next.extend(tokens.iter().map(|token| (*token, *turn)));
    }
    prepare_reversals(rows, &tokens, now);
    turns
}

/// The positions of the rows that name a token.
#[derive(Default)]
struct Positions {
    first_opt_in: Option<usize>,
    first_opt_out: Option<usize>,
    last_opt_out: Option<usize>,
}

/// Lets opt-ins revoke the opt-outs before them, which would otherwise count from their arrival.
/// An opt-out after an opt-in is never dated, because it must be newer than that.
fn prepare_reversals(rows: &mut [Row], tokens: &[Vec<Token>], now: Millis) {
    let mut positions = HashMap::<Token, Positions>::new();
    for (index, (row, tokens)) in rows.iter().zip(tokens).enumerate() {
        for token in tokens {
            let of_token = positions.entry(*token).or_default();
            if Phase::of(row) == Phase::OptIns {
                of_token.first_opt_in.get_or_insert(index);
            }
            if opts_out(row) {
                of_token.first_opt_out.get_or_insert(index);
                of_token.last_opt_out = Some(index);
            }
        }
    }
    for (index, tokens) in tokens.iter().enumerate() {
        let all = || tokens.iter().filter_map(|token| positions.get(token));
        let row = &rows[index];
        if Phase::of(row) == Phase::OptIns {
            rows[index].follows_last_opt_out = change(row)
                .is_some_and(|one| one.expressed_at.is_none())
                && all().any(|one| one.first_opt_out.is_some_and(|first| first < index))
                && all().all(|one| one.last_opt_out <= Some(index));
        } else if let Some(opt_in) = all().filter_map(|one| one.first_opt_in).min()
            && let Some((own, later)) = stated_at(row).zip(stated_at(&rows[opt_in]))
            && opt_in > index
            && (now.0.saturating_sub(limits::MAX_BATCH_BACKDATING_MS)..=later.0).contains(&own.0)
        {
            rows[index].counts_from = Some(own.min(Millis(later.0.saturating_sub(1))));
        }
    }
}

/// Returns the time of a choice by the caller's clock.
fn stated_at(row: &Row) -> Option<Millis> {
    let change = change(row)?;
    match &change.expressed_at {
        Some(at) => convert::time(at).ok(),
        None => Some(RequestId::parse(&change.request_id).ok()?.timestamp()),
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
