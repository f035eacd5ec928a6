//! `WatchService`: streams committed events to subscribers.

use std::{sync::Arc, time::Duration};

use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use refrain_auth::{AccessScope, Permission, Requirement, Requirements};
use refrain_authority::check_not_ahead;
use refrain_domain::{Rejection, Revision, ServiceName};
use refrain_feed::{self as feed, Filter, Item};
use refrain_proto::v1::{Heartbeat, Synced, WatchRequest, WatchResponse, watch_response};

use crate::{
    Api, Call,
    convert::{self, responses},
    limits,
    status::{Failure, Input},
    view::View,
};

impl Api {
    /// Starts a watch, and returns its first revision and the response stream.
    pub async fn watch(
        &self,
        call: Call,
        request: WatchRequest,
    ) -> Result<
        (Revision, impl Stream<Item = Result<WatchResponse, Failure>> + Send + use<>),
        Failure,
    > {
        let heartbeat = heartbeat(request.heartbeat_interval_ms)?;
        let (namespaces, purposes) = convert::filters(&request.namespaces, &request.purposes)?;
        let mut filter = Filter {
            namespaces,
            purposes,
            tokens: convert::token_filter(&request.tokens, !request.namespaces.is_empty())?,
        };
        let service = ServiceName::parse(&request.service)?;
        if request.snapshot && request.from_revision != 0 {
            return Err(Input::SnapshotFromRevision.into());
        }
        // The deadline applies only to starting the watch.
        let deadline = call.deadline.long_call_step();
        let started =
            self.read_with_deadline(&call, deadline, requirements(&filter), |state, now| {
                check_not_ahead(state, request.schema_version, 0)?;
                for namespace in &filter.namespaces {
                    super::check_namespace(state, namespace)?;
                }
                for purpose in &filter.purposes {
                    if !purpose.is_root() && state.registry().get(purpose).is_none() {
                        let purpose = purpose.to_string();
                        return Err(Rejection::PurposeUnknown { purpose });
                    }
                }
                state.check_schema(request.schema_version, &filter.purposes)?;
                let (requested, reached) = (request.from_revision, state.revision());
                if requested > reached + 1 {
                    return Err(Rejection::RevisionAhead { asked: requested, reached });
                }
                let from = if requested == 0 { reached + 1 } else { requested };
                // Cloning is cheap because the state uses structural sharing.
                let snapshot = request.snapshot.then(|| (state.clone(), now));
                Ok((from, snapshot, state.shared_registry()))
            });
        let started = started.await;
        self.record_usage(&service, request.schema_version, &started);
        let (from, state, registry) = started?;
        // Include former purpose names, because older events use the name that was current when
        // they were written.
        let aliases = filter.purposes.iter().flat_map(|purpose| registry.aliases(purpose));
        filter.purposes = aliases.collect();
        let feed = &self.parts().feed;
        let earliest = feed.earliest();
        if from < earliest {
            let requested = from;
            return Err(Rejection::RevisionCompacted { asked: requested, earliest }.into());
        }
        let scan = state.map(|(state, now)| feed::current(state, filter.clone(), now));
        let snapshot = scan.map(|scan| self.0.watch_snapshots.start(&call, scan));
        let view = View::new(&call.caller, &[Permission::Watch], filter.purposes.clone());
        let shared = Arc::new((self.clone(), view));
        let authority = self.authority().clone();
        let events = feed.follow(from, filter, heartbeat, move || authority.registry());
        let items = stream::iter(snapshot.transpose()?)
            .flatten()
            .map(|batch| batch?.map_err(Failure::from))
            .map_ok(|batch| stream::iter(batch).map(Ok::<_, Failure>))
            .try_flatten()
            .chain(self.end_if_cut_off(events.err_into()))
            .then(move |item| {
                let shared = Arc::clone(&shared);
                async move {
                    let (api, view) = &*shared;
                    Ok(api.watch_item(item?, view).await)
                }
            });
        Ok((from, items))
    }

    /// Like [`Self::watch`], but starts with the position if the caller has none and expects
    /// heartbeats. Without a position, an early disconnect would skip events.
    pub async fn resumable_watch(
        &self,
        call: Call,
        request: WatchRequest,
    ) -> Result<impl Stream<Item = Result<WatchResponse, Failure>> + Send + use<>, Failure> {
        let needs_position =
            request.from_revision == 0 && !request.snapshot && request.heartbeat_interval_ms > 0;
        let (from, items) = self.watch(call, request).await?;
        let position = WatchResponse { item: Some(self.heartbeat_item(from - 1)) };
        Ok(stream::iter(needs_position.then_some(Ok(position))).chain(items))
    }

    /// Ends a feed at its first heartbeat while the node is cut off. The heartbeat would hide that
    /// the cluster has moved on without this node.
    fn end_if_cut_off<S: Stream<Item = Result<Item, Failure>> + Send>(
        &self,
        items: S,
    ) -> impl Stream<Item = Result<Item, Failure>> + Send + use<S> {
        let authority = self.authority().clone();
        async_stream::try_stream! {
            for await item in items {
                if matches!(item, Ok(Item::Heartbeat(_))) {
                    authority.ensure_not_cut_off()?;
                }
                yield item?;
            }
        }
    }

    fn heartbeat_item(&self, revision: Revision) -> watch_response::Item {
        let sent_at = Some(responses::timestamp(self.parts().clock.now()));
        watch_response::Item::Heartbeat(Heartbeat { revision, sent_at })
    }

    async fn watch_item(&self, item: Item, view: &View) -> WatchResponse {
        let item = match item {
            Item::Preference(row) => {
                watch_response::Item::Standing(responses::current_preference(&row.0, &row.1))
            }
            Item::Synced(revision) => watch_response::Item::Synced(Synced { revision }),
            Item::Event(event) => {
                watch_response::Item::Event(self.visible_event(*event, view).await)
            }
            Item::Heartbeat(revision) => self.heartbeat_item(revision),
        };
        WatchResponse { item: Some(item) }
    }
}

/// Returns the permissions that a watch filter requires. The caller needs `watch` for every
/// combination of namespace and purpose in the filter. An empty list in the filter means all
/// namespaces or all purposes.
fn requirements(filter: &Filter) -> Requirements<'_> {
    fn scopes<T>(names: &[T]) -> impl Iterator<Item = AccessScope<&T>> {
        let all = names.is_empty().then_some(AccessScope::All);
        names.iter().map(AccessScope::One).chain(all)
    }
    let requirements = scopes(&filter.namespaces).flat_map(|namespace| {
        scopes(&filter.purposes).map(move |purpose| Requirement {
            permission: Permission::Watch,
            namespace,
            purpose,
        })
    });
    Requirements::from(Requirement::anywhere(Permission::Watch)).and(requirements)
}

fn heartbeat(requested_ms: u32) -> Result<Duration, Input> {
    let millis = match requested_ms {
        0 => limits::DEFAULT_WATCH_HEARTBEAT_MS,
        limits::MIN_WATCH_HEARTBEAT_MS..=limits::MAX_WATCH_HEARTBEAT_MS => requested_ms,
        _ => return Err(Input::HeartbeatInvalid),
    };
    Ok(Duration::from_millis(millis.into()))
}
