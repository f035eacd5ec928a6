//! The event stream that keeps the script up to date with a signed-in visitor's preferences.

use std::{convert::Infallible, iter, sync::Arc, time::Duration};

use axum::{
    body::Body,
    response::{IntoResponse as _, Response},
};
use refrain_base::limits::EVENT_SOURCE_RETRY;
use refrain_config::pages::Pages;
use refrain_domain::{
    Change, Decision, Preferences, PurposeName, Reason, Region, Registry, StoredPreference,
    SubjectToken,
};
use serde_json::{Value, json};
use tokio::time::{Instant, timeout};

use super::{super::holder::LinkHolder, PageContext, region, rules::Rules};
use crate::WebState;

/// How often an event stream polls for changes to the person's preferences. Each poll reads only
/// local state, so changes to other people's preferences cause no traffic between nodes.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Streams the account's state as server-sent events. An event is sent after each change to the
/// person's preferences, and periodically as a heartbeat.
pub fn follow(ctx: &PageContext, holder: LinkHolder) -> Response {
    let web = ctx.web.clone();
    let permit = Arc::clone(&web.shared.public.followers).try_acquire_owned();
    let region = holder.link.region.or_else(|| region(ctx));
    let mut follower = Follower { region, holder, sent_rules: None };
    let events = async_stream::stream! {
        loop {
            let last_change = |holder: &LinkHolder| {
                web.authority().last_change(&holder.namespace, &holder.tokens)
            };
            let seen = last_change(&follower.holder);
            let (mut data, succeeded) = follower.read(&web).await;
            let keep_open = permit.is_ok() && succeeded;
            data["stays"] = json!(keep_open);
            yield Ok::<_, Infallible>(
                format!("retry: {}\ndata: {data}\n\n", EVENT_SOURCE_RETRY.as_millis())
            );
            let next_heartbeat = Instant::now() + EVENT_SOURCE_RETRY;
            loop {
                if !keep_open
                    || timeout(POLL_INTERVAL, web.parts().drain.cancelled()).await.is_ok()
                {
                    return;
                }
                if last_change(&follower.holder) != seen || Instant::now() >= next_heartbeat {
                    break;
                }
            }
        }
    };
    // Disable nginx response buffering, which would delay events.
    let headers = [("content-type", "text/event-stream"), ("x-accel-buffering", "no")];
    (headers, Body::from_stream(events)).into_response()
}

struct Follower {
    holder: LinkHolder,
    region: Option<Region>,
    /// The registry, GPC purposes and pages file in the latest event that contained rules.
    sent_rules: Option<(Arc<Registry>, Vec<PurposeName>, Arc<Pages>)>,
}

impl Follower {
    /// Returns the next event's data, and whether the read succeeded.
    async fn read(&mut self, web: &WebState) -> (Value, bool) {
        let holder = &self.holder;
        let read = holder.read(web, self.region, holder.tokens.len(), |state, query| {
            let gpc = state.namespace_signal_purposes(&holder.namespace)?;
            Ok((state.preferences_of(query.tokens, query)?, (state.shared_registry(), gpc)))
        });
        let (preferences, (registry, gpc)) = match read.await {
            Ok(Some(read)) => read,
            // Fail closed: no purpose is allowed.
            failed => return (json!({ "allowed": [], "expired": failed.is_ok() }), false),
        };
        let mut data = account(&preferences, &registry);
        data["signal"] = json!(has_signal(&preferences, &holder.tokens, &gpc));
        data["now"] = json!(web.authority().time_for_ids().0);
        let pages = web.parts().pages.current();
        let is_sent = self.sent_rules.as_ref().is_some_and(|sent| {
            Arc::ptr_eq(&sent.0, &registry) && sent.1 == gpc && Arc::ptr_eq(&sent.2, &pages)
        });
        if !is_sent {
            let rules = Rules {
                registry: &registry,
                pages: &pages,
                namespace: holder.namespace.as_str(),
                published: registry.purposes().collect(),
                gpc: &gpc,
                used: &pages.used(holder.namespace.as_str()),
                region: self.region,
            };
            data["rules"] = rules.to_json();
            self.sent_rules = Some((registry, gpc, pages));
        }
        (data, true)
    }
}

/// Serializes the allowed purposes, the time of each consent, and the cause of each opt-out.
fn account(preferences: &Preferences, registry: &Registry) -> Value {
    let (mut allowed, mut consents, mut opt_outs) = (Vec::new(), Vec::new(), Vec::new());
    for (purpose, verdict) in &preferences.decisions {
        if verdict.decision == Decision::Allow {
            allowed.push(purpose.as_str());
        }
        let Some(event_id) = verdict.event_id else {
            continue;
        };
        let records = preferences.records.iter().map(|(_, record)| record);
        let records: Vec<_> = records.filter(|one| one.event_id == event_id).collect();
        // The records of a parent namespace are not listed.
        let time = records.first().map_or(event_id.timestamp(), |record| record.stated_at);
        match verdict.reason {
            Reason::OptedIn => consents.push(json!([purpose.as_str(), time.0])),
            Reason::OptedOut => {
                let denied = verdict.refused_part.as_ref().unwrap_or(purpose);
                let cause = cause(denied, &records, registry);
                opt_outs.push(json!([purpose.as_str(), cause.as_str(), time.0]));
            }
            Reason::DefaultDeny
            | Reason::DefaultAllow
            | Reason::Essential
            | Reason::Overridden
            | Reason::Unconfirmed
            | Reason::Bounced
            | Reason::ConsentEnded => {}
        }
    }
    json!({ "allowed": allowed, "consents": consents, "opt_outs": opt_outs, "expired": false })
}

/// Returns the purpose under which a browser stores the opt-out that denies `denied`.
///
/// That is `denied` itself, which reveals nothing about other purposes, unless the denial comes
/// through `also_denied_by`. An opt-in to the related purpose must then be able to end it.
fn cause<'a>(
    denied: &'a PurposeName,
    records: &[&StoredPreference],
    registry: &'a Registry,
) -> &'a PurposeName {
    let is_opted_out = |name: &&PurposeName| {
        let mut opt_outs = records.iter().filter(|one| one.change == Change::OptOut);
        opt_outs.any(|record| name.is_within(&record.purpose))
    };
    let mut candidates = iter::once(denied).chain(registry.related(denied));
    candidates.find(is_opted_out).unwrap_or(denied)
}

/// Returns whether a signal is on record for every identifier and every purpose that it covers.
fn has_signal(preferences: &Preferences, tokens: &[SubjectToken], gpc: &[PurposeName]) -> bool {
    SubjectToken::identifiers(tokens).all(|identifier| {
        gpc.iter().all(|purpose| {
            preferences.records.iter().any(|(_, record)| {
                record.from_signal
                    && record.purpose == *purpose
                    && record.token == identifier[0].token
            })
        })
    })
}
