//! Suggestions for mistyped email domains.

/// Common email domains. The list includes real domains that resemble each other, so that none of
/// them is taken for a typo.
const DOMAINS: &str = "gmail.com googlemail.com yahoo.com yahoo.co.uk yahoo.co.jp yahoo.co.in \
    yahoo.ca yahoo.de yahoo.es yahoo.fr yahoo.it ymail.com hotmail.com hotmail.co.uk hotmail.ca \
    hotmail.de hotmail.es hotmail.fr hotmail.it outlook.com outlook.de outlook.es outlook.fr \
    live.com msn.com icloud.com me.com mac.com aol.com mail.com email.com protonmail.com \
    protonmail.ch proton.me fastmail.com comcast.net verizon.net sbcglobal.net btinternet.com \
    gmx.com gmx.de gmx.net web.de t-online.de orange.fr wanadoo.fr example.com example.net \
    example.org";

/// Misspellings of `com` and `net` that are not top-level domains.
const ENDINGS: [(&str, &str); 6] = [
    ("con", "com"),
    ("cmo", "com"),
    ("ocm", "com"),
    ("comm", "com"),
    ("vom", "com"),
    ("nte", "net"),
];

/// Returns the address that was probably meant, if the domain of `address` looks mistyped.
pub fn suggestion(address: &str) -> Option<String> {
    let (user, domain) = address.rsplit_once('@')?;
    let domain = domain.to_lowercase();
    let distances = DOMAINS.split(' ').map(|known| (strsim::osa_distance(&domain, known), known));
    let (distance, nearest) = distances.min_by_key(|(distance, _)| *distance)?;
    // Short domains differ from many real ones by a single letter.
    let tolerance = match nearest.len() {
        0..9 => 0,
        9..12 => 1,
        _ => 2,
    };
    if distance <= tolerance {
        return (distance > 0).then(|| format!("{user}@{nearest}"));
    }
    let (name, ending) = domain.rsplit_once('.')?;
    let (_, ending) = ENDINGS.iter().find(|(typo, _)| *typo == ending)?;
    Some(format!("{user}@{name}.{ending}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn near_miss_is_corrected_and_real_domain_is_not() {
        for (typed, meant) in [
            ("exmaple.com", Some("example.com")),
            ("GMIAL.com", Some("gmail.com")),
            ("gmail.co", Some("gmail.com")),
            ("hotmial.co.uk", Some("hotmail.co.uk")),
            ("acme.con", Some("acme.com")),
            ("gmail.com", None),
            ("mail.com", None),
            ("ymail.com", None),
            ("gmx.at", None),
            ("max.com", None),
            ("acme.com", None),
        ] {
            let expected = meant.map(|domain| format!("Ada@{domain}"));
            assert_eq!(suggestion(&format!("Ada@{typed}")), expected, "{typed}");
        }
    }
}
