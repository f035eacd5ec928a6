//! `refrain sync test`: takes one address from the cluster to the provider and back.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use futures::TryStreamExt as _;
use refrain_base::clock::Millis;
use refrain_client::identifier;
use refrain_proto::v1::{AppendOptOutsRequest, ImportRow, Reason};
use tokio::time::{Instant, sleep};

use super::Connector;
use crate::{
    provider::{
        api::check_status,
        event::{Event, Kind, Scope, now, rfc3339},
        interface::{Poll, Polling},
    },
    reason::is_opt_out,
};

/// Pause between two looks at the provider or the cluster.
const PAUSE: Duration = Duration::from_secs(2);
/// Number of characters of a response that are shown.
const SHOWN_CHARACTERS: usize = 500;

/// Receives the name and the result of each step.
type Report<'a> = &'a dyn Fn(&str, &str) -> Result<()>;

impl Connector<'_> {
    /// Opts `address` out and suppresses it for real. Waits for up to `wait` for it to return.
    pub async fn round_trip(
        &self,
        address: &str,
        wait: Duration,
        report: Report<'_>,
    ) -> Result<()> {
        let reason = self.reason(address).await.context("check")?;
        ensure!(reason != Reason::Unspecified, "check: the address is invalid");
        report("check", reason.as_str_name())?;
        ensure!(!is_opt_out(reason), "the address has opted out already; use a new one");
        let started_at = now();
        let polls = self.config.profile.polling != Polling::None;
        if polls {
            let (rows, found) = self.find(address, started_at).await.context("list")?;
            report("list", &format!("the provider lists {rows} recent opt-outs"))?;
            ensure!(found.is_none(), "the provider suppresses the address already; use a new one");
        }
        if self.writes() {
            let own = std::slice::from_ref(&self.config.settings.purpose);
            let opted_out = self.record_test(address, own, started_at).await;
            report("opt out", &opted_out.context("opt out")?)?;
            self.send_test(address, report).await.context("write")?;
            if !polls {
                return report("read back", "not possible; look the address up in the receiver");
            }
        } else {
            report("wait", "now unsubscribe at the provider, or reply STOP from this number")?;
        }
        let deadline = Instant::now() + wait;
        while Instant::now() < deadline {
            if !polls && is_opt_out(self.reason(address).await?) {
                return report("webhook", "the running connector has recorded the opt-out");
            }
            if let (_, Some(event)) = self.find(address, started_at).await.context("read back")? {
                let time = event.time.or(now());
                report("read back", &format!("{:?} at {}", event.scope, rfc3339(time)))?;
                let imported = self.record_test(address, self.config.purposes(&event.scope), time);
                report("import", &imported.await.context("import")?)?;
                return report("webhook", "not tested; see the provider's guide");
            }
            sleep(PAUSE).await;
        }
        bail!("read back: the opt-out did not appear within {wait:?}")
    }

    async fn reason(&self, address: &str) -> Result<Reason> {
        let results = self.check(&[address]).await?;
        Ok(results.first().context("the check has no result")?.reason())
    }

    /// Returns the number of listed opt-outs, and the one for `address`.
    async fn find(&self, address: &str, since: u64) -> Result<(usize, Option<Event>)> {
        let extent = Poll { previous: Some(since), is_full: false };
        let scopes = [&self.config.profile.scope, &Scope::Account];
        let is_match = |event: &Event| {
            let is_covered = scopes.iter().any(|scope| self.config.is_same(scope, &event.scope));
            matches!(event.kind, Kind::OptOut | Kind::Suppressed)
                && event.address.eq_ignore_ascii_case(address)
                && (is_covered || !self.writes())
        };
        let (mut listing, mut count, mut found) =
            (self.config.provider.poll(&self.api, extent), 0, None);
        while let Some(events) = listing.try_next().await? {
            count += events.len();
            found = found.or(events.into_iter().find(is_match));
        }
        Ok((count, found))
    }

    /// Appends an opt-out to the connector's test list, and verifies its effect.
    async fn record_test(&self, address: &str, purposes: &[String], time: u64) -> Result<String> {
        let list = format!("{}-test", self.name);
        let response = self.client.append_opt_outs(AppendOptOutsRequest {
            namespace: self.config.settings.namespace.clone(),
            list: list.clone(),
            rows: vec![ImportRow {
                identifiers: vec![identifier::value(&self.config.profile.identifier_type, address)],
                purposes: purposes.to_vec(),
                expressed_at: Some(Millis(time).timestamp()),
            }],
            keep_times: false,
        });
        let response = response.await?;
        if let Some(refusal) = response.refusals.first() {
            bail!("{}", refusal.message);
        }
        let reason = self.reason(address).await?;
        ensure!(is_opt_out(reason), "a check then returned {}", reason.as_str_name());
        Ok(format!("recorded in the list {list} at revision {}", response.revision))
    }

    async fn send_test(&self, address: &str, report: Report<'_>) -> Result<()> {
        let batch = [address.to_owned()];
        let request = self.prepare(&batch, 0, true).await?;
        let request = request.context("the provider has no such contact; add it first")?;
        let method = request.method().clone();
        let response = self.api.send(request).await?;
        let mut body = String::from_utf8_lossy(&response.body).into_owned();
        if let Ok(key) = self.api.key() {
            body = body.replace(&key, "[redacted]");
        }
        let body = body.chars().filter(|character| !character.is_control());
        let body: String = body.take(SHOWN_CHARACTERS).collect();
        report("write", &format!("{method} returned HTTP {} {body}", response.status))?;
        check_status(response.status)?;
        ensure!(
            self.confirmed(&batch, &response)? == [true],
            "the response does not confirm the address"
        );
        Ok(())
    }
}
