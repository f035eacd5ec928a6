//! Tests for parsing `[[principal]]` and `[[issuer]]`, and for their error messages.

use refrain_auth::{Bearer, Permission, PresentedCredentials, TokenHash};
use refrain_domain::Millis;

use super::{load, load_error, with_file};

/// A valid principal that tests modify to trigger errors.
const NEWSLETTER: &str = r#"
[[principal]]
name = "newsletter"
token_sha256 = "0f343b0931126a20f133d67c2b018a3b1e3b1bd9d0f8f1a6f5d6f2d4c1a9b8e7"

[[principal.grant]]
permissions = ["check", "opt_out"]
namespaces = ["default"]
purposes = ["marketing"]
"#;

#[test]
fn example_principals_are_parsed() {
    let example = include_str!("../../../deploy/refrain.toml");
    let uncommented = example.find("# [[principal]]").expect("the example");
    let uncommented = example[uncommented..].replace("# ", "").replace('#', "");
    let token = "the token of operations";
    let hash = TokenHash::of(token.as_bytes()).to_hex();
    let old = "b5d4045c3f466fa91fe2cc6abe79232a1a57cdf104f7a26e716e0a1e2789df78";
    assert!(uncommented.contains(old));
    with_file(&uncommented.replace(old, &hash), |file| {
        let config = load(&["--config", file], &[]).expect("config");
        assert_eq!(config.principals.len(), 3);
        assert!(!config.principals.overrides_enabled());
        let bearer = Bearer::Token(token.as_bytes());
        let caller =
            config.principals.authenticate(&PresentedCredentials::from_bearer(bearer), false);
        let caller = caller.expect("known");
        assert_eq!(caller.principal().as_str(), "operations");
        assert!(
            caller.has_permission(Permission::Audit) && !caller.has_permission(Permission::Check)
        );
        let unlisted = config.principals.without_services();
        assert_eq!(unlisted.into_iter().collect::<Vec<_>>(), ["mailer"]);
        assert_eq!(config.principals.issuers().len(), 1);
    });
    assert!(load(&[], &[]).expect("config").principals.is_empty());
}

#[test]
fn certificate_only_principal_is_accepted() {
    let names = "certificate = [\"mailer.example.org\", \"spiffe://example.org/mailer\"]";
    let (before, rest) = NEWSLETTER.split_once("token_sha256").expect("a token");
    let (_, after) = rest.split_once('\n').expect("more lines");
    with_file(&format!("{before}{names}\n{after}"), |file| {
        let config = load(&["--config", file], &[]).expect("config");
        let names = ["spiffe://example.org/mailer".to_owned()];
        let presented = PresentedCredentials {
            certificate: Some((&names, Millis::MAX)),
            ..PresentedCredentials::from_bearer(Bearer::Missing)
        };
        let caller = config.principals.authenticate(&presented, false);
        assert_eq!(caller.expect("known").principal().as_str(), "newsletter");
    });
}

#[test]
fn invalid_principal_error_names_its_location() {
    let with = |from: &str, to: &str| {
        assert!(NEWSLETTER.contains(from), "{from}");
        with_file(&NEWSLETTER.replace(from, to), |file| {
            let error = load_error(&["--config", file], &[]);
            let location = format!("file {file}, key principal");
            assert!(error.starts_with(&location), "{error}");
            error[location.len()..].to_owned()
        })
    };
    for (from, to, expected) in [
        (
            "\"opt_out\"",
            "\"optout\"",
            " 1 (`newsletter`), grant 1, permissions: invalid value `optout`; expected a list with \
             one or more of check, opt_out,",
        ),
        (
            "[\"check\", \"opt_out\"]",
            "\"check\"",
            " 1 (`newsletter`), grant 1, permissions: not a list; ",
        ),
        (
            "permissions = [\"check\", \"opt_out\"]",
            "",
            " 1 (`newsletter`), grant 1: no permissions; set `permissions`",
        ),
        (
            "\"default\"",
            "\"Default\"",
            " 1 (`newsletter`), grant 1, namespaces: invalid value `Default`; ",
        ),
        ("[\"default\"]", "[]", " 1 (`newsletter`), grant 1, namespaces: the list has 0 items; "),
        (
            "\"marketing\"",
            "[1]",
            " 1 (`newsletter`), grant 1, purposes: unexpected table, list or date; ",
        ),
        (
            "\"marketing\"",
            "\"marketing.\"",
            " 1 (`newsletter`), grant 1, purposes: invalid value `marketing.`; ",
        ),
        (
            "purposes",
            "purpose",
            " 1 (`newsletter`), grant 1, purpose: no such setting; did you mean `purposes`?",
        ),
        (
            "[[principal.grant]]",
            "services = []\n[[principal.grant]]",
            " 1 (`newsletter`), services: the list has 0 items; expected a list of 1 to 64 service \
             names",
        ),
        (
            "[[principal.grant]]",
            "services = [\"\"]\n[[principal.grant]]",
            " 1 (`newsletter`), services: invalid value ``; ",
        ),
        (
            "[[principal.grant]]",
            "services = \"mailer\"\n[[principal.grant]]",
            " 1 (`newsletter`), services: not a list; ",
        ),
        (
            "[[principal.grant]]",
            "certificate = [\"\"]\n[[principal.grant]]",
            " 1 (`newsletter`), certificate: invalid value ``; ",
        ),
        (
            "[[principal.grant]]",
            "certificate = [\"a\", \"a\"]\n[[principal.grant]]",
            " 1 (`newsletter`): duplicate certificate name; ",
        ),
        (
            "[[principal.grant]]",
            "limits = 7\n[[principal.grant]]",
            " 1 (`newsletter`), limits: not a table; add a `[principal.limits]` header",
        ),
        (
            "[[principal.grant]]",
            "[principal.limits]\ncalls = 7\n[[principal.grant]]",
            " 1 (`newsletter`), limits, calls: no such setting; ",
        ),
        (
            "[[principal.grant]]",
            "[principal.limits]\nitems_per_second = 7\n[[principal.grant]]",
            " 1 (`newsletter`), limits, items_per_second: invalid value `7`; expected a whole \
             number from 100 to ",
        ),
        ("name = \"newsletter\"", "", " 1, name: missing; "),
        (
            "\"newsletter\"",
            "\"news letter\"",
            " 1 (`news letter`), name: invalid value `news letter`; ",
        ),
        (
            "\"newsletter\"",
            "\"local\"",
            " 1 (`local`): the names `local`, `anonymous`, `cluster` and `link` are reserved; ",
        ),
        ("token_sha256 = ", "token_sha256s = ", " 1 (`newsletter`), token_sha256s: not a list; "),
        (
            "token_sha256 = ",
            "token = ",
            " 1 (`newsletter`), token: no such setting; expected the SHA-256 hash of the",
        ),
        (
            "[[principal.grant]]",
            "[principal.grant]",
            " 1 (`newsletter`), grant: not a list of tables; start each grant",
        ),
        (
            "[[principal]]",
            "[[principal]]\n\
             name = \"newsletter\"\n\
             token_sha256s = \
             [\"b5d4045c3f466fa91fe2cc6abe79232a1a57cdf104f7a26e716e0a1e2789df78\"]\n\
             [[principal]]",
            " 2 (`newsletter`): duplicate principal name; ",
        ),
        (
            "name",
            "token_sha256s = []\nname",
            " 1 (`newsletter`): both token_sha256 and token_sha256s are set; ",
        ),
    ] {
        let message = with(from, to);
        assert!(message.starts_with(expected), "{message}");
    }
    // The user may have pasted the access token instead of its hash, so the error must not echo the
    // value.
    let message = with("0f343b", "secret");
    assert!(message.starts_with(" 1 (`newsletter`), token_sha256: invalid hash; "), "{message}");
    assert!(!message.contains("secret"), "{message}");
    let twice = "second\"\n\
         token_sha256 = \"0f343b0931126a20f133d67c2b018a3b1e3b1bd9d0f8f1a6f5d6f2d4c1a9b8e7\"\n\
         [[principal]]\n\
         name = \"newsletter";
    let message = with("newsletter", twice);
    assert!(message.starts_with(" 2 (`newsletter`): duplicate token hash; "), "{message}");
    with_file("principal = \"newsletter\"", |file| {
        let error = load_error(&["--config", file], &[]);
        assert!(error.contains("key principal: not a list of tables; start each"), "{error}");
    });
    with_file("[[principals]]\nname = \"x\"", |file| {
        let error = load_error(&["--config", file], &[]);
        assert!(error.contains("did you mean `principal`?"), "{error}");
    });
    // `REFRAIN_TOKEN` belongs to the CLI, so the node ignores it.
    load(&[], &[("REFRAIN_TOKEN", "secret")]).expect("config");
    let variable = load_error(&[], &[("REFRAIN_PRINCIPAL", "x")]);
    assert!(variable.contains("no such setting"), "{variable}");
}

#[test]
fn scopes_are_validated_and_always_include_openid() {
    let config = |scopes: &str| {
        format!(
            "[[issuer]]\nurl = 'https://a.example'\naudience = 'refrain'\n{scopes}\n\
             [[principal]]\nname = 'ada'\nissuer = 'https://a.example'\nclaims = {{ sub = '1' }}\n\
             [[principal.grant]]\npermissions = ['check']\n"
        )
    };
    for (scopes, requested) in [
        ("", "openid email profile"),
        ("scopes = []", "openid"),
        ("scopes = ['groups', 'openid']", "openid groups"),
    ] {
        with_file(&config(scopes), |file| {
            let config = load(&["--config", file], &[]).expect("config");
            let issuer = config.principals.issuers().first().expect("an issuer");
            assert_eq!(issuer.scope(), requested);
        });
    }
    for scopes in ["'groups'", "['email groups']", "['']", "[1]"] {
        with_file(&config(&format!("scopes = {scopes}")), |file| {
            let error = load_error(&["--config", file], &[]);
            assert!(error.contains("not a list of scopes"), "{error}");
        });
    }
}

#[test]
fn issuer_errors_omit_the_url_query() {
    for settings in [
        "url = 'https://a.example?key=hunter2'",
        "url = 'https://a.example'\njwks_url = 'ftp://a.example/keys?key=hunter2'",
        "url = 'https://a.example'\njwks_url = 'http://localhost/keys?key=hunter2'",
    ] {
        let config = format!("[[issuer]]\naudience = 'refrain'\n{settings}\n");
        with_file(&config, |file| {
            let error = load_error(&["--config", file], &[]);
            assert!(error.contains('?') && !error.contains("hunter2"), "{error}");
        });
    }
}

#[test]
fn missing_issuer_url_is_reported_with_its_expected_form() {
    with_file("[[issuer]]\naudience = 'refrain'\n", |file| {
        let error = load_error(&["--config", file], &[]);
        assert!(error.contains("the issuer's https URL"), "{error}");
    });
}

#[test]
fn nested_claims_are_validated() {
    let many: Vec<_> = (0..16).map(|index| format!("a.b{index} = 'c'")).collect();
    for (claims, is_valid) in [
        ("a.b.c = 'd', 'a.b' = true", true),
        ("sub = '1', a = {}", false),
        ("a.b = '*'", false),
        (&many.join(", "), true),
        (&format!("sub = '1', {}", many.join(", ")), false),
    ] {
        let config = format!(
            "[[issuer]]\nurl = 'https://a.example'\naudience = 'refrain'\n\
             [[principal]]\nname = 'ada'\nissuer = 'https://a.example'\nclaims = {{ {claims} }}\n\
             [[principal.grant]]\npermissions = ['check']\n"
        );
        with_file(&config, |file| {
            assert_eq!(load(&["--config", file], &[]).is_ok(), is_valid, "{claims}");
        });
    }
}
