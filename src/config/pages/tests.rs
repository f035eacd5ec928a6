//! Tests for loading and validating the pages file.

use refrain_domain::default_purposes;

use super::{texts::BUILT_IN, *};

const EXAMPLE: &str = include_str!("../../../deploy/pages.toml");

fn read(text: &str) -> Result<Pages, ConfigError> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("pages.toml");
    fs::write(&path, text).unwrap();
    fs::write(dir.path().join("logo.svg"), "<svg/>").unwrap();
    fs::write(dir.path().join("large.png"), vec![0; limits::MAX_LOGO_BYTES + 1]).unwrap();
    fs::write(dir.path().join("mailer.secret"), STANDARD.encode([7; 32])).unwrap();
    Pages::read(&path)
}

#[test]
fn built_in_languages_have_all_texts_and_purposes() {
    for language in ["en", "de", "fr", "es"] {
        assert!(BUILT_IN.texts[language].keys().eq(BUILT_IN.texts["en"].keys()));
        for purpose in default_purposes() {
            assert!(BUILT_IN.purposes[language].contains_key(purpose.name.as_str()));
            assert!(BUILT_IN.titles[language].contains_key(purpose.name.as_str()));
        }
    }
}

#[test]
fn example_needs_no_other_file_or_namespace() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("pages.toml");
    fs::write(&path, EXAMPLE).unwrap();
    let pages = Pages::read(&path).unwrap();
    assert!(pages.brands.is_empty() && pages.published.is_empty());
}

#[test]
fn example_loads_with_bom_and_crlf() {
    let mut example = EXAMPLE.to_owned();
    for start in [
        "[",
        "outlet =",
        "default =",
        "logo =",
        "name =",
        "url =",
        "secret_file =",
        "public_url =",
        "choices_title =",
        "\"marketing.email\" =",
    ] {
        example = example.replace(&format!("\n# {start}"), &format!("\n{start}"));
    }
    let pages = read(&format!("\u{feff}{}", example.replace('\n', "\r\n"))).unwrap();
    assert!(pages.brand("default").logo.as_ref().unwrap().starts_with("data:image/svg+xml"));
    assert_ne!(pages.brand("outlet").name, pages.brand("default").name);
}

#[test]
fn highest_weighted_available_language_is_chosen() {
    let pages = read("language = 'fr'\n[texts.pt-br]\nlanguage_name = 'Português'").unwrap();
    for (accept_language, language) in [
        ("de-AT,en;q=0.9", "de"),
        ("en;q=0.2, es; q=0.8", "es"),
        ("es,de", "es"),
        ("pt-BR", "pt-br"),
        ("de;q=0,ja", "fr"),
        ("de;q=NaN", "fr"),
        ("", "fr"),
    ] {
        assert_eq!(pages.language_for(accept_language), language, "{accept_language}");
    }
    assert_eq!(pages.text("pt-br", "off"), "Off");
}

#[test]
fn changed_description_replaces_built_in_translation() {
    let pages = read("[purposes.de]\nsale = 'Verkauf'").unwrap();
    assert_eq!(
        pages.purpose_description("de", "marketing.email", "Marketing by e-mail."),
        "Werbung per E-Mail."
    );
    assert_eq!(
        pages.purpose_description("de", "marketing.email", "Of partners too"),
        "Of partners too"
    );
    assert_eq!(pages.purpose_description("de", "sale", "whatever"), "Verkauf");
}

#[test]
fn invalid_file_error_names_the_setting() {
    for (text, expected) in [
        ("[company]\ncolor = 'red;x'", "expected a color"),
        ("[company]\nnmae = 'x'", "unknown field `nmae`"),
        ("[company]\nlogo = 'gone.png'", "logo gone.png"),
        ("[company]\nlogo = 'large.png'", "too large"),
        ("[company]\nprivacy_url = 'javascript:1'", "privacy_url"),
        ("[company]\ncontact_url = 'javascript:1'", "contact_url"),
        ("[company]\npublic_url = 'javascript:1'", "public_url"),
        ("sites = ['https://a; script-src *']", "invalid origin"),
        ("language = 'it'", "no translations for language"),
        ("[texts.en]\nsavd = 'x'", "unknown text `savd`"),
        ("[forms.all]\npurposes = []", "forms.all"),
        ("published.default = ['*']", "list each purpose by name"),
        ("shown.default = ['*']", "list each purpose by name"),
        ("shown.default = ['sale', 'sale']", "`sale` is listed twice"),
        ("hidden.default = ['*']", "hidden.default: invalid purpose"),
        ("shown.'A B' = ['sale']", "shown.A B"),
        ("published.'A B' = ['sale']", "published.A B"),
        ("[mailer]\nurl = 'http://example.com'\nsecret_file = 'mailer.secret'", "mailer.url"),
        ("[mailer]\nurl = 'https://example.com'\nsecret_file = 'logo.svg'", "at least 24 bytes"),
    ] {
        let message = read(text).err().unwrap().to_string();
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn verify_url_falls_back_to_company() {
    let mut pages = Pages::default();
    pages.brands.insert("shop".into(), Pages::default().company);
    assert_eq!(pages.verify_url("shop"), None);
    pages.company.public_url = Some("https://example.com/".into());
    let url = pages.verify_url("shop").unwrap();
    assert_eq!(url, "https://example.com/u/verify");
}

#[test]
fn contact_url_falls_back_to_company_then_privacy_url() {
    let brands =
        "brands.a.contact_url = 'mailto:a@a.test'\nbrands.b.privacy_url = 'https://b.test'";
    let pages = read(brands).unwrap();
    assert_eq!(pages.contact_url("b"), Some("https://b.test"));
    assert_eq!(pages.contact_url("default"), None);
    let pages = read(&format!("{brands}\ncompany.contact_url = 'https://c.test'")).unwrap();
    assert_eq!(pages.contact_url("a"), Some("mailto:a@a.test"));
    assert_eq!(pages.contact_url("b"), Some("https://c.test"));
}
