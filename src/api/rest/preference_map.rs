//! The `preferences` map from purposes to `out` or `in`, parsed without dropping duplicate keys.

use std::fmt;

use prost::Message as _;
use refrain_proto::v1;
use serde::{Deserialize, Deserializer, de};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Choice {
    Out,
    In,
}

/// The preferences, in input order. A `Vec` preserves duplicate keys, so that validation can reject
/// conflicting entries. A map would silently keep the last one.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct PreferenceMap(Vec<(String, Choice)>);

impl PreferenceMap {
    /// Encodes the preferences as a partial `SetPreferencesRequest`.
    pub(super) fn encode(self) -> Vec<u8> {
        let (out, r#in): (Vec<_>, Vec<_>) =
            self.0.into_iter().partition(|(_, choice)| *choice == Choice::Out);
        let names = |entries: Vec<(String, Choice)>| entries.into_iter().map(|(name, _)| name);
        let request = v1::SetPreferencesRequest {
            opt_out: names(out).collect(),
            opt_in: names(r#in).collect(),
            ..v1::SetPreferencesRequest::default()
        };
        request.encode_to_vec()
    }
}

impl<'de> Deserialize<'de> for PreferenceMap {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Map;

        impl<'de> de::Visitor<'de> for Map {
            type Value = PreferenceMap;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a map from purposes to `out` or `in`")
            }

            fn visit_map<A: de::MapAccess<'de>>(
                self,
                mut map: A,
            ) -> Result<PreferenceMap, A::Error> {
                let mut entries = Vec::new();
                while let Some(choice) = map.next_entry()? {
                    entries.push(choice);
                }
                Ok(PreferenceMap(entries))
            }
        }

        deserializer.deserialize_map(Map)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicate_purposes_are_preserved() {
        let text = r#"{"sale":"in","marketing":"out","sale":"out"}"#;
        let entries: PreferenceMap = serde_json::from_str(text).expect("wishes");
        let request = v1::SetPreferencesRequest::decode(&*entries.encode()).expect("valid request");
        assert_eq!(request.opt_out, ["marketing", "sale"]);
        assert_eq!(request.opt_in, ["sale"]);
        for bad in [r#"{"sale":"IN"}"#, r#"{"sale":null}"#, r#"["sale"]"#] {
            assert!(serde_json::from_str::<PreferenceMap>(bad).is_err(), "{bad}");
        }
    }
}
