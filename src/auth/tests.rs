//! Tests for authentication, principal validation and command authorization.

use refrain_domain::{
    Approve, Body, ChangeKind, EventId, Millis, Namespace, OverrideTerms, Principal, Propose,
    ProposedChange, PurposeName, Rejection, RequestId, SchemaFloor, ServiceName, SetPreference,
    Signal, Withdraw,
};

use super::{
    AuthenticationError, AuthorizationError, Bearer, Caller, Grant, Permission, Permissions,
    PresentedCredentials, PrincipalEntry, PrincipalEntryError, Principals, TokenHash, authorize,
};
use crate::limits;

fn entry(name: &str, tokens: &[&str], permissions: &[Permission]) -> PrincipalEntry {
    let tokens = tokens.iter().map(|token| TokenHash::of(token.as_bytes()));
    let grants = vec![Grant::unlimited(Permissions::of(permissions))];
    PrincipalEntry::new(Principal::parse(name).unwrap(), tokens.collect(), grants)
}

fn principals(entries: &[PrincipalEntry]) -> Principals {
    let mut principals = Principals::default();
    for entry in entries {
        principals.add(entry.clone()).unwrap();
    }
    principals
}

const LOOPBACK: &str = "127.0.0.1:9";
const REMOTE: &str = "192.0.2.1:9";

/// Returns the credentials of a request from `address` without a token.
fn from_address(address: &str) -> PresentedCredentials<'static> {
    PresentedCredentials {
        address: address.parse().ok(),
        ..PresentedCredentials::from_bearer(Bearer::Missing)
    }
}

#[test]
fn without_principals_remote_callers_need_insecure() {
    let unconfigured = Principals::default();
    let authenticate =
        |remote: &str, insecure| unconfigured.authenticate(&from_address(remote), insecure);
    for local in [LOOPBACK, "[::1]:9", "[::ffff:127.0.0.1]:9"] {
        let caller = authenticate(local, false).unwrap();
        assert_eq!(caller.principal().as_str(), "local");
        for permission in Permission::ALL {
            assert_eq!(caller.has_permission(permission), permission != Permission::Override);
        }
    }
    assert_eq!(authenticate(REMOTE, false).unwrap_err(), AuthenticationError::NotLoopback);
    let caller = authenticate(REMOTE, true).unwrap();
    assert_eq!(caller.principal().as_str(), "anonymous");
    assert!(
        caller.has_permission(Permission::Cluster) && !caller.has_permission(Permission::Override)
    );
    let unknown =
        unconfigured.authenticate(&PresentedCredentials::from_bearer(Bearer::Missing), false);
    assert!(unknown.is_err());
}

#[test]
fn another_user_of_the_machine_is_not_local() {
    let presented = PresentedCredentials { is_other_user: true, ..from_address(LOOPBACK) };
    let authenticate = |insecure| Principals::default().authenticate(&presented, insecure);
    assert_eq!(authenticate(false).unwrap_err(), AuthenticationError::OtherUser);
    assert_eq!(authenticate(true).unwrap().principal().as_str(), "anonymous");
}

#[test]
fn proxied_request_is_never_local() {
    let unconfigured = Principals::default();
    let proxied = |address| PresentedCredentials { proxied: Some("via"), ..from_address(address) };
    let rejected = unconfigured.authenticate(&proxied(LOOPBACK), false).unwrap_err();
    let header = "via".to_owned();
    assert_eq!(rejected, AuthenticationError::Proxied { header });
    let rejected = unconfigured.authenticate(&proxied(REMOTE), false);
    assert_eq!(rejected.unwrap_err(), AuthenticationError::NotLoopback);
    let caller = unconfigured.authenticate(&proxied(LOOPBACK), true).unwrap();
    assert_eq!(caller.principal().as_str(), "anonymous");
    // A valid token authenticates the caller even through a proxy.
    let configured = principals(&[entry("mailer", &["m"], &[])]);
    let presented = PresentedCredentials { bearer: Bearer::Token(b"m"), ..proxied(LOOPBACK) };
    configured.authenticate(&presented, false).unwrap();
}

#[test]
fn certificate_name_authenticates_principal() {
    let certified = |name: &str, names: &[&str]| PrincipalEntry {
        certificate: names.iter().map(|name| (*name).to_owned()).collect(),
        ..entry(name, &[], &[Permission::Check])
    };
    let mut configured = principals(&[
        certified("mailer", &["mailer.example.org", "spiffe://example.org/mailer"]),
        certified("shop", &["shop.example.org"]),
        entry("root", &["r"], &[]),
    ]);
    let authenticate = |bearer, names: &[&str]| {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let presented = PresentedCredentials {
            certificate: Some((&names, Millis::MAX)),
            ..PresentedCredentials::from_bearer(bearer)
        };
        configured.authenticate(&presented, false)
    };
    let name = |caller: Result<Caller, _>| caller.unwrap().principal().to_string();
    let mailer = ["other", "mailer.example.org", "spiffe://example.org/mailer"];
    assert_eq!(name(authenticate(Bearer::Missing, &mailer)), "mailer");
    assert_eq!(name(authenticate(Bearer::Missing, &["shop.example.org"])), "shop");
    for (names, expected) in [
        (&[][..], AuthenticationError::CertificateUnknown),
        (&["example.org"], AuthenticationError::CertificateUnknown),
        (&[""], AuthenticationError::CertificateUnknown),
        (&["mailer.example.org", "shop.example.org"], AuthenticationError::Ambiguous),
    ] {
        assert_eq!(authenticate(Bearer::Missing, names).unwrap_err(), expected);
    }
    // The token takes precedence, and an invalid token does not fall back to the certificate.
    assert_eq!(name(authenticate(Bearer::Token(b"r"), &mailer)), "root");
    let rejected = authenticate(Bearer::Token(b"other"), &mailer).unwrap_err();
    assert_eq!(rejected, AuthenticationError::TokenUnknown);
    let rejected = authenticate(Bearer::Malformed, &mailer).unwrap_err();
    assert_eq!(rejected, AuthenticationError::TokenMalformed);
    // The credential does not depend on the order of the certificate's names.
    let credential = |names: &[&str]| authenticate(Bearer::Missing, names).unwrap().credential();
    let reversed = [mailer[2], mailer[1], mailer[0]];
    assert_eq!(credential(&mailer), credential(&reversed));
    assert_ne!(credential(&mailer), credential(&mailer[1..]));
    assert_ne!(credential(&mailer), None);
    assert_eq!(
        configured.add(certified("other", &["shop.example.org"])),
        Err(PrincipalEntryError::DuplicateCertificate)
    );
}

#[test]
fn configured_principals_require_valid_token() {
    let configured = principals(&[
        entry("mailer", &["old", "new"], &[Permission::Check]),
        entry("shop", &["shop's"], &[Permission::OptOut]),
    ]);
    for (token, name) in [("old", "mailer"), ("new", "mailer"), ("shop's", "shop")] {
        let bearer = Bearer::Token(token.as_bytes());
        let presented = PresentedCredentials { bearer, ..from_address(REMOTE) };
        let caller = configured.authenticate(&presented, false);
        assert_eq!(caller.unwrap().principal().as_str(), name);
    }
    // A token is required even over loopback or with `insecure`.
    for (remote, insecure) in [(LOOPBACK, false), (LOOPBACK, true), (REMOTE, true)] {
        for (bearer, expected) in [
            (Bearer::Missing, AuthenticationError::TokenMissing),
            (Bearer::Malformed, AuthenticationError::TokenMalformed),
            (Bearer::Token(b""), AuthenticationError::TokenUnknown),
            (Bearer::Token(b"olD"), AuthenticationError::TokenUnknown),
            (Bearer::Token(b"mailer"), AuthenticationError::TokenUnknown),
        ] {
            let presented = PresentedCredentials { bearer, ..from_address(remote) };
            let rejected = configured.authenticate(&presented, insecure);
            assert_eq!(rejected.unwrap_err(), expected);
        }
    }
}

#[test]
fn invalid_or_duplicate_entries_are_rejected() {
    let mut configured = principals(&[entry("mailer", &["a"], &[])]);
    let too_many_tokens: Vec<String> =
        (0..=limits::MAX_TOKENS_PER_PRINCIPAL).map(|n| n.to_string()).collect();
    let too_many_tokens: Vec<&str> = too_many_tokens.iter().map(String::as_str).collect();
    let mut too_many_grants = entry("x", &["b"], &[]);
    too_many_grants.grants = vec![too_many_grants.grants[0].clone(); limits::MAX_GRANTS + 1];
    for (bad, expected) in [
        (entry("mailer", &["b"], &[]), PrincipalEntryError::DuplicateName),
        (entry("x", &["a"], &[]), PrincipalEntryError::DuplicateToken),
        (entry("x", &["b", "b"], &[]), PrincipalEntryError::DuplicateToken),
        (entry("x", &[], &[]), PrincipalEntryError::TokenCount),
        (entry("x", &too_many_tokens, &[]), PrincipalEntryError::TokenCount),
        (entry("local", &["b"], &[]), PrincipalEntryError::ReservedName),
        (entry("anonymous", &["b"], &[]), PrincipalEntryError::ReservedName),
        (entry("cluster", &["b"], &[]), PrincipalEntryError::ReservedName),
        (entry("link", &["b"], &[]), PrincipalEntryError::ReservedName),
        (too_many_grants, PrincipalEntryError::TooManyGrants),
    ] {
        assert_eq!(configured.add(bad), Err(expected));
    }
    // The rejected entries must not have reserved their names or tokens.
    configured.add(entry("x", &["b"], &[])).unwrap();
    for n in configured.len()..limits::MAX_PRINCIPALS {
        let name = format!("p{n}");
        configured.add(entry(&name, &[&name], &[])).unwrap();
    }
    let one_more = entry("y", &["y"], &[]);
    assert_eq!(configured.add(one_more), Err(PrincipalEntryError::TooManyPrincipals));
}

#[test]
fn overrides_are_enabled_by_two_permitted_principals() {
    let permissions = [Permission::Override];
    let two_tokens = entry("a", &["a", "b"], &permissions);
    assert!(!Principals::default().overrides_enabled());
    assert!(!principals(std::slice::from_ref(&two_tokens)).overrides_enabled());
    let other = entry("c", &["c"], &[Permission::Registry]);
    assert!(!principals(&[two_tokens.clone(), other]).overrides_enabled());
    let second = entry("c", &["c"], &permissions);
    assert!(principals(&[two_tokens, second]).overrides_enabled());
}

#[test]
fn service_list_restricts_acting_as_service() {
    let services = |names: &[&str]| {
        let parse = |name: &&str| ServiceName::parse(name).unwrap();
        Some(names.iter().map(parse).collect())
    };
    let listed = PrincipalEntry {
        services: services(&["mailer", "mailer-batch"]),
        ..entry("mailer", &["m"], &[Permission::Check])
    };
    let configured = principals(&[listed, entry("older", &["o"], &[Permission::Check])]);
    let can_act_as = |token: &str, service: &str| {
        let bearer = Bearer::Token(token.as_bytes());
        let caller =
            configured.authenticate(&PresentedCredentials::from_bearer(bearer), false).unwrap();
        caller.can_act_as(&ServiceName::parse(service).unwrap())
    };
    assert!(can_act_as("m", "mailer") && can_act_as("m", "mailer-batch"));
    assert!(!can_act_as("m", "fraud") && !can_act_as("m", "Mailer") && !can_act_as("m", ""));
    assert!(can_act_as("o", "mailer") && can_act_as("o", "fraud"));
    assert_eq!(configured.without_services().into_iter().collect::<Vec<_>>(), ["older"]);
}

#[test]
fn fingerprint_without_services_matches_older_versions() {
    let fingerprint = |services| {
        let entry = entry("mailer", &["secret"], &[Permission::Check]);
        principals(&[PrincipalEntry { services, ..entry }]).fingerprint()
    };
    assert_eq!(fingerprint(None), "1 principals, 6cde8c00eb7bc5bb");
    let names =
        |names: [&str; 2]| Some(names.map(|name| ServiceName::parse(name).unwrap()).to_vec());
    let listed = fingerprint(names(["a", "b"]));
    assert_ne!(listed, fingerprint(None));
    assert_eq!(listed, fingerprint(names(["b", "a"])));
    assert_ne!(listed, fingerprint(names(["a", "c"])));
}

#[test]
fn debug_output_omits_token_hash() {
    let hash = TokenHash::of(b"secret");
    assert_eq!(TokenHash::parse(&hash.to_hex()), Some(hash));
    for bad in ["", "00", &"g".repeat(64), &"0".repeat(65)] {
        assert_eq!(TokenHash::parse(bad), None);
    }
    let configured = principals(&[entry("mailer", &["secret"], &[])]);
    let debug = format!("{configured:?}");
    assert!(!debug.contains(&hash.to_hex()) && !debug.contains("secret"));
}

fn approval(kind: ChangeKind) -> Body {
    Body::Approve(Approve {
        request_id: RequestId(uuid::Uuid::now_v7()),
        change_id: EventId(uuid::Uuid::now_v7()),
        kind,
        max_minutes: None,
        credential: None,
    })
}

fn override_of(purpose: &str) -> Body {
    Body::Propose(Propose {
        request_id: RequestId(uuid::Uuid::now_v7()),
        change: ProposedChange::Override(OverrideTerms {
            namespace: Namespace::default_namespace(),
            purposes: vec![PurposeName::parse(purpose).unwrap()],
            services: Vec::new(),
            subject: None,
            reason: "test".to_owned(),
            expires_at: Millis(0),
        }),
        max_minutes: 1,
        credential: None,
        reason: String::new(),
    })
}

fn proposal_of(purpose: &str) -> Body {
    Body::Propose(Propose {
        request_id: RequestId(uuid::Uuid::now_v7()),
        change: ProposedChange::SchemaFloor(SchemaFloor {
            purpose: Some(PurposeName::parse(purpose).unwrap()),
            version: 0,
        }),
        max_minutes: 0,
        credential: None,
        reason: String::new(),
    })
}

#[test]
fn override_requires_two_permitted_principals() {
    let permissions = [Permission::Override];
    let first = entry("a", &["a"], &permissions);
    let mut second = entry("b", &["b"], &permissions);
    second.grants[0].purposes = Some(vec![PurposeName::parse("marketing").unwrap()]);
    let registrar = entry("c", &["c"], &[Permission::Registry]);
    let alone = principals(&[first.clone(), registrar.clone()]);
    let two = principals(&[first, second, registrar]);
    let authorize_as = |configured: &Principals, token: &str, body| {
        let bearer = Bearer::Token(token.as_bytes());
        let caller =
            configured.authenticate(&PresentedCredentials::from_bearer(bearer), false).unwrap();
        authorize(&caller, &body, None)
    };
    let off = Err(AuthorizationError::Rejected(Rejection::OverridesOff));
    for body in [override_of("sale"), approval(ChangeKind::Override)] {
        assert_eq!(authorize_as(&alone, "a", body.clone()), off);
        assert_eq!(authorize_as(&two, "a", body.clone()), Ok(()));
        // The permission check runs first, and both callers fail it. Caller `c` lacks the
        // `override` permission. Caller `b` has the permission only for `marketing`, so `b` cannot
        // propose an override for `sale`. Nor can `b` approve one: an approval contains only the
        // proposal's ID, so it requires an unrestricted grant.
        for token in ["b", "c"] {
            let rejected = authorize_as(&two, token, body.clone());
            assert!(matches!(rejected, Err(AuthorizationError::Denied(_))), "{rejected:?}");
        }
    }
    assert_eq!(authorize_as(&two, "b", override_of("marketing.email")), Ok(()));
    // Revoking an override requires neither a second principal nor an unrestricted grant.
    let revoke = |kind| {
        Body::Withdraw(Withdraw {
            request_id: RequestId(uuid::Uuid::now_v7()),
            change_id: EventId(uuid::Uuid::now_v7()),
            kind,
        })
    };
    assert_eq!(authorize_as(&alone, "a", revoke(ChangeKind::Override)), Ok(()));
    assert_eq!(authorize_as(&two, "b", revoke(ChangeKind::Override)), Ok(()));
    assert!(authorize_as(&two, "c", revoke(ChangeKind::Override)).is_err());
    assert_eq!(authorize_as(&two, "c", approval(ChangeKind::Registry)), Ok(()));
}

#[test]
fn unauthenticated_caller_cannot_widen_a_purpose_or_approve_an_override() {
    let unconfigured = Principals::default();
    for remote in [LOOPBACK, REMOTE] {
        let caller = unconfigured.authenticate(&from_address(remote), true).unwrap();
        let rejected = authorize(&caller, &proposal_of("profiling"), None).unwrap_err();
        assert_eq!(rejected, AuthorizationError::Rejected(Rejection::SecondPrincipalRequired));
        let rejected = authorize(&caller, &approval(ChangeKind::Override), None).unwrap_err();
        assert!(matches!(rejected, AuthorizationError::Denied(_)));
    }
}

#[test]
fn credential_is_one_way_function_of_token() {
    let credential = |name: &str, tokens: &[&str], token: &str| {
        let configured = principals(&[entry(name, tokens, &[Permission::Registry])]);
        let bearer = Bearer::Token(token.as_bytes());
        configured
            .authenticate(&PresentedCredentials::from_bearer(bearer), false)
            .unwrap()
            .credential()
    };
    let one = credential("ada", &["one", "two"], "one");
    assert_eq!(credential("grace", &["one"], "one"), one);
    assert_ne!(credential("ada", &["one", "two"], "two"), one);
    let encoded = hex::encode(one.unwrap().0);
    assert!(!TokenHash::of(b"one").to_hex().contains(&encoded));
    let unconfigured = Principals::default().authenticate(&from_address(LOOPBACK), false);
    assert_eq!(unconfigured.unwrap().credential(), None);
}

#[test]
fn mixed_write_requires_opt_in_and_opt_out_permissions() {
    let configured = principals(&[
        entry("out", &["out"], &[Permission::OptOut]),
        entry("in", &["in"], &[Permission::OptIn]),
        entry("both", &["both"], &[Permission::OptOut, Permission::OptIn]),
    ]);
    let set = |opt_out: &[&str], opt_in: &[&str]| {
        let names = |names: &[&str]| {
            let parse = |name: &&str| PurposeName::parse(name).unwrap();
            names.iter().map(parse).collect()
        };
        Body::SetPreference(SetPreference {
            opt_in: names(opt_in),
            ..SetPreference::new_opt_out(
                RequestId(uuid::Uuid::now_v7()),
                Namespace::default_namespace(),
                Vec::new(),
                names(opt_out),
                Signal::User,
            )
        })
    };
    for (opt_out, opt_in, allowed) in [
        (&["sale"][..], &[][..], ["out", "both"]),
        (&[], &["sale"], ["in", "both"]),
        (&["sale"], &["marketing"], ["both", "both"]),
    ] {
        for name in ["out", "in", "both"] {
            let bearer = Bearer::Token(name.as_bytes());
            let caller =
                configured.authenticate(&PresentedCredentials::from_bearer(bearer), false).unwrap();
            let admitted = authorize(&caller, &set(opt_out, opt_in), None).is_ok();
            assert_eq!(admitted, allowed.contains(&name), "{name}");
        }
    }
}
