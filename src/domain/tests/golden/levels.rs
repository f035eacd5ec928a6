//! Checks that the rules of a feature level never change: a fixed pseudorandom script of commands
//! must always produce the same bytes.

use sha2::{Digest as _, Sha256};

use super::assert_golden;
use crate::{fixtures::*, *};

/// Number of commands in the full script.
const COMMANDS: u64 = 4_000;

/// `SplitMix64` generator, implemented here so that a dependency upgrade cannot change the
/// sequence.
struct SplitMix64(u64);

impl SplitMix64 {
    fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        (mixed ^ (mixed >> 31)) % end
    }

    fn byte(&mut self, end: u64) -> u8 {
        self.below(end).to_le_bytes()[0]
    }

    fn purposes(&mut self) -> Vec<PurposeName> {
        let all = ["*", "marketing", "marketing.email", "sale", "ai_training"];
        let first = self.below(5);
        let count = 1 + self.below(2);
        (first..first + count).map(|at| name(all[usize::from((at % 5).to_le_bytes()[0])])).collect()
    }
}

/// Generates the next command body. The timestamps in request IDs are backdated by up to ten
/// seconds to simulate delayed requests.
fn random_body(rng: &mut SplitMix64, now: u64, number: u64, proposed: Option<EventId>) -> Body {
    let request_id = request_id(now - rng.below(10_000), number);
    let namespace = Namespace::default_namespace();
    let first = rng.byte(20);
    let tokens = subjects(&[first, 20 + rng.byte(4)]);
    match rng.below(12) {
        kind @ 0..6 => {
            let (one, other) = (rng.purposes(), names(&["analytics"]));
            let (opt_out, opt_in) = match kind {
                0..3 => (one, Vec::new()),
                3 => (other, one),
                _ => (Vec::new(), one),
            };
            Body::SetPreference(SetPreference {
                evidence: (!opt_in.is_empty()).then(|| evidence("ticked the box")),
                opt_in,
                ..SetPreference::new_opt_out(request_id, namespace, tokens, opt_out, Signal::User)
            })
        }
        6 | 7 => Body::ReportSignal(ReportSignal {
            request_id,
            namespace,
            tokens,
            signal: Signal::Gpc,
            schema_version: 0,
            service: ServiceName::none(),
            children: Vec::new(),
            opaque_key: None,
        }),
        8 => Body::ImportChunk(ImportChunk {
            import_id: request_id,
            namespace,
            schema_version: 0,
            first_row: 0,
            rows: (0..4)
                .map(|_| ImportRow::OptOut {
                    tokens: subjects(&[rng.byte(20)]),
                    purposes: rng.purposes(),
                    expressed_at: None,
                    children: Vec::new(),
                    is_bounce: false,
                })
                .collect(),
            list: None,
            complete: None,
        }),
        9 => Body::Propose(Propose {
            request_id,
            change: ProposedChange::Override(OverrideTerms {
                subject: (rng.below(3) > 0).then(|| subject(first)),
                ..terms(now, 1 + rng.below(30), &["marketing", "sale"])
            }),
            max_minutes: 60,
            credential: Some(Credential([1; 16])),
            reason: String::new(),
        }),
        _ => Body::Approve(Approve {
            request_id,
            change_id: proposed.unwrap_or(EventId::new(Millis(0), [0; 10])),
            kind: ChangeKind::Override,
            max_minutes: Some(60),
            credential: Some(Credential([2; 16])),
        }),
    }
}

/// Adapts a command to exercise the features of level 4: lists, undoing imports, and multiple
/// tokens per identifier.
fn with_level_4_features(
    state: &State,
    rng: &mut SplitMix64,
    body: Body,
    imported: &mut RequestId,
) -> Body {
    if let Some((namespace, list, after, to)) = state.undo_progress().into_iter().next() {
        return Body::CleanUpUndone(CleanUpUndone {
            namespace,
            list,
            tokens: (0..20).map(subject).collect(),
            after,
            to,
        });
    }
    let list = ListName::parse(["crm", "shops"][usize::from(rng.byte(2))]).unwrap();
    let with_extra_token = |mut tokens: Vec<SubjectToken>, role: TokenRole| {
        let named = tokens[0].token.bytes[0];
        let role = |token| SubjectToken { role, ..token };
        tokens.insert(1, role(subject(40 + named / 2)));
        tokens
    };
    match body {
        Body::ImportChunk(mut chunk) => {
            *imported = chunk.import_id;
            chunk.list = Some(list);
            Body::ImportChunk(chunk)
        }
        Body::SetPreference(mut set) => {
            let off_list = set.denied.is_empty() && rng.below(3) == 0;
            set.list = off_list.then_some(list);
            set.tokens = with_extra_token(set.tokens, TokenRole::Alternate);
            set.tokens
                .push(SubjectToken { role: TokenRole::Ambiguous, ..subject(60 + rng.byte(4)) });
            Body::SetPreference(set)
        }
        Body::ReportSignal(mut report) => {
            report.tokens = with_extra_token(report.tokens, TokenRole::Ambiguous);
            Body::ReportSignal(report)
        }
        Body::Propose(propose) if rng.below(4) == 0 => Body::Propose(Propose {
            change: ProposedChange::UndoImport(UndoImport {
                namespace: Namespace::default_namespace(),
                import_id: *imported,
            }),
            ..propose
        }),
        Body::Approve(approve) if rng.below(2) == 0 => {
            Body::Approve(Approve { kind: ChangeKind::Registry, ..approve })
        }
        other => other,
    }
}

/// Clears the message of each rejection in `outcome`, because the wording of messages may change
/// between versions.
fn without_messages(mut outcome: CommandOutcome) -> CommandOutcome {
    let clear = |rejection: &mut Rejection| {
        *rejection = Rejection::relayed(rejection.reason(), String::new(), rejection.kind());
    };
    match &mut outcome {
        CommandOutcome::OptOuts { refusal, .. } => clear(refusal),
        CommandOutcome::Import { refusals, .. } => {
            for (_, rejection) in refusals {
                clear(rejection);
            }
        }
        _ => {}
    }
    outcome
}

/// Runs the script and returns a hash of all replies and events, the final snapshot and the state
/// hash.
fn run_script(level: u32, commands: u64) -> [u8; 32] {
    let mut rng = SplitMix64(7);
    let mut state = State::default();
    let mut hash = Sha256::new();
    let (mut now, mut proposed) = (START, None);
    let mut imported = request_id(START, 0);
    for number in 0..commands {
        now += match rng.below(400) {
            0 => DAY,
            _ => rng.below(4_000),
        };
        let (caller, body) = match number {
            0 => ("ann", create_command(level)),
            _ => match random_body(&mut rng, now, number, proposed) {
                body @ Body::Approve(_) => ("bob", body),
                body => ("ann", body),
            },
        };
        let body = match level {
            4.. if number > 0 => with_level_4_features(&state, &mut rng, body, &mut imported),
            _ => body,
        };
        let principal = Principal::parse(caller).unwrap();
        let event_id = EventId(request_id(now, number).0);
        if matches!(body, Body::Propose(_)) {
            proposed = Some(event_id);
        }
        let applied =
            state.apply(&Proposal { principal, body }.into_command(Millis(now), event_id));
        match &applied.reply {
            // Hash only the reason, because the message text may change.
            Err(rejection) => hash.update(rejection.reason()),
            Ok(outcome) => hash.update(encode_reply(&Ok(without_messages(outcome.clone())))),
        }
        for (event, _) in &applied.events {
            hash.update(event.encode());
        }
    }
    state.chunks().for_each(|chunk| hash.update(chunk));
    hash.update(state.hash());
    hash.finalize().into()
}

/// A faster version of the tests below that runs only the first 100 commands of the script. The
/// golden file has one line per feature level.
#[test]
fn short_script_matches_golden_at_every_level() {
    let hashes = (1..=FEATURE_LEVEL).flat_map(|level| run_script(level, 100));
    assert_golden("levels-first-commands", &hashes.collect::<Vec<u8>>());
}

#[test]
#[ignore = "slow: .ci/run"]
fn level_1_script_matches_golden() {
    assert_golden("level-1", &run_script(1, COMMANDS));
}

#[test]
#[ignore = "slow: .ci/run"]
fn level_2_script_matches_golden() {
    assert_golden("level-2", &run_script(2, COMMANDS));
}

#[test]
#[ignore = "slow: .ci/run"]
fn level_3_script_matches_golden() {
    assert_golden("level-3", &run_script(3, COMMANDS));
}

#[test]
#[ignore = "slow: .ci/run"]
fn level_4_script_matches_golden() {
    assert_golden("level-4", &run_script(4, COMMANDS));
}

#[test]
#[ignore = "slow: .ci/run"]
fn level_5_script_matches_golden() {
    assert_golden("level-5", &run_script(5, COMMANDS));
}

#[test]
#[ignore = "slow: .ci/run"]
fn level_6_script_matches_golden() {
    assert_golden("level-6", &run_script(6, COMMANDS));
}

#[test]
#[ignore = "slow: .ci/run"]
fn level_7_script_matches_golden() {
    assert_golden("level-7", &run_script(7, COMMANDS));
}

#[test]
#[ignore = "slow: .ci/run"]
fn level_8_script_matches_golden() {
    assert_golden("level-8", &run_script(8, COMMANDS));
}

#[test]
#[ignore = "slow: .ci/run"]
fn level_9_script_matches_golden() {
    assert_golden("level-9", &run_script(9, COMMANDS));
}
