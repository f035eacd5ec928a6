//! `refrain link` and `refrain page-link`: signed links for one-click unsubscribe and the
//! preference center.

use clap::Args;
use refrain_cli_client::{CommandResult, Session, SubjectArgs, json, rfc3339, with};
use refrain_proto::v1::{CreateLinkRequest, CreatePageLinkRequest};
use serde_json::json;

/// Line length above which email libraries fold a header (RFC 5322, section 2.1.1).
const HEADER_FOLD_WIDTH: usize = 78;

#[derive(Debug, Args)]
pub struct LinkArgs {
    /// Purpose to opt the person out of when the link is used, such as marketing.email; may be
    /// given up to 8 times
    #[arg(long, value_name = "PURPOSE", required = true)]
    purpose: Vec<String>,

    /// Public base URL of your nodes, such as <https://optout.example.com>
    #[arg(long, value_name = "URL", value_parser = parse_base)]
    base: Option<String>,

    #[command(flatten)]
    subject: SubjectArgs,
}

impl LinkArgs {
    pub async fn run(self, session: &Session) -> CommandResult {
        let request = CreateLinkRequest {
            namespace: String::new(),
            identifiers: self.subject.identifiers()?,
            purposes: self.purpose,
        };
        let path = session.client.create_link(request).await?.path;
        let output = &session.output;
        let Some(base) = self.base else {
            output.note(
                "append this path to your cluster's public URL, or pass that URL with --base",
            );
            return output.show(&path, json!({ "path": path }));
        };
        if base.starts_with("http:") {
            output.note("warning: one-click unsubscribe in email clients requires an https link");
        }
        let url = format!("{base}{path}");
        let (link, one_click) = (format!("<{url}>"), "List-Unsubscribe=One-Click");
        let text = format!("{url}\n\nList-Unsubscribe: {link}\nList-Unsubscribe-Post: {one_click}");
        output.note(
            "both headers must be covered by the DKIM signature, or email clients will not \
             show an unsubscribe button (RFC 8058)",
        );
        if "List-Unsubscribe: ".len() + link.len() > HEADER_FOLD_WIDTH {
            output.note(
                "the `List-Unsubscribe` header exceeds 78 characters, so some email libraries \
                 will fold it and break the URL; in Python, prevent folding with \
                 `EmailMessage(policy=email.policy.SMTP.clone(max_line_length=998))`",
            );
        }
        let headers = json!({ "List-Unsubscribe": link, "List-Unsubscribe-Post": one_click });
        output.show(text, json!({ "path": path, "url": url, "headers": headers }))
    }
}

#[derive(Debug, Args)]
pub struct PageLinkArgs {
    /// Number of minutes until the link expires
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..=1_440))]
    minutes: u32,

    /// Create a restricted link for the Refrain script and iframe that you embed in your website
    ///
    /// The link lets a person view their preferences and opt out, but not opt in.
    #[arg(long)]
    for_site: bool,

    /// Region of the person: EU, a country such as DE, or a subdivision such as US-CA
    #[arg(long, value_name = "REGION", default_value = "")]
    region: String,

    /// Public base URL of your nodes, such as <https://optout.example.com>
    #[arg(long, value_name = "URL", value_parser = parse_base)]
    base: Option<String>,

    #[command(flatten)]
    subject: SubjectArgs,
}

impl PageLinkArgs {
    pub async fn run(self, session: &Session) -> CommandResult {
        let request = CreatePageLinkRequest {
            namespace: String::new(),
            identifiers: self.subject.identifiers()?,
            minutes: self.minutes,
            for_site: self.for_site,
            region: self.region,
        };
        let link = session.client.create_page_link(request).await?;
        let output = &session.output;
        let until = rfc3339(link.expires_at.as_ref());
        output.note(format_args!(
            "share this link only with its intended recipient; the link expires at {until}"
        ));
        let Some(base) = self.base else {
            return output.show(&link.path, json(&link));
        };
        let url = base + &link.path;
        output.show(&url, with(json(&link), json!({ "url": url })))
    }
}

/// Parses a base URL to which a path can be appended.
fn parse_base(text: &str) -> Result<String, String> {
    let rest = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"));
    let is_valid = |rest: &str| {
        !rest.is_empty()
            && !rest.starts_with('/')
            // Reject characters that would terminate the URL or the email header that contains it.
            && rest.bytes().all(|b| b.is_ascii_graphic() && !b"?#<>\"\\".contains(&b))
    };
    if rest.is_some_and(is_valid) {
        Ok(text.trim_end_matches('/').to_owned())
    } else {
        Err("expected a URL such as https://optout.example.com".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base_must_be_http_url_without_query() {
        assert_eq!(parse_base("https://a.example/").as_deref(), Ok("https://a.example"));
        assert_eq!(parse_base("http://127.0.0.1:7400/x").as_deref(), Ok("http://127.0.0.1:7400/x"));
        for invalid in [
            "",
            "a.example",
            "ftp://a",
            "https://",
            "https:///u",
            "https://a?b",
            "https://a#b",
            "https://a>, <https://b",
            "https://a b",
            "https://a\nBcc: x",
        ] {
            assert!(parse_base(invalid).is_err(), "{invalid}");
        }
    }
}
