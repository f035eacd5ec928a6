//! Runs the shell blocks of the guides in order.

use std::process::Command;

use test_support::{
    agency::{Agency, KEY},
    script::{Guide, shell_blocks},
    skip,
};

#[test]
fn import_and_scrub_guide_works() {
    Guide {
        page: "import-and-scrub.md",
        // Imports only the first rows of the sample list and the row for grace@example.com.
        setup: r#"start
            mkdir examples
            grace=$(printf grace@example.com | sha256sum | cut -c1-64)
            sed -n "1,20p; /$grace/p" "$root/examples/suppression-list.csv" \
              > examples/suppression-list.csv
            printf 'email\nada@example.com\n' > newsletter.csv
            refrain import newsletter.csv --list newsletter --purpose marketing.email
            printf 'email\nada@example.com\ngrace@example.com\n' > customers.csv
            consume() { printf '{"email":"%s@example.com"}\n' grace ada; }
            send() { sed 's/^/sent /'; }"#,
        skip: &[("import undo", "needs a proposer and an approver")],
        finish: "sed 's/^/allowed /' customers.allowed.csv
            sed 's/^/denied /' customers.denied.csv",
        expect: &[
            r#"sent {"email":"ada@example.com"}"#,
            "allowed ada@example.com",
            "denied grace@example.com",
        ],
        ..Guide::default()
    }
    .run();
}

#[test]
fn apply_guide_works() {
    Guide {
        page: "apply.md",
        setup: "start",
        expect: &["add purpose marketing.push", "the cluster matches the file"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn audit_guide_works() {
    Guide {
        page: "audit.md",
        setup: r#"start
            revision=$(refrain opt-in --email ada@example.com --purpose marketing \
              --evidence 'signup form' -o json | sed -n 's/.*"revision": *"*\([0-9]*\).*/\1/p')"#,
        replace: &[("REVISION", "$revision")],
        finish: "cat events.csv",
        expect: &["signup form", "OPT_OUT"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn complaint_guide_works() {
    Guide {
        page: "answer-a-complaint.md",
        setup: "start
            refrain opt-in --email ada@example.com --purpose marketing --evidence 'signup form'",
        expect: &["signup form"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn cli_guide_works() {
    Guide {
        page: "cli.md",
        setup: "start
            echo unused > ~/.refrain-token
            refrain opt-in --email ada@example.com --purpose marketing --evidence form",
        skip: &[("completions zsh", "needs Zsh")],
        replace: &[
            ("https://node-1.example.org", "http://127.0.0.1"),
            ("https://node-2.example.org", "http://localhost"),
        ],
        finish: "ls ~/.local/share/man/man1",
        expect: &["production", "sending the newsletter", "ALLOW", "refrain.1"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn stamps_guide_works() {
    Guide {
        page: "stamps.md",
        // The setup script defines a shell function that emulates `jq -r .stamp`, because jq may
        // not be installed.
        setup: r#"start
            jq() { sed -n 's/.*"stamp": *"\([^"]*\)".*/\1/p'; }"#,
        expect: &["ALLOW"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn reports_guide_works() {
    Guide {
        page: "reports.md",
        setup: "start
            refrain opt-out --email ada@example.com --purpose sale",
        expect: &["sale or sharing"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn processing_reports_guide_works() {
    Guide {
        page: "processing-reports.md",
        setup: "start",
        expect: &["NO_CHECK", "newsletter", "75.00"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn integrate_guide_works() {
    Guide {
        page: "integrate.md",
        setup: "start",
        skip: &[
            ("grpcurl", "needs grpcurl"),
            ("pip install", "needs Python and a package registry"),
            ("--go_out", "needs protoc and its Go plugins"),
            ("openapi-generator", "the conformance suite runs it"),
            ("curl -N", "never ends"),
        ],
        finish: "refrain check --id account:42 --purpose sale || test $? = 3
            refrain check --id device:d-1 --purpose sale || test $? = 3",
        expect: &[r#""allow""#, "/u/", "/u/", "DENY", "DENY"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn gates_guide_works() {
    Guide {
        page: "gates.md",
        // The function replaces `openssl rand -hex 32`, because OpenSSL may not be installed.
        setup: "openssl() { printf '%064x' 1; }",
        replace: &[
            ("refrain gate ", "refrain gate --listen 127.0.0.1:7410 "),
            ("# DENY", "|| test $? = 3"),
        ],
        expect: &["ALLOW", "DENY"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn back_up_guide_works() {
    Guide {
        page: "back-up.md",
        setup: "start
            refrain opt-out --email ada@example.com --purpose marketing
            refrain journal keys > keys
            cp refrain-data/token.key .",
        skip: &[("cluster bring-in", "needs the spool of a lost cluster")],
        replace: &[
            ("/mnt/backup", "backup"),
            // The restored node uses the same ports as the original node.
            (
                "refrain backup verify",
                "kill $node; wait $node; refrain backup verify",
            ),
            (":7400", ":7400 || test $? = 3"),
            ("2026-01-31T12:00:00Z", "1"),
        ],
        finish: "test -d rewound",
        expect: &["DENY"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn access_control_guide_works() {
    Guide {
        page: "access-control.md",
        skip: &[("kubectl", "needs Kubernetes")],
        replace: &[("new newsletter", "new newsletter > token 2> entry")],
        finish: r#"sed -n '/^..principal..$/,$p' entry > refrain.toml
            export REFRAIN_TOKEN=$(cat token)
            start --config refrain.toml
            refrain check --email ada@example.com --purpose sale
            refrain opt-out --email ada@example.com --purpose sale || echo "status $?""#,
        expect: &["ALLOW", "status 77"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn preference_center_guide_works() {
    Guide {
        page: "preference-center.md",
        setup: "start",
        replace: &[(":7400", ":7400 > link")],
        finish: r#"curl -fsS "$(grep -o 'http://[^ ]*' link)""#,
        expect: &["<html", "<form"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn monitor_guide_works() {
    Guide {
        page: "monitor.md",
        setup: "start",
        skip: &[
            ("prometheus", "the Prometheus deployment test runs it"),
            ("kubectl", "needs Kubernetes"),
        ],
        replace: &[("# run continuously", "&")],
        finish: "passed() { curl -fsS 127.0.0.1:9101/metrics | grep '^refrain_probe_ok 1'; }
            retry passed
            passed",
        expect: &["refrain_probe_ok 1"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn network_guide_works() {
    Guide {
        page: "network.md",
        // The setup script defines a shell function that emulates `openssl rand -hex 32`, because
        // OpenSSL may not be installed.
        setup: r"unset REFRAIN_ENDPOINT
            openssl() { printf '%064x\n' 1; }
            (umask 077 && printf '%064x\n' 2 > token.key)",
        replace: &[
            ("node-1.example.org", "localhost"),
            ("node-2.example.org", "127.0.0.1"),
        ],
        finish: "start --tls-cert tls/localhost.pem --token-key-file token.key \
              --peer-key-file peer.key
            refrain check --email ada@example.com --purpose sale",
        expect: &["ALLOW"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn upgrade_guide_works() {
    Guide {
        page: "upgrade.md",
        setup: "start",
        expect: &["leader", "is active"],
        ..Guide::default()
    }
    .run();
}

/// Replaces the second node of the cluster that the deployment guide starts.
#[test]
fn operate_guide_works() {
    let cluster = shell_blocks("guides/deploy.md").remove(0);
    Guide {
        page: "operate.md",
        setup: &format!(
            r#"unset REFRAIN_ENDPOINT
            {cluster}
            systemctl() {{
              case $1 in
                stop) kill %2; wait %2 ;;
                start)
                  refrain serve --data n2 --listen 127.0.0.1:7420 --peer-listen 127.0.0.1:7421 & ;;
              esac
            }}
            refrain opt-out --email ada@example.com --purpose sale
            refrain cluster remove \
              "$(refrain cluster status | awk '/127.0.0.1:7421/ {{ print $1; exit }}')""#
        ),
        skip: &[
            ("docker", "the Compose test runs it"),
            ("kubectl", "needs Kubernetes"),
        ],
        replace: &[
            ("/var/lib/private/refrain", "n2"),
            // The next block replays the spool of a stopped node.
            (
                "node-2.example.org:7401",
                "127.0.0.1:7421
                refrain check --endpoint https://localhost:7420 --ca-file tls/ca.pem \
                  --token-file admin.token --email ada@example.com --purpose sale || test $? = 3
                kill $!; wait $!",
            ),
            ("node-1.example.org", "localhost"),
        ],
        expect: &["DENY"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn proxies_guide_works() {
    if Command::new("/usr/sbin/nginx").arg("-v").output().is_err() {
        return skip("balancers", "nginx is not installed");
    }
    Guide {
        page: "proxies.md",
        setup: r#"mkdir -p deploy/proxies docs
            echo shop > docs/index.html
            cp "$root/deploy/proxies/rules.toml" deploy/proxies
            # Quoting splits the documented ports, so that only the new ones are substituted.
            sed "s/:74""00/:7400/; s/:80""00/:8000/; s/:80""80/:8080/" \
              "$root/deploy/proxies/nginx.conf" > deploy/proxies/nginx.conf"#,
        skip: &[("envoy -c", "the authorization tests start these proxies")],
        replace: &[
            ("rules.toml\n", "rules.toml &\n"),
            ("--directory docs\n", "--directory docs &\n"),
            (
                "nginx.pid;'\n",
                "nginx.pid;' &\nretry curl -f -H 'X-Email: bob@example.com' 127.0.0.1:8080\n",
            ),
        ],
        expect: &["200 OK", "shop", "403 Forbidden", "OPTED_OUT"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn drop_guide_works() {
    let agency = Agency::start();
    // The Base64-encoded SHA-256 of ada@example.com.
    let list = "ID,Hash\nEmail0000001,tfyF5VdV+eDQMKEKtEKbaylEhV+aDWAHf+gyvsvEHXI=\n";
    agency.lists(&[("20260312_4821_Email.csv", list)]);
    Guide {
        page: "drop.md",
        variables: &[("AGENCY", &agency.uri()), ("KEY", KEY)],
        setup: r"start
            printf 'id,email\n1,ada@example.com\n' > customers.csv",
        skip: &[
            ("--sandbox", "needs the agency's sandbox"),
            ("--again", "needs the agency to reject an upload"),
        ],
        replace: &[
            ("KEY=...", "KEY=$KEY"),
            ("drop download", "drop download --server $AGENCY"),
            ("drop upload", "drop upload --server $AGENCY"),
            ("drop amend", "drop amend --server $AGENCY"),
            ("/var/lib/node_exporter/", ""),
        ],
        finish: "cat matches.csv refrain_drop.prom
            refrain check --email ada@example.com --purpose sale || test $? = 3",
        expect: &["Email,delete", "refrain_drop_", "DENY"],
        ..Guide::default()
    }
    .run();
    let uploads = &agency.state().uploads;
    assert_eq!(uploads[0].2, "Id,Status\nEmail0000001,3\n");
}
