//! The boundary between the audited site and third parties.

use std::net::IpAddr;

use url::Url;

/// The domains of the audited site. Their subdomains belong to it too.
#[derive(Debug, Clone)]
pub struct Site(pub Vec<String>);

impl Site {
    pub fn contains(&self, host: &str) -> bool {
        self.0.iter().any(|domain| is_within(host, domain))
    }
}

/// Returns the host of a URL without a trailing dot, or an empty string if it has none.
pub fn host(url: &Url) -> &str {
    url.host_str().unwrap_or_default().trim_end_matches('.')
}

/// Returns whether `host` is `domain` or one of its subdomains.
pub fn is_within(host: &str, domain: &str) -> bool {
    let prefix = host.strip_suffix(domain);
    prefix.is_some_and(|prefix| prefix.is_empty() || prefix.ends_with('.'))
}

/// Returns the registrable domain according to the Public Suffix List, or the host itself if it has
/// none.
pub fn registrable_domain(host: &str) -> &str {
    if host.starts_with('[') || host.parse::<IpAddr>().is_ok() {
        return host;
    }
    psl::domain_str(host).unwrap_or(host)
}

/// Normalizes a host name from a file. Returns `None` if it has a scheme, port, path or wildcard.
pub fn parse_host(text: &str) -> Option<String> {
    let host = url::Host::parse(text.trim_matches('.')).ok()?.to_string();
    (!host.contains('*')).then_some(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbors_under_a_public_suffix_are_third_parties() {
        for (own, same, other) in [
            ("www.shop.co.uk", "cdn.shop.co.uk", "ads.co.uk"),
            ("a.github.io", "x.a.github.io", "b.github.io"),
            ("shop.example", "shop.example", "myshop.example"),
            ("10.0.0.1", "10.0.0.1", "10.1.0.1"),
        ] {
            let site = Site(vec![registrable_domain(own).to_owned()]);
            assert!(site.contains(same) && !site.contains(other), "{own}");
        }
    }
}
