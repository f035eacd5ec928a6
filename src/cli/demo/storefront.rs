//! The demo shop's website. It loads a stand-in tracker through `refrain.js`, and shows the
//! requests that reach the tracker.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use axum::{
    Router,
    http::header,
    response::Html,
    routing::{get, post},
};
use refrain_cli_client::serve_http;
use refrain_client::{Client, identifier};
use refrain_proto::v1::CreatePageLinkRequest;
use tokio::net::TcpListener;

/// The signed-in customer, who has not opted out of anything when the demo starts.
const CUSTOMER: &str = "bob@example.com";

const TRACKER: &str = "document.cookie = 'demo_tracker=1'; \
     setInterval(() => fetch('/requests', { method: 'POST' }), 500);";

pub struct Storefront {
    pub url: String,
    listener: TcpListener,
}

impl Storefront {
    pub async fn bind() -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}", listener.local_addr()?);
        Ok(Self { url, listener })
    }

    /// Serves the site in the background, with the script from the node at `node`.
    pub fn serve(self, node: &str, client: Client) {
        let page = include_str!("storefront.html").replace("{node}", node);
        let anonymous = Html(page.replace("{link}", "").replace("{visitor}", "a guest"));
        let signed_in = async move || {
            let request = CreatePageLinkRequest {
                identifiers: vec![identifier::email(CUSTOMER)],
                for_site: true,
                ..Default::default()
            };
            // An empty link denies every purpose.
            let link = client.create_page_link(request).await.unwrap_or_default();
            let page = page.replace("{link}", &format!("data-link=\"{}\"", link.path));
            Html(page.replace("{visitor}", CUSTOMER))
        };
        let requests = Arc::new(AtomicU64::new(0));
        let count = {
            let requests = Arc::clone(&requests);
            async move || requests.fetch_add(1, Relaxed).to_string()
        };
        let tracker = ([(header::CONTENT_TYPE, "text/javascript")], TRACKER);
        let total = async move || requests.load(Relaxed).to_string();
        let routes = Router::new()
            .route("/", get(anonymous))
            .route("/account", get(signed_in))
            .route("/tracker.js", get(tracker))
            .route("/requests", post(count).get(total));
        tokio::spawn(serve_http(self.listener, routes));
    }
}
