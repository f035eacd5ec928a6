//! `WatchService`: the feed of committed events.

use std::{sync::Arc, time::Duration};

use futures::{Stream, StreamExt as _, stream};
use refrain_admission::{Need, Needs, Permission, Touches};
use refrain_authority::check_known;
use refrain_domain::{Refusal, Revision, ServiceName};
use refrain_feed::{self as feed, Filter, Item};
use refrain_proto::v1::{Heartbeat, Synced, WatchRequest, WatchResponse, watch_response};

use crate::{
    Api, Call,
    convert::{self, answers},
    limits,
    status::{Failure, Input},
    view::View,
};

impl Api {
    /// Follows the feed: returns the first revision that follows, and what does.
    pub async fn watch(
        &self,
        call: Call,
        request: WatchRequest,
    ) -> Result<
        (
            Revision,
            impl Stream<Item = Result<WatchResponse, Failure>> + Send + use<>,
        ),
        Failure,
    > {
        let heartbeat = heartbeat(request.heartbeat_interval_ms)?;
        let (namespaces, purposes) = convert::filters(&request.namespaces, &request.purposes)?;
        let mut filter = Filter {
            namespaces,
            purposes,
            tokens: convert::token_filter(&request.tokens)?,
        };
        let service = ServiceName::parse(&request.service)?;
        if request.snapshot && request.from_revision != 0 {
            return Err(Input::SnapshotFromRevision.into());
        }
        let permit = if request.snapshot {
            let permit = Arc::clone(&self.0.snapshots).try_acquire_owned();
            Some(permit.map_err(|_| Failure::TooManySnapshots)?)
        } else {
            None
        };
        // As for any call: the watch itself has no deadline, only its beginning.
        let deadline = call.deadline.one_of_many();
        let started = self.read_by(&call, deadline, needs(&filter), |state, _| {
            check_known(state, request.schema_version, 0)?;
            for namespace in &filter.namespaces {
                super::check_namespace(state, namespace)?;
            }
            for purpose in &filter.purposes {
                if !purpose.is_root() && state.registry().get(purpose).is_none() {
                    let purpose = purpose.to_string();
                    return Err(Refusal::PurposeUnknown { purpose });
                }
            }
            state.check_schema(request.schema_version, &filter.purposes)?;
            let (asked, reached) = (request.from_revision, state.revision());
            if asked > reached + 1 {
                return Err(Refusal::RevisionAhead { asked, reached });
            }
            let from = if asked == 0 { reached + 1 } else { asked };
            // The clone shares what does not change.
            let snapshot = request.snapshot.then(|| state.clone());
            Ok((from, snapshot, state.shared_registry()))
        });
        let started = started.await;
        self.count_use(&service, request.schema_version, &started);
        let (from, state, registry) = started?;
        // Older events have the names of their time.
        let called = filter.purposes.iter().flat_map(|it| registry.called(it));
        filter.purposes = called.collect();
        let feed = &self.parts().feed;
        let earliest = feed.earliest();
        if from < earliest {
            let asked = from;
            return Err(Refusal::RevisionCompacted { asked, earliest }.into());
        }
        let snapshot = state.map(|state| {
            // The permit lives as long as the snapshot is read.
            feed::standing(state, filter.clone()).inspect(move |_| {
                let _ = &permit;
            })
        });
        let view = View::new(&call.caller, &[Permission::Watch], filter.purposes.clone());
        let shared = Arc::new((self.clone(), view));
        let items = stream::iter(snapshot)
            .flatten()
            .map(Ok)
            .chain(feed.follow(from, filter, heartbeat))
            .then(move |item| {
                let shared = Arc::clone(&shared);
                async move {
                    let (api, view) = &*shared;
                    Ok(api.watched(item?, view).await)
                }
            });
        Ok((from, items))
    }

    async fn watched(&self, item: Item, view: &View) -> WatchResponse {
        let item = match item {
            Item::Standing(standing) => {
                watch_response::Item::Standing(answers::standing(&standing))
            }
            Item::Synced(revision) => watch_response::Item::Synced(Synced { revision }),
            Item::Event(event) => watch_response::Item::Event(self.shown(*event, view).await),
            Item::Heartbeat(revision) => watch_response::Item::Heartbeat(Heartbeat {
                revision,
                sent_at: Some(answers::timestamp(self.parts().clock.now())),
            }),
        };
        WatchResponse { item: Some(item) }
    }
}

/// A filter needs each purpose that it lets through in each namespace; an empty one lets all through.
fn needs(filter: &Filter) -> Needs<'_> {
    fn each<T>(names: &[T]) -> impl Iterator<Item = Touches<&T>> {
        let all = names.is_empty().then_some(Touches::All);
        names.iter().map(Touches::One).chain(all)
    }
    let needs = each(&filter.namespaces).flat_map(|namespace| {
        each(&filter.purposes).map(move |purpose| Need {
            permission: Permission::Watch,
            namespace,
            purpose,
        })
    });
    Needs::from(Need::anywhere(Permission::Watch)).and(needs)
}

fn heartbeat(asked_ms: u32) -> Result<Duration, Input> {
    let millis = match asked_ms {
        0 => limits::HEARTBEAT_DEFAULT_MS,
        limits::HEARTBEAT_MIN_MS..=limits::HEARTBEAT_MAX_MS => asked_ms,
        _ => return Err(Input::HeartbeatInvalid),
    };
    Ok(Duration::from_millis(millis.into()))
}
