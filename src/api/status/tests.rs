//! Tests for the status mapping. The mapping is compared against a golden file, because clients
//! depend on stable error reasons.

use std::{collections::BTreeSet, path::Path};

use axum::response::IntoResponse as _;
use refrain_auth::Permission;
use refrain_domain::{IdentifierType, Principal, RejectionKind, TypeRules};
use refrain_stamp::StampError;
use tonic::Code;

use super::{table::Outcome, *};

/// Returns one instance of every rejection.
fn rejections() -> Vec<Rejection> {
    let mut all = Rejection::every();
    let kind = RejectionKind::Precondition;
    all.push(Rejection::relayed("FROM_A_LATER_VERSION", "x".to_owned(), kind));
    all
}

const INPUTS: [Input; 57] = [
    Input::BatchEmpty,
    Input::BatchTooLarge,
    Input::BatchSizeInvalid,
    Input::BatchItemInvalid,
    Input::BatchDuplicate,
    Input::BatchHeaderInvalid,
    Input::CorrelationIdInvalid,
    Input::CheckRequired,
    Input::PageSizeInvalid,
    Input::HeartbeatInvalid,
    Input::ChannelInvalid,
    Input::CompanyRequired,
    Input::ConnectorInvalid,
    Input::ConnectorNameTaken,
    Input::TooManyConnectors,
    Input::DestinationInvalid,
    Input::TooManyFilters,
    Input::SnapshotFromRevision,
    Input::ImportHeaderRequired,
    Input::ImportHeaderRepeated,
    Input::ImportPartRequired,
    Input::ImportShrunk,
    Input::IdempotencyKeyInvalid,
    Input::IfMatchInvalid,
    Input::LastEventIdInvalid,
    Input::GpcRequired,
    Input::PurposeRequired,
    Input::DefaultRequired,
    Input::ChangeRequired,
    Input::FloorRequired,
    Input::FloorOfItsOwn,
    Input::ScopeRequired,
    Input::ExpiryRequired,
    Input::SettingsRequired,
    Input::TimeInvalid,
    Input::LinkTooLarge,
    Input::LinkUnknown,
    Input::NotPublished,
    Input::MinutesInvalid,
    Input::FileRequired,
    Input::NumberInvalid,
    Input::LinkBodyInvalid,
    Input::TileUnknown,
    Input::EventUnknown,
    Input::RevisionInvalid,
    Input::ServiceRequired,
    Input::HistoryTooLong,
    Input::HistoryErased,
    Input::StampKeyForgotten,
    Input::SpanInvalid,
    Input::AnomalyKindUnknown,
    Input::SpanEmpty,
    Input::StampInvalid(StampError::UnknownKey),
    Input::StampExpired,
    Input::StampPurposeDiffers,
    Input::StampNamespaceDiffers,
    Input::StampSubjectDiffers,
];

fn admin_errors() -> Vec<AdminError> {
    let text = || "x".to_owned();
    vec![
        AdminError::Write(WriteError::Unknown { cause: Unavailable::LeaderLost }),
        AdminError::NodeUnknown { id: text() },
        AdminError::NodeAmbiguous { id: text() },
        AdminError::AddressInvalid { address: text() },
        AdminError::Unreachable { address: text(), why: text() },
        AdminError::OtherCluster { address: text() },
        AdminError::ClusterExists,
        AdminError::KeyShared { key: text() },
        AdminError::TokenKeyDiffers { address: text() },
        AdminError::FeatureLevelTooLow { address: text(), known: 1, needed: 2 },
        AdminError::JournalAtRisk,
        AdminError::LastVoter,
        AdminError::NotAVoter { id: text() },
        AdminError::NotCaughtUp { id: text() },
        AdminError::AddressTaken { address: text(), id: text() },
        AdminError::NodeDuplicated { id: text(), address: text() },
        AdminError::NoOtherVoter,
        AdminError::TransferFailed { id: text() },
        AdminError::TooManyMembers,
        AdminError::ChangeInProgress,
    ]
}

fn limit_exceeded(wait_ms: u64) -> RateLimitExceeded {
    RateLimitExceeded {
        principal: Principal::parse("somebody").expect("name"),
        unit: "calls a second",
        limit: 1,
        retry_after: Duration::from_millis(wait_ms),
    }
}

#[test]
fn retry_delay_is_reported_over_grpc_and_http() {
    let retry_delays = |failure: Failure| {
        let response = failure.clone().into_response();
        let after = response.headers().get("retry-after");
        let after = after.map(|value| value.to_str().expect("text").to_owned());
        let info = Status::from(failure).get_details_retry_info();
        (info.and_then(|info| info.retry_delay), after)
    };
    for (wait, seconds) in [(0, "1"), (1, "1"), (1_000, "1"), (1_001, "2"), (90_000, "90")] {
        let expected = (Some(Duration::from_millis(wait)), Some(seconds.to_owned()));
        assert_eq!(retry_delays(limit_exceeded(wait).into()), expected);
    }
    let overloaded = (Some(OVERLOAD_RETRY_AFTER), Some("1".to_owned()));
    assert_eq!(retry_delays(Unavailable::Overloaded.into()), overloaded);
    assert_eq!(retry_delays(Failure::TooManySnapshots), overloaded);
    // For `NoQuorum`, only the HTTP response includes a retry delay. A gRPC client can fail over to
    // another node immediately.
    let no_quorum = (None, Some("1".to_owned()));
    assert_eq!(retry_delays(Unavailable::NoQuorum.into()), no_quorum);
    assert_eq!(retry_delays(Input::BatchEmpty.into()), (None, None));
}

fn failures() -> Vec<Failure> {
    let denied = PermissionDenied {
        principal: Principal::parse("somebody").expect("name"),
        permission: Permission::OptIn,
        scope: String::new(),
    };
    let mut all: Vec<Failure> = rejections().into_iter().map(Failure::from).collect();
    all.extend(INPUTS.map(Failure::from));
    all.push(AuthenticationError::NotLoopback.into());
    all.push(AuthenticationError::OtherUser.into());
    let issuer = "issuer".to_owned();
    all.push(AuthenticationError::IssuerUnavailable { issuer }.into());
    all.push(denied.into());
    all.push(limit_exceeded(0).into());
    all.extend(Unavailable::ALL.map(Failure::from));
    all.extend(Unavailable::ALL.map(Failure::Unknown));
    all.extend(
        [
            FeedError::Compacted { requested: 1, earliest: 2 },
            FeedError::StatisticsNotReady { percent: 40 },
            FeedError::Removed,
            FeedError::Stopping,
            FeedError::Deadline,
            FeedError::Unreadable,
        ]
        .map(Failure::from),
    );
    all.extend(admin_errors().into_iter().map(Failure::from));
    all.extend(
        [
            Transport::MessageInvalid { why: "why".to_owned() },
            Transport::MessageTooLarge,
            Transport::TooManyItems,
            Transport::MessageMissing,
            Transport::MethodUnknown,
            Transport::EncodingUnknown,
            Transport::MessageSlow,
            Transport::MediaTypeUnknown,
            Transport::PathInvalid,
            Transport::QueryInvalid { why: "why".to_owned() },
            Transport::HeaderInvalid { name: "name".to_owned() },
            Transport::RouteUnknown,
            Transport::MethodNotAllowed,
            Transport::PrincipalChanged,
            Transport::ReaderIdle,
            Transport::Broken,
        ]
        .map(Failure::from),
    );
    let gap = Rejection::ImportGap { first_row: 2, next_row: 1 };
    all.push(Failure::Partial(Box::new(gap.into()), "this goes on"));
    let link = Rejection::LinkInvalid { why: "too many" };
    all.push(Failure::Partial(Box::new(link.into()), "some are linked"));
    all.push(Failure::TooManySnapshots);
    all.push(Failure::JournalKeyMissing);
    all.push(Failure::Panicked);
    all
}

#[test]
fn status_table_matches_golden_file() {
    let lines: BTreeSet<String> = failures()
        .iter()
        .map(|failure| {
            let row = StatusRow::of(failure);
            format!(
                "{} {:?} {} {:?}: {}\n",
                row.reason,
                row.code,
                http_status(row.code, row.reason).as_u16(),
                row.outcome,
                row.what_to_do
            )
        })
        .collect();
    let table: String = lines.into_iter().collect();
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden/status.txt");
    if std::env::var_os("BLESS").is_some() {
        std::fs::create_dir_all(path.parent().expect("parent directory"))
            .expect("create directory");
        std::fs::write(&path, &table).expect("write");
    }
    let golden = std::fs::read_to_string(&path).unwrap_or_default();
    let (old, new): (BTreeSet<_>, BTreeSet<_>) =
        (golden.lines().collect(), table.lines().collect());
    let changed: Vec<_> = old.symmetric_difference(&new).collect();
    assert!(
        changed.is_empty(),
        "{changed:#?}
set BLESS=1 to update the golden file if the change is compatible with existing clients"
    );
}

#[test]
fn every_status_includes_reason_and_outcome() {
    for failure in failures() {
        let row = StatusRow::of(&failure);
        let status = Status::from(failure.clone());
        let info = status.get_details_error_info().expect("info");
        assert_eq!((info.domain.as_str(), info.reason.as_str()), ("refrain", row.reason));
        let outcome = info.metadata.get("outcome").map(String::as_str);
        let expected = match row.outcome {
            Outcome::NotApplied => "not_applied",
            Outcome::OptOutsTaken => "opt_outs_taken",
            Outcome::Unknown => "unknown",
        };
        assert_eq!(outcome, Some(expected), "{failure:?}");
        assert!(!status.message().is_empty() && !row.what_to_do.is_empty());
        assert_eq!(row.retry_advice, row.what_to_do.contains("retry"), "{row:?}");
        assert!(row.reason.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_'));

        let item = ItemError::from(failure);
        assert_eq!((item.code, item.reason.as_str()), (i32::from(row.code), row.reason));
    }
}

#[test]
fn every_failure_maps_to_http_error_status() {
    for failure in failures() {
        let info = failure.info();
        let status = info.status;
        assert!(status.is_client_error() || status.is_server_error(), "{failure:?}: {status}");
        let row = StatusRow::of(&failure);
        assert_eq!((info.reason, info.outcome), (row.reason, row.outcome.as_str()));
    }
}

#[test]
fn indeterminate_failures_report_unknown_outcome() {
    for cause in Unavailable::ALL {
        assert_eq!(StatusRow::of(&Failure::Unknown(cause)).outcome, Outcome::Unknown);
    }
    assert_eq!(StatusRow::of(&Failure::Panicked).outcome, Outcome::Unknown);
    assert_eq!(StatusRow::of(&Transport::Broken.into()).outcome, Outcome::Unknown);
    let status = Status::from(Failure::Unknown(Unavailable::LeaderLost));
    let info = status.get_details_error_info().expect("info");
    assert_eq!(info.metadata.get("why").map(String::as_str), Some("LEADER_LOST"));
}

#[test]
fn compaction_error_includes_earliest_revision() {
    for failure in [
        Failure::from(FeedError::Compacted { requested: 1, earliest: 7 }),
        Failure::from(Rejection::RevisionCompacted { asked: 1, earliest: 7 }),
    ] {
        let status = Status::from(failure);
        assert_eq!(status.code(), Code::OutOfRange);
        let info = status.get_details_error_info().expect("info");
        assert_eq!(info.reason, "REVISION_COMPACTED");
        assert_eq!(info.metadata.get("earliest_revision").map(String::as_str), Some("7"));
    }
}

#[test]
fn metadata_names_undeclared_type_unless_it_could_be_an_identifier() {
    for (name, expected) in [("account", Some("account")), ("ada_1815", None)] {
        let rejection =
            TypeRules::default().rejection(0, &IdentifierType::parse(name).expect("type"));
        let failure = Failure::from(rejection);
        for failure in [Failure::Partial(Box::new(failure.clone()), "a step"), failure] {
            let metadata = Status::from(failure).get_details_error_info().expect("info").metadata;
            assert_eq!(metadata.get("undeclared_type").map(String::as_str), expected);
        }
    }
}

#[test]
fn metadata_includes_unknown_name_and_marks_generic_advice() {
    for local in rejections() {
        let is_unknown = matches!(local.reason(), "PURPOSE_UNKNOWN" | "NAMESPACE_UNKNOWN");
        let relayed = Rejection::relayed(local.reason(), local.to_string(), local.kind());
        for rejection in [local, relayed] {
            let status = Status::from(Failure::from(rejection));
            let metadata = status.get_details_error_info().expect("info").metadata;
            let name = metadata.get("unknown_name").map(String::as_str);
            assert_eq!(name, is_unknown.then_some("a.b"), "{status}");
            let is_generic = metadata["what_to_do"].ends_with("will be rejected again");
            assert_eq!(metadata["generic_advice"], is_generic.to_string());
        }
    }
}
