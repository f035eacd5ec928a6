//! REST coverage on a three-node cluster. Every route in the `OpenAPI` document is called, and its
//! effect is verified on another node.

mod administration;
mod coverage;
mod monitor;
mod preferences;
mod proof;
mod public;

use serde_json::{Value, json};
use test_support::http::{EventStream, Response, send};

use self::coverage::Calls;
use super::trio::{ADA, STEADY, Trio};

/// A cluster and a record of the routes called so far.
struct Fixture {
    trio: Trio,
    calls: Calls,
    /// Index of the leader. `near` and `far` are the indexes of the followers.
    leader: usize,
    near: usize,
    far: usize,
}

impl Fixture {
    async fn start() -> Self {
        let trio = Trio::start(&STEADY).await;
        let [leader, near, far] = trio.roles().await;
        Self { trio, calls: Calls::default(), leader, near, far }
    }

    fn address(&self, index: usize) -> &str {
        &self.trio.nodes[index].client
    }

    /// Sends a request with only the given headers.
    async fn call(
        &self,
        index: usize,
        (method, path): (&str, &str),
        headers: &[(&str, &str)],
        body: &str,
    ) -> Response {
        let response = send(self.address(index), method, path, headers, body.to_owned()).await;
        self.calls.record(method, path, response.status);
        response
    }

    /// Opens a stream of server-sent events.
    async fn follow(&self, index: usize, path: &str, headers: &[(&str, &str)]) -> EventStream {
        let events = EventStream::follow(self.address(index), path, headers).await;
        self.calls.record("GET", path, 200);
        events
    }

    /// Sends a JSON request as the given principal.
    async fn request(
        &self,
        index: usize,
        principal: &str,
        route: (&str, &str),
        body: &Value,
    ) -> Response {
        self.request_with(index, principal, route, &[], body).await
    }

    /// Like `request`, but with additional headers.
    async fn request_with(
        &self,
        index: usize,
        principal: &str,
        route: (&str, &str),
        headers: &[(&str, &str)],
        body: &Value,
    ) -> Response {
        let token = format!("Bearer {principal}");
        let mut with = vec![("authorization", token.as_str())];
        with.extend(headers);
        if body.is_null() {
            return self.call(index, route, &with, "").await;
        }
        with.push(("content-type", "application/json"));
        self.call(index, route, &with, &body.to_string()).await
    }

    /// Sends a GET request as a principal with all permissions.
    async fn read(&self, index: usize, path: &str) -> Value {
        self.request(index, ADA, ("GET", path), &json!(null)).await.ok()
    }

    /// Asserts that the request is rejected with 403 and does not change the state.
    async fn assert_forbidden(
        &self,
        index: usize,
        principal: &str,
        route: (&str, &str),
        body: &Value,
    ) {
        let gpc = [("sec-gpc", "1")];
        let unchanged = async {
            let rejected = self.request_with(index, principal, route, &gpc, body).await;
            rejected.assert_rejected(403, "PERMISSION_DENIED");
        };
        self.unchanged(unchanged).await;
    }

    /// Awaits a call and asserts that the leader's revision did not change.
    async fn unchanged<T>(&self, done: impl Future<Output = T>) -> T {
        let before = self.revision().await;
        let done = done.await;
        assert_eq!(self.revision().await, before, "the call must not change the state");
        done
    }

    /// Returns the current revision, using a linearizable read on the leader.
    async fn revision(&self) -> Value {
        self.read(self.leader, "/admin/v1/purposes").await["revision"].clone()
    }

    async fn check(&self, index: usize, address: &str, purpose: &str) -> Value {
        let request = json!({ "identifiers": [email(address)], "purpose": purpose });
        let route = ("POST", "/v1/default/check");
        self.request(index, ADA, route, &request).await.ok()
    }
}

fn email(address: &str) -> Value {
    json!({ "type": "email", "value": address })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_rest_route_works_across_nodes() {
    let fixture = Fixture::start().await;
    preferences::checks_and_changes(&fixture).await;
    preferences::evidence_erasure(&fixture).await;
    preferences::linked_identifiers(&fixture).await;
    preferences::signal_and_unsubscribe(&fixture).await;
    preferences::watch(&fixture).await;
    proof::receipts_and_checkpoints(&fixture).await;
    monitor::reports_and_anomalies(&fixture).await;
    administration::namespaces_and_purposes(&fixture).await;
    administration::floors_and_services(&fixture).await;
    administration::two_person_approval(&fixture).await;
    let document = public::documents(&fixture).await;

    let succeeded = |_: &Value, status: u16| (200..300).contains(&status);
    let missing = fixture.calls.missing(&document, succeeded);
    assert!(missing.is_empty(), "routes without a successful call: {missing:?}");
    // Public routes are exempt, because they never return 403.
    let rejected = |operation: &Value, status: u16| {
        let open = operation.get("security") == Some(&json!([{}]));
        open || status == 403
    };
    let missing = fixture.calls.missing(&document, rejected);
    assert!(missing.is_empty(), "routes without a 403 response: {missing:?}");
}
