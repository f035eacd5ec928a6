//! Requests through `reqwest`, for tests that need URLs, redirects or pooled connections.

/// Returns an HTTP client that follows redirects.
pub fn http_client() -> reqwest::Client {
    let builder = refrain_net::http::plaintext().unwrap();
    let builder = builder.redirect(reqwest::redirect::Policy::default());
    builder.referer(false).build().unwrap()
}

/// Sends a request, blocks until it completes, and returns the status code and the body.
pub fn fetch(request: reqwest::RequestBuilder) -> reqwest::Result<(u16, String)> {
    let exchange = async {
        let response = request.send().await?;
        Ok((response.status().as_u16(), response.text().await?))
    };
    crate::http::blocking(exchange)
}

/// Returns the body at `url`. A status of 400 or higher is an error.
pub fn get_page(url: &str) -> Result<String, String> {
    match fetch(http_client().get(url)) {
        Ok((..400, body)) => Ok(body),
        failed => Err(format!("{failed:?}")),
    }
}
