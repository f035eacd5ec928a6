//! The events of violations that name a person: they are no part of her history, so they are searched.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

use refrain_domain::{Event, Revision, Token};
use tokio::time::Instant;

use super::{Feed, FeedEnd, event};
use crate::limits;

/// Whom each event names that was searched before, so that it is read once.
pub type Named = Arc<Mutex<BTreeMap<Revision, Vec<Token>>>>;

impl Feed {
    /// The first of these events that name any of the tokens.
    pub async fn violations_of(
        &self,
        tokens: Vec<Token>,
        among: Vec<Revision>,
        deadline: Instant,
    ) -> Result<Vec<Event>, FeedEnd> {
        let named = Arc::clone(&self.named);
        self.read(move |journal| {
            let mut named = named.lock().unwrap_or_else(PoisonError::into_inner);
            while named.len() > limits::VIOLATIONS_LISTED {
                named.pop_first();
            }
            let mut found = Vec::new();
            for revision in among {
                let whom = match named.get(&revision) {
                    Some(whom) => whom,
                    None if Instant::now() >= deadline => return Err(FeedEnd::Deadline),
                    None => {
                        let whom = event(journal, revision)?
                            .subjects()
                            .map(|it| it.token)
                            .collect();
                        named.entry(revision).or_insert(whom)
                    }
                };
                if whom.iter().any(|it| tokens.contains(it)) {
                    found.push(event(journal, revision)?);
                }
                if found.len() == limits::REPORTS_LISTED {
                    break;
                }
            }
            Ok(found)
        })
        .await
    }
}
