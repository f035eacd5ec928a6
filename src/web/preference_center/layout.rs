//! The shared layout of preference center pages: branding, language links, security headers and
//! error pages.

use axum::{
    http::{HeaderName, HeaderValue, StatusCode, header},
    response::{IntoResponse as _, Response},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use maud::{DOCTYPE, Markup, PreEscaped, html};
use refrain_api::{
    convert,
    status::{Failure, Input},
};
use refrain_config::pages::{Brand, Color};
use refrain_domain::{PurposeName, Rejection};
use sha2::{Digest as _, Sha256};

use super::context::PageContext;
use crate::sanitize;

/// Headers set on every response, including non-HTML responses.
const HEADERS: [(HeaderName, HeaderValue); 4] = [
    (header::CACHE_CONTROL, HeaderValue::from_static("no-store")),
    (header::REFERRER_POLICY, HeaderValue::from_static("no-referrer")),
    (HeaderName::from_static("x-robots-tag"), HeaderValue::from_static("noindex")),
    (header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
];

impl PageContext {
    /// Renders a page. The localized strings `{name}_title` and `{name}` provide the heading and
    /// the introduction.
    pub fn page(&self, code: StatusCode, name: &str, content: &Markup) -> Response {
        self.page_with_script(code, name, content, None)
    }

    /// Like [`Self::page`], with an inline script that the page does not depend on.
    pub fn page_with_script(
        &self,
        code: StatusCode,
        name: &str,
        content: &Markup,
        script: Option<&str>,
    ) -> Response {
        let (brand, pages) = (self.brand(), self.pages());
        let (title, style) = (self.text(&format!("{name}_title")), style(brand));
        let page = html! {
            (DOCTYPE)
            html lang=(self.language) {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    meta name="robots" content="noindex";
                    title { (title) }
                    link rel="icon" href="data:,";
                    style { (PreEscaped(&style)) }
                }
                body {
                    main {
                        @if brand.logo.is_some() || !brand.name.is_empty() {
                            header {
                                @if let Some(logo) = &brand.logo { img src=(logo) alt=""; }
                                (brand.name)
                            }
                        }
                        h1 { (title) }
                        p { (self.text(name)) }
                        (content)
                        footer {
                            @if let Some(url) = &brand.privacy_url {
                                a href=(url) target="_blank" { (self.text("privacy")) }
                            }
                            nav aria-label=(self.text("language")) {
                                @for language in pages.languages() {
                                    a href={ "?lang=" (language) } lang=(language)
                                        aria-current=[(language == self.language)
                                            .then_some("true")] {
                                        (pages.text(language, "language_name"))
                                    }
                                }
                            }
                        }
                    }
                    @if let Some(script) = script { script { (PreEscaped(script)) } }
                }
            }
        };
        // The CSP blocks external resources and other scripts. To prevent clickjacking, only
        // pages without opt-in controls may be embedded in a frame.
        let framed = self.for_site && !pages.sites.is_empty();
        let hash = |text: &str| format!("'sha256-{}'", STANDARD.encode(Sha256::digest(text)));
        let policy = format!(
            "default-src 'none'; style-src {}; {}img-src data:; form-action 'self'; \
             frame-ancestors {}; base-uri 'none'",
            hash(&style),
            script.map_or_else(String::new, |script| format!("script-src {}; ", hash(script))),
            if framed { pages.sites.join(" ") } else { "'none'".to_owned() },
        );
        let headers = [
            (header::CONTENT_TYPE, "text/html; charset=utf-8"),
            (header::CONTENT_SECURITY_POLICY, &policy),
        ];
        (code, headers, sanitize::html(page.into_string())).into_response()
    }

    /// Renders a list of purposes with their localized titles and descriptions.
    pub fn list(&self, purposes: &[(PurposeName, String)]) -> Markup {
        let (pages, registry) = (self.pages(), self.web.authority().registry());
        html! {
            ul {
                @for (name, description) in purposes {
                    @let key = pages.title_key(&registry, &self.language, name.as_str());
                    @let title = pages.purpose_title(&self.language, &key);
                    @let text = self.describe_purpose(name.as_str(), description);
                    li {
                        @if !name.is_root() { div { strong { (title) } } }
                        // A purpose without a description is described by its name.
                        @if text != name.as_str() && text != title { (text) }
                    }
                }
            }
        }
    }

    /// Renders a "Contact us" link, or nothing if no URL is configured.
    pub fn contact_link(&self) -> Markup {
        html! {
            @if let Some(url) = self.pages().contact_url(&self.namespace) {
                p.note { a href=(url) target="_blank" { (self.text("contact")) } }
            }
        }
    }

    /// Renders a single-button form. The form has no `action`, so it posts to the current URL even
    /// behind a proxy that rewrites paths.
    pub fn button<'a>(
        &self,
        text: &str,
        fields: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Markup {
        html! {
            form method="post" {
                @for (name, value) in fields { input type="hidden" name=(name) value=(value); }
                button type="submit" { (self.text(text)) }
            }
        }
    }

    /// Converts a handler's result to a response and adds the common headers.
    pub fn response(&self, response: Result<Response, Failure>) -> Response {
        let mut response = match response {
            Ok(response) => response,
            Err(failure) if self.accepts_html() => self.error_page(&failure),
            Err(failure) => failure.into_response(),
        };
        // Replace the headers instead of appending them, because error responses already set
        // `Cache-Control`.
        for (name, value) in HEADERS {
            response.headers_mut().insert(name, value);
        }
        if self.for_site {
            // Allowing any origin is safe here, because the signed link is the only credential and
            // cookies are not used.
            let any_origin = HeaderValue::from_static("*");
            response.headers_mut().insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, any_origin);
        }
        response
    }

    /// Renders a link to each form, so that a person whose link was rejected can still opt out.
    pub fn form_links(&self) -> Markup {
        // A relative URL also works behind a proxy that adds a path prefix.
        let parent = "../".repeat(self.request.uri.path().matches('/').skip(2).count());
        html! {
            @for (name, form) in &self.pages().forms {
                @if let (Ok(namespace), Ok(purposes)) =
                    (convert::namespace(&form.namespace), convert::purposes(&form.purposes)) {
                    @let brand = &self.pages().brand(namespace.as_str()).name;
                    p {
                        a href={ (parent) "form/" (name) "?lang=" (self.language) } {
                            (self.text("form_title"))
                            @if !brand.is_empty() { " (" (brand) ")" }
                        }
                    }
                    (self.list(&self.web.describe_purposes(&purposes)))
                }
            }
        }
    }

    pub fn error_page(&self, failure: &Failure) -> Response {
        let code = failure.info().status;
        let name = match failure {
            Failure::Input(Input::LinkUnknown) if !self.for_site => {
                return self.page(code, "unknown", &self.form_links());
            }
            Failure::Input(Input::LinkUnknown)
            | Failure::Rejected(
                Rejection::NamespaceUnknown { .. } | Rejection::PurposeUnknown { .. },
            ) => "unknown",
            Failure::Rejected(Rejection::PurposeEssential { .. }) => "essential",
            Failure::Input(_) | Failure::Transport(_) | Failure::Denied(_) => "refused",
            // Offer a retry, which is safe whether or not the first attempt was applied.
            _ if self.is_post() => {
                return self.page(code, "later", &self.button("later_button", self.form.pairs()));
            }
            _ => {
                return self.page(
                    code,
                    "later",
                    &html! { form { button type="submit" { (self.text("later_button")) } } },
                );
            }
        };
        self.page(code, name, &html! {})
    }
}

fn style(brand: &Brand) -> String {
    let colors = |color: Option<Color>| {
        color.map_or_else(String::new, |color| {
            format!(":root {{ --act: #{}; --on: {}; }}", hex::encode(color.0), text_color(color))
        })
    };
    let (light, dark) = (colors(brand.color), colors(brand.color_dark));
    format!("{}{light} @media (prefers-color-scheme: dark) {{ {dark} }}", include_str!("style.css"))
}

/// Returns black or white, whichever is more legible on the given color. One of the two always has
/// a contrast ratio of at least 4.5:1 (WCAG 2.2 relative luminance).
fn text_color(Color(parts): Color) -> &'static str {
    let [red, green, blue] = parts.map(|channel| match f64::from(channel) / 255.0 {
        dark @ ..=0.04045 => dark / 12.92,
        light => ((light + 0.055) / 1.055).powf(2.4),
    });
    if 0.2126 * red + 0.7152 * green + 0.0722 * blue > 0.179 { "#000" } else { "#fff" }
}
