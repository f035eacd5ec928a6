//! Monitoring over REST. Reports are sent to one follower and queried on the other.

use serde_json::json;

use super::{Fixture, email};
use crate::interfaces::trio::{ADA, STRANGER};

pub async fn reports_and_anomalies(fixture: &Fixture) {
    let (near, far) = (fixture.near, fixture.far);
    let nothing = json!(null);
    let route = ("POST", "/v1/default/processing");
    let report = json!({
        "service": "rest-shop",
        "reports": [{
            "identifiers": [email("processed@example.com")],
            "purpose": "sale",
            "processed_at": "2026-01-31T12:00:00Z",
        }],
    });
    fixture.assert_forbidden(near, STRANGER, route, &report).await;
    let found = fixture.request(near, ADA, route, &report).await.ok();
    assert_eq!(found["violations"][0]["kind"], "no_check", "{found}");
    let listed = fixture.read(far, "/admin/v1/violations?service=rest-shop").await;
    assert_eq!(listed["events"][0]["violations"]["count"], 1, "{listed}");
    let route = ("POST", "/v1/default/processing:query");
    let query = json!({ "identifiers": [email("processed@example.com")] });
    fixture.assert_forbidden(far, STRANGER, route, &query).await;
    let processing = fixture.request(far, ADA, route, &query).await.ok();
    assert_eq!(processing["reports"][0]["violation"], "no_check", "{processing}");
    let imports = "/v1/default/imports";
    fixture.assert_forbidden(far, STRANGER, ("GET", imports), &nothing).await;
    assert_eq!(fixture.read(far, imports).await["imports"], json!([]));
    let scores = fixture.read(far, "/admin/v1/scores?service=rest-shop").await;
    assert_eq!(scores["scores"][0]["score"], 75.0, "{scores}");
    let statistics = fixture.read(far, "/admin/v1/statistics?purpose=sale").await;
    let mut violations = statistics["violations"].as_array().unwrap().iter();
    assert!(
        violations.any(|found| found["service"] == "rest-shop" && found["count"] == 1),
        "{statistics}"
    );
    let settings = "/admin/v1/anomaly-settings";
    let current = fixture.read(near, settings).await;
    let route = ("PUT", settings);
    let mut next = current["settings"].clone();
    next["subject_turns"] = json!(7);
    let next = json!({ "settings": next });
    fixture.assert_forbidden(near, STRANGER, route, &next).await;
    let set = fixture.request(near, ADA, route, &next).await.ok();
    assert_eq!(set["changed"], true, "{set}");
    let seen = fixture.read(far, settings).await;
    assert_eq!(seen["settings"], next["settings"], "{seen}");
    let found = fixture.read(far, "/admin/v1/anomalies?kind=import_size").await;
    assert_eq!(found["events"], json!([]), "{found}");
    let paths = [
        "/admin/v1/violations",
        "/admin/v1/scores",
        "/admin/v1/statistics",
        "/admin/v1/anomalies",
        settings,
    ];
    for path in paths {
        fixture.assert_forbidden(far, STRANGER, ("GET", path), &nothing).await;
    }
}
