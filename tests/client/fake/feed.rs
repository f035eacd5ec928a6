//! Fake `WatchService`.

use std::{sync::Arc, time::Duration};

use futures::StreamExt as _;
use refrain::proto::v1::{watch_service_server::*, *};
use tonic::{Request, Response};

use super::{
    Fault, Node, no_quorum,
    services::{Api, Feed, Reply},
};

impl Node {
    /// Returns this node's events starting at revision `from`, and a heartbeat unless heartbeats
    /// are disabled.
    fn events(&self, from: u64) -> (Vec<Event>, Option<Heartbeat>) {
        let model = self.model.lock().unwrap();
        let last = self.partitioned_at.lock().unwrap().unwrap_or(u64::MAX);
        let known = |event: &&Event| event.revision >= from && event.revision <= last;
        let events = model.events.iter().filter(known).cloned().collect();
        let heartbeat = (!model.silent).then(|| Heartbeat {
            revision: model.revision().min(last),
            sent_at: Some(model.clock()),
        });
        (events, heartbeat)
    }
}

#[tonic::async_trait]
impl WatchService for Api {
    type WatchStream = Feed<WatchResponse>;

    async fn watch(&self, request: Request<WatchRequest>) -> Reply<Self::WatchStream> {
        let request = request.into_inner();
        if self.0.is_partitioned() {
            return Err(no_quorum());
        }
        self.0.model.lock().unwrap().last_caller =
            (String::new(), request.service.clone(), request.schema_version);
        let limit = match self.0.next_feed_fault() {
            Some(Fault::Reject(status)) => return Err(status),
            Some(Fault::EndFeedAfter(items)) => items,
            _ => usize::MAX,
        };
        let node = Arc::clone(&self.0);
        let feed = async_stream::stream! {
            let mut from = request.from_revision;
            if request.snapshot {
                let (standing, revision) = {
                    let model = node.model.lock().unwrap();
                    (model.events.clone(), model.revision())
                };
                for event in standing {
                    yield watch_response::Item::Standing(Standing {
                        namespace: event.namespace,
                        token: event.tokens[0].token.clone(),
                        purpose: event.purposes[0].clone(),
                        change: Change::OptOut.into(),
                        event_id: event.id,
                        revision: event.revision,
                        ..Standing::default()
                    });
                }
                yield watch_response::Item::Synced(Synced { revision });
                from = revision + 1;
            }
            if from == 0 {
                from = node.model.lock().unwrap().revision() + 1;
            }
            loop {
                let (events, heartbeat) = node.events(from);
                for event in events {
                    from = event.revision + 1;
                    yield watch_response::Item::Event(event);
                }
                if let Some(heartbeat) = heartbeat {
                    yield watch_response::Item::Heartbeat(heartbeat);
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        let items = feed.take(limit).map(|item| Ok(WatchResponse { item: Some(item) }));
        Ok(Response::new(Box::pin(items)))
    }
}
