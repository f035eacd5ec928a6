//! Object store backend for Amazon S3, S3-compatible services, Google Cloud Storage and Azure Blob
//! Storage.

use futures::TryStreamExt as _;
use object_store::{
    Certificate, ClientOptions, Error, ObjectStore, ObjectStoreExt as _, ObjectStoreScheme,
    aws::AmazonS3Builder, azure::MicrosoftAzureBuilder, gcp::GoogleCloudStorageBuilder, parse_url,
    path::Path,
};
use refrain_cli_support::{CommandError, with_causes};
use tokio::sync::OnceCell;
use url::Url;

/// Prefixes of the environment variables that configure endpoints and credentials.
const ENV_PREFIXES: [&str; 3] = ["AWS_", "GOOGLE_", "AZURE_"];
const CHECKSUM_SETTING: &str = "aws_checksum_algorithm";

pub struct RemoteStore {
    objects: Box<dyn ObjectStore>,
    /// Path prefix in the URL.
    prefix: Path,
    root: OnceCell<Path>,
    /// URL as given by the user.
    pub url: String,
}

impl RemoteStore {
    /// Opens the store at a URL such as `s3://bucket/path`, with settings from the environment.
    pub fn at(url: &str) -> Result<Self, CommandError> {
        // The crypto provider is process-wide. Ignore the error, which only means that a provider
        // is already installed.
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let failed = |error: &dyn std::fmt::Display| {
            CommandError::usage(format!("{url}: {error}")).advise(
                "use a directory, s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH, and \
                 write `%` as `%25` in PATH; set the endpoint and credentials with the AWS_*, \
                 GOOGLE_* or AZURE_* environment variables",
            )
        };
        let parsed = Url::parse(url).map_err(|error| failed(&error))?;
        if parsed.scheme() == "memory" {
            return Err(failed(
                &"an in-memory store cannot be used for backups because it is lost when the \
                    process exits",
            ));
        }
        let settings = std::env::vars().filter(|(name, _)| {
            let mut prefixes = ENV_PREFIXES.iter();
            prefixes.any(|prefix| name.starts_with(prefix))
        });
        let settings = settings.map(|(name, value)| (name.to_ascii_lowercase(), value));
        let mut settings: Vec<(String, String)> = settings.collect();
        // S3 Object Lock rejects uploads without a checksum.
        if !settings.iter().any(|(name, _)| name == CHECKSUM_SETTING) {
            settings.push((CHECKSUM_SETTING.to_owned(), "sha256".to_owned()));
        }
        settings.retain(|(name, value)| name != CHECKSUM_SETTING || value != "none");
        check_endpoint(&parsed, &settings)?;
        let opened = open(&parsed, settings.into_iter());
        let (objects, prefix) = opened.map_err(|error| failed(&with_causes(&error)))?;
        Ok(Self { objects, prefix, root: OnceCell::new(), url: url.to_owned() })
    }

    /// Returns the prefix of all objects. Earlier versions percent-encoded characters such as `~`
    /// and `ü` in it, and their backups stay in that place.
    async fn root(&self) -> Result<&Path, CommandError> {
        let find = || async {
            let encoded = Path::from(self.prefix.as_ref());
            if encoded == self.prefix {
                return Ok(encoded);
            }
            match self.objects.get(&encoded.clone().join("manifest.json")).await {
                Ok(_) => Ok(encoded),
                // The credentials may be limited to the prefix.
                Err(Error::NotFound { .. } | Error::PermissionDenied { .. }) => {
                    Ok(self.prefix.clone())
                }
                Err(error) => Err(self.failed(&error)),
            }
        };
        self.root.get_or_try_init(find).await
    }

    async fn path(&self, name: &str) -> Result<Path, CommandError> {
        Ok(name.split('/').fold(self.root().await?.clone(), Path::join))
    }

    fn failed(&self, error: &Error) -> CommandError {
        let text = format!("{}: {}", self.url, with_causes(error));
        match error {
            Error::Unauthenticated { .. } | Error::PermissionDenied { .. } => {
                CommandError::rejected(text)
            }
            _ => CommandError::unavailable(text),
        }
    }

    pub async fn get(&self, name: &str) -> Result<Option<Vec<u8>>, CommandError> {
        let path = self.path(name).await?;
        let bytes = async { self.objects.get(&path).await?.bytes().await };
        match bytes.await {
            Ok(bytes) => Ok(Some(bytes.into())),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(self.failed(&error)),
        }
    }

    pub async fn put(&self, name: &str, bytes: &[u8]) -> Result<(), CommandError> {
        let path = self.path(name).await?;
        let put = self.objects.put(&path, bytes.to_vec().into());
        put.await.map(drop).map_err(|error| self.failed(&error))
    }

    pub async fn list(&self, prefix: &str) -> Result<Vec<(String, u64)>, CommandError> {
        let root = self.root().await?;
        let objects = self.objects.list(Some(&self.path(prefix).await?));
        let objects = objects.map_ok(|object| {
            let name: Path = object.location.prefix_match(root).into_iter().flatten().collect();
            (name.to_string(), object.size)
        });
        objects.try_collect().await.map_err(|error| self.failed(&error))
    }

    pub async fn remove(&self, name: &str) -> Result<(), CommandError> {
        match self.objects.delete(&self.path(name).await?).await {
            Ok(()) | Err(Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(self.failed(&error)),
        }
    }
}

/// Rejects an `http://` endpoint if the settings do not allow plain HTTP. Without this check, the
/// HTTP client would fail on every request.
fn check_endpoint(url: &Url, settings: &[(String, String)]) -> Result<(), CommandError> {
    let vendor = match ObjectStoreScheme::parse(url) {
        Ok((ObjectStoreScheme::AmazonS3, _)) => "aws_",
        Ok((ObjectStoreScheme::MicrosoftAzure, _)) => "azure_",
        _ => return Ok(()),
    };
    let vendor_settings = || settings.iter().filter(|(name, _)| name.starts_with(vendor));
    let allowed = vendor_settings().any(|(name, value)| {
        let enabled = ["1", "true", "on", "yes", "y"].contains(&&*value.to_ascii_lowercase());
        enabled && (name.ends_with("_allow_http") || name.ends_with("_use_emulator"))
    });
    let is_storage = |name: &str| {
        ["endpoint", "endpoint_url", "endpoint_url_s3", "storage_endpoint"]
            .contains(&&name[vendor.len()..])
    };
    match vendor_settings()
        .find(|(name, value)| is_storage(name) && value.to_ascii_lowercase().starts_with("http://"))
    {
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

/// Like `object_store::parse_url_opts`, but trusts the bundled root certificates if the system has
/// none.
fn open(
    url: &Url,
    settings: impl Iterator<Item = (String, String)>,
) -> Result<(Box<dyn ObjectStore>, Path), Error> {
    let mut options = ClientOptions::new();
    for root in refrain_net::http::fallback_roots() {
        options = options.with_root_certificate(Certificate::from_der(root)?);
    }
    // This is a macro because the builders have no common trait. `with_client_options` overwrites
    // any client settings that were applied earlier, so it must be called before `with_config`.
    macro_rules! build {
        ($builder:ty, $options:expr) => {{
            let builder = <$builder>::new().with_url(url.as_str()).with_client_options($options);
            let known = settings.filter_map(|(key, value)| Some((key.parse().ok()?, value)));
            Box::new(
                known
                    .fold(builder, |builder, (key, value)| builder.with_config(key, value))
                    .build()?,
            )
        }};
    }
    let (scheme, path) = ObjectStoreScheme::parse(url)?;
    let store: Box<dyn ObjectStore> = match scheme {
        ObjectStoreScheme::AmazonS3 => build!(AmazonS3Builder, options),
        // Allow HTTP to match the default of `GoogleCloudStorageBuilder`, which these options
        // replace.
        ObjectStoreScheme::GoogleCloudStorage => {
            build!(GoogleCloudStorageBuilder, options.with_allow_http(true))
        }
        ObjectStoreScheme::MicrosoftAzure => build!(MicrosoftAzureBuilder, options),
        _ => return parse_url(url),
    };
    Ok((store, path))
}

#[cfg(test)]
mod tests {
    use object_store::memory::InMemory;

    use super::*;

    #[tokio::test]
    async fn prefix_is_literal_unless_an_encoded_backup_exists() {
        for (prefix, encoded) in [
            ("", ""),
            ("a b+c/d", "a b+c/d"),
            ("100%", "100%25"),
            ("~a/zürich", "%7Ea/z%C3%BCrich"),
        ] {
            for root in [prefix, encoded] {
                let path = |name| Path::parse(format!("{root}/{name}")).unwrap();
                let url = format!("s3://bucket/{prefix}");
                let store = RemoteStore {
                    objects: Box::new(InMemory::new()),
                    prefix: ObjectStoreScheme::parse(&url.parse().unwrap()).unwrap().1,
                    root: OnceCell::new(),
                    url,
                };
                if root != prefix {
                    let manifest = path("manifest.json");
                    store.objects.put(&manifest, "{}".into()).await.unwrap();
                }
                store.put("keys/1.age", b"key").await.unwrap();
                store.objects.head(&path("keys/1.age")).await.unwrap();
                let listed = store.list("keys").await.unwrap();
                assert_eq!(listed, [("keys/1.age".to_owned(), 3)]);
                store.remove("keys/1.age").await.unwrap();
                assert_eq!(store.get("keys/1.age").await.unwrap(), None);
            }
        }
    }
}
