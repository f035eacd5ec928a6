//! Sends each mistake in an identifier through every path that decides about a person.

mod paths;
mod relay;

use std::fmt::Write as _;

use refrain::{
    client::{Client, identifier},
    proto::v1::{CheckRequest, GetTokensRequest, Identifier},
};
use test_support::{Node, database::Database, gated::Gated, python::python};

use super::cli;

const PURPOSE: &str = "analytics";

/// A person's opt-out, followed by a check with a mistake, in a namespace of their own.
#[derive(Clone, Copy)]
struct Case {
    name: &'static str,
    /// The identifier of the opt-out, as `TYPE:VALUE`.
    opt_out: &'static str,
    /// The flags of `refrain namespace configure`, which runs after the opt-out.
    settings: &'static str,
    /// The types and values of the check.
    person: &'static [(&'static str, &'static str)],
    /// `ALLOW`, `DENY` or `ERROR`, followed by the reasons of the warnings or the error.
    outcome: &'static str,
    /// The paths that are stricter than a check, with their outcomes.
    except: &'static [(&'static str, &'static str)],
}

const ADA: &str = "ada@example.com";
const LOWER: &str = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11";
const UPPER: &str = "A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11";
const ZEROS: &str = "00000000-0000-0000-0000-000000000000";
const ADA_HASH: &str = "b5fc85e55755f9e0d030a10ab4429b6b2944855f9a0d60077fe832becbc41d72";
const PHONE_HASH: &str = "f0bf0228144d9fe2bdf1da2d8ca698f17bf1410ee688b075c27062e47b6f0b6d";
/// Stands for Ada's subject token in a child of `default`. Only the API accepts tokens.
const FOREIGN_TOKEN: &str = "token";

const DENIED: Case = Case {
    name: "no-mistake",
    opt_out: "email:ada@example.com",
    settings: "",
    person: &[("email", ADA)],
    outcome: "DENY",
    except: &[],
};

const CASES: &[Case] = &[
    DENIED,
    Case {
        name: "consistent-custom-type",
        opt_out: "member:7",
        person: &[("member", "8")],
        outcome: "ALLOW",
        ..DENIED
    },
    Case {
        name: "address-under-other-type",
        person: &[("email_address", ADA)],
        outcome: "ERROR IDENTIFIER_TYPE_UNDECLARED",
        except: &[("scrub", "ERROR TYPE_NOT_EMAIL"), ("postgres", "ERROR TYPE_NOT_EMAIL")],
        ..DENIED
    },
    Case {
        name: "unknown-type",
        opt_out: "account:4711",
        person: &[("user_id", "4711")],
        outcome: "ERROR IDENTIFIER_TYPE_UNDECLARED",
        except: &[("postgres", "ERROR TYPE_UNKNOWN")],
        ..DENIED
    },
    Case {
        name: "mistake-in-the-opt-out",
        opt_out: "account_id:4711",
        person: &[("account", "4711")],
        outcome: "ALLOW TYPE_UNKNOWN",
        ..DENIED
    },
    Case {
        name: "undeclared-type",
        opt_out: "account:4711",
        settings: "--identifier-types email,account",
        person: &[("account_id", "4711")],
        outcome: "ERROR IDENTIFIER_TYPE_UNDECLARED",
        ..DENIED
    },
    Case {
        name: "check-by-alias",
        opt_out: "account:4711",
        settings: "--type-aliases account_id=account",
        person: &[("account_id", "4711")],
        ..DENIED
    },
    Case {
        name: "opt-out-by-alias",
        opt_out: "account_id:4711",
        settings: "--type-aliases account_id=account",
        person: &[("account", "4711")],
        ..DENIED
    },
    Case {
        name: "alias-of-email",
        settings: "--type-aliases email_address=email",
        person: &[("email_address", "Ada@Example.com")],
        // The audit cannot read aliases.
        except: &[("postgres", "ERROR")],
        ..DENIED
    },
    Case {
        name: "both-names",
        opt_out: "account:4711",
        settings: "--type-aliases account_id=account",
        person: &[("account", "4711"), ("account_id", "4711")],
        ..DENIED
    },
    Case { name: "hashed-address", person: &[("sha256_email", ADA_HASH)], ..DENIED },
    Case {
        name: "hashed-phone",
        opt_out: "phone:+442079460958",
        person: &[("sha256_phone", PHONE_HASH)],
        ..DENIED
    },
    Case {
        name: "address-and-hash",
        person: &[("email", ADA), ("sha256_email", ADA_HASH)],
        ..DENIED
    },
    Case {
        name: "malformed-hash",
        person: &[("sha256_email", "b5fc85e5")],
        outcome: "ALLOW VALUE_MALFORMED",
        except: &[("scrub", "ERROR")],
        ..DENIED
    },
    Case {
        name: "uppercase-opt-out",
        opt_out: "account:A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11",
        person: &[("account", LOWER)],
        ..DENIED
    },
    Case {
        name: "uppercase-check",
        opt_out: "member:a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11",
        person: &[("member", UPPER)],
        ..DENIED
    },
    Case {
        name: "other-uuid",
        opt_out: "account:4711",
        person: &[("account", UPPER)],
        outcome: "ALLOW",
        ..DENIED
    },
    Case {
        name: "typographic-opt-out",
        opt_out: "email:o\u{2019}neil@example.com",
        person: &[("email", "o'neil@example.com")],
        ..DENIED
    },
    Case {
        name: "typographic-check",
        opt_out: "email:o'neil@example.com",
        person: &[("email", "o\u{2019}neil@example.com")],
        ..DENIED
    },
    Case {
        name: "zeros-beside-address",
        opt_out: "device:00000000-0000-0000-0000-000000000000",
        person: &[("device", ZEROS), ("email", ADA)],
        outcome: "ALLOW",
        ..DENIED
    },
    Case { name: "zeros-beside-opt-out", person: &[("device", ZEROS), ("email", ADA)], ..DENIED },
    Case {
        name: "zeros-alone",
        opt_out: "device:00000000-0000-0000-0000-000000000000",
        person: &[("device", ZEROS)],
        outcome: "DENY VALUE_PLACEHOLDER",
        ..DENIED
    },
    Case {
        name: "null-matches",
        opt_out: "account:null",
        person: &[("account", "null")],
        outcome: "DENY VALUE_PLACEHOLDER",
        except: &[("python", "ERROR IDENTIFIER_INVALID")],
        ..DENIED
    },
    Case {
        name: "undefined-warns",
        opt_out: "account:4711",
        person: &[("account", "undefined")],
        outcome: "ALLOW VALUE_PLACEHOLDER",
        ..DENIED
    },
    Case {
        name: "foreign-token",
        person: &[("email", FOREIGN_TOKEN)],
        outcome: "ERROR IDENTIFIER_INVALID",
        ..DENIED
    },
];

impl Case {
    /// Formats each type and value of the check, and joins the results.
    fn join(&self, separator: &str, format: impl Fn(&str, &str) -> String) -> String {
        let parts = self.person.iter().map(|(kind, value)| format(kind, value));
        parts.collect::<Vec<_>>().join(separator)
    }

    fn proxy_rule(&self) -> String {
        let person = self.join(", ", |kind, _| format!("{kind} = 'query:{kind}'"));
        format!(
            "[{0}]\nprincipal = 'local'\nnamespace = '{0}'\npurpose = '{PURPOSE}'\n\
             person = {{ {person} }}\n",
            self.name
        )
    }

    fn prepare(&self, node: &Node) {
        let Self { name, opt_out, settings, .. } = self;
        cli(node, &format!("namespace add {name}"));
        cli(node, &format!("opt-out --namespace {name} --all --id {opt_out}"));
        if !settings.is_empty() {
            cli(node, &format!("namespace configure {name} {settings}"));
        }
    }

    fn request(&self, token: &Identifier) -> CheckRequest {
        let identifiers = self.person.iter().map(|&(kind, value)| match value {
            FOREIGN_TOKEN => token.clone(),
            _ => identifier::value(kind, value),
        });
        CheckRequest {
            namespace: self.name.to_owned(),
            identifiers: identifiers.collect(),
            purpose: PURPOSE.to_owned(),
            ..CheckRequest::default()
        }
    }
}

/// The result of a path (`ALLOW`, `DENY` or `ERROR`), and the text that its user sees.
type Observed = (&'static str, String);

/// Returns the outcome in the format of [`Case::outcome`].
fn outcome((result, text): &Observed) -> String {
    let words = text.split(|letter: char| !letter.is_ascii_uppercase() && letter != '_');
    let prefixes = ["TYPE_", "VALUE_", "TOKEN_", "IDENTIFIER_"];
    let reasons = words.filter(|word| prefixes.iter().any(|prefix| word.starts_with(prefix)));
    let mut parts: Vec<_> = [*result].into_iter().chain(reasons).collect();
    parts.dedup();
    parts.join(" ")
}

async fn foreign_token(node: &Node, client: &Client) -> Identifier {
    cli(node, "namespace add brand");
    cli(node, "namespace configure brand --parent default");
    let response = client.get_tokens(GetTokensRequest {
        identifiers: vec![identifier::email(ADA)],
        namespace: "brand".to_owned(),
    });
    response.await.unwrap().tokens.remove(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn no_path_allows_an_opted_out_person_in_silence() {
    let rules = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&rules, CASES.iter().map(Case::proxy_rule).collect::<String>()).unwrap();
    let rules = format!("--proxies={}", rules.path().display());
    let gated = Gated::with_flags(1, &[&rules]).await;
    let node = &gated.cluster.nodes[0];
    let token = foreign_token(node, &gated.client().build().unwrap()).await;
    for case in CASES {
        case.prepare(node);
    }
    let names: Vec<_> = CASES.iter().map(|case| case.name).collect();
    let sidecar = gated.sidecar(&[&rules, "--namespace", &names.join(",")]);
    let (database, python) = (Database::start(), python("import grpclib, google.rpc, pandas"));

    let mut wrong = String::new();
    for case in CASES {
        let request = case.request(&token);
        let mut observed = vec![
            ("gRPC", paths::grpc(&gated, &request).await),
            ("REST", paths::rest(&node.client, &request).await),
            ("gate", paths::gate(&gated, &request).await),
            ("sidecar", paths::rest(&sidecar.address, &request).await),
        ];
        if !request.identifiers.contains(&token) {
            let (node_log, sidecar_log) = (|| node.log(), || gated.sidecar_log());
            observed.extend([
                ("node proxy", paths::proxy(&node.client, node_log, case).await),
                ("sidecar proxy", paths::proxy(&sidecar.address, sidecar_log, case).await),
                ("relay", relay::run(&gated, case, false).await),
                ("relay with a gate", relay::run(&gated, case, true).await),
                ("check", paths::check(node, case)),
                ("scrub", paths::scrub(node, case)),
            ]);
            observed.extend(
                database.iter().map(|database| ("postgres", paths::postgres(node, database, case))),
            );
            observed.extend(
                python.iter().map(|python| ("python", paths::data_frame(node, python, case))),
            );
        }
        for (path, observed) in observed {
            let exception = case.except.iter().find(|(other, _)| *other == path);
            let expected = exception.map_or(case.outcome, |(_, outcome)| outcome);
            if outcome(&observed) != expected {
                writeln!(wrong, "{}, {path}: expected {expected}: {observed:?}", case.name)
                    .unwrap();
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong}");
    assert!(sidecar.decided() > 0);
    let log = gated.sidecar_log();
    let about_callers: String = log.lines().filter(|line| !line.contains("proxy rule")).collect();
    assert_eq!(about_callers.matches("TYPE_UNKNOWN").count(), 1, "{log}");
    assert!(!about_callers.contains("user_id") && !log.contains(ADA), "{log}");
}
