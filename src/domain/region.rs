//! Geographic regions, used to select regional defaults for a purpose.

use std::fmt;

use super::rejection::Rejection;

/// The European Union, a country (ISO 3166-1) or a subdivision (ISO 3166-2), such as `EU`, `DE` or
/// `US-CA`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Region([u8; 6]);

const EU: &str = "EU";

/// The member states of the European Union.
const EU_COUNTRIES: &str =
    "AT BE BG CY CZ DE DK EE ES FI FR GR HR HU IE IT LT LU LV MT NL PL PT RO SE SI SK";

/// The parts of the European Union that have their own country codes.
const EU_TERRITORIES: &str = "AX GF GP MF MQ RE YT";

/// All ISO 3166-1 alpha-2 country codes, plus `XK` for Kosovo, which has no official code.
const COUNTRIES: &str = "AD AE AF AG AI AL AM AO AQ AR AS AT AU AW AX AZ BA BB BD BE BF BG BH BI \
     BJ BL BM BN BO BQ BR BS BT BV BW BY BZ CA CC CD CF CG CH CI CK CL CM CN CO CR CU CV CW CX CY \
     CZ DE DJ DK DM DO DZ EC EE EG EH ER ES ET FI FJ FK FM FO FR GA GB GD GE GF GG GH GI GL GM GN \
     GP GQ GR GS GT GU GW GY HK HM HN HR HT HU ID IE IL IM IN IO IQ IR IS IT JE JM JO JP KE KG KH \
     KI KM KN KP KR KW KY KZ LA LB LC LI LK LR LS LT LU LV LY MA MC MD ME MF MG MH MK ML MM MN MO \
     MP MQ MR MS MT MU MV MW MX MY MZ NA NC NE NF NG NI NL NO NP NR NU NZ OM PA PE PF PG PH PK PL \
     PM PN PR PS PT PW PY QA RE RO RS RU RW SA SB SC SD SE SG SH SI SJ SK SL SM SN SO SR SS ST SV \
     SX SY SZ TC TD TF TG TH TJ TK TL TM TN TO TR TT TV TW TZ UA UG UM US UY UZ VA VC VE VG VI VN \
     VU WF WS XK YE YT ZA ZM ZW";

impl Region {
    /// A sentinel region that selects the strictest default. A point-in-time restore assigns it to
    /// a subject that has conflicting regions. Callers cannot send this value.
    pub(crate) const STRICTEST: Self = Self(*b"ZZ\0\0\0\0");

    pub(crate) fn from_stored(text: &str) -> Option<Self> {
        let strictest = (text == Self::STRICTEST.as_str()).then_some(Self::STRICTEST);
        strictest.or_else(|| Self::parse(text).ok())
    }

    /// Parses a region code. Unknown country codes are rejected, because a mistyped code would
    /// otherwise silently select the global default.
    pub fn parse(text: &str) -> Result<Self, Rejection> {
        let text = text.trim().to_ascii_uppercase().replace('_', "-");
        let (country, subdivision) = text.split_once('-').unwrap_or((&text, ""));
        // Accept the common alias for the United Kingdom, the EU's own code for Greece, and the
        // reserved codes of the Canary Islands and of Ceuta and Melilla.
        let country = match country {
            "UK" => "GB",
            "EL" => "GR",
            "IC" | "EA" => "ES",
            country => country,
        };
        let is_valid_subdivision =
            subdivision.len() <= 3 && subdivision.bytes().all(|b| b.is_ascii_alphanumeric());
        let valid = if country == EU {
            text == EU
        } else {
            is_listed(country, COUNTRIES)
                && is_valid_subdivision
                && text.contains('-') != subdivision.is_empty()
        };
        if !valid {
            return Err(Rejection::RegionInvalid);
        }
        let mut region = [0; 6];
        let code = [country, subdivision].join(if subdivision.is_empty() { "" } else { "-" });
        region[..code.len()].copy_from_slice(code.as_bytes());
        Ok(Self(region))
    }

    pub fn as_str(&self) -> &str {
        let end = self.0.iter().position(|b| *b == 0).unwrap_or(self.0.len());
        std::str::from_utf8(&self.0[..end]).unwrap_or_default()
    }

    /// Returns the code, padded with trailing zero bytes.
    pub fn to_bytes(self) -> [u8; 6] {
        self.0
    }

    pub fn is_country(self) -> bool {
        self.as_str().len() == 2 && self.as_str() != EU
    }
}

/// The rules by which one region is within another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Atlas {
    Current,
    /// Below feature level 20, `EU` has only the codes of the member states.
    MemberStates,
}

impl Atlas {
    /// Returns whether `inner` equals `outer` or is contained in it.
    pub fn is_within(self, inner: Region, outer: Region) -> bool {
        let country = &inner.as_str()[..2];
        let is_in_eu = || {
            is_listed(country, EU_COUNTRIES)
                || self == Self::Current && is_listed(country, EU_TERRITORIES)
        };
        inner == outer || country == outer.as_str() || outer.as_str() == EU && is_in_eu()
    }
}

/// Searches a list of two-letter codes with one space between them.
fn is_listed(country: &str, countries: &str) -> bool {
    countries.as_bytes().chunks(3).any(|code| code.get(..2) == Some(country.as_bytes()))
}

impl fmt::Display for Region {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn region(text: &str) -> Region {
        Region::parse(text).unwrap()
    }

    #[test]
    fn parse_accepts_aliases_and_rejects_unknown_codes() {
        for (text, expected) in [
            ("de", "DE"),
            ("US-CA", "US-CA"),
            ("us_ca", "US-CA"),
            ("EU", "EU"),
            (" GB-ENG ", "GB-ENG"),
            ("UK", "GB"),
            ("uk-sct", "GB-SCT"),
            ("EL", "GR"),
            ("IC", "ES"),
        ] {
            assert_eq!(region(text).as_str(), expected);
            assert_eq!(region(expected), region(text));
        }
        for text in
            ["", "D", "XX", "ZZ", "DEU", "EU-DE", "US-", "US-CALI", "US-C-A", "-CA", "DE-Ä", "*"]
        {
            let rejection = Region::parse(text).unwrap_err();
            assert_eq!(rejection.reason(), "REGION_INVALID", "{text}");
        }
    }

    #[test]
    fn region_is_within_its_country_and_eu() {
        for (one, other, within) in [
            ("US-CA", "US", true),
            ("US", "US-CA", false),
            ("DE", "EU", true),
            ("DE-BY", "EU", true),
            ("EU", "DE", false),
            ("GB", "EU", false),
            ("DE", "DE", true),
            ("DE", "FR", false),
        ] {
            assert_eq!(
                Atlas::Current.is_within(region(one), region(other)),
                within,
                "{one} {other}"
            );
        }
    }
}
