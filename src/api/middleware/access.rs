//! Authentication and coarse-grained authorization.
//!
//! The access check runs before the request body is read, so messages from unauthenticated callers
//! are never decoded. The check verifies only that the caller has a permission for this kind of
//! call. The `auth` crate checks namespaces and purposes after the message is decoded.
//!
//! For gRPC, the path identifies the call. For REST, the call is not known until the request has
//! been routed. The access check therefore only authenticates a REST caller, and the route's
//! [`CallPolicy`] performs the authorization.

use std::sync::Arc;

use axum::{
    extract::{Request, State},
    http::{self, Extensions, HeaderMap, HeaderName, HeaderValue, header},
    middleware::{self, Next},
    response::{IntoResponse as _, Response},
    routing::MethodRouter,
};
use futures::{
    FutureExt as _,
    future::{self, BoxFuture},
};
use refrain_auth::{
    AuthenticationError, Bearer, Caller,
    Permission::{
        self, Audit, Backup, Check, Cluster, Erase, ErasePerson, Evidence, Gate, Import, OptIn,
        OptOut, Override, Registry, Report, Watch,
    },
    PermissionDenied, PresentedCredentials, PrincipalStore, RateLimiter, Requirement,
};
use refrain_domain::Millis;
use refrain_net::Remote;
use tokio::time::{Instant, sleep_until};

use crate::status::{Failure, Transport};

/// Paths that require no authentication. See `OPEN_PREFIXES` for unauthenticated path prefixes.
const OPEN_PATHS: [&str; 12] = [
    "/checkpoint",
    "/",
    "/console",
    "/journal/keys",
    "/refrain.v1.JournalService/GetCheckpoint",
    "/refrain.v1.JournalService/ListJournalKeys",
    "/livez",
    "/readyz",
    "/readyz/links",
    "/openapi.json",
    "/docs",
    "/refrain.v1.StampService/ListKeys",
];
const OPEN_PREFIXES: [&str; 7] = [
    "/docs/",
    // The console authenticates users itself and redirects unauthenticated ones to the sign-in
    // page.
    "/console/",
    "/.well-known/",
    // Links are authenticated by their signature.
    "/u/",
    "/grpc.health.v1.Health/",
    "/grpc.reflection.v1.ServerReflection/",
    "/grpc.reflection.v1alpha.ServerReflection/",
];

const GRPC_PREFIX: &str = "/refrain.v1.";

/// Returns the permissions that allow a `refrain.v1` call. The caller needs at least one of them,
/// in any scope. Calls that are not listed here are rejected as unknown.
const fn permissions(call: &str) -> Option<&'static [Permission]> {
    Some(match call.as_bytes() {
        b"DecisionService/Check"
        | b"DecisionService/BatchCheck"
        | b"DecisionService/CheckStream"
        | b"PreferenceService/GetPreferences"
        | b"PreferenceService/GetTokens"
        | b"RegistryService/ListPurposes"
        | b"RegistryService/ListNamespaces"
        | b"SyncService/CheckAudience"
        | b"StampService/Verify" => &[Check],
        b"PreferenceService/SetOptOut"
        | b"PreferenceService/LinkIdentifiers"
        | b"PreferenceService/ReportSignal"
        | b"PreferenceService/CreateLink"
        | b"PreferenceService/CreatePageLink" => &[OptOut],
        b"PreferenceService/SetOptIn" => &[OptIn],
        b"PreferenceService/SetPreferences" => &[OptOut, OptIn],
        b"PreferenceService/ImportOptOuts"
        | b"PreferenceService/GetImport"
        | b"PreferenceService/ListImports"
        | b"SyncService/AppendOptOuts" => &[Import],
        b"RegistryService/GetPhoneCountry" => &[Check, Import],
        b"PreferenceService/EraseEvidence" => &[Erase],
        b"PreferenceService/ErasePerson" => &[ErasePerson],
        b"PreferenceService/ReadEvidence" => &[Evidence],
        b"WatchService/Watch" | b"SyncService/ReportConnector" => &[Watch],
        b"SyncService/ListConnectors" => &[Watch, Cluster, Audit],
        b"SyncService/RemoveConnector" => &[Watch, Cluster],
        b"MonitorService/ReportProcessing" => &[Report],
        b"BackupService/GetState"
        | b"BackupService/GetEvents"
        | b"BackupService/ReportBackup"
        | b"BackupService/ExportEvidenceKeys" => &[Backup],
        b"PreferenceService/ListEvents"
        | b"MonitorService/ListViolations"
        | b"MonitorService/ListProcessing"
        | b"MonitorService/GetScores"
        | b"MonitorService/ListAnomalies"
        | b"MonitorService/GetAnomalySettings"
        | b"AuditService/Export"
        | b"AuditService/GetStatistics"
        | b"RegistryService/ListServices"
        | b"JournalService/GetReceipt" => &[Audit],
        b"RegistryService/PutPurpose"
        | b"RegistryService/RenamePurpose"
        | b"RegistryService/RemovePurpose"
        | b"RegistryService/AddNamespace"
        | b"RegistryService/RemoveNamespace"
        | b"RegistryService/ConfigureNamespace"
        | b"RegistryService/SetSchemaFloor"
        | b"RegistryService/ProposeChange"
        | b"RegistryService/ApproveChange"
        | b"RegistryService/WithdrawChange"
        | b"RegistryService/ListPendingChanges"
        | b"MonitorService/ConfigureAnomalies" => &[Registry],
        b"OverrideService/ProposeOverride"
        | b"OverrideService/ApproveOverride"
        | b"OverrideService/RevokeOverride"
        | b"OverrideService/ListOverrides" => &[Override],
        b"GateService/RegisterGate"
        | b"GateService/GetGateSnapshot"
        | b"GateService/RenewLease" => &[Gate],
        b"GateService/ListGates"
        | b"GateService/ConfigureGates"
        | b"ClusterService/Init"
        | b"ClusterService/Add"
        | b"ClusterService/Remove"
        | b"ClusterService/Status"
        | b"ClusterService/TransferLeader"
        | b"ClusterService/Upgrade"
        | b"ClusterService/Replaced" => &[Cluster],
        _ => return None,
    })
}

/// Maps a gRPC path to a call name. Envoy's authorization call is authorized and counted as
/// `DecisionService/Check`.
fn call_for_path(path: &str) -> Option<&str> {
    let envoy_call = || {
        (path == "/envoy.service.auth.v3.Authorization/Check").then_some("DecisionService/Check")
    };
    path.strip_prefix(GRPC_PREFIX).or_else(envoy_call)
}

/// Returns the `Service/Method` name for a gRPC path, or `None` if the call is unknown.
pub fn known_call_name(path: &str) -> Option<&str> {
    let call = call_for_path(path)?;
    let open = OPEN_PATHS.contains(&path);
    (open || permissions(call).is_some()).then_some(call)
}

/// A REST caller that has been authenticated, but not yet authorized by the route's [`CallPolicy`].
///
/// Handlers extract a [`Caller`], which only the policy provides. A route without a policy
/// therefore rejects every request.
#[derive(Clone)]
struct Authenticated(Caller);

/// Returns the caller of a request that has passed the access check, unless the path is public.
pub(super) fn caller_of<T>(request: &http::Request<T>) -> Option<&Caller> {
    let extensions = request.extensions();
    let authenticated = || Some(&extensions.get::<Authenticated>()?.0);
    extensions.get::<Caller>().or_else(authenticated)
}

/// The API call that a route maps to, and the permissions that allow it.
#[derive(Debug, Clone, Copy)]
pub struct CallPolicy {
    /// The call's `Service/Method` name, used as its metric label.
    pub call: &'static str,
    /// The caller needs at least one of these permissions.
    pub permissions: &'static [Permission],
}

/// Response extension with the name of the API call that a REST route maps to.
#[derive(Debug, Clone, Copy)]
pub struct CallName(pub &'static str);

impl CallPolicy {
    /// Returns the policy for an API call. Panics if the call is unknown. In a const context, that
    /// panic becomes a compile error.
    pub const fn of(call: &'static str) -> Self {
        match permissions(call) {
            Some(permissions) => Self { call, permissions },
            None => panic!("unknown API call"),
        }
    }

    /// Wraps `handlers` in a layer that enforces this policy.
    pub fn guard<S>(self, handlers: MethodRouter<S>) -> MethodRouter<S>
    where
        S: Clone + Send + Sync + 'static,
    {
        handlers.route_layer(middleware::from_fn_with_state(self, enforce_policy))
    }
}

async fn enforce_policy(
    State(policy): State<CallPolicy>,
    mut request: Request,
    next: Next,
) -> Response {
    let authenticated = request.extensions_mut().remove::<Authenticated>();
    let caller = authenticated
        .ok_or_else(|| Failure::from(AuthenticationError::TokenMissing))
        .and_then(|Authenticated(caller)| {
            require_any_permission(&caller, policy.permissions)?;
            Ok((caller, apply_rate_limit(&request, policy.permissions)?))
        });
    let mut response = match caller {
        Ok((caller, ready_at)) => {
            if let Some(ready_at) = ready_at {
                sleep_until(ready_at).await;
            }
            request.extensions_mut().insert(caller);
            next.run(request).await
        }
        Err(failure) => failure.into_response(),
    };
    response.extensions_mut().insert(CallName(policy.call));
    response
}

/// Rejects a caller that has none of `permissions` in any scope.
pub fn require_any_permission(caller: &Caller, permissions: &[Permission]) -> Result<(), Failure> {
    if permissions
        .iter()
        .any(|permission| caller.has_permission(*permission))
    {
        return Ok(());
    }
    let missing = permissions.first().copied().unwrap_or(Cluster);
    let principal = caller.principal().clone();
    Err(PermissionDenied::new(principal, &Requirement::anywhere(missing)).into())
}

/// Applies the principal's rate limit. If the call must be delayed, returns the time at which it
/// may proceed.
///
/// An opt-out or import that exceeds the limit is delayed, provided that it can still meet its
/// deadline. Any other call that exceeds the limit is rejected.
fn apply_rate_limit<T>(
    request: &http::Request<T>,
    permissions: &[Permission],
) -> Result<Option<Instant>, Failure> {
    let Some(CallerLimits {
        rate_limiter,
        wait_deadline,
    }) = request.extensions().get()
    else {
        return Ok(None);
    };
    let now = Instant::now();
    let may_wait = permissions
        .iter()
        .any(|permission| matches!(permission, OptOut | Import));
    let start_at = rate_limiter.call(if may_wait { *wait_deadline } else { now })?;
    Ok((start_at > now).then_some(start_at))
}

/// Request extension with the caller's rate limiter. Absent if the caller has no limits.
#[derive(Clone)]
pub struct CallerLimits {
    pub rate_limiter: RateLimiter,
    /// The latest time until which the rate limiter may delay the call.
    wait_deadline: Instant,
}

/// Authenticates callers and checks their permission for the kind of call.
pub struct AccessControl {
    principals: Arc<PrincipalStore>,
    insecure: bool,
}

impl AccessControl {
    pub fn new(principals: Arc<PrincipalStore>, insecure: bool) -> Self {
        Self {
            principals,
            insecure,
        }
    }

    /// Waits until the pending attempt to fetch an OIDC issuer's keys has finished.
    pub async fn wait_for_issuer_keys(&self, issuer: &str) {
        self.principals.keys().wait_for_fetch(issuer).await;
    }

    /// Returns a future that resolves when the caller's credentials expire or its principal
    /// changes, so that a long-lived call can be ended.
    pub fn caller_invalidated<T>(&self, request: &http::Request<T>) -> BoxFuture<'static, ()> {
        match caller_of(request) {
            Some(caller) => self.principals.invalidated(caller).boxed(),
            None => future::pending().boxed(),
        }
    }

    /// Authenticates and authorizes a request based on its path and headers, and stores the caller
    /// in the request's extensions.
    ///
    /// If the rate limiter delays the call, returns the time at which the call may proceed.
    /// `wait_deadline` returns the latest time until which the call may be delayed.
    pub fn check<T>(
        &self,
        request: &mut http::Request<T>,
        wait_deadline: impl FnOnce(&HeaderMap) -> Instant,
    ) -> Result<Option<Instant>, Failure> {
        let path = request.uri().path();
        if OPEN_PATHS.contains(&path) || OPEN_PREFIXES.iter().any(|prefix| path.starts_with(prefix))
        {
            return Ok(None);
        }
        let permissions = call_for_path(path).map(permissions);
        let authorization = request.headers().get_all(header::AUTHORIZATION);
        let bearer = Bearer::from_values(authorization.iter().map(HeaderValue::as_bytes));
        let presented = credentials(request.headers(), request.extensions(), bearer);
        let caller = self.principals.authenticate(&presented, self.insecure)?;
        if let Some(rate_limiter) = self
            .principals
            .rate_limiter(&caller)
            .filter(|_| path != super::RENEW_LEASE)
        {
            let wait_deadline = wait_deadline(request.headers());
            request.extensions_mut().insert(CallerLimits {
                rate_limiter,
                wait_deadline,
            });
        }
        match permissions {
            Some(Some(permissions)) => {
                require_any_permission(&caller, permissions)?;
                let ready_at = apply_rate_limit(request, permissions)?;
                request.extensions_mut().insert(caller);
                Ok(ready_at)
            }
            Some(None) => Err(Transport::MethodUnknown.into()),
            None => {
                request.extensions_mut().insert(Authenticated(caller));
                Ok(None)
            }
        }
    }
}

/// Collects the credentials that a request presents.
pub fn credentials<'a>(
    headers: &'a HeaderMap,
    extensions: &'a Extensions,
    bearer: Bearer<'a>,
) -> PresentedCredentials<'a> {
    let remote = extensions.get::<Remote>();
    let certificate = remote.and_then(|remote| remote.certificate.as_deref());
    PresentedCredentials {
        bearer,
        address: remote.and_then(|remote| remote.address),
        certificate: certificate
            .map(|certificate| (&*certificate.names, Millis(certificate.expires_at))),
        proxied: proxy_header(headers),
    }
}

/// Returns the name of a header that shows that the request came through a proxy, if there is one.
/// Detection is best effort: for example, nginx adds no such header by default.
fn proxy_header(headers: &HeaderMap) -> Option<&str> {
    let mut names = headers.keys().map(HeaderName::as_str);
    names.find(|name| is_proxy_header(name))
}

pub fn is_proxy_header(header: &str) -> bool {
    matches!(header, "forwarded" | "via" | "x-real-ip") || header.starts_with("x-forwarded-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxy_headers_are_detected() {
        for name in [
            "Forwarded",
            "Via",
            "X-Real-IP",
            "X-Forwarded-For",
            "x-forwarded-proto",
        ] {
            let mut headers = HeaderMap::new();
            headers.insert("x-forwarder", HeaderValue::from_static("1"));
            headers.insert("host", HeaderValue::from_static("x-forwarded-for"));
            assert_eq!(proxy_header(&headers), None);
            let name: HeaderName = name.parse().expect("valid header name");
            // The header marks the request as proxied even if its value is empty.
            headers.insert(name.clone(), HeaderValue::from_static(""));
            assert_eq!(proxy_header(&headers), Some(name.as_str()));
        }
    }
}
