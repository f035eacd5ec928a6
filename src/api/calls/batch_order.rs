//! The order in which the rows of a batch are written. Rows that share an identifier keep their
//! order, and the others are written together.

use std::{cmp::Reverse, collections::HashMap};

use refrain_base::Pacer;
use refrain_domain::{IdentifierType, Millis, PurposeName, RequestId, Token};
use refrain_proto::v1::SetPreferencesRequest;

use super::rows::{Request, Row};
use crate::{
    convert::{self, Converter},
    limits,
};

/// A group of rows that are written together.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Turn {
    /// A wave runs each phase once.
    waves_left: Reverse<usize>,
    phase: Phase,
}

impl Turn {
    /// Returns whether the turn must leave time for the opt-outs that nothing follows.
    pub fn is_early(self) -> bool {
        self.waves_left.0 > 0 || self.phase == Phase::OptIns
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    /// Opt-ins come first, so that an opt-out of a linked identifier wins.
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

/// Returns each row's turn. An opt-out is written as late as the rows after it allow.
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
    let mut named_by = HashMap::<Token, Vec<usize>>::new();
    for (index, tokens) in tokens.iter().enumerate() {
        for token in tokens {
            named_by.entry(*token).or_default().push(index);
        }
    }
    let related = |index: usize| tokens[index].iter().flat_map(|token| &named_by[token]).copied();
    for index in (0..rows.len()).rev() {
        let next = related(index).filter(|other| *other > index).map(|other| turns[other]).min();
        if let Some(Turn { waves_left: Reverse(left), phase }) = next {
            turns[index].waves_left = Reverse(left + usize::from(turns[index].phase > phase));
        }
        pacer.pace().await;
    }
    let first_wave = turns.iter().map(|turn| turn.waves_left).min().unwrap_or_default();
    let purposes = purpose_sets(rows);
    for index in 0..rows.len() {
        if turns[index].phase == Phase::OptIns && related(index).all(|other| other >= index) {
            turns[index].waves_left = first_wave;
        }
        let reverses = |opt_in: usize, opt_out: usize| {
            opt_in != opt_out && purposes[opt_in].opt_ins & purposes[opt_out].opt_outs != 0
        };
        if turns[index].phase == Phase::OptIns {
            let mut opt_outs = related(index).filter(|other| reverses(index, *other));
            rows[index].follows_last_opt_out = change(&rows[index])
                .is_some_and(|one| one.expressed_at.is_none())
                && opt_outs.clone().all(|other| other < index)
                && opt_outs.any(|other| rows[other].counts_from.is_none());
        } else if let Some(first) = related(index).filter(|other| reverses(*other, index)).min()
            && first > index
        {
            rows[index].counts_from = time_before(&rows[index], &rows[first], now);
        }
        pacer.pace().await;
    }
    turns
}

/// The purposes of a row, as bits for the first 64 of which its batch opts out.
struct PurposeSets {
    opt_outs: u64,
    /// Includes the ancestors and descendants of its opt-ins.
    opt_ins: u64,
}

fn purpose_sets(rows: &[Row]) -> Vec<PurposeSets> {
    let parse = |names: &[String]| -> Vec<_> {
        let names = names.iter().take(limits::MAX_PURPOSES_PER_REQUEST);
        names.filter_map(|name| PurposeName::parse(name).ok()).collect()
    };
    let mut known = Vec::new();
    for name in rows.iter().filter_map(change).flat_map(|one| parse(&one.opt_out)) {
        if known.len() < 64 && !known.contains(&name) {
            known.push(name);
        }
    }
    let bits = |names: &[String], is_match: fn(&PurposeName, &PurposeName) -> bool| {
        let names = parse(names);
        let matching = (0..).zip(&known).filter(|(_, one)| names.iter().any(|n| is_match(n, one)));
        matching.map(|(bit, _)| 1 << bit).sum()
    };
    let sets = |row| PurposeSets {
        opt_outs: change(row).map_or(0, |one| bits(&one.opt_out, PurposeName::eq)),
        opt_ins: change(row)
            .filter(|one| !one.confirm && !row.has_failed())
            .map_or(0, |one| bits(&one.opt_in, |a, b| a.is_within(b) || b.is_within(a))),
    };
    rows.iter().map(sets).collect()
}

/// Returns the time from which a recent opt-out must count, so that a later opt-in can revoke it.
fn time_before(opt_out: &Row, opt_in: &Row, now: Millis) -> Option<Millis> {
    let (Millis(own), Millis(later)) = (stated_at(opt_out)?, stated_at(opt_in)?);
    let earliest = now.0.saturating_sub(limits::MAX_BATCH_BACKDATING_MS);
    // Of an invalid row, only the opt-outs are recorded, and they count from their arrival.
    let is_valid = matches!(opt_out.tokens, Some(Ok(_))) && !opt_out.has_failed();
    (is_valid && (earliest..=later).contains(&own))
        .then(|| Millis(own.min(later.saturating_sub(1))))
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
