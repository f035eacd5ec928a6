//! Statistics, compared with a plain recount of the requests that the test sent.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use refrain::{
    clock::{Clock as _, DAY_MS, Millis},
    node::{
        auth::Permission,
        storage::{files::Files as _, log::MemoryLog, memory::MemoryFiles},
    },
    proto::v1::{
        Channel, Evidence, GetStatisticsRequest, GetStatisticsResponse, LinkIdentifiersRequest,
        ReadEvidenceRequest, RequestCounts, SetOptOutRequest, SetPreferencesRequest, Signal,
        audit_service_client::AuditServiceClient,
    },
};
use test_support::{
    builders::{email, opt_out, value, with_token},
    http::get,
};
use tonic::Code;

use super::{
    parent_namespace::add_company_and_brand,
    preference_center::OffsetClock,
    principals::{ADA, grant, with_principals},
    support::{Node, assert_opted_out, assert_rejected},
};

const HOUR_MS: u64 = 3_600_000;
const PURPOSES: [&str; 5] = ["*", "marketing", "marketing.email", "sale", "ai_training"];

/// A request that changed a preference.
struct Sent {
    day: u64,
    namespace: &'static str,
    purpose: &'static str,
    is_opt_in: bool,
    signal: Signal,
    delay_hours: u64,
}

impl Sent {
    fn concerns(&self, purpose: &str) -> bool {
        self.purpose == "*"
            || self.purpose.starts_with(purpose)
            || purpose.starts_with(self.purpose)
    }
}

#[track_caller]
fn assert_recount<'a>(counts: Option<RequestCounts>, sent: impl Iterator<Item = &'a Sent>) {
    let (opt_ins, opt_outs): (Vec<_>, Vec<_>) = sent.partition(|sent| sent.is_opt_in);
    let mut delays: Vec<_> = opt_outs.iter().map(|sent| sent.delay_hours * HOUR_MS).collect();
    delays.sort_unstable();
    let (counts, count) = (counts.unwrap(), delays.len());
    assert_eq!((counts.opt_outs, counts.opt_ins), (count as u64, opt_ins.len() as u64));
    if count > 0 {
        let median = delays[(count - 1) / 2].midpoint(delays[count / 2]);
        assert_eq!(counts.median_delay_ms, median);
        // The mean also includes the time that each request took to reach the log.
        let mean = delays.iter().sum::<u64>() / count as u64;
        assert_eq!(counts.mean_delay_ms.abs_diff(mean) / 60_000, 0);
    }
}

async fn statistics(node: &Node, request: GetStatisticsRequest) -> GetStatisticsResponse {
    let mut client = AuditServiceClient::new(node.channel.clone());
    client.get_statistics(request).await.unwrap().into_inner()
}

/// Sends twelve days of requests from people who each have two linked identifiers.
async fn send_requests(node: &Node, clock: &OffsetClock) -> Vec<Sent> {
    let (mut random, mut sent) = (StdRng::seed_from_u64(40), Vec::new());
    let address = |person: u32| email(&format!("{person}@example.com"));
    let namespaces = ["default", "company", "brand"];
    for (namespace, person) in namespaces.iter().flat_map(|name| (0..8).map(move |n| (name, n))) {
        let link = LinkIdentifiersRequest {
            namespace: (*namespace).to_owned(),
            identifiers: vec![address(person), value("account", &person.to_string())],
            ..Default::default()
        };
        node.preferences().link_identifiers(link).await.unwrap();
    }
    for number in 0..144 {
        if number % 12 == 0 {
            clock.0.fetch_add(DAY_MS, Relaxed);
        }
        let purpose = *PURPOSES.choose(&mut random).unwrap();
        let is_opt_in = purpose != "*" && random.random_ratio(1, 3);
        let signal = if is_opt_in {
            Signal::User
        } else {
            *[Signal::User, Signal::ListUnsubscribe, Signal::Operator].choose(&mut random).unwrap()
        };
        let namespace = *namespaces.choose(&mut random).unwrap();
        let mut request = SetPreferencesRequest {
            namespace: namespace.to_owned(),
            identifiers: vec![address(random.random_range(0..8))],
            signal: signal.into(),
            ..Default::default()
        };
        let mut delay_hours = 0;
        if is_opt_in {
            request.opt_in = vec![purpose.to_owned()];
            request.evidence =
                Some(Evidence { statement: "ticked the box".to_owned(), ..Default::default() });
        } else {
            request.opt_out = vec![purpose.to_owned()];
        }
        if signal == Signal::Operator {
            // Avoid delays that would put the request exactly at midnight.
            delay_hours = random.random_range(1..12) * 5;
            request.set_channel(Channel::Letter);
            let at = Millis(clock.now().0 - delay_hours * HOUR_MS);
            request.expressed_at = Some(at.timestamp());
        }
        let day = (clock.now().0 - delay_hours * HOUR_MS) / DAY_MS;
        let response = node.preferences().set_preferences(request).await;
        if response.unwrap().into_inner().changed {
            sent.push(Sent { day, namespace, purpose, is_opt_in, signal, delay_hours });
        }
    }
    sent
}

#[tokio::test]
async fn statistics_match_a_recount_before_and_after_a_restart() {
    let clock = Arc::new(OffsetClock::default());
    // Start at 12:30 UTC, so that no day ends during the test.
    let to_midnight = DAY_MS - clock.now().0 % DAY_MS;
    clock.0.store(to_midnight + 25 * HOUR_MS / 2, Relaxed);
    let (log, files) = (MemoryLog::new(), MemoryFiles::new());
    let node = Node::start_with_clock(clock.clone(), log.clone(), files.clone(), |_| {}).await;
    add_company_and_brand(&node).await;
    let sent = send_requests(&node, &clock).await;
    assert!(sent.len() > 80);

    let all = statistics(&node, GetStatisticsRequest::default()).await;
    assert_recount(all.total, sent.iter());
    assert_recount(all.sale_or_sharing, sent.iter().filter(|sent| sent.concerns("sale")));
    for row in &all.days {
        let day = u64::try_from(row.day.unwrap().seconds).unwrap() / 86_400;
        assert_recount(row.counts, sent.iter().filter(|sent| sent.day == day));
    }
    for row in &all.purposes {
        assert_recount(row.counts, sent.iter().filter(|sent| sent.concerns(&row.name)));
    }
    for row in &all.namespaces {
        assert_recount(row.counts, sent.iter().filter(|sent| sent.namespace == row.name));
    }
    for row in &all.sources {
        assert_recount(row.counts, sent.iter().filter(|sent| sent.signal == row.signal()));
        assert_eq!(row.channel.is_some(), row.signal() == Signal::Operator);
    }
    assert_eq!((all.namespaces.len(), all.sources.len()), (3, 3));
    assert!(all.days.len() >= 12 && all.purposes.len() > 5);

    let today = clock.now().0 / DAY_MS;
    let filtered = GetStatisticsRequest {
        namespace: "company".to_owned(),
        since: Some(Millis((today - 9) * DAY_MS).timestamp()),
        until: Some(Millis((today - 1) * DAY_MS).timestamp()),
        purposes: vec!["marketing.email".to_owned()],
        signal: Signal::Operator.into(),
        ..Default::default()
    };
    let filtered = statistics(&node, filtered).await.total;
    let matching = sent.iter().filter(|sent| {
        (sent.namespace, sent.signal) == ("company", Signal::Operator)
            && (today - 9..today - 1).contains(&sent.day)
            && sent.concerns("marketing.email")
    });
    assert!(matching.clone().count() > 0);
    assert_recount(filtered, matching);

    node.running.shutdown();
    node.running.wait().await.unwrap();
    let node = Node::start_with_clock(clock, log, files, |_| {}).await;
    let rebuilt = statistics(&node, GetStatisticsRequest::default()).await;
    let revision = all.revision;
    assert_eq!(GetStatisticsResponse { revision, ..rebuilt }, all);
}

#[tokio::test]
async fn imports_are_not_requests_and_the_checkpoint_covers_the_counted_events() {
    let node = Node::start().await;
    node.opt_out_many(7).await;
    node.opt_out(ADA, "marketing").await;
    let request = GetStatisticsRequest { totals: true, checkpoint: true, ..Default::default() };
    let found = statistics(&node, request).await;
    let total = found.total.unwrap();
    assert_eq!((total.opt_outs, total.listed), (1, 7));
    assert_eq!((found.imports.len(), found.imports[0].rows), (1, 7));
    assert_eq!(found.totals.unwrap().opted_out, 8);
    let size = found.checkpoint.lines().nth(1);
    assert_eq!(size, Some(&*found.revision.to_string()));
}

#[tokio::test]
async fn invalid_queries_are_rejected() {
    let node = Node::start().await;
    for (query, status, reason) in [
        ("purpose=nosuch", 404, "PURPOSE_UNKNOWN"),
        ("namespace=nosuch", 404, "NAMESPACE_UNKNOWN"),
        ("since=2026-02-01T00:00:00Z&until=2026-01-01T00:00:00Z", 400, "SPAN_EMPTY"),
    ] {
        let response = get(&node, &format!("/admin/v1/statistics?{query}")).await;
        response.assert_rejected(status, reason);
    }
}

#[tokio::test]
async fn namespace_auditor_sees_only_that_namespace() {
    let grants = vec![grant(&[Permission::Audit], Some(&["default"]), None)];
    let node = with_principals([("auditor".to_owned(), grants)]).await;
    let mut client = AuditServiceClient::new(node.channel.clone());
    let everything = with_token("auditor", GetStatisticsRequest::default());
    let denied = client.get_statistics(everything).await;
    assert_rejected(denied, Code::PermissionDenied, "PERMISSION_DENIED");
    let own = GetStatisticsRequest { namespace: "default".to_owned(), ..Default::default() };
    client.get_statistics(with_token("auditor", own)).await.unwrap();
}

#[tokio::test]
async fn reference_is_stored_encrypted_and_read_like_evidence() {
    let files = MemoryFiles::new();
    let node = Node::start_on(MemoryLog::new(), files.clone(), |_| {}).await;
    let request = SetOptOutRequest {
        signal: Signal::Operator.into(),
        channel: Channel::Phone.into(),
        reference: "SUP-4711".to_owned(),
        ..opt_out(ADA, "sale")
    };
    let recorded = node.preferences().set_opt_out(request).await.unwrap();
    let read = ReadEvidenceRequest {
        identifiers: vec![email(ADA)],
        revision: recorded.get_ref().revision,
        reason: "complaint".to_owned(),
        ..Default::default()
    };
    let evidence = node.preferences().read_evidence(read).await.unwrap();
    assert_eq!(evidence.into_inner().evidence.unwrap().statement, "SUP-4711");
    node.running.shutdown();
    node.running.wait().await.unwrap();
    for path in files.paths() {
        let bytes = files.read(&path).unwrap().unwrap();
        assert!(!bytes.windows(8).any(|window| window == b"SUP-4711"));
    }
}

#[tokio::test]
async fn opt_out_with_an_invalid_reference_still_takes_effect() {
    let node = Node::start().await;
    let without_channel =
        SetOptOutRequest { reference: "SUP-4711".to_owned(), ..opt_out(ADA, "sale") };
    let response = node.preferences().set_opt_out(without_channel).await;
    assert_opted_out(response, Code::InvalidArgument, "CHANNEL_INVALID", "sale");
}
