//! A watch stream client.

use std::collections::BTreeMap;
use std::time::Duration;

use refrain_proto::v1::{
    WatchRequest, WatchResponse, watch_response::Item, watch_service_client::WatchServiceClient,
};
use tokio::time::timeout;
use tonic::{Status, Streaming, transport::Channel};
use tonic_types::StatusExt as _;

use super::calls;
use crate::invariants::history::{Entry, Filter, Journal, Node, Revision, WatchItem};

/// Returns the watchers' filters: one for all events and one for a single purpose.
pub fn filters() -> [Filter; 2] {
    let marketing = Filter { purposes: vec!["marketing".to_owned()], ..Filter::default() };
    [Filter::default(), marketing]
}

/// An open watch stream.
pub struct Feed {
    stream: Streaming<WatchResponse>,
    idle_timeout: Duration,
}

impl Feed {
    /// Opens a watch at revision `from`. The stream is considered dead after `idle_timeout` without
    /// a message.
    ///
    /// # Errors
    /// Fails if the node rejects the watch or does not respond in time.
    pub async fn open(
        channel: Channel,
        from: Revision,
        filter: &Filter,
        idle_timeout: Duration,
    ) -> Result<Self, Status> {
        let request = WatchRequest {
            from_revision: from,
            namespaces: filter.namespaces.clone(),
            purposes: filter.purposes.clone(),
            heartbeat_interval_ms: 200,
            ..WatchRequest::default()
        };
        let mut client = WatchServiceClient::new(channel);
        match timeout(idle_timeout, client.watch(request)).await {
            Ok(opened) => Ok(Self { stream: opened?.into_inner(), idle_timeout }),
            Err(_) => Err(Status::deadline_exceeded("timed out opening the watch stream")),
        }
    }

    /// Returns the next item, or `None` if the stream has ended or timed out.
    pub async fn next(&mut self) -> Result<Option<Item>, Status> {
        match timeout(self.idle_timeout, self.stream.message()).await {
            Ok(message) => Ok(message?.and_then(|response| response.item)),
            Err(_) => Ok(None),
        }
    }

    /// Reads the node's journal up to revision `goal`. The stream must be unfiltered and start at
    /// the first revision.
    ///
    /// # Errors
    /// Fails if the stream ends or returns an error before reaching `goal`.
    pub async fn journal(
        mut self,
        node: Node,
        goal: Revision,
        subjects: &BTreeMap<String, String>,
    ) -> Result<Journal, Status> {
        let mut entries: Vec<Entry> = Vec::new();
        loop {
            match self.next().await? {
                Some(Item::Event(event)) => entries.push(calls::entry(&event, subjects)),
                Some(Item::Heartbeat(beat)) if beat.revision >= goal => break,
                Some(Item::Heartbeat(_)) => {}
                Some(Item::Standing(_) | Item::Synced(_)) | None => {
                    return Err(Status::unavailable("the stream ended"));
                }
            }
        }
        // Events after `goal` may not have reached every node yet.
        entries.retain(|entry| entry.revision <= goal);
        Ok(Journal { node, entries })
    }
}

/// The result of processing one stream item.
pub struct WatchStep {
    /// The observation to record, if any.
    pub seen: Option<WatchItem>,
    /// Whether the watcher should keep reading this stream.
    pub keep_reading: bool,
}

/// Processes a stream item and advances `from`, the revision at which the watcher resumes.
///
/// `checked_up_to` is the last revision that the checker will examine, or `None` if that revision
/// is not yet known.
pub fn process_item(
    item: Result<Option<Item>, Status>,
    from: &mut Revision,
    subjects: &BTreeMap<String, String>,
    checked_up_to: Option<Revision>,
) -> WatchStep {
    let past = |revision: Revision| checked_up_to.is_some_and(|last| revision > last);
    let (seen, open) = match item {
        Ok(Some(Item::Event(event))) => {
            let entry = calls::entry(&event, subjects);
            *from = entry.revision + 1;
            let counts = !past(entry.revision);
            (counts.then_some(WatchItem::Event(entry)), true)
        }
        Ok(Some(Item::Heartbeat(beat))) => {
            // A heartbeat at one revision implies a heartbeat at every earlier revision. It is
            // therefore safe to cap the recorded revision at `checked_up_to`.
            *from = (*from).max(beat.revision + 1);
            let reached = checked_up_to.map_or(beat.revision, |last| last.min(beat.revision));
            (Some(WatchItem::Heartbeat(reached)), true)
        }
        Ok(Some(Item::Standing(_) | Item::Synced(_)) | None) => (None, false),
        Err(status) => {
            let earliest = earliest_revision(&status);
            *from = earliest.unwrap_or(*from);
            (earliest.map(WatchItem::EarliestAvailable), false)
        }
    };
    let keep_reading = open && !past(*from);
    WatchStep { seen, keep_reading }
}

fn earliest_revision(status: &Status) -> Option<Revision> {
    let details = status.get_error_details();
    let earliest = details.error_info()?.metadata.get("earliest_revision")?;
    earliest.parse().ok()
}
