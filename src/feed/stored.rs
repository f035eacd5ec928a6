//! Events as the journal keeps them, for a backup.

use futures::Stream;
use refrain_domain::Revision;

use super::{Feed, FeedEnd, ended};

pub use refrain_storage::journal::Entry;

impl Feed {
    /// The events from a revision to another, as they are kept, some at a time.
    pub fn stored(
        &self,
        from: Revision,
        to: Revision,
    ) -> impl Stream<Item = Result<Vec<Entry>, FeedEnd>> + Send + use<> {
        let feed = self.clone();
        async_stream::try_stream! {
            let mut next = from.max(1);
            while next <= to {
                if feed.stop.is_cancelled() {
                    Err(FeedEnd::Stopping)?;
                }
                let read = feed.read(move |journal| {
                    journal.entries(next).map_err(|error| ended(&error, next))
                });
                let mut some = read.await?;
                some.truncate(usize::try_from(to + 1 - next).unwrap_or(usize::MAX));
                if some.is_empty() {
                    tracing::error!(next, to, "the journal holds nothing where it should");
                    Err(FeedEnd::Unreadable)?;
                }
                next += some.len() as u64;
                yield some;
            }
        }
    }
}
