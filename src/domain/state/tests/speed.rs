//! Throughput and memory benchmarks. Run them with `cargo test --release -p refrain-domain
//! state::tests::speed -- --ignored --nocapture --test-threads 1`.

#![expect(clippy::cast_precision_loss, reason = "benchmark output is approximate")]

use std::time::Instant;

use crate::{fixtures::*, *};

const SUBJECTS: u64 = 1_000_000;

fn commands(count: u64) -> Vec<Command> {
    let mut harness = StateHarness::new();
    let set = harness.preference(Change::OptOut, &[0], &["marketing.email"]);
    (0..count)
        .map(|n| {
            harness.now += n % 2;
            let mut set = set.clone();
            set.request_id = harness.next_request_id();
            set.tokens[0] = spread(n);
            harness.command(Body::SetPreference(set))
        })
        .collect()
}

fn spread(n: u64) -> SubjectToken {
    let mut subject = subject(0);
    let high = n.wrapping_mul(0x9E37_79B9_7F4A_7C15);
    subject.token.bytes[..8].copy_from_slice(&high.to_be_bytes());
    subject.token.bytes[8..].copy_from_slice(&n.to_be_bytes());
    subject
}

fn resident_kib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find(|line| line.starts_with("VmRSS"));
    line.and_then(|line| line.split_whitespace().nth(1))
        .and_then(|kib| kib.parse().ok())
        .unwrap_or(0)
}

fn print_rate(label: &str, count: u64, since: Instant) {
    let seconds = since.elapsed().as_secs_f64();
    println!("{label}: {:.0} k/s ({seconds:.2} s)", count as f64 / seconds / 1e3);
}

#[test]
#[ignore = "measures"]
fn speed_and_memory() {
    let commands = commands(SUBJECTS);
    let mut state = StateHarness::new().state;
    let before = resident_kib();
    let started = Instant::now();
    for command in &commands {
        state.apply(command).reply.unwrap();
    }
    print_rate("apply, new subjects", SUBJECTS, started);
    let mut bare = state.clone();
    bare.requests = super::super::Requests::default();
    let grown = resident_kib() - before;
    println!("memory: {} MiB including the idempotency table", grown / 1_024);
    let (bytes, _) = state.records.bytes();
    let bytes = bytes as f64;
    println!("tables: {:.0} bytes per subject", bytes / SUBJECTS as f64);
    drop(state);

    let started = Instant::now();
    let namespace = Namespace::default_namespace();
    let purpose = name("marketing.email");
    let service = ServiceName::none();
    let mut denied = 0;
    let subjects: Vec<_> = (0..SUBJECTS).map(|n| [spread(n * 7 % (2 * SUBJECTS))]).collect();
    print_rate("(token generation)", SUBJECTS, started);
    let started = Instant::now();
    for subject in &subjects {
        let query = DecisionQuery {
            namespace: &namespace,
            tokens: subject,
            purpose: &purpose,
            service: &service,
            schema_version: 1,
            min_revision: 1,
            at: Millis(0),
            region: None,
        };
        let verdict = bare.decide(&query).unwrap();
        denied += u64::from(verdict.decision == Decision::Deny);
    }
    print_rate("decide", SUBJECTS, started);
    println!("denied: {denied}");

    let started = Instant::now();
    let clone = bare.clone();
    println!("clone: {:?}", started.elapsed());
    let started = Instant::now();
    let chunks: Vec<_> = clone.chunks().collect();
    let bytes: usize = chunks.iter().map(Vec::len).sum();
    print_rate("snapshot", SUBJECTS, started);
    println!("snapshot: {} MiB", bytes >> 20);
    let started = Instant::now();
    let restored = State::from_chunks(chunks.into_iter().map(Ok::<_, ()>)).unwrap();
    print_rate("restore", SUBJECTS, started);
    assert_eq!(restored.hash(), clone.hash());

    let started = Instant::now();
    for command in &commands {
        let bytes = command.encode();
        assert_eq!(Command::decode(&bytes).unwrap().event_id, command.event_id);
    }
    print_rate("command encoding and decoding", SUBJECTS, started);
    drop(restored);
}

/// Measures the memory of people with an address, an account and a phone number, after each of
/// several writes. `PEOPLE` sets their count, and `LEVEL` the feature level.
#[test]
#[ignore = "measures"]
fn memory_of_links() {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let people = u64::from(number("PEOPLE", 10_000_000));
    let mut harness = StateHarness::at_level(number("LEVEL", FEATURE_LEVEL));
    harness.state.set_table_capacities(64, 64);
    let types =
        ["email", "account", "phone", "phone"].map(|text| IdentifierType::parse(text).unwrap());
    let before = resident_kib();
    for stage in ["link", "opt-in", "opt-out by address"] {
        for person in 0..people {
            harness.now += 60_000;
            let named = types.iter().zip(5 * person..);
            let mut tokens: Vec<_> =
                named.map(|(kind, n)| SubjectToken::new(kind.clone(), spread(n).token)).collect();
            tokens[2].suffix = Some(Box::new(Suffix {
                calling_code: 1,
                token: spread(5 * person + 4).token.bytes,
                parent_token: None,
            }));
            tokens[3].role = TokenRole::Alternate;
            let body = match stage {
                "link" => Body::LinkIdentifiers(LinkIdentifiers {
                    request_id: harness.next_request_id(),
                    namespace: Namespace::default_namespace(),
                    tokens,
                    children: Vec::new(),
                    region: None,
                    may_allow: false,
                }),
                "opt-in" => Body::SetPreference(SetPreference {
                    tokens,
                    ..harness.preference(Change::OptIn, &[], &["sale"])
                }),
                _ => Body::SetPreference(SetPreference {
                    tokens: tokens[..1].to_vec(),
                    ..harness.preference(Change::OptOut, &[], &["sale"])
                }),
            };
            let command = harness.command(body);
            harness.state.apply(&command).reply.unwrap();
        }
        let (records, links) = harness.state.records.bytes();
        println!(
            "{stage}: {} resident bytes per person, with {} in records and {} in links",
            (resident_kib() - before) * 1_024 / people,
            records as u64 / people,
            links as u64 / people
        );
    }
}

/// An advertising ID has three tokens, and the ID of a TV has one.
#[test]
#[ignore = "measures"]
fn memory_of_devices() {
    const PEOPLE: u64 = 100_000;
    for count in [1, 3] {
        let mut harness = StateHarness::new();
        harness.state.set_table_capacities(64, 64);
        let account = |n| SubjectToken::new(IdentifierType::ACCOUNT, spread(4 * n).token);
        let device = |n, at| SubjectToken {
            role: if at == 1 { TokenRole::Primary } else { TokenRole::Alternate },
            ..SubjectToken::new(IdentifierType::DEVICE, spread(4 * n + at).token)
        };
        for opts_out in [false, true] {
            for n in 0..PEOPLE {
                harness.now += 60_000;
                let body = if opts_out {
                    let purposes = ["sale", "sharing", "advertising.targeted"];
                    let set = harness.preference(Change::OptOut, &[], &purposes);
                    Body::SetPreference(SetPreference { tokens: vec![account(n)], ..set })
                } else {
                    let devices = (1..=count).map(|at| device(n, at));
                    Body::LinkIdentifiers(LinkIdentifiers {
                        request_id: harness.next_request_id(),
                        namespace: Namespace::default_namespace(),
                        tokens: [account(n)].into_iter().chain(devices).collect(),
                        children: Vec::new(),
                        region: None,
                        may_allow: false,
                    })
                };
                harness.send(body).unwrap();
                harness.events.clear();
            }
            let (records, links) = harness.state.records.bytes();
            let [records, links] = [records, links].map(|bytes| bytes as u64 / PEOPLE);
            println!("{count} tokens: {links} bytes of attachments, {records} of records");
        }
    }
}
