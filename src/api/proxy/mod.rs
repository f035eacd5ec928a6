//! External authorization for reverse proxies. Envoy uses gRPC, and other proxies use plain HTTP.
//!
//! The visitor's headers are separated from the proxy's own before the proxy is authenticated. The
//! backend could extract any of several identifiers from a request, so one `Check` covers them all.

mod cookie;
pub mod envoy;
pub mod http;
mod readings;
mod request;
pub(crate) mod signal;
mod subjects;

use std::sync::Arc;

use axum::http::{HeaderValue, StatusCode, header};
use futures::future::join_all;
use refrain_base::browser_cookie;
use refrain_client::{SeenWarnings, guard::has_signal};
use refrain_config::proxies::{Rule, Source};
use refrain_domain::{IdentifierRef, Placeholder, PurposeName, Registry};
use refrain_formats::labels;
use refrain_proto::v1::{CheckRequest, CheckResponse, Decision, Identifier, Reason};
use serde_json::json;

use self::{request::ProxiedRequest, subjects::Subjects};
use super::{Api, Call, convert, status::Failure};

/// The header that carries the decision ID of an allowed request. Denials carry `REASON` instead.
const DECISION_ID: &str = "refrain-decision-id";
const REASON: &str = "refrain-reason";
/// The header that lists the reasons of an allowed request's identifier warnings.
const WARNING: &str = "refrain-warning";

const UNCLEAR: ProxyDenial = ProxyDenial::new(
    "REQUEST_UNCLEAR",
    "the request's identifier or purpose is malformed or ambiguous; send each value once, with \
     standard encoding",
);
const PERSON_MISSING: ProxyDenial =
    ProxyDenial::new("PERSON_MISSING", "the request does not identify a person");

/// The header values of an allowed request.
struct ProxyApproval {
    /// The ID of the ALLOW decision, or `anonymous` for a request without an identifier.
    decision_id: String,
    warning: Option<String>,
}

impl ProxyApproval {
    fn headers(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let warning = self.warning.as_deref().map(|reasons| (WARNING, reasons));
        [(DECISION_ID, &*self.decision_id)].into_iter().chain(warning)
    }
}

impl From<CheckResponse> for ProxyApproval {
    fn from(allowed: CheckResponse) -> Self {
        let reasons = allowed.warnings.into_iter().map(|warning| warning.reason);
        Self {
            decision_id: allowed.decision_id,
            warning: reasons.reduce(|list, reason| format!("{list}, {reason}")),
        }
    }
}

/// The reason for denying a proxied request. The strings are static, so they cannot leak an
/// identifier.
#[derive(Debug, PartialEq)]
struct ProxyDenial {
    reason: &'static str,
    detail: &'static str,
    /// Whether the request was denied because of a temporary failure on this node. If so, a retry
    /// on another node might succeed.
    unavailable: bool,
    /// The reason of the DENY decision, if there is one.
    decided: Option<Reason>,
}

impl ProxyDenial {
    const fn new(reason: &'static str, detail: &'static str) -> Self {
        Self { reason, detail, unavailable: false, decided: None }
    }

    /// Returns whether the denial counts even if it is only about a variant of an identifier.
    fn counts_for_variant(&self) -> bool {
        self.decided.is_none_or(|reason| match reason {
            Reason::DefaultDeny => false,
            Reason::Unspecified
            | Reason::OptedOut
            | Reason::OptedIn
            | Reason::DefaultAllow
            | Reason::Essential
            | Reason::Overridden
            | Reason::Unconfirmed
            | Reason::Bounced
            | Reason::ConsentEnded => true,
        })
    }

    fn headers(&self) -> [(&'static str, &'static str); 3] {
        [
            (REASON, self.reason),
            ("content-type", "application/problem+json"),
            ("cache-control", "no-store"),
        ]
    }

    fn body(&self, status: StatusCode) -> String {
        let (title, status) = (status.canonical_reason(), status.as_u16());
        json!({
            "title": title,
            "status": status,
            "decision": "deny",
            "reason": self.reason,
            "detail": self.detail
        })
        .to_string()
    }
}

impl From<Failure> for ProxyDenial {
    fn from(failure: Failure) -> Self {
        let info = failure.info();
        let status = info.status;
        Self {
            unavailable: status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS,
            ..Self::new(info.reason, "the opt-out check could not be completed")
        }
    }
}

/// The purposes to which a signal applies, and the registry that defines them.
pub type SignalScope = (Vec<PurposeName>, Arc<Registry>);

/// Provides the rules and decisions for proxy requests. Implemented by a gate, and by a node on
/// behalf of an authenticated caller.
pub trait Decider {
    fn rule(&self, name: &str) -> Option<&Rule>;

    /// Returns the local purpose registry. A gate without a lease has none.
    fn registry(&self) -> Option<Arc<Registry>>;

    /// Returns the GPC purposes for which the person had no signal on record at `revision`.
    fn signal_scope(
        &self,
        namespace: &str,
        identifiers: &[Identifier],
        revision: u64,
    ) -> Result<SignalScope, Failure>;

    /// Logs a warning for the operator.
    fn warn(&self, message: &str) {
        tracing::warn!("{message}");
    }

    async fn decide(&self, request: CheckRequest) -> Result<CheckResponse, Failure>;
}

impl Decider for (&Api, Call) {
    fn rule(&self, name: &str) -> Option<&Rule> {
        self.0
            .parts()
            .proxies
            .get(name)
            .filter(|rule| rule.principal == self.1.caller.principal().as_str())
    }

    fn registry(&self) -> Option<Arc<Registry>> {
        Some(self.0.authority().registry())
    }

    fn signal_scope(
        &self,
        namespace: &str,
        identifiers: &[Identifier],
        revision: u64,
    ) -> Result<SignalScope, Failure> {
        let namespace = convert::namespace(namespace)?;
        // For an identified request, the preceding check has brought the local state up to date.
        self.0.authority().with_local_state(|state| {
            let settings = state.read_settings(&namespace);
            let tokenizer = settings.tokenizer(&self.0.parts().token_key);
            let tokens = tokenizer.tokens(identifiers).unwrap_or_default();
            let purposes = state.unrecorded_signal_purposes(&namespace, &tokens, revision)?;
            Ok((purposes, state.shared_registry()))
        })
    }

    async fn decide(&self, request: CheckRequest) -> Result<CheckResponse, Failure> {
        self.0.check(self.1.clone(), request).await
    }
}

/// Authorizes a proxied request. The browser's cookie or signal can deny it, even if it has no
/// identifier and the rule permits anonymous requests.
async fn authorize(
    decider: &impl Decider,
    name: &str,
    original: &ProxiedRequest<'_>,
) -> Result<ProxyApproval, ProxyDenial> {
    let rule = decider.rule(name).ok_or(ProxyDenial::new(
        "RULE_UNKNOWN",
        "no proxy rule with this name is configured for the calling principal",
    ))?;
    let subjects = Subjects::of(rule, original)?;
    let is_identified = !(subjects.values.is_empty() && subjects.variants.is_empty());
    let signal_sender = has_signal(original.headers).then(|| subjects.values.clone());
    let mut revision = 0;
    let approval = if is_identified {
        let allowed = check_subjects(decider, (name, rule), original, subjects).await?;
        // A gate without a lease has no registry that says which purposes are essential.
        if ignores_browser(allowed.reason()) {
            return Ok(allowed.into());
        }
        revision = allowed.revision;
        allowed.into()
    } else {
        ProxyApproval { decision_id: "anonymous".to_owned(), warning: None }
    };
    let cookies = original.headers.get_all(header::COOKIE).into_iter();
    let cookies = browser_cookie::read(cookies.map(HeaderValue::as_bytes), is_identified);
    if let Some(identifiers) = signal_sender {
        let namespace = rule.namespace.as_deref().unwrap_or_default();
        let (covered, registry) = decider.signal_scope(namespace, &identifiers, revision)?;
        let purpose = purpose(rule, original)?;
        let denies =
            |name: &PurposeName| signal::denies(name.as_str(), &cookies, &purpose, &registry);
        if covered.iter().any(denies) {
            let detail = "the visitor's browser sends Global Privacy Control";
            return Err(ProxyDenial::new(browser_cookie::REASON, detail));
        }
    }
    for choices in cookies {
        let has_opt_out = choices.0.iter().any(|entry| !entry.is_opt_in);
        if has_opt_out
            && cookie::denies(choices, &purpose(rule, original)?, decider.registry().as_deref())
        {
            let detail = "the visitor opted out in this browser";
            return Err(ProxyDenial::new(browser_cookie::REASON, detail));
        }
    }
    Ok(approval)
}

/// Returns whether an ALLOW applies regardless of the browser's cookie and signal.
fn ignores_browser(reason: Reason) -> bool {
    match reason {
        Reason::Essential => true,
        Reason::Unspecified
        | Reason::OptedOut
        | Reason::DefaultDeny
        | Reason::OptedIn
        | Reason::DefaultAllow
        | Reason::Overridden
        | Reason::Unconfirmed
        | Reason::Bounced
        | Reason::ConsentEnded => false,
    }
}

/// Checks the identifiers in a request, and returns the ALLOW decision.
async fn check_subjects(
    decider: &impl Decider,
    (name, rule): (&str, &Rule),
    original: &ProxiedRequest<'_>,
    Subjects { values, mut variants }: Subjects,
) -> Result<CheckResponse, ProxyDenial> {
    let purpose = purpose(rule, original)?;
    let check = |identifiers: Vec<Identifier>| {
        let request = CheckRequest {
            namespace: rule.namespace.clone().unwrap_or_default(),
            identifiers,
            purpose: purpose.clone(),
            service: rule.service.as_deref().unwrap_or(name).to_owned(),
            schema_version: rule.schema_version,
            ..CheckRequest::default()
        };
        require_allow(decider, name, request)
    };
    // First try a single check that includes all candidate identifiers. The service may later cite
    // the decision ID in a processing report, and this way the ID is valid for any of the
    // candidates.
    match check([&values[..], &variants].concat()).await {
        // `DEFAULT_DENY` may have been caused by a variant (a substring or alternative decoding of
        // an identifier), and variants do not need consent. A variant of an address also keeps its
        // consent from counting for the other values.
        Err(denial)
            if (!denial.counts_for_variant() || denial.decided.is_some() && values.len() > 1)
                && !values.is_empty()
                && !variants.is_empty() => {}
        outcome => return outcome,
    }
    // A variant is a substring or an alternative decoding of an identifier. Deny the request if a
    // variant has an opt-out, but do not require an opt-in for each variant. Otherwise, a request
    // for the user `ada.king` would also require consent from the user `ada`.
    let allowed = check(values).await?;
    // The all-zero ID is ignored beside a real identifier, but would match in a check of its own.
    variants
        .retain(|variant| IdentifierRef::from(variant).placeholder() != Some(Placeholder::Zeros));
    let outcomes = join_all(variants.into_iter().map(|variant| check(vec![variant]))).await;
    let mut denials = outcomes.into_iter().filter_map(Result::err);
    let denial = denials.find(ProxyDenial::counts_for_variant);
    denial.map_or(Ok(allowed), Err)
}

/// Extracts the purpose from the request. Fails if different backends could read different purposes
/// from the request.
fn purpose(rule: &Rule, original: &ProxiedRequest<'_>) -> Result<String, ProxyDenial> {
    let readings = original.readings(&rule.purpose)?;
    let purpose = readings
        .standard
        .ok_or(ProxyDenial::new("PURPOSE_MISSING", "the request does not specify a purpose"))?;
    // A purpose taken from the URL path may appear to have a file extension, as in `export.csv`.
    // Use the full name as the purpose. A backend might strip the extension and read `export`, but
    // do not treat that value as a conflict.
    let stem = purpose.rsplit_once('.').map(|(stem, _)| stem);
    let stem = stem.filter(|_| matches!(rule.purpose, Source::Path(_)));
    if readings.values.iter().any(|value| *value != purpose && Some(&**value) != stem) {
        return Err(UNCLEAR);
    }
    Ok(purpose)
}

async fn require_allow(
    decider: &impl Decider,
    rule: &str,
    request: CheckRequest,
) -> Result<CheckResponse, ProxyDenial> {
    static SEEN: SeenWarnings = SeenWarnings::new();
    // The types come from the rule and not from the visitor, so they are safe to log.
    let warn_once = |reason: &str, kind: &str, message: &str| {
        if SEEN.insert(reason, (rule, kind)) {
            decider.warn(&format!("proxy rule `{rule}`: {message} ({reason})"));
        }
    };
    let mut response = decider.decide(request).await.inspect_err(|failure| {
        if let reason @ "IDENTIFIER_TYPE_UNDECLARED" = failure.info().reason {
            warn_once(reason, "", &failure.to_string());
        }
    })?;
    // Several readings of one field can each have a warning. The first is the most serious.
    (response.warnings).dedup_by(|later, first| later.identifier_type == first.identifier_type);
    for warning in &response.warnings {
        warn_once(&warning.reason, &warning.identifier_type, &warning.message);
    }
    if response.decision() == Decision::Allow {
        return Ok(response);
    }
    let reason = response.reason();
    let name = labels::short_enum_name(reason.as_str_name(), "REASON_");
    Err(ProxyDenial {
        decided: Some(reason),
        ..ProxyDenial::new(name, labels::describe_reason(reason))
    })
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderMap;

    use super::*;

    /// A gate without a lease, whose cluster allows every check for the given reason.
    struct Forwarding(Rule, Reason);

    impl Decider for Forwarding {
        fn rule(&self, _: &str) -> Option<&Rule> {
            Some(&self.0)
        }

        fn registry(&self) -> Option<Arc<Registry>> {
            None
        }

        fn signal_scope(&self, _: &str, _: &[Identifier], _: u64) -> Result<SignalScope, Failure> {
            Err(refrain_authority::Unavailable::NoQuorum.into())
        }

        async fn decide(&self, _: CheckRequest) -> Result<CheckResponse, Failure> {
            Ok(CheckResponse {
                decision: Decision::Allow.into(),
                reason: self.1.into(),
                ..CheckResponse::default()
            })
        }
    }

    #[tokio::test]
    async fn cookie_does_not_deny_essential_purpose_without_registry() {
        let cookie = HeaderValue::from_static("refrain_choices=1~*-b-1");
        let from = HeaderValue::from_static("ada@example.com");
        let request = ProxiedRequest {
            headers: &HeaderMap::from_iter([(header::COOKIE, cookie), (header::FROM, from)]),
            target: "/",
        };
        for (reason, allows) in [(Reason::Essential, true), (Reason::DefaultAllow, false)] {
            let rule = Rule {
                principal: String::new(),
                namespace: None,
                service: None,
                schema_version: 0,
                purpose: Source::Fixed("service".into()),
                person: [("email".into(), Source::Header(header::FROM))].into(),
                allow_anonymous: false,
            };
            let outcome = authorize(&Forwarding(rule, reason), "shop", &request).await;
            assert_eq!(outcome.is_ok(), allows);
        }
    }
}
