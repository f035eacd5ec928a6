//! AWS credentials, which are obtained anew for each request so that they can be renewed.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Context as _, Result, anyhow};
use object_store::{
    Certificate, ClientOptions,
    aws::{AmazonS3Builder, AwsCredential, AwsCredentialProvider},
};
use tokio::sync::OnceCell;

#[derive(Clone)]
pub enum Source {
    /// The secret access key is in `api_key_file`.
    Files {
        key_id: Option<String>,
        key_id_file: Option<PathBuf>,
        session_token_file: Option<PathBuf>,
    },
    /// The IAM role of the pod, task or instance.
    Role(OnceCell<AwsCredentialProvider>),
}

impl Source {
    /// Returns the current credentials. `secret` reads a file, and `key` the secret access key.
    pub async fn credentials(
        &self,
        secret: impl Fn(&Path) -> Result<String>,
        key: impl Fn() -> Result<String>,
        region: &str,
    ) -> Result<Arc<AwsCredential>> {
        match self {
            Self::Files { key_id, key_id_file, session_token_file } => {
                let read = |file: &Option<PathBuf>| file.as_deref().map(&secret);
                let key_id = read(key_id_file).transpose()?.or(key_id.clone());
                Ok(Arc::new(AwsCredential {
                    key_id: key_id.context("`access_key_id` is required")?,
                    secret_key: key()?,
                    token: read(session_token_file).transpose()?,
                }))
            }
            Self::Role(provider) => {
                let provider = provider.get_or_try_init(async || role_provider(region));
                let credentials = provider.await?.get_credential().await;
                // The error may quote a URL with the web identity token.
                credentials.map_err(|_| anyhow!("cannot obtain the credentials of the IAM role"))
            }
        }
    }
}

/// Returns the standard credential chain, which `object_store` offers only as part of a bucket.
fn role_provider(region: &str) -> Result<AwsCredentialProvider> {
    // The only error is that a provider has been installed already.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let mut options = ClientOptions::new();
    for root in refrain_net::http::fallback_roots() {
        options = options.with_root_certificate(Certificate::from_der(root)?);
    }
    let builder = AmazonS3Builder::from_env().with_client_options(options);
    let bucket = builder.with_region(region).with_bucket_name("unused").build();
    let bucket = bucket.context("the AWS environment variables are invalid")?;
    Ok(Arc::clone(bucket.credentials()))
}
