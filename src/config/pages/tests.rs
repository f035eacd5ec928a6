//! The file of the pages: what it changes, and how it is refused.

use refrain_domain::default_purposes;

use super::{texts::SHIPPED, *};

fn read(text: &str) -> Result<Pages, ConfigError> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("pages.toml");
    fs::write(&path, text).unwrap();
    fs::write(folder.path().join("logo.svg"), "<svg/>").unwrap();
    fs::write(
        folder.path().join("large.png"),
        vec![0; limits::LOGO_BYTES + 1],
    )
    .unwrap();
    fs::write(
        folder.path().join("mailer.secret"),
        STANDARD.encode([7; 32]),
    )
    .unwrap();
    Pages::read(&path)
}

#[test]
fn every_language_that_ships_has_every_text_and_purpose() {
    for language in ["en", "de", "fr", "es"] {
        assert!(
            SHIPPED.texts[language]
                .keys()
                .eq(SHIPPED.texts["en"].keys())
        );
        for purpose in default_purposes() {
            assert!(SHIPPED.purposes[language].contains_key(purpose.name.as_str()));
        }
    }
}

#[test]
fn the_example_is_valid_also_as_windows_saves_it() {
    let example = include_str!("../../../deploy/pages.toml");
    let pages = read(&format!("\u{feff}{}", example.replace('\n', "\r\n"))).unwrap();
    assert!(
        pages
            .brand("default")
            .logo
            .as_ref()
            .unwrap()
            .starts_with("data:image/svg+xml")
    );
    assert_ne!(pages.brand("outlet").name, pages.brand("default").name);
}

#[test]
fn the_language_is_the_one_that_the_reader_wants_most() {
    let pages = read("language = 'fr'\n[texts.pt-br]\nlanguage_name = 'Português'").unwrap();
    for (wanted, language) in [
        ("de-AT,en;q=0.9", "de"),
        ("en;q=0.2, es; q=0.8", "es"),
        ("es,de", "es"),
        ("pt-BR", "pt-br"),
        ("de;q=0,ja", "fr"),
        ("de;q=NaN", "fr"),
        ("", "fr"),
    ] {
        assert_eq!(pages.language_for(wanted), language, "{wanted}");
    }
    assert_eq!(pages.text("pt-br", "off"), "Off");
}

#[test]
fn a_purpose_whose_description_was_changed_is_not_shown_with_the_former_meaning() {
    let pages = read("[purposes.de]\nsale = 'Verkauf'").unwrap();
    assert_eq!(
        pages.meaning("de", "marketing.email", "Marketing by e-mail."),
        "Werbung per E-Mail."
    );
    assert_eq!(
        pages.meaning("de", "marketing.email", "Of partners too"),
        "Of partners too"
    );
    assert_eq!(pages.meaning("de", "sale", "whatever"), "Verkauf");
}

#[test]
fn a_mistake_is_refused_with_its_place() {
    for (text, says) in [
        ("[company]\ncolor = 'red;x'", "expected a color"),
        ("[company]\nnmae = 'x'", "unknown field `nmae`"),
        ("[company]\nlogo = 'gone.png'", "logo gone.png"),
        ("[company]\nlogo = 'large.png'", "make it smaller"),
        ("[company]\nprivacy_url = 'javascript:1'", "privacy_url"),
        ("sites = ['https://a; script-src *']", "no origin"),
        ("language = 'it'", "has no texts"),
        ("[texts.en]\nsavd = 'x'", "no page has a text `savd`"),
        ("[forms.all]\npurposes = []", "forms.all"),
        (
            "[mailer]\nurl = 'http://example.com'\nsecret_file = 'mailer.secret'",
            "mailer.url",
        ),
        (
            "[mailer]\nurl = 'https://example.com'\nsecret_file = 'logo.svg'",
            "at least 24 bytes",
        ),
    ] {
        let said = read(text).err().unwrap().to_string();
        assert!(said.contains(says), "{said}");
    }
}
