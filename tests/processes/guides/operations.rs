//! The guides for operators.

use test_support::script::{Guide, shell_blocks};

#[test]
fn back_up_guide_works() {
    Guide {
        page: "back-up.md",
        setup: "start
            refrain opt-out --email ada@example.com --purpose marketing
            refrain journal keys > keys",
        replace: &[
            ("/mnt/backup", "backup"),
            ("/var/lib/private/refrain.old", "refrain-data"),
            // The restored node uses the same ports as the original node.
            ("refrain backup verify", "kill $node; wait $node; refrain backup verify"),
            (":7400", ":7400 || test $? = 3"),
            ("2026-01-31T12:00:00Z", "1"),
        ],
        finish: "test -d rewound",
        expect: &["DENY"],
        ..Guide::default()
    }
    .run();
}

/// Runs the workstation's steps of the systemd deployment against three local nodes.
#[test]
fn deploy_guide_works() {
    Guide {
        page: "deploy.md",
        setup: r#"unset REFRAIN_ENDPOINT
            ln -s "$root/deploy" deploy
            openssl() { printf '%064x\n' $RANDOM; }
            serve() {
              refrain serve --config refrain.toml --data n$1 --tls-cert tls/localhost.pem \
                --token-key-file token.key --peer-key-file peer.key --link-key-file link.key \
                --listen 127.0.0.1:$1 --advertise localhost:$1 \
                --peer-listen 127.0.0.1:$2 --peer-advertise 127.0.0.1:$2 &
            }"#,
        only: &["refrain-setup", "context set production"],
        replace: &[
            ("node-$n.example.org", "localhost"),
            ("node-1.example.org", "localhost"),
            ("node-2.example.org:7400", "localhost:7420"),
            ("node-3.example.org:7400", "localhost:7430"),
            ("node-2.example.org:7401", "127.0.0.1:7421"),
            ("node-3.example.org:7401", "127.0.0.1:7431"),
            (
                "refrain context",
                "serve 7400 7401; serve 7420 7421; serve 7430 7431; refrain context",
            ),
            ("refrain cluster status", "retry refrain cluster status"),
        ],
        finish: "refrain check --email ada@example.com --purpose sale",
        expect: &["ALLOW"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn monitor_guide_works() {
    Guide {
        page: "monitor.md",
        setup: "start",
        skip: &[("/etc/prometheus", "the Prometheus deployment test runs it")],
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
        replace: &[("node-1.example.org", "localhost"), ("node-2.example.org", "127.0.0.1")],
        finish: "start --tls-cert tls/localhost.pem --token-key-file token.key \
              --peer-key-file peer.key
            refrain check --email ada@example.com --purpose sale",
        expect: &["ALLOW"],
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
        skip: &[("docker", "the Compose test runs it")],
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
