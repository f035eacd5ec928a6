//! The parts of a dry run that stand in for its imports and writes.

use std::collections::{HashMap, HashSet};

use anyhow::Result;
use futures::TryStreamExt as _;
use refrain_base::limits::MAX_IMPORT_CHUNK_ROWS;
use refrain_proto::v1::{AppendOptOutsRequest, AudienceDecision, CheckAudienceRequest};

use super::{Action, Connector, queue::Class};
use crate::reason::is_opt_out;

/// The opt-outs that a real run would have recorded, by namespace and person. Each has one row.
pub type Assumed = HashMap<(String, Vec<u8>), Vec<AppendOptOutsRequest>>;

impl Connector<'_> {
    /// Remembers opt-outs instead of recording them. `people` has one entry per row.
    pub(super) fn assume(&self, mut append: AppendOptOutsRequest, people: &[&[u8]]) {
        let mut assumed = self.assumed.borrow_mut();
        for (row, person) in std::mem::take(&mut append.rows).into_iter().zip(people) {
            if !person.is_empty() {
                let rows = assumed.entry((append.namespace.clone(), person.to_vec()));
                rows.or_default().push(AppendOptOutsRequest { rows: vec![row], ..append.clone() });
            }
        }
    }

    /// Replaces the results of the people with assumed opt-outs. The cluster decides, because a
    /// newer consent, a link or a related purpose can change the effect of a row.
    pub(super) async fn apply_assumed(
        &self,
        request: &CheckAudienceRequest,
        results: &mut [AudienceDecision],
    ) -> Result<()> {
        let mut calls: Vec<(Vec<usize>, CheckAudienceRequest)> = Vec::new();
        for (position, result) in results.iter().enumerate() {
            let assumed = self.assumed.borrow();
            let Some(rows) = assumed.get(&(request.namespace.clone(), result.person.clone()))
            else {
                continue;
            };
            let count = |(_, call): &(_, CheckAudienceRequest)| call.assumed.len() + rows.len();
            if calls.last().is_none_or(|call| count(call) > MAX_IMPORT_CHUNK_ROWS) {
                let call =
                    CheckAudienceRequest { explain: request.explain, ..self.config.request() };
                calls.push((Vec::new(), call));
            }
            if let Some((positions, call)) = calls.last_mut() {
                positions.push(position);
                call.identifiers.push(request.identifiers[position].clone());
                call.assumed.extend(rows.iter().take(MAX_IMPORT_CHUNK_ROWS).cloned());
            }
        }
        for (positions, call) in calls {
            let response = self.client.check_audience(call).await?;
            for (position, result) in positions.into_iter().zip(response.results) {
                results[position] = result;
            }
        }
        Ok(())
    }

    /// Shows the known suppressions whose assumed import has revoked a consent.
    pub(super) async fn show_repeated_imports(&self, addresses: &[&str]) -> Result<()> {
        if addresses.is_empty() {
            return Ok(());
        }
        for (address, result) in addresses.iter().zip(self.check(addresses).await?) {
            if is_opt_out(result.reason()) {
                self.state.borrow_mut().totals.imported += 1;
                self.show(address, Action::Import)?;
            }
        }
        Ok(())
    }

    /// Shows the pending writes instead of sending them.
    pub(super) async fn show_writes(&self) -> Result<()> {
        let (mut pending, mut missing) = (Vec::new(), HashSet::new());
        if let Err(error) = self.apply_brake(Class::Missing) {
            self.status.log(&format!("warning: a real run would wait: {error}"));
        }
        loop {
            let queue = &mut self.state.borrow_mut().queue;
            let batch = queue.next_batch(usize::MAX);
            if batch.is_empty() {
                break;
            }
            for address in &batch {
                queue.remove(address);
            }
            pending.extend(batch);
        }
        if !pending.is_empty() {
            missing = self.missing_contacts(&pending).await?;
        }
        let mut state = self.state.borrow_mut();
        for address in pending {
            if missing.contains(&address.to_lowercase()) {
                state.queue.missing.insert(address);
            } else {
                state.totals.suppressed += 1;
                self.show(&address, Action::Suppress)?;
            }
        }
        state.queue.withheld.iter().try_for_each(|address| self.show(address, Action::Withhold))
    }

    /// Returns the addresses, in lowercase, for which a write would find no contact.
    async fn missing_contacts(&self, addresses: &[String]) -> Result<HashSet<String>> {
        let provider = &self.config.provider;
        let mut missing: HashSet<_> = addresses.iter().map(|one| one.to_lowercase()).collect();
        let mut pages = self.api.pages(async |cursor| {
            let page = provider.writable(&self.api, cursor).await?;
            Ok(page.unwrap_or_else(|| (addresses.to_vec(), None)))
        });
        while let Some(known) = pages.try_next().await? {
            for address in known {
                missing.remove(&address.to_lowercase());
            }
        }
        Ok(missing)
    }
}
