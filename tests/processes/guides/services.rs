//! The guides for service developers.

use std::process::Command;

use test_support::{script::Guide, skip};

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
fn integrate_guide_works() {
    Guide {
        page: "integrate.md",
        setup: "start",
        skip: &[
            ("grpcurl", "needs grpcurl"),
            ("pip install", "needs Python and a package registry"),
            ("--go_out", "needs protoc and its Go plugins"),
            ("openapi-generator", "the conformance suite runs it"),
        ],
        // The change feed never ends, so read it in the background.
        replace: &[("from=1'", "from=1' > feed &\nretry grep sale feed")],
        finish: "refrain check --id account:42 --purpose sale || test $? = 3
            refrain check --id device:d-1 --purpose sale || test $? = 3",
        expect: &[r#""allow""#, "/u/", "/u/", "DENY", "DENY"],
        ..Guide::default()
    }
    .run();
}

#[test]
fn permits_guide_works() {
    Guide {
        page: "permits.md",
        setup: "start",
        finish: "refrain check --email ada@example.com --purpose analytics || test $? = 3",
        expect: &["DENY"],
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

/// The Python client's tests run the Python blocks of this guide.
#[test]
fn recipes_guide_works() {
    Guide {
        page: "recipes.md",
        // The mock partner logs each request body whose signature is valid.
        setup: r#"start
cat > partner.py <<'PYTHON'
import base64, hmac, http.server
class Partner(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"])).decode()
        key = base64.b64decode(open("partner.key").read()[len("whsec_"):])
        signed = ".".join([self.headers["webhook-id"], self.headers["webhook-timestamp"], body])
        signature = base64.b64encode(hmac.digest(key, signed.encode(), "sha256")).decode()
        assert self.headers["webhook-signature"] == "v1," + signature
        print(body, flush=True)
        self.send_response(204)
        self.end_headers()
http.server.HTTPServer(("127.0.0.1", 8000), Partner).serve_forever()
PYTHON
            python3 partner.py > received &
            retry bash -c ': < /dev/tcp/127.0.0.1/8000'
            refrain opt-out --email alan@example.com --purpose sale"#,
        replace: &[
            ("https://optout.example.com\n", "https://optout.example.com | tee headers\n"),
            ("https://partner.example.com", "http://127.0.0.1:8000"),
        ],
        finish: r#"path=$(sed -n 's|^List-Unsubscribe: <https://[^/]*\(.*\)>|\1|p' headers)
            body=$(sed -n 's/^List-Unsubscribe-Post: //p' headers)
            curl --fail -sS -o /dev/null -d "$body" "http://127.0.0.1:7400$path"
            echo unsubscribed
            refrain check --email ada@example.com --purpose marketing.email || test $? = 3
            retry grep grace received
            cat received
            test "$(grep -c -e ada@ -e alan@ received)" = 0"#,
        expect: &[
            "List-Unsubscribe: <https://optout.example.com/u/",
            "List-Unsubscribe-Post: List-Unsubscribe=One-Click",
            "unsubscribed\nDENY",
            r#""identifier":"grace@example.com""#,
            r#""purpose":"sale""#,
        ],
        ..Guide::default()
    }
    .run();
}

#[test]
fn log_audit_guide_works() {
    Guide { page: "audit-a-log.md", setup: "start", ..Guide::default() }.run();
}
