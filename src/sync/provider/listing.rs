//! Reads a provider's listings in batches, so that memory does not grow with their size.

use anyhow::{Context as _, Result, anyhow, ensure};
use async_stream::try_stream;
use futures::{StreamExt as _, stream::LocalBoxStream};
use refrain_base::limits::MAX_BATCH_ITEMS;
use refrain_net::http as net;
use reqwest::Request;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::{
    api::{Api, NOT_FOUND, backoff},
    array_reader::ArrayReader,
};
use crate::limits;

/// One page of a listing, and the cursor of the next page if there is one.
pub type Page<T> = (Vec<T>, Option<String>);

/// The batches of a listing. After an error, only the provider's other lists follow.
pub type Listing<'a, T> = LocalBoxStream<'a, Result<Vec<T>>>;

impl Api {
    /// Reads all pages of a listing.
    ///
    /// A page that fails is retried for as long as the earlier pages took, because starting over
    /// would cost as much.
    pub fn pages<'a, T: 'a>(
        &'a self,
        read_page: impl AsyncFn(Option<String>) -> Result<Page<T>> + 'a,
    ) -> Listing<'a, T> {
        let read_patiently = async move |cursor: Option<String>, started_at: Instant| {
            let (deadline, mut failures) = (Instant::now() + started_at.elapsed(), 0);
            loop {
                match read_page(cursor.clone()).await {
                    Err(error)
                        if cursor.is_some() && (failures == 0 || Instant::now() < deadline) =>
                    {
                        self.status.skip(
                            "retried_page",
                            1,
                            &format!("pages were retried: {error:#}"),
                        );
                        failures += 1;
                        sleep(backoff(failures)).await;
                    }
                    result => return result,
                }
            }
        };
        Box::pin(try_stream! {
            let (mut cursor, started_at) = (None, Instant::now());
            for number in 1.. {
                let (items, next) = read_patiently(cursor.clone(), started_at).await?;
                check_progress(number, cursor.as_ref(), next.as_ref())?;
                yield items;
                if next.is_none() {
                    break;
                }
                cursor = next;
            }
        })
    }

    /// Reads the rows of one response of any size. `field` names the array within an object.
    pub fn stream_rows(&self, request: Request, field: Option<&'static str>) -> Listing<'_, Value> {
        let rows = try_stream! {
            let mut response = self.open(request).await?.context(NOT_FOUND)?;
            let (mut reader, mut rows) = (ArrayReader::new(field), Vec::new());
            let failed = |error| anyhow!("cannot read the response: {}", net::cause(error));
            while let Some(bytes) = response.chunk().await.map_err(failed)? {
                reader.push(&bytes, &mut rows)?;
                while rows.len() >= MAX_BATCH_ITEMS {
                    yield rows.drain(..MAX_BATCH_ITEMS).collect();
                }
            }
            reader.finish()?;
            yield rows;
        };
        rows.boxed_local()
    }
}

fn check_progress(pages: usize, cursor: Option<&String>, next: Option<&String>) -> Result<()> {
    ensure!(next.is_none() || next != cursor, "the provider returned the same page twice");
    ensure!(pages < limits::MAX_PAGES, "the listing has more than {} pages", limits::MAX_PAGES);
    Ok(())
}

/// Returns the rows of a listing. Anything but an array is an error instead of an empty listing.
pub fn rows(value: &Value) -> Result<&[Value]> {
    let rows = value.as_array().map(Vec::as_slice);
    rows.context("the provider's response lacks the expected list")
}

/// Returns the cursor that follows a page of an offset-based listing. A short page is not
/// necessarily the last one.
pub fn next_offset(cursor: Option<&str>, page: &[Value]) -> Option<String> {
    let offset: usize = cursor.map_or(0, |cursor| cursor.parse().unwrap_or_default());
    (!page.is_empty()).then(|| (offset + page.len()).to_string())
}
