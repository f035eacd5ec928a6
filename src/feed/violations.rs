//! Finds the violation events that refer to a person. A search is needed because violation events
//! are not part of the per-subject event chain.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use refrain_base::ignore_poison;
use refrain_domain::{Event, Revision, Token};
use tokio::time::Instant;

use super::{Feed, FeedError, event};
use crate::limits;

/// Cache of the subject tokens in each violation event, so that repeated searches do not reread the
/// event.
pub type ViolationSubjects = Arc<Mutex<BTreeMap<Revision, Vec<Token>>>>;

impl Feed {
    /// Searches the `candidates` revisions for events that refer to any of `tokens`. Returns the
    /// events in the order of `candidates`, up to `limit`.
    pub async fn violations_of(
        &self,
        tokens: Vec<Token>,
        candidates: Vec<Revision>,
        limit: usize,
        deadline: Instant,
    ) -> Result<Vec<Event>, FeedError> {
        let cache = Arc::clone(&self.violation_subjects);
        self.read(move |journal| {
            let mut cache = ignore_poison(cache.lock());
            while cache.len() > limits::MAX_LISTED_VIOLATIONS {
                cache.pop_first();
            }
            let mut found = Vec::new();
            for revision in candidates {
                let subjects = match cache.get(&revision) {
                    Some(subjects) => subjects,
                    None if Instant::now() >= deadline => return Err(FeedError::Deadline),
                    None => {
                        let subjects = event(journal, revision)?
                            .iter()
                            .flat_map(Event::subjects)
                            .map(|subject| subject.token)
                            .collect();
                        cache.entry(revision).or_insert(subjects)
                    }
                };
                if subjects.iter().any(|token| tokens.contains(token)) {
                    found.extend(event(journal, revision)?);
                }
                if found.len() == limit {
                    break;
                }
            }
            Ok(found)
        })
        .await
    }
}
