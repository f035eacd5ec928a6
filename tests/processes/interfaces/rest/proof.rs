//! Receipts, checkpoints, verifier keys and tiles over REST.

use refrain::node::receipt;
use refrain::proof::{Checkpoint, VerifierKeys, path::Resource};
use serde_json::json;

use super::{Fixture, email};
use crate::interfaces::trio::{ADA, STRANGER};

pub async fn receipts_and_checkpoints(fixture: &Fixture) {
    let (near, far) = (fixture.near, fixture.far);
    let nothing = json!(null);
    let request = json!({
        "identifiers": [email("proven@example.com")],
        "preferences": { "sale": "out" },
        "receipt": true,
    });
    let route = ("PATCH", "/v1/default/preferences");
    let changed = fixture.request(near, ADA, route, &request).await.ok();
    let given = changed["receipt"].to_string();
    let read = async |index, path: &str| fixture.call(index, ("GET", path), &[], "").await;
    let keys = read(far, "/journal/keys").await;
    let keys = VerifierKeys::read(&keys.body).unwrap();
    let verified = receipt::verify_json(given.as_bytes(), &keys).unwrap();
    assert_eq!(verified.event.id.to_string(), changed["event_id"]);

    // Another node returns a receipt for the same event, signed with its own key.
    let path = format!("/v1/default/receipts/{}", changed["revision"]);
    let again = fixture.read(far, &path).await.to_string();
    let keys = read(near, "/journal/keys").await;
    let keys = VerifierKeys::read(&keys.body).unwrap();
    let again = receipt::verify_json(again.as_bytes(), &keys).unwrap();
    assert_eq!(again.event, verified.event);
    assert_ne!(again.key, verified.key);
    fixture.read(far, "/admin/v1/receipts/1").await;
    let checkpoint = read(far, "/checkpoint").await;
    let (checkpoint, _) = Checkpoint::verify(&checkpoint.body, &keys).unwrap();
    assert!(checkpoint.size >= verified.event.revision);

    let tile = Resource { level: Some(0), number: 0, width: 3 };
    let tile = format!("/{}", tile.path());
    let served = fixture.request(far, ADA, ("GET", &tile), &nothing).await;
    assert_eq!(served.status, 200, "{served:?}");
    for path in [&path, "/admin/v1/receipts/1", &tile] {
        let route = ("GET", path);
        fixture.assert_forbidden(far, STRANGER, route, &nothing).await;
    }
}
