//! The Google Consent Mode parameters of a request.

use serde::Serialize;
use url::Url;

use crate::purposes::{ADVERTISING, ANALYTICS};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Consent {
    Granted,
    Denied,
    Unset,
}

/// The consent that a Google tag reports in the `gcs` and `gcd` parameters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct ConsentMode {
    ad_storage: Consent,
    analytics_storage: Consent,
    ad_user_data: Consent,
    ad_personalization: Consent,
}

impl ConsentMode {
    /// Returns `None` unless the URL has a well-formed `gcs` or `gcd` parameter. If the two
    /// disagree, a grant wins.
    pub fn parse(url: &Url) -> Option<Self> {
        let mut states: Option<[Consent; 4]> = None;
        // Some tags separate parameters with semicolons in the path.
        for parameter in url.as_str().split(['?', '&', ';']).skip(1) {
            let codes = match parameter.as_bytes() {
                [b'g', b'c', b's', b'=', b'G', b'1', ads, analytics] => [*ads, *analytics, 0, 0],
                [b'g', b'c', b'd', b'=', b'1', rest @ ..] if rest.len() >= 8 => {
                    [rest[1], rest[3], rest[5], rest[7]]
                }
                _ => continue,
            };
            let states = states.get_or_insert([Consent::Unset; 4]);
            for (state, code) in states.iter_mut().zip(codes) {
                *state = (*state).min(match code {
                    b'1' | b't' | b'r' | b'n' | b'v' => Consent::Granted,
                    b'0' | b'p' | b'q' | b'm' | b'u' => Consent::Denied,
                    _ => Consent::Unset,
                });
            }
        }
        states.map(|states| Self {
            ad_storage: states[0],
            analytics_storage: states[1],
            ad_user_data: states[2],
            ad_personalization: states[3],
        })
    }

    fn advertising(self) -> Consent {
        self.ad_storage.min(self.ad_user_data).min(self.ad_personalization)
    }

    /// Returns the purposes for which the request claims consent.
    pub fn granted(self) -> impl Iterator<Item = &'static str> {
        [(self.advertising(), ADVERTISING), (self.analytics_storage, ANALYTICS)]
            .into_iter()
            .filter(|(consent, _)| *consent == Consent::Granted)
            .flat_map(|(_, purposes)| purposes.iter().copied())
    }

    pub fn denies(self, purpose: &str) -> bool {
        if ANALYTICS.contains(&purpose) {
            self.analytics_storage == Consent::Denied
        } else {
            self.ad_storage == Consent::Denied && self.advertising() == Consent::Denied
        }
    }

    pub fn describe(self) -> String {
        let word = |consent| match consent {
            Consent::Granted => "granted",
            Consent::Denied => "denied",
            Consent::Unset => "not set",
        };
        let (ads, analytics) = (word(self.advertising()), word(self.analytics_storage));
        format!("advertising {ads}, analytics {analytics}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_read_from_query_and_path() {
        for (rest, expected) in [
            ("?gcs=G111", Some("advertising granted, analytics granted")),
            ("?v=2&gcs=G100", Some("advertising denied, analytics denied")),
            (";gcs=G101;o=1", Some("advertising denied, analytics granted")),
            ("?gcs=G100&gcd=13p3p3r3p5l1", Some("advertising granted, analytics denied")),
            ("?gcd=13l3l3l3l1l1", Some("advertising not set, analytics not set")),
            ("?gcs=bucket&gcd=1&xgcs=G111", None),
        ] {
            let url = Url::parse(&format!("https://a.example/collect{rest}")).unwrap();
            let described = ConsentMode::parse(&url).map(ConsentMode::describe);
            assert_eq!(described.as_deref(), expected, "{rest}");
        }
    }
}
