//! Object store backend for Amazon S3, S3-compatible services, Google Cloud Storage and Azure Blob
//! Storage.

use futures::TryStreamExt as _;
use object_store::{
    Certificate, ClientOptions, Error, ObjectStore, ObjectStoreExt as _, ObjectStoreScheme,
    aws::AmazonS3Builder, azure::MicrosoftAzureBuilder, gcp::GoogleCloudStorageBuilder, parse_url,
    path::Path,
};
use refrain_base::redact;
use refrain_command::CommandError;
use tokio::sync::OnceCell;
use url::Url;

use super::settings::{Settings, is_object_missing};

pub struct RemoteStore {
    objects: Box<dyn ObjectStore>,
    /// Path prefix in the URL.
    prefix: Path,
    root: OnceCell<Path>,
    /// URL as given by the user.
    pub url: String,
    settings: Settings,
}

impl RemoteStore {
    /// Opens the store at a URL such as `s3://bucket/path`, with settings from the environment.
    pub fn at(url: &str) -> Result<Self, CommandError> {
        // The crypto provider is process-wide. Ignore the error, which only means that a provider
        // is already installed.
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let failed = |problem: &str| {
            CommandError::usage(format!("{}: {problem}", redact::url(url))).advise(
                "use a directory, s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH, and \
                 write `%` as `%25` in PATH; set the endpoint and credentials with the AWS_*, \
                 GOOGLE_* or AZURE_* environment variables",
            )
        };
        let mut parsed = Url::parse(url).map_err(|error| failed(&error.to_string()))?;
        // The client ignores these parts, but prints them.
        let _ = parsed.set_password(None);
        parsed.set_query(None);
        if parsed.scheme() == "memory" {
            return Err(failed(
                "an in-memory store cannot be used for backups because it is lost when the \
                 process exits",
            ));
        }
        let (scheme, prefix) = ObjectStoreScheme::parse(&parsed)
            .ok()
            .filter(|(scheme, _)| *scheme != ObjectStoreScheme::Http)
            .ok_or_else(|| failed("the scheme or the path is not supported"))?;
        let settings = Settings::read(&scheme)?;
        let objects =
            open(&parsed, &scheme, &settings).map_err(|error| settings.rejected(&error))?;
        Ok(Self { objects, prefix, root: OnceCell::new(), url: url.to_owned(), settings })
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
                Err(error) => Err(self.failed("read", &error)),
            }
        };
        self.root.get_or_try_init(find).await
    }

    async fn path(&self, name: &str) -> Result<Path, CommandError> {
        Ok(name.split('/').fold(self.root().await?.clone(), Path::join))
    }

    fn failed(&self, action: &str, error: &Error) -> CommandError {
        self.settings.failed(&redact::url(&self.url), action, error)
    }

    pub async fn get(&self, name: &str) -> Result<Option<Vec<u8>>, CommandError> {
        let path = self.path(name).await?;
        let bytes = async { self.objects.get(&path).await?.bytes().await };
        match bytes.await {
            Ok(bytes) => Ok(Some(bytes.into())),
            Err(error) if is_object_missing(&error) => Ok(None),
            Err(error) => Err(self.failed("read", &error)),
        }
    }

    pub async fn put(&self, name: &str, bytes: &[u8]) -> Result<(), CommandError> {
        let path = self.path(name).await?;
        let put = self.objects.put(&path, bytes.to_vec().into());
        put.await.map(drop).map_err(|error| self.failed("write", &error))
    }

    pub async fn list(&self, prefix: &str) -> Result<Vec<(String, u64)>, CommandError> {
        let root = self.root().await?;
        let objects = self.objects.list(Some(&self.path(prefix).await?));
        let objects = objects.map_ok(|object| {
            let name: Path = object.location.prefix_match(root).into_iter().flatten().collect();
            (name.to_string(), object.size)
        });
        objects.try_collect().await.map_err(|error| self.failed("list", &error))
    }

    pub async fn remove(&self, name: &str) -> Result<(), CommandError> {
        match self.objects.delete(&self.path(name).await?).await {
            Err(error) if !is_object_missing(&error) => Err(self.failed("delete", &error)),
            _ => Ok(()),
        }
    }
}

/// Like `object_store::parse_url_opts`, but trusts the bundled root certificates if the system has
/// none.
fn open(
    url: &Url,
    scheme: &ObjectStoreScheme,
    settings: &Settings,
) -> Result<Box<dyn ObjectStore>, Error> {
    let mut options = ClientOptions::new();
    for root in refrain_net::http::fallback_roots() {
        options = options.with_root_certificate(Certificate::from_der(root)?);
    }
    // This is a macro because the builders have no common trait. `with_client_options` overwrites
    // any client settings that were applied earlier, so it must be called before `with_config`.
    macro_rules! build {
        ($builder:ty, $options:expr) => {{
            let builder = <$builder>::new().with_url(url.as_str()).with_client_options($options);
            let known =
                settings.values.iter().filter_map(|(key, value)| Some((key.parse().ok()?, value)));
            Box::new(
                known
                    .fold(builder, |builder, (key, value)| builder.with_config(key, value))
                    .build()?,
            )
        }};
    }
    Ok(match scheme {
        ObjectStoreScheme::AmazonS3 => build!(AmazonS3Builder, options),
        // Allow HTTP to match the default of `GoogleCloudStorageBuilder`, which these options
        // replace.
        ObjectStoreScheme::GoogleCloudStorage => {
            build!(GoogleCloudStorageBuilder, options.with_allow_http(true))
        }
        ObjectStoreScheme::MicrosoftAzure => build!(MicrosoftAzureBuilder, options),
        _ => parse_url(url)?.0,
    })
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
                    settings: Settings::default(),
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
