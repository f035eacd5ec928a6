//! Tests for the suppression files of a scrub.

use md5::Md5;
use sha2::Sha256;

use super::*;

fn load(text: &str) -> Result<SuppressionList, String> {
    let mut list = SuppressionList::default();
    let read = list.read(input(text), Region::parse("US").ok());
    read.map(|_| list).map_err(|error| error.to_string())
}

fn md5(text: &str) -> String {
    hex::encode(Md5::digest(text))
}

fn sha256(text: &str) -> String {
    hex::encode(Sha256::digest(text))
}

#[test]
fn each_kind_of_entry_matches() {
    let cases: &[(String, &str, &str)] = &[
        (md5("ada@example.com"), "Ada@Example.com", "alan@example.com"),
        (md5("ADA@EXAMPLE.COM").to_uppercase(), "ADA@example.com", "ad@example.com"),
        (format!("0x{}", sha256("ada@example.com")), "Ada <ada@example.com>", "a.da@example.com"),
        (sha256("adaquill@gmail.com"), "Ada.Quill+shop@googlemail.com", "ada.quill@example.com"),
        (sha256("ada+x@gmail.com"), "a.da+x@gmail.com", "ada+y@gmail.com"),
        ("Ada.Quill@gmail.com".into(), "adaquill+a@gmail.com", "ada@gmail.com"),
        ("@example.com".into(), "ada@EXAMPLE.com", "ada@shop.example.com"),
        ("*@bücher.example".into(), "ada@xn--bcher-kva.example", "ada@bucher.example"),
        ("Acme,www.example.com".into(), "ada@example.com", "ada@example.org"),
        ("example.com".into(), "ada@example.com", "ada@myexample.com"),
        ("*@*.example.com".into(), "ada@a.b.example.com", "ada@myexample.com"),
        ("ada@example.com,example.com".into(), "ada@example.com", "alan@example.com"),
        ("(202) 555-0101".into(), "+12025550101", "+12025550102"),
        ("202,5550101".into(), "+12025550101", "+12035550101"),
        ("a@example.com,202-555-0101 x12".into(), "+12025550101", "+12025550102"),
        ("2025550101.0".into(), "+12025550101", "+12025550102"),
        ("0171 2345678".into(), "+491712345678", "+491712345679"),
        ("example.org,admin@example.com".into(), "ada@example.org", "ada@example.com"),
        (md5("2025550101"), "+1 202 555 0101", "+12025550102"),
    ];
    for (entry, listed, other) in cases {
        for text in [
            format!("{entry}\n"),
            format!(
                "# list, example.net\r\nSuppressedEmailAddressMD5Hash;Added\r\n{entry}{}",
                if entry.starts_with("202,") { "" } else { ";2026-03-02" }
            ),
        ] {
            let list = load(&text).unwrap_or_else(|error| panic!("{text}: {error}"));
            let contains = |value: &str| {
                let kind = if value.contains('@') { "email" } else { "phone" };
                list.contains(&[by_value(kind, value)])
            };
            assert_eq!((contains(listed), contains(other)), (Ok(true), Ok(false)), "{text}");
        }
    }
}

#[test]
fn line_that_is_not_understood_is_an_error() {
    let valid = md5("ada@example.com");
    for entry in [&valid[1..], &"0f".repeat(20), "ada@", "ada*@example.com", "ada at example"] {
        let error = load(&format!("{valid}\n{entry}\n")).err().expect(entry);
        assert!(error.starts_with("line 2 ") && !error.contains("ada"), "{error}");
    }
    assert!(load(&format!("{}\n{valid}\n", &valid[1..])).is_err());
    assert!(load("").is_err() && load("md5\n").is_err());
}

#[test]
fn no_entry_is_dropped_in_silence() {
    let is_listed =
        |list: &SuppressionList, kind, value| list.contains(&[by_value(kind, value)]) == Ok(true);
    let list = load("domain,added\nexample.org,1712345678\n07911 123457\n").unwrap();
    assert!(
        is_listed(&list, "email", "ada@example.org") && is_listed(&list, "phone", "+447911123457")
    );
    let hashed = by_hash("phone", Sha256::digest("12025550143").into());
    assert_eq!(load("+12025550143").unwrap().contains(&[hashed]), Ok(true));
    let sha1 = format!("{},1712345678", "0f".repeat(20));
    for line in [
        &*sha1,
        &format!("{}\0", md5("ada@example.com")),
        "example.org (competitor)",
        "https://example.org",
        "a@example.com,030 901820",
        "a@example.com,1.20256E+10",
        "[\"example.org\"]",
    ] {
        assert!(load(&format!("{line}\nada@example.com\n")).is_err(), "{line}");
    }
    let md5_line = md5("ada@example.com");
    let archive = packed::zip(&[
        ("md5.txt", md5_line.as_bytes()),
        ("domains.txt", b"example.org"),
        ("empty.txt", b""),
    ]);
    let mut list = SuppressionList::default();
    assert_eq!(list.read(input(archive), None).unwrap(), 2);
    assert!(
        is_listed(&list, "email", "ada@example.com") && is_listed(&list, "email", "x@example.org")
    );
}

#[test]
fn row_that_cannot_be_compared_is_an_error() {
    let hashed = [by_hash("email", Sha256::digest("ada@example.com").into())];
    let contains = |entry: &str| load(entry).unwrap().contains(&hashed);
    assert_eq!(contains("ada@example.com"), Ok(true));
    assert_eq!(contains(&sha256("alan@example.com")), Ok(false));
    assert!(contains("@example.com").is_err() && contains(&md5("ada@example.com")).is_err());
    assert!(load("@example.com").unwrap().contains(&[by_value("account", "7")]).is_err());
}
