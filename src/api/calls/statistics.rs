//! `GetStatistics`: request counts from the journal, and current totals from the state.
//!
//! The totals come from a scan of a clone of the state. The result of an expensive scan is cached,
//! so that scans use at most 1% of one CPU.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use refrain_auth::{Permission, Requirement};
use refrain_base::clock::DAY_MS;
use refrain_domain::{Millis, Namespace, PeopleCounts, Rejection, Revision, State};
use refrain_feed::StatisticsQuery;
use refrain_proto::v1::{GetStatisticsRequest, GetStatisticsResponse, PeopleTotals, PurposeTotal};
use tokio::{
    sync::{Mutex, watch},
    time::{Instant, timeout_at},
};

use crate::{
    Api, Call, convert, limits,
    status::{Failure, Input},
};

/// The latest count of people, which is shared by all callers.
#[derive(Default)]
pub struct CensusCache {
    latest: watch::Sender<Option<Arc<Census>>>,
    /// Held while a count is in progress.
    counting: Arc<Mutex<()>>,
}

struct Census {
    namespaces: BTreeMap<Namespace, PeopleCounts>,
    revision: Revision,
    at: Millis,
    cost: Duration,
    finished_at: Instant,
}

impl Census {
    /// Returns whether the count took so long that it must not be repeated yet.
    fn must_be_reused(&self) -> bool {
        self.cost > limits::CHEAP_CENSUS
            && self.finished_at.elapsed() < self.cost * limits::CENSUS_PAUSE_FACTOR
    }

    fn totals(&self, namespace: Option<&Namespace>) -> PeopleTotals {
        let (mut opted_out, mut purposes) = (0, BTreeMap::<_, PurposeTotal>::new());
        for (name, counts) in &self.namespaces {
            if namespace.is_some_and(|only| only != name) {
                continue;
            }
            opted_out += counts.opted_out;
            for (purpose, [denied, allowed]) in &counts.purposes {
                let total = purposes.entry(purpose).or_default();
                total.purpose = purpose.to_string();
                total.opted_out += denied;
                total.opted_in += allowed;
            }
        }
        PeopleTotals {
            counted_at: Some(self.at.timestamp()),
            revision: self.revision,
            opted_out,
            purposes: purposes.into_values().collect(),
        }
    }
}

impl Api {
    pub async fn get_statistics(
        &self,
        call: Call,
        request: GetStatisticsRequest,
    ) -> Result<GetStatisticsResponse, Failure> {
        let namespace = convert::optional_namespace(&request.namespace)?;
        let until = request.until.as_ref().map(convert::time).transpose()?;
        let until = until.unwrap_or_else(|| Millis(self.parts().clock.now().0 + 1));
        let since = request.since.as_ref().map(convert::time).transpose()?;
        let default_start = until.0.div_ceil(DAY_MS).saturating_sub(30) * DAY_MS;
        let since = since.unwrap_or(Millis(default_start));
        if until <= since {
            return Err(Input::SpanEmpty.into());
        }
        let purposes = match &request.purposes[..] {
            [] => Vec::new(),
            names => convert::purposes(names)?,
        };
        let signal = (request.signal != 0).then(|| convert::signal(request.signal)).transpose()?;
        let deadline = call.deadline.step();
        let requirement = Requirement::over(Permission::Audit, namespace.as_ref());
        let read = self.read_with_deadline(&call, deadline, requirement, |state, at| {
            if let Some(namespace) = &namespace {
                super::check_namespace(state, namespace)?;
            }
            let registry = state.shared_registry();
            let mut named = purposes.iter().filter(|name| !name.is_root());
            if let Some(name) = named.find(|name| registry.get(name).is_none()) {
                let purpose = name.to_string();
                return Err(Rejection::PurposeUnknown { purpose });
            }
            let counting = request.totals.then(|| self.start_census(state, at));
            Ok((registry, counting))
        });
        let (registry, counting) = read.await?;
        let query = StatisticsQuery {
            since,
            until,
            namespace: namespace.clone(),
            purposes,
            signal,
            registry,
        };
        let (mut response, root) = self.parts().feed.statistics(query, deadline).await?;
        if request.checkpoint {
            let signed = self.sign_checkpoint(response.revision, root, deadline);
            response.checkpoint = signed.await?;
        }
        if let Some((mut latest, wait)) = counting {
            let now = Instant::now();
            let until = now + wait.min(deadline.saturating_duration_since(now) / 2);
            // On timeout, the previous count is returned with its time.
            let _ = timeout_at(until, latest.changed()).await;
            let latest = latest.borrow().clone();
            response.totals = latest.map(|census| census.totals(namespace.as_ref()));
        }
        Ok(response)
    }

    /// Starts counting people, unless a count is in progress or must be reused. Returns a receiver
    /// for the result, and how long it is worth waiting for a new one.
    fn start_census(
        &self,
        state: &State,
        at: Millis,
    ) -> (watch::Receiver<Option<Arc<Census>>>, Duration) {
        let cache = &self.0.census;
        let receiver = cache.latest.subscribe();
        let previous = receiver.borrow().clone();
        let is_current = |census: &Arc<Census>| {
            let age = census.finished_at.elapsed();
            census.revision == state.revision() && age < limits::CENSUS_MAX_AGE
                || census.must_be_reused()
        };
        if previous.as_ref().is_some_and(is_current) {
            return (receiver, Duration::ZERO);
        }
        if let Ok(guard) = Arc::clone(&cache.counting).try_lock_owned() {
            let (state, latest) = (state.clone(), cache.latest.clone());
            tokio::task::spawn_blocking(move || {
                let (_guard, started_at) = (guard, Instant::now());
                match state.count_people(at) {
                    Ok(namespaces) => drop(latest.send_replace(Some(Arc::new(Census {
                        namespaces,
                        revision: state.revision(),
                        at,
                        cost: started_at.elapsed(),
                        finished_at: Instant::now(),
                    })))),
                    Err(error) => tracing::error!(%error, "cannot count people for statistics"),
                }
            });
        }
        if previous.is_some_and(|census| census.cost > limits::CENSUS_TIMEOUT) {
            return (receiver, Duration::ZERO);
        }
        (receiver, limits::CENSUS_TIMEOUT)
    }
}
