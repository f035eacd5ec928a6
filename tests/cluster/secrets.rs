//! Errors and logs never contain the value of a secret setting.

use std::{
    fs,
    path::Path,
    process::{Command, Output, Stdio},
};

use test_support::{Cluster, assert_contains, binary, isolated_command, write_secret};

const SECRET: &str = "Zq8hunter2Xv4Lm9";

/// Directs every connection to a closed loopback port, including those to a cloud metadata service.
const ENVIRONMENT: [(&str, &str); 8] = [
    ("REFRAIN_ENDPOINT", "127.0.0.1:1"),
    ("HTTPS_PROXY", "http://127.0.0.1:1"),
    ("AWS_ACCESS_KEY_ID", "test"),
    ("AWS_SECRET_ACCESS_KEY", "test"),
    ("AWS_ENDPOINT_URL", "127.0.0.1:1"),
    ("AWS_METADATA_ENDPOINT", "http://127.0.0.1:1"),
    ("GCE_METADATA_HOST", "127.0.0.1:1"),
    ("GCE_METADATA_IP", "127.0.0.1:1"),
];

/// Abbreviations for parts of a command line or configuration file.
const PLACEHOLDERS: [(&str, &str); 7] = [
    ("$SERVE", "serve --data data --listen 127.0.0.1:0 --peer-listen 127.0.0.1:0"),
    ("$SYNC", "sync --once --config $CONFIG"),
    ("$DROP", "drop download --wait 1s --server"),
    ("$VERIFY", "backup verify --key backup.key"),
    ("$PROVIDER", "purpose = 'sale'\napi_url = 'http://127.0.0.1:1'"),
    ("$TABLE", "[postgres.a]\npurpose = 'sale'\ntable = 'a'\ncolumns = { id = 'account' }"),
    ("$HOOKS", "[webhooks]\nlisten = '127.0.0.1:0'\npublic_url = 'https://127.0.0.1:1'"),
];

/// The command line with its variables, the contents of `$CONFIG`, and a part of the error.
const CASES: &[(&str, &str, &str)] = &[
    ("$SERVE --token-key-file SECRET", "", "key file"),
    ("$SERVE --sealing-key-file SECRET", "", "key file"),
    ("$SERVE --peer-key-file SECRET", "", "key file"),
    ("$SERVE --link-key-file SECRET", "", "key file"),
    ("$SERVE --token-key-file secret.txt", "", "invalid contents"),
    ("REFRAIN_TOKEN_KEY=SECRET $SERVE", "", "REFRAIN_TOKEN_KEY"),
    ("$SERVE --config $CONFIG", "token_key = 'SECRET'", "do not put secrets"),
    (
        "$SERVE --config $CONFIG",
        "[[principal]]\nname = 'a'\ntoken_sha256 = 'SECRET'",
        "token_sha256",
    ),
    (
        "$SERVE --config $CONFIG",
        "[[principal]]\nname = 'a'\nissuer = 'https://u:SECRET@127.0.0.1:1'\nclaims.sub = 'a'",
        "valid `[[issuer]]`",
    ),
    (
        "$SERVE --config $CONFIG",
        "[[issuer]]\nurl = 'https://u:SECRET@127.0.0.1:1'\naudience = 'a'",
        "issuer's https URL",
    ),
    ("$SERVE --traces ftp://u:SECRET@127.0.0.1:1", "", "--traces: invalid value"),
    ("$SERVE --tls-cert flat.pem --tls-key SECRET", "", "TLS certificate"),
    ("$SERVE --tls-cert flat.pem", "", "invalid PEM data"),
    ("$SERVE --tls-key $PEM", "", "contains PEM data"),
    ("$SERVE --pages $CONFIG", "mailer = 'SECRET'", "invalid type: string"),
    (
        "$SERVE --pages $CONFIG",
        "[mailer]\nurl = 'https://127.0.0.1:1'\nsecret_file = 'SECRET'",
        "mailer.secret_file",
    ),
    ("REFRAIN_TOKEN=$PEM cluster status", "", "invalid access token"),
    ("cluster status --token-file SECRET", "", "token file"),
    ("cluster status --cert-file SECRET", "", "certificate file"),
    ("cluster status --endpoint ftp://u:SECRET@127.0.0.1:1", "", "invalid endpoint"),
    ("doctor --endpoint http://u:SECRET@127.0.0.1:1", "", "127.0.0.1:1"),
    ("health --endpoint http://u:SECRET@127.0.0.1:1", "", "127.0.0.1:1"),
    ("cluster status --endpoint http://u:SECRET@127.0.0.1:1", "", "cannot reach a node"),
    ("context set a --endpoint 127.0.0.1:1 --token-file SECRET", "", "token file"),
    ("context set a --endpoint 127.0.0.1:1 --cert-file SECRET", "", "certificate file"),
    (
        "verify --keys $CONFIG --log ftp://u:SECRET@127.0.0.1:1",
        "refrain/2fa845e184e8f9b732546955966cbba0+87763f13+\
         Abs7AbKO2gw8NdUYNwCy3ge/ceQ6wpOHDe/Cwm1xuIiU",
        "invalid log URL",
    ),
    ("$DROP http://127.0.0.1:1 --key-file SECRET", "", "token file"),
    ("REFRAIN_DROP_KEY=SECRET $DROP http://127.0.0.1:1", "", "gave up waiting"),
    ("REFRAIN_DROP_KEY=a $DROP http://u:SECRET@127.0.0.1:1", "", "gave up waiting"),
    ("backup verify . --key SECRET", "", "key file"),
    ("$VERIFY memory://u:SECRET@bucket/a", "", "bucket/a"),
    ("AWS_ENDPOINT_URL=http://u:SECRET@127.0.0.1:1 $VERIFY s3://bucket/a", "", "AWS_ENDPOINT_URL"),
    ("GOOGLE_SERVICE_ACCOUNT=SECRET $VERIFY gs://bucket/a", "", "GOOGLE_"),
    ("GOOGLE_SERVICE_ACCOUNT=$JSON $VERIFY gs://bucket/a", "", "GOOGLE_"),
    (
        "GOOGLE_SERVICE_ACCOUNT=$CONFIG $VERIFY gs://bucket/a",
        r#"{"private_key_id": "1", "client_email": "a@example.org",
            "private_key": "-----BEGIN PRIVATE KEY----- SECRET -----END PRIVATE KEY-----"}"#,
        "credentials are invalid",
    ),
    ("GOOGLE_SERVICE_ACCOUNT_KEY=SECRET $VERIFY gs://bucket/a", "", "GOOGLE_"),
    ("GOOGLE_SERVICE_ACCOUNT_KEY=$JSON $VERIFY gs://bucket/a", "", "GOOGLE_"),
    ("GOOGLE_APPLICATION_CREDENTIALS=SECRET $VERIFY gs://bucket/a", "", "GOOGLE_"),
    ("GOOGLE_APPLICATION_CREDENTIALS=$JSON $VERIFY gs://bucket/a", "", "GOOGLE_"),
    ("$SYNC", "postgres = 'SECRET'", "invalid type: string"),
    ("$SYNC", "$TABLE\nurl = 'SECRET'", "`url` is invalid"),
    ("$SYNC", "$TABLE\nurl = 'postgres://u:SECRET@127.0.0.1:1/a'", "refused"),
    (
        "$SYNC",
        "$TABLE\nurl = 'postgres://u@127.0.0.1:1/a'\npassword_file = 'SECRET'",
        "`password_file`",
    ),
    (
        "$SYNC",
        "cluster.token_file = 'SECRET'\n$TABLE\nurl = 'postgres://u@127.0.0.1:1/a'",
        "token file",
    ),
    (
        "$SYNC",
        "cluster.cert_file = 'SECRET'\n$TABLE\nurl = 'postgres://u@127.0.0.1:1/a'",
        "certificate file",
    ),
    (
        "sync --config $CONFIG",
        "$HOOKS\ncert_file = 'flat.pem'\nkey_file = 'SECRET'\n[postmark.a]\n$PROVIDER\n\
         api_key_file = 'secret.txt'\nwebhook_secret_file = 'secret.txt'",
        "TLS certificate",
    ),
];

/// The provider, its required settings, and the settings that name a secret file.
const PROVIDERS: [(&str, &str, &[&str]); 7] = [
    ("sendgrid", "", &["api_key_file"]),
    ("postmark", "", &["api_key_file", "webhook_secret_file"]),
    ("mailgun", "domain = 'example.org'", &["api_key_file", "webhook_secret_file"]),
    ("twilio", "account_sid = 'AC1'", &["api_key_file", "webhook_secret_file"]),
    ("mailchimp", "list = 'a'", &["api_key_file", "webhook_secret_file", "url_secret_file"]),
    (
        "ses",
        "aws_region = 'us-east-1'",
        &["api_key_file", "access_key_id_file", "session_token_file"],
    ),
    (
        "webhook",
        "identifier_path = '/email'\nidentifier_type = 'email'\n\
         url = 'http://127.0.0.1:1'\naudience.file = 'a.csv'",
        &["webhook_secret_file", "url_secret_file"],
    ),
];

fn expand(text: &str) -> String {
    PLACEHOLDERS.iter().fold(text.to_owned(), |text, (name, value)| text.replace(name, value))
}

fn run(dir: &Path, line: &str, config: &str) -> Output {
    // The path is absolute, because relative paths in the file are resolved against it.
    let path = dir.join("config.toml");
    fs::write(&path, expand(config).replace("SECRET", SECRET)).unwrap();
    let mut command = Command::new(binary());
    command.current_dir(dir).env_clear().envs(ENVIRONMENT).env("HOME", dir).stdin(Stdio::null());
    for word in expand(line).split(' ') {
        let word = word
            .replace("$PEM", "-----BEGIN PRIVATE KEY-----\nSECRET\n-----END PRIVATE KEY-----")
            .replace("$JSON", "{\"private_key\": \"SECRET")
            .replace("SECRET", SECRET)
            .replace("$CONFIG", path.to_str().unwrap());
        match word.split_once('=') {
            Some((name, value)) if !name.contains('/') => command.env(name, value),
            _ => command.arg(&word),
        };
    }
    command.output().unwrap()
}

/// Runs a command and returns its status and output. Panics if the output contains the secret.
fn run_without_leak(line: &str, config: &str) -> (bool, String) {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    write_secret(&dir.join("secret.txt"), SECRET);
    let flat = format!("-----BEGIN PRIVATE KEY----- {SECRET} -----END PRIVATE KEY-----\n");
    write_secret(&dir.join("flat.pem"), &flat);
    if line.contains("$VERIFY") {
        assert!(run(dir, "backup key backup.key", "").status.success());
    }
    let output = run(dir, line, config);
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let decimal = format!("{:?}", SECRET.as_bytes());
    for form in [SECRET, decimal.trim_matches(['[', ']'])] {
        assert!(!text.contains(form), "{line}\n{config}\n{text}");
    }
    (output.status.success(), text)
}

#[test]
fn errors_omit_secrets() {
    let check = |line: &str, config: &str, expected: &str| {
        let (succeeded, text) = run_without_leak(line, config);
        assert!(!succeeded && text.contains(expected), "{line}\n{config}\n{text}");
    };
    for (line, config, expected) in CASES {
        check(line, config, expected);
    }
    for (provider, required, settings) in PROVIDERS {
        for setting in settings {
            let files: Vec<_> = settings
                .iter()
                .map(|name| {
                    format!("{name} = '{}'", if name == setting { "SECRET" } else { "secret.txt" })
                })
                .collect();
            let files = files.join("\n");
            let config = format!("$HOOKS\n[{provider}.a]\n$PROVIDER\n{required}\n{files}");
            check("$SYNC", &config, "secret file");
        }
    }
}

#[test]
fn help_omits_secret_variables() {
    let line = "REFRAIN_CERT_FILE=$PEM REFRAIN_ENDPOINT=u:SECRET@127.0.0.1:1 check --help";
    let (_, text) = run_without_leak(line, "");
    assert_contains(&text, &["REFRAIN_CERT_FILE", "REFRAIN_ENDPOINT"]);
}

#[tokio::test]
async fn unreachable_proxy_is_named_without_its_password() {
    let cluster = Cluster::start(1, &[]).await;
    let config = "[sendgrid.mail]\npurpose = 'sale'\napi_key_file = 'key'\ngroup = 7\n\
        api_url = 'https://provider.invalid'\naudience = { file = 'list.csv' }\n";
    for (name, text) in [("sync.toml", config), ("key", "test"), ("list.csv", "email\n")] {
        std::fs::write(cluster.dir.path().join(name), text).unwrap();
    }
    let output = isolated_command()
        .args(["sync", "--config", "sync.toml", "--dry-run"])
        .current_dir(&cluster.dir)
        .env("REFRAIN_ENDPOINT", &cluster.nodes[0].client)
        .env("HTTPS_PROXY", format!("http://ada:{SECRET}@127.0.0.1:1"))
        .output()
        .unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    assert_contains(&text, &["the proxy in HTTPS_PROXY"]);
    assert!(!text.contains(SECRET), "{text}");
}
