//! Tests for source precedence, validation errors and key files.

use std::{ffi::OsString, os::unix::ffi::OsStringExt as _, path::Path, time::Duration};

use clap::{CommandFactory as _, Parser};
use refrain_base::clock::SystemEntropy;

use super::{
    Config, ConfigError, LogFormat, Secret, SecretSource, ServeArgs, layers::names, read_keys,
};

mod principals;

#[derive(Parser)]
struct TestCli {
    #[command(flatten)]
    args: ServeArgs,
}

fn args(flags: &[&str]) -> ServeArgs {
    TestCli::try_parse_from(std::iter::once(&"refrain").chain(flags)).expect("flags").args
}

fn load(flags: &[&str], environment: &[(&str, &str)]) -> Result<Config, ConfigError> {
    let environment: Vec<(OsString, OsString)> =
        environment.iter().map(|(name, value)| (name.into(), value.into())).collect();
    Config::from_layers(&args(flags), &environment)
}

fn load_error(flags: &[&str], environment: &[(&str, &str)]) -> String {
    load(flags, environment).expect_err("must be rejected").to_string()
}

/// Writes a temporary configuration file and passes its path to `check`.
fn with_file<T>(text: &str, check: impl FnOnce(&str) -> T) -> T {
    let dir = tempfile::tempdir().expect("temp dir");
    let path = dir.path().join("node.toml");
    std::fs::write(&path, text).expect("file");
    check(path.to_str().expect("utf-8"))
}

#[test]
fn empty_configuration_yields_defaults() {
    let config = load(&[], &[]).expect("defaults");
    assert_eq!(config, Config::with_data_dir(Path::new("refrain-data")));
    assert!(config.reflection);
}

#[test]
fn flags_override_environment_which_overrides_file() {
    let text = "heartbeat_ms = 150\nlog = \"warn\"\nlog_format = \"json\"\njoin = false\n";
    with_file(text, |file| {
        let environment =
            [("REFRAIN_CONFIG", file), ("REFRAIN_HEARTBEAT_MS", "120"), ("REFRAIN_LOG", "debug")];
        let config = load(&["--log", "error"], &environment).expect("config");
        assert_eq!(config.log.filter, "error");
        assert_eq!(config.timing.heartbeat, Duration::from_millis(120));
        assert_eq!(config.log.format, LogFormat::Json);
    });
}

#[test]
fn invalid_value_error_names_its_source() {
    let flag = load_error(&["--heartbeat-ms", "often"], &[]);
    assert_eq!(
        flag,
        "flag --heartbeat-ms: invalid value `often`; expected a whole number of milliseconds from \
         10 to 10000"
    );
    let variable = load_error(&[], &[("REFRAIN_LISTEN", "7400")]);
    assert!(
        variable
            .starts_with("variable REFRAIN_LISTEN: invalid value `7400`; expected an IP address"),
        "{variable}"
    );
    with_file("snapshot_log_bytes = -1\njoin = [true]", |file| {
        let both = load_error(&["--config", file], &[]);
        assert!(
            both.contains(&format!("file {file}, key snapshot_log_bytes: invalid value `-1`; ")),
            "{both}"
        );
        assert!(
            both.contains("key join: unexpected table, list or date; expected `true` or `false`"),
            "{both}"
        );
    });
}

#[test]
fn non_string_value_for_path_is_rejected() {
    with_file("data = 5\ntoken_key_file = true\n", |file| {
        let message = load_error(&["--config", file], &[]);
        for part in ["data: not a string", "token_key_file: not a string", "as a quoted string"] {
            assert!(message.contains(part), "{part:?} is missing from {message}");
        }
    });
}

#[test]
fn unknown_key_is_rejected_with_suggestion() {
    with_file("lisen = \"127.0.0.1:1\"", |file| {
        let message = load_error(&["--config", file], &[]);
        assert!(
            message.ends_with("key lisen: no such setting; did you mean `listen`?"),
            "{message}"
        );
    });
    with_file("[tls]\ncertificate = \"a\"", |file| {
        let message = load_error(&["--config", file], &[]);
        assert!(message.contains("key tls: no such setting"), "{message}");
    });
    let message = load_error(&[], &[("REFRAIN_HARTBEAT_MS", "100")]);
    assert!(message.contains("did you mean `REFRAIN_HEARTBEAT_MS`?"), "{message}");
}

#[test]
fn kubernetes_and_empty_variables_are_ignored() {
    let environment = [
        ("REFRAIN_SERVICE_HOST", "10.0.0.1"),
        ("REFRAIN_SERVICE_PORT_GRPC", "7400"),
        ("REFRAIN_PORT", "tcp://10.0.0.1:7400"),
        ("REFRAIN_PEERS_PORT_7401_TCP_ADDR", "10.0.0.1"),
        ("REFRAIN_ADVERTISE", ""),
    ];
    load(&[], &environment).expect("config");
}

#[test]
fn unreadable_source_is_named_in_error() {
    let missing = load_error(&["--config", "/no/such/node.toml"], &[]);
    assert!(
        missing.starts_with("configuration file /no/such/node.toml: cannot be read"),
        "{missing}"
    );
    // The error must not quote the offending line, which may contain a secret.
    with_file("insecure = true\ntoken = abc123\n", |file| {
        let message = load_error(&["--config", file], &[]);
        assert!(message.contains("invalid TOML on line 2"), "{message}");
        assert!(!message.contains("abc123"), "{message}");
    });
    let environment = [("REFRAIN_LOG".into(), OsString::from_vec(vec![0xff]))];
    let message =
        Config::from_layers(&args(&[]), &environment).expect_err("must be rejected").to_string();
    assert!(message.starts_with("variable REFRAIN_LOG: not valid UTF-8"), "{message}");
}

#[test]
fn non_loopback_listener_requires_tls_or_insecure() {
    for listener in ["--listen", "--public-listen"] {
        let message = load_error(&[listener, "192.0.2.1:7404"], &[]);
        assert!(message.contains("--insecure"), "{message}");
        load(&[listener, "192.0.2.1:7404", "--tls-cert", "node.pem"], &[]).expect("config");
        let plain = load(&[listener, "192.0.2.1:7404", "--allow-plaintext"], &[]).expect("config");
        assert!(!plain.insecure);
    }
    load(&["--peer-listen", "192.0.2.1:7401"], &[]).expect("peer connections are always encrypted");
    let message = load_error(&["--tls-key", "node.key"], &[]);
    assert!(message.contains("tls_cert is missing"), "{message}");
    let config = load(&["--listen", "192.0.2.1:7400", "--insecure"], &[]).expect("config");
    assert!(!config.reflection, "reflection must default to off on a non-loopback address");

    let message = load_error(&["--listen", "0.0.0.0:7400", "--insecure=yes"], &[]);
    assert!(message.contains("advertise"), "{message}");
    let flags = ["--listen", "0.0.0.0:7400", "--insecure", "--advertise", "node-1:7400"];
    load(&flags, &[]).expect("config");
}

#[test]
fn conflicting_or_malformed_settings_are_rejected() {
    for (flags, word) in [
        (&["--heartbeat-ms", "400"][..], "three times the heartbeat"),
        (&["--election-timeout-max-ms", "510"], "randomized election timeouts"),
        (&["--deadline-default-ms", "90000"], "deadline_max_ms"),
        (&["--peer-listen", "127.0.0.1:7400"], "already used by the `listen` setting"),
        (&["--advertise", "somewhere"], "a host and port"),
        (&["--advertise", "a b:1"], "a host and port"),
        (&["--log", "refrain=loud=er"], "a log filter"),
    ] {
        let message = load_error(flags, &[]);
        assert!(message.contains(word), "{flags:?}: {message}");
    }
}

#[test]
fn token_key_has_one_source_and_is_redacted() {
    let digits = "0123456789".repeat(7)[..64].to_owned();
    let config = load(&[], &[("REFRAIN_TOKEN_KEY", &digits)]).expect("config");
    let SecretSource::Inline(secret) = &config.token_key else {
        panic!("{config:?}");
    };
    assert_eq!(hex::encode(secret.expose()), digits);
    assert!(!format!("{config:?}").contains("0123456789"));

    let message = load_error(&[], &[("REFRAIN_TOKEN_KEY", "0123456789secret")]);
    assert!(message.contains("invalid key (16 bytes)"), "{message}");
    assert!(!message.contains("secret;") && !message.contains("0123456789"), "{message}");
    let both = load_error(&["--token-key-file", "key"], &[("REFRAIN_TOKEN_KEY", &digits)]);
    assert!(both.contains("REFRAIN_TOKEN_KEY, not both"), "{both}");
    let joins = load_error(&["--join"], &[]);
    assert!(joins.contains("copy `token.key`"), "{joins}");
    with_file("token_key = \"00\"", |file| {
        let message = load_error(&["--config", file], &[]);
        assert!(message.contains("REFRAIN_TOKEN_KEY"), "{message}");
    });
}

#[test]
fn trace_settings_are_parsed_and_validated() {
    let config = load(&[], &[]).expect("defaults");
    assert_eq!((config.traces.collector, config.traces.sampled), (None, 1.0));
    with_file("traces = \"http://localhost:4317/\"\ntraces_sampled = 0.01", |file| {
        let config = load(&["--config", file], &[]).expect("config");
        assert_eq!(config.traces.collector.as_deref(), Some("http://localhost:4317"));
        let sampled = config.traces.sampled;
        assert!((sampled - 0.01).abs() < f64::EPSILON, "{sampled}");
    });
    for bad in [
        "https://localhost:4317",
        "localhost:4317",
        "http://localhost",
        "http://a b:1",
        "http://a:1/v1/traces",
    ] {
        let message = load_error(&["--traces", bad], &[]);
        assert!(
            message.contains("TLS is not supported") && message.contains("a local collector"),
            "{message}"
        );
    }
    for bad in ["2", "-0.1", "NaN", "some"] {
        let message = load_error(&[], &[("REFRAIN_TRACES_SAMPLED", bad)]);
        assert!(message.contains("from 0 to 1"), "{message}");
    }
}

#[test]
fn key_file_is_generated_once_with_owner_only_mode() {
    use std::os::unix::fs::PermissionsExt as _;
    let dir = tempfile::tempdir().expect("temp dir");
    let path = dir.path().join("new/token.key");
    let source = SecretSource::Generated(path.clone());
    let generated = source.resolve(&SystemEntropy).expect("made");
    let bits = std::fs::metadata(&path).expect("metadata").permissions().mode();
    assert_eq!(bits & 0o777, 0o600);
    assert_eq!(source.resolve(&SystemEntropy).expect("read"), generated);
    assert_eq!(SecretSource::File(path.clone()).resolve(&SystemEntropy).expect("read"), generated);

    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).expect("chmod");
    let open = source.resolve(&SystemEntropy).expect_err("world-readable key file").to_string();
    assert!(open.contains("chmod 600"), "{open}");

    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).expect("chmod");
    std::fs::write(&path, "secretsecret").expect("write");
    let bad = source.resolve(&SystemEntropy).expect_err("invalid key").to_string();
    assert!(bad.contains("64 hex digits") && !bad.contains("secretsecret"), "{bad}");
    let missing = SecretSource::File(dir.path().join("none"));
    assert!(missing.resolve(&SystemEntropy).is_err());
    assert!(!format!("{:?}", Secret::new([7; 32])).contains('7'));
}

#[test]
fn every_setting_has_flag_with_documented_default() {
    let command = TestCli::command();
    for key in names() {
        let argument = command
            .get_arguments()
            .find(|argument| argument.get_id().as_str() == key)
            .unwrap_or_else(|| panic!("no flag for {key}"));
        let help = argument.get_help().map_or_default(ToString::to_string);
        if !key.ends_with("advertise") {
            assert!(help.contains("[default: "), "{key}: {help}");
        }
    }
}

#[test]
fn checksum_detects_corrupt_key_file() {
    let dir = tempfile::tempdir().expect("temp dir");
    let path = dir.path().join("sealing.key");
    let source = SecretSource::Generated(path.clone());
    let generated = source.resolve(&SystemEntropy).expect("made");
    let whole = std::fs::read_to_string(&path).expect("text");
    let key = hex::encode(generated.expose());
    for index in 0..key.len() {
        let other = if &key[index..=index] == "0" { "1" } else { "0" };
        let mut damaged = whole.clone();
        damaged.replace_range(index..=index, other);
        std::fs::write(&path, damaged).expect("write");
        let message = source.resolve(&SystemEntropy).expect_err("damaged").to_string();
        assert!(
            message.contains("does not match its checksum") && message.contains("backup"),
            "{message}"
        );
        assert!(!message.contains(&key[..8]), "{message}");
    }
    // A key without a checksum, as written by `openssl rand -hex 32`, is also accepted.
    std::fs::write(&path, format!("{key}\n")).expect("write");
    assert_eq!(source.resolve(&SystemEntropy).expect("read"), generated);
}

#[test]
fn multi_key_file_accepts_optional_checksums() {
    let dir = tempfile::tempdir().expect("temp dir");
    let file = dir.path().join("peer.key");
    let generated = SecretSource::Generated(file.clone()).resolve(&SystemEntropy).expect("made");
    let text = std::fs::read_to_string(&file).expect("text");
    let new = "77".repeat(32);
    std::fs::write(&file, format!("{new}\n{text}")).expect("written");
    let keys = read_keys(&file).expect("two keys");
    assert_eq!(keys, [Secret::new([0x77; 32]), generated]);
    std::fs::write(&file, text.replace("crc32c:", "crc32c:0")).expect("written");
    let message = read_keys(&file).expect_err("damaged").to_string();
    assert!(message.contains("checksum"), "{message}");
}

#[test]
fn leftover_checksum_of_retired_key_is_explained() {
    let dir = tempfile::tempdir().expect("temp dir");
    let file = dir.path().join("link.key");
    let source = SecretSource::Generated(file.clone());
    source.resolve(&SystemEntropy).expect("generated");
    let text = std::fs::read_to_string(&file).expect("text");
    let (_, checksum) = text.split_once('\n').expect("two lines");
    let new = "77".repeat(32);
    std::fs::write(&file, format!("{new}\n{checksum}")).expect("written");
    let message = read_keys(&file).expect_err("leftover").to_string();
    assert!(message.contains("delete its `crc32c:` line"), "{message}");
    std::fs::write(&file, new).expect("written");
    assert_eq!(read_keys(&file).expect("one key"), [Secret::new([0x77; 32])]);
}
