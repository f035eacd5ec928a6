//! Unauthenticated routes: the `OpenAPI` document, the API docs, the JWKS and `gpc.json`.

use refrain::stamp::KeySet;
use serde_json::{Value, json};
use test_support::eventually;

use super::{Fixture, email};
use crate::interfaces::trio::ADA;

/// Fetches the public routes from every node and returns the `OpenAPI` document.
pub async fn documents(fixture: &Fixture) -> Value {
    let mut documents = Vec::new();
    for index in 0..3 {
        let get = async |path: &str| fixture.call(index, ("GET", path), &[], "").await;
        assert_eq!(get("/.well-known/gpc.json").await.document()["gpc"], true);
        let moved = get("/docs").await;
        assert_eq!((moved.status, moved.header("location")), (308, "/docs/"));
        let page = get("/docs/").await;
        assert_eq!(page.status, 200, "{page:?}");
        assert!(page.header("content-type").starts_with("text/html"));
        stamp(fixture, index).await;
        let document = get("/openapi.json").await.document();
        assert_eq!(document["openapi"], "3.1.0");
        documents.push(document);
    }
    // Every node has now signed a stamp, so each JWKS must contain all three keys.
    let mut sets = Vec::new();
    for index in 0..3 {
        let set = ("GET", "/.well-known/jwks.json");
        let set = fixture.call(index, set, &[], "").await;
        assert_eq!(set.header("content-type"), "application/jwk-set+json");
        sets.push(KeySet::from_json(set.body.as_bytes()).unwrap());
    }
    assert_eq!(sets[0].keys().len(), 3);
    assert!(sets.iter().all(|set| *set == sets[0]), "{sets:?}");
    assert!(documents.iter().all(|one| *one == documents[0]));
    documents.swap_remove(0)
}

async fn stamp(fixture: &Fixture, index: usize) {
    let request = json!({
        "identifiers": [email("grace@example.com")],
        "purpose": "analytics",
        "want_stamp": true,
    });
    eventually("a stamp is issued", || async {
        let route = ("POST", "/v1/default/check");
        let response = fixture.request(index, ADA, route, &request).await.ok();
        response["stamp"].is_string().then_some(())
    })
    .await;
}
