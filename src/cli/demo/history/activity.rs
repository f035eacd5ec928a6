//! The made-up activity in the demo's history. It is the same on every run.

use std::sync::Arc;

use futures::{future::try_join_all, stream};
use prost_types::Timestamp;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use refrain_base::clock::{Clock, DAY_MS, Millis};
use refrain_client::{Client, Error, TaggedRow, identifier};
use refrain_proto::v1::{self, Channel, Identifier, Signal, pending_change::Change};

use crate::{demo::scenario::declare_types, preferences::check::split_decision};

/// The purposes of the requests. More popular ones are repeated.
const PURPOSES: [&[&str]; 9] = [
    &["marketing.email"],
    &["marketing.email"],
    &["marketing"],
    &["marketing.sms"],
    &["sale", "sharing"],
    &["advertising.targeted"],
    &["analytics", "personalization"],
    &["ai_training"],
    &["*"],
];

pub struct Activity {
    pub shop: Client,
    pub support: Client,
    pub officer: Client,
    pub clock: Arc<dyn Clock>,
}

fn customer(days_ago: u64, number: u64) -> Vec<Identifier> {
    vec![identifier::email(format!("customer-{days_ago}-{number}@example.com"))]
}

fn strings(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

impl Activity {
    /// Returns the time that is `ms` milliseconds from now.
    fn at(&self, ms: i64) -> Timestamp {
        Millis(self.clock.now().0.saturating_add_signed(ms)).timestamp()
    }

    pub async fn prepare(&self) -> Result<(), Error> {
        self.officer.add_namespace("outlet").await?;
        declare_types(&self.officer, "default").await?;
        declare_types(&self.officer, "outlet").await
    }

    pub async fn day(&self, days_ago: u64) -> Result<(), Error> {
        let mut random = StdRng::seed_from_u64(days_ago);
        let is_weekend = matches!(self.clock.now().0 / DAY_MS % 7, 2 | 3);
        let after_campaign = if days_ago % 19 == 9 { 9 } else { 0 };
        let count = random.random_range(4..=9) + if is_weekend { 0 } else { 4 } + after_campaign;
        let requests = (0..count).map(|number| self.request(days_ago, number));
        try_join_all(requests).await?;
        if days_ago < 14 {
            self.processing(days_ago).await?;
        }
        match days_ago {
            120 => drop(self.import("crm-migration", 640).await?),
            40 => self.import_and_undo().await?,
            12 => self.recall().await?,
            3 => self.flap().await?,
            0 => {
                drop(self.propose("sale", "data-export", "Finish a delayed partner export").await?);
            }
            _ => {}
        }
        Ok(())
    }

    /// Records one person's request.
    async fn request(&self, days_ago: u64, number: u64) -> Result<(), Error> {
        let mut random = StdRng::seed_from_u64(days_ago << 8 | number);
        let namespace = if random.random_ratio(1, 6) { "outlet" } else { "default" };
        let mut request = v1::SetOptOutRequest {
            namespace: namespace.to_owned(),
            identifiers: customer(days_ago, number),
            purposes: strings(PURPOSES.choose(&mut random).copied().unwrap_or_default()),
            service: "storefront".to_owned(),
            ..Default::default()
        };
        // The first customer of each day opts out of everything, which `processing` relies on.
        if number == 0 {
            (request.namespace, request.purposes) = (String::new(), strings(&["*"]));
            return self.shop.opt_out(request).await.map(drop);
        }
        match random.random_range(0..10) {
            0 | 1 => {
                let evidence = v1::Evidence {
                    statement: "Selected \"Send me the newsletter\" at checkout.".to_owned(),
                    ..Default::default()
                };
                let opt_in = v1::SetOptInRequest {
                    namespace: request.namespace,
                    identifiers: request.identifiers,
                    purposes: strings(&["marketing.email"]),
                    service: request.service,
                    evidence: Some(evidence),
                    ..Default::default()
                };
                self.shop.opt_in(opt_in).await.map(drop)
            }
            2 => {
                let signal = v1::ReportSignalRequest {
                    namespace: request.namespace,
                    identifiers: request.identifiers,
                    service: request.service,
                    signal: Signal::Gpc.into(),
                    ..Default::default()
                };
                self.shop.report_signal(signal).await.map(drop)
            }
            3 => {
                let channels = [Channel::Email, Channel::Phone, Channel::Letter];
                request.set_signal(Signal::Operator);
                request.set_channel(channels[random.random_range(0..channels.len())]);
                request.reference = format!("SUP-{days_ago}{number:02}");
                request.expressed_at = Some(self.at(-3_600_000 * random.random_range(1..96)));
                request.service.clear();
                self.support.opt_out(request).await.map(drop)
            }
            4..=6 => {
                request.set_signal(Signal::ListUnsubscribe);
                request.purposes = strings(&["marketing.email"]);
                "newsletter".clone_into(&mut request.service);
                self.shop.opt_out(request).await.map(drop)
            }
            _ => self.shop.opt_out(request).await.map(drop),
        }
    }

    /// Reports the day's processing: two services check first, and two sometimes do not.
    async fn processing(&self, days_ago: u64) -> Result<(), Error> {
        for (service, purpose) in [
            ("newsletter", "marketing.email"),
            ("recommendations", "personalization"),
            ("ad-sync", "advertising.targeted"),
            ("old-crm", "marketing.email"),
        ] {
            let checks = (100..140).map(|number| v1::CheckRequest {
                identifiers: customer(days_ago, number),
                purpose: purpose.to_owned(),
                service: service.to_owned(),
                ..Default::default()
            });
            let checks: Vec<_> = checks.collect();
            let results = self.shop.batch_check(checks.clone()).await;
            let report = |identifiers, decision_id| v1::Processing {
                identifiers,
                purpose: purpose.to_owned(),
                processed_at: Some(self.at(0)),
                decision_id,
                stamp: String::new(),
            };
            let mut reports = Vec::new();
            for (check, allowed) in checks.into_iter().zip(results) {
                reports.push(report(check.identifiers, split_decision(allowed)?.1.decision_id));
            }
            match (service, days_ago) {
                ("old-crm", 2) => {
                    let opted_out = (5..8).map(|day| report(customer(day, 0), String::new()));
                    reports.extend(opted_out);
                }
                ("ad-sync", 5) => reports.push(report(customer(days_ago, 200), String::new())),
                _ => {}
            }
            let batch = v1::ReportProcessingRequest {
                service: service.to_owned(),
                reports,
                ..Default::default()
            };
            self.shop.report_processing(batch).await?;
        }
        Ok(())
    }

    /// Imports a list and returns the import ID.
    async fn import(&self, list: &str, rows: u64) -> Result<String, Error> {
        let rows = (0..rows).map(|tag| TaggedRow {
            tag,
            row: v1::ImportRow {
                identifiers: vec![identifier::email(format!("{list}-{tag}@example.com"))],
                purposes: strings(&["marketing"]),
                expressed_at: None,
            },
        });
        let header = v1::ImportHeader { list: list.to_owned(), ..Default::default() };
        let import = self.support.import(header, stream::iter(rows), |_| {});
        Ok(import.await?.import_id)
    }

    async fn import_and_undo(&self) -> Result<(), Error> {
        let undo = v1::UndoImport {
            namespace: "default".to_owned(),
            import_id: self.import("trade-show", 85).await?,
        };
        let proposal = v1::ProposeChangeRequest {
            change: Some(v1::PendingChange { change: Some(Change::UndoImport(undo)) }),
            reason: "The file contained subscribers, not opt-outs".to_owned(),
            ..Default::default()
        };
        let proposed = self.support.propose_change(proposal).await?;
        let approval =
            v1::ApproveChangeRequest { change_id: proposed.change_id, ..Default::default() };
        self.officer.approve_change(approval).await.map(drop)
    }

    /// Proposes an override for everyone and returns its ID.
    async fn propose(&self, purpose: &str, service: &str, reason: &str) -> Result<String, Error> {
        let proposal = v1::ProposeOverrideRequest {
            scope: Some(v1::OverrideScope {
                namespace: "default".to_owned(),
                purposes: strings(&[purpose]),
                services: strings(&[service]),
                subject: None,
            }),
            reason: reason.to_owned(),
            expires_at: Some(self.at(8 * 3_600_000)),
            ..Default::default()
        };
        let proposed = self.support.propose_override(proposal).await?;
        Ok(proposed.override_id)
    }

    async fn recall(&self) -> Result<(), Error> {
        let proposed = self.propose("marketing.email", "newsletter", "Product recall notice");
        let approval =
            v1::ApproveOverrideRequest { override_id: proposed.await?, ..Default::default() };
        self.officer.approve_override(approval).await.map(drop)
    }

    /// Switches one preference back and forth until an anomaly is recorded.
    async fn flap(&self) -> Result<(), Error> {
        for turn in 0..8 {
            let mut request = v1::SetPreferencesRequest {
                identifiers: vec![identifier::email("sync-loop@example.com")],
                service: "storefront".to_owned(),
                ..Default::default()
            };
            if turn % 2 == 0 {
                request.opt_in = strings(&["marketing.sms"]);
                request.evidence = Some(v1::Evidence {
                    statement: "Copied from the loyalty app.".to_owned(),
                    ..Default::default()
                });
            } else {
                request.opt_out = strings(&["marketing.sms"]);
            }
            self.shop.set_preferences(request).await?;
        }
        Ok(())
    }
}
