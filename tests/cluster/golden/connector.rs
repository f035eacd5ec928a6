//! The state of a provider connector that has imported one opt-out and written another.

use std::fs;

use axum::{Router, http::Uri};
use test_support::{assert_contains, expect};
use tokio::net::TcpListener;

use super::fixture::Fixture;

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn connector_recognizes_its_earlier_import_and_write() {
    for fixture in Fixture::all() {
        let Some(suppressions) = &fixture.expected.suppressions else {
            continue;
        };
        let suppressions = suppressions.to_string();
        let provider = move |uri: Uri| async move {
            let is_first_page = uri.query().is_some_and(|query| query.contains("offset=0"));
            let is_listing = uri.path() == "/v3/asm/suppressions" && is_first_page;
            if is_listing { suppressions } else { "[]".to_owned() }
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(axum::serve(listener, Router::new().fallback(provider)).into_future());
        let config = fs::read_to_string(fixture.path("sendgrid.toml")).unwrap();
        fs::write(fixture.path("refrain-sync.toml"), format!("{config}api_url = {url:?}\n"))
            .unwrap();

        let node = fixture.start("node").await;
        let run = |line| expect(&fixture.run(&node.client, line), 0);
        assert_contains(&run("sync --dry-run"), &["would import 0, would suppress 0; drift 0"]);
        let output = run("sync --once");
        assert_contains(&output, &["imported 0, suppressed 0"]);
        assert!(!output.contains("damaged"), "{output}");

        // Without its state, the connector mistakes its own write for an unsubscribe.
        fs::remove_dir_all(fixture.path("refrain-sync-state")).unwrap();
        assert_contains(&run("sync --dry-run"), &["would import 2"]);
    }
}
