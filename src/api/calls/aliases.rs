//! Searches the journal for opt-outs that an alias has not passed on to linked identifiers.

use std::{collections::BTreeMap, sync::Mutex, time::Instant};

use refrain_base::ignore_poison;
use refrain_domain::{IdentifierType, Namespace, Revision, State};
use refrain_feed::Feed;
use refrain_proto::v1::{CountUnsharedLinksResponse, UnlinkedAlias};

use crate::limits;

#[derive(Clone)]
struct Cursor {
    aliases: Vec<(IdentifierType, IdentifierType)>,
    /// The first revision that may have an unlinked opt-out under `aliases`.
    next: Revision,
}

/// This node's progress in each namespace.
#[derive(Default)]
pub struct AliasScan(Mutex<BTreeMap<Namespace, Cursor>>);

impl AliasScan {
    /// Continues the search in `names` for a limited time, and returns the fields about aliases.
    /// A namespace's cursor stays at its first finding. Blocks.
    pub fn run(
        &self,
        state: &State,
        feed: &Feed,
        names: &[Namespace],
    ) -> CountUnsharedLinksResponse {
        let mut open = BTreeMap::new();
        for (name, aliases) in state.linked_aliases(names) {
            let saved = ignore_poison(self.0.lock()).get(&name).cloned();
            let saved = saved.filter(|cursor| cursor.aliases == aliases);
            open.insert(name, saved.unwrap_or(Cursor { aliases, next: 1 }));
        }
        let (start, end) = (Instant::now(), state.revision());
        let mut response = CountUnsharedLinksResponse::default();
        while let Some(from) = open.values().map(|cursor| cursor.next).min()
            && from <= end
        {
            let is_in_time = start.elapsed() < limits::ALIAS_SCAN_TIME;
            // A new node may not have received the whole journal yet.
            let Some(Ok((events, next))) = is_in_time.then(|| feed.read_batch(from, end)) else {
                response.alias_scan_unfinished = true;
                break;
            };
            for event in &events {
                if let Some(name) = &event.namespace
                    && let Some(cursor) = open.get(name)
                    && cursor.next <= event.revision
                    && let Some((written, linked)) = state.unlinked_alias(event, &cursor.aliases)
                {
                    response.unlinked_aliases.push(UnlinkedAlias {
                        namespace: name.to_string(),
                        identifier_type: written.to_string(),
                        linked_type: linked.to_string(),
                        revision: event.revision,
                    });
                    let stopped = Cursor { aliases: cursor.aliases.clone(), next: event.revision };
                    ignore_poison(self.0.lock()).insert(name.clone(), stopped);
                    open.remove(name);
                }
            }
            for cursor in open.values_mut() {
                cursor.next = cursor.next.max(next);
            }
        }
        ignore_poison(self.0.lock()).extend(open);
        response
    }
}
