//! Reads an object store's settings from the environment, and explains its errors.

use std::{env, path::Path};

use object_store::{
    Error, ObjectStoreScheme, aws::AmazonS3ConfigKey, azure::AzureConfigKey, gcp::GoogleConfigKey,
};
use refrain_base::redact;
use refrain_command::{CommandError, with_causes};
use refrain_net::error_body;
use url::Url;

/// Parts of the names of the variables whose values are secret.
const SECRET_NAMES: [&str; 4] = ["_key", "_secret", "_token", "proxy_url"];

/// Parts of the errors from requests for the credentials of a role.
const NO_ROLE: [&str; 6] = [
    "/latest/api/token",
    "/latest/meta-data/",
    "/v1/credentials",
    "/v2/credentials",
    "AssumeRoleWithWebIdentity",
    "token request",
];

const NO_BUCKET: [&str; 3] = ["NoSuchBucket", "InvalidBucketName", "ContainerNotFound"];

const WRONG_CREDENTIALS: [&str; 6] = [
    "401 Unauthorized",
    "AuthenticationFailed",
    "ExpiredToken",
    "InvalidAccessKeyId",
    "InvalidToken",
    "SignatureDoesNotMatch",
];

#[derive(Default)]
pub struct Settings {
    /// The settings, by their lowercase names.
    pub values: Vec<(String, String)>,
    /// The variables that have the credentials, for messages.
    credentials: &'static str,
}

impl Settings {
    pub fn read(scheme: &ObjectStoreScheme) -> Result<Self, CommandError> {
        let (vendor, credentials, is_known): (_, _, fn(&str) -> bool) = match scheme {
            ObjectStoreScheme::AmazonS3 => (
                "aws_",
                "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (profiles are not read)",
                |name| name.parse::<AmazonS3ConfigKey>().is_ok(),
            ),
            ObjectStoreScheme::GoogleCloudStorage => {
                ("google_", "GOOGLE_SERVICE_ACCOUNT", |name| {
                    name.parse::<GoogleConfigKey>().is_ok()
                })
            }
            ObjectStoreScheme::MicrosoftAzure => {
                ("azure_", "AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY", |name| {
                    name.parse::<AzureConfigKey>().is_ok()
                })
            }
            _ => return Ok(Self::default()),
        };
        let mut values = Vec::new();
        for (variable, value) in env::vars_os() {
            let (variable, value) = (variable.to_string_lossy(), value.to_string_lossy());
            let (name, value) = (variable.to_ascii_lowercase(), value.trim());
            let is_read = variable == name.to_ascii_uppercase() && name.starts_with(vendor);
            if is_read && is_known(&name) && !value.is_empty() {
                let invalid = |problem| CommandError::usage(format!("{variable} {problem}"));
                values.push((validate(&name, value).map_err(invalid)?, value.to_owned()));
            }
        }
        // S3 Object Lock rejects uploads without a checksum, and some stores lack `DeleteObjects`.
        for (name, value) in
            [("aws_checksum_algorithm", "sha256"), ("aws_disable_bulk_delete", "true")]
        {
            if values.iter().all(|(given, _)| given != name) {
                values.push((name.to_owned(), value.to_owned()));
            }
        }
        values.retain(|(name, value)| name != "aws_checksum_algorithm" || value != "none");
        check_plain_http(vendor, &values)?;
        Ok(Self { values, credentials })
    }

    /// Formats an error without the secrets that a store or a parser may have echoed.
    fn describe(&self, error: &Error) -> String {
        let secrets = self.values.iter().filter(|(name, value)| {
            // Google's key is never sent, and has ordinary words that messages need.
            let is_secret = SECRET_NAMES.iter().any(|part| name.contains(part));
            is_secret
                && !name.ends_with("_id")
                && !name.ends_with("_file")
                && !value.starts_with('{')
        });
        let secrets: Vec<&str> = secrets.map(|(_, value)| value.as_str()).collect();
        error_body::summary(with_causes(error).as_bytes(), &secrets)
    }

    /// Explains why the client could not be created.
    pub fn rejected(&self, error: &Error) -> CommandError {
        let cause = with_causes(error);
        let is_quoted = |value: &str| cause.contains(&format!("parse \"{value}\""));
        if let Some((name, _)) = self.values.iter().find(|(_, value)| is_quoted(value)) {
            CommandError::usage(format!("{} has an invalid value", name.to_ascii_uppercase()))
        } else if self.credentials.starts_with("GOOGLE") {
            // The parsers' errors quote parts of the key.
            CommandError::usage("Google's credentials are invalid").advise(
                "set GOOGLE_SERVICE_ACCOUNT to the unmodified JSON key, or to the path of a \
                 readable file with it",
            )
        } else {
            CommandError::usage(self.describe(error)).advise(format!("check {}", self.credentials))
        }
    }

    /// Explains a failed request. `action` is a verb such as `read`.
    pub fn failed(&self, url: &str, action: &str, error: &Error) -> CommandError {
        let (cause, credentials) = (with_causes(error), self.credentials);
        let has = |parts: &[&str]| parts.iter().any(|part| cause.contains(part));
        let failed = |problem: &str| format!("{url}: {problem}: {}", self.describe(error));
        if has(&NO_BUCKET) {
            CommandError::usage(failed("the bucket does not exist"))
                .advise("create the bucket, or check its name, the region and the endpoint")
        } else if has(&NO_ROLE) {
            CommandError::unavailable(failed("cannot get credentials"))
                .advise(format!("set {credentials}, or check the role of the machine or pod"))
        } else if has(&["InvalidObjectState", "BlobArchived"]) {
            CommandError::rejected(failed("an object is in an archive tier"))
                .advise("restore the objects, and exempt the backup from that lifecycle rule")
        } else if has(&WRONG_CREDENTIALS) {
            CommandError::rejected(failed("access was denied, because the credentials are invalid"))
                .advise(format!("check {credentials}"))
        } else if has(&["403 Forbidden"]) {
            CommandError::rejected(failed(&format!("permission to {action} objects was denied")))
                .advise(
                    "a backup needs to read, list, write and delete objects, and a restore to \
                     read and list them",
                )
        } else {
            CommandError::unavailable(failed(&format!("cannot {action} objects")))
        }
    }
}

/// Tells a missing object from a missing bucket or role, which have the same status.
pub fn is_object_missing(error: &Error) -> bool {
    let cause = with_causes(error);
    matches!(error, Error::NotFound { .. })
        && !NO_BUCKET.iter().chain(&NO_ROLE).any(|part| cause.contains(part))
}

/// Checks a value that the client would print or panic on. Returns the name under which to pass it.
fn validate(name: &str, value: &str) -> Result<String, String> {
    let is_url = ["endpoint", "base_url", "authority_host", "full_uri"]
        .iter()
        .any(|part| name.contains(part));
    if name.starts_with("google_service_account") || name == "google_application_credentials" {
        return match (value.starts_with('{'), name.ends_with("_key")) {
            (true, _) => Ok("google_service_account_key".to_owned()),
            _ if !Path::new(value).exists() => Err(format!(
                "is neither a JSON key nor the path of a file: {}",
                redact::path(Path::new(value))
            )),
            (_, true) => Ok("google_service_account".to_owned()),
            (_, false) => Ok(name.to_owned()),
        };
    }
    if value.contains(char::is_control) && !name.ends_with("_certificate") {
        Err("contains a line break or another control character".to_owned())
    } else if is_url && !name.contains("fabric") && !is_endpoint(value) {
        Err("must be a URL such as https://storage.example.org, without credentials or a query"
            .to_owned())
    } else if name.ends_with("_region") && !value.bytes().all(is_name_byte) {
        Err("must be a name such as eu-west-1".to_owned())
    } else {
        Ok(name.to_owned())
    }
}

fn is_endpoint(text: &str) -> bool {
    text.parse::<tonic::transport::Uri>().is_ok()
        && Url::parse(text).is_ok_and(|url| {
            matches!(url.scheme(), "http" | "https")
                && text.contains("://")
                && url.password().is_none()
                && url.query().is_none()
        })
}

fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-_.".contains(&byte)
}

/// Rejects an `http://` endpoint if the settings do not allow plain HTTP. Without this check, the
/// HTTP client would fail on every request.
fn check_plain_http(vendor: &str, settings: &[(String, String)]) -> Result<(), CommandError> {
    let allowed = settings.iter().any(|(name, value)| {
        let enabled = ["1", "true", "on", "yes", "y"].contains(&&*value.to_ascii_lowercase());
        enabled && (name.ends_with("_allow_http") || name.ends_with("_use_emulator"))
    });
    let plain = settings.iter().find(|(name, value)| {
        let endpoints = ["endpoint", "endpoint_url", "endpoint_url_s3", "storage_endpoint"];
        name.strip_prefix(vendor).is_some_and(|name| endpoints.contains(&name))
            && value.to_ascii_lowercase().starts_with("http://")
    });
    match plain {
        Some((name, _)) if !allowed => {
            let (name, vendor) = (name.to_ascii_uppercase(), vendor.to_ascii_uppercase());
            Err(CommandError::usage(format!(
                "{name} is an http:// URL, but unencrypted connections are not allowed"
            ))
            .advise(format!("use an https:// endpoint, or set {vendor}ALLOW_HTTP=true")))
        }
        _ => Ok(()),
    }
}
