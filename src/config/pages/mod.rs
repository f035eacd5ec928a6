//! Branding, text, forms and mailer settings for the preference center, loaded from the file
//! specified by the `pages` setting.

mod active;
mod references;
mod shown;
#[cfg(test)]
mod tests;
mod texts;
mod website;

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use refrain_auth::is_issuer_url;
use refrain_base::{limits, redact};
use refrain_domain::{Namespace, PurposeName};
use serde::Deserialize;
use zeroize::Zeroizing;

pub use self::{active::ActivePages, references::KnownNames};
use super::ConfigError;

/// Display strings, keyed by language and then by name.
type Texts = BTreeMap<String, BTreeMap<String, String>>;

#[derive(Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Pages {
    /// The fallback language, used when the browser accepts none of the available ones.
    language: Option<String>,
    /// The origins that may embed the opt-out forms and preference pages in an iframe.
    pub sites: Vec<String>,
    /// Whether to serve `/.well-known/gpc.json`. By default, it is served if `sites` is set or a
    /// signal has been recorded.
    pub gpc_json: Option<bool>,
    /// The purposes whose defaults anonymous visitors may read, by namespace.
    published: BTreeMap<String, Vec<String>>,
    /// The purposes that appear in the preference center, in order, by namespace.
    shown: BTreeMap<String, Vec<String>>,
    /// The purposes that do not appear in the preference center, by namespace.
    hidden: BTreeMap<String, Vec<String>>,
    company: Brand,
    /// Branding by namespace. An entry overrides the default branding in `company`.
    brands: BTreeMap<String, Brand>,
    pub mailer: Option<Mailer>,
    pub forms: BTreeMap<String, Form>,
    texts: Texts,
    purposes: Texts,
    titles: Texts,
}

#[derive(Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Brand {
    pub name: String,
    /// The logo. The configuration file specifies a path, which is replaced with a `data:` URL
    /// during loading.
    pub logo: Option<String>,
    pub color: Option<Color>,
    pub color_dark: Option<Color>,
    pub privacy_url: Option<String>,
    /// The target of "Contact us" links: an `https://` or `mailto:` URL.
    pub contact_url: Option<String>,
    /// The public base URL of the preference center. Signed documents link to its `/u/verify`.
    pub public_url: Option<String>,
}

/// An RGB color.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Color(pub [u8; 3]);

impl TryFrom<String> for Color {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let bytes = text.strip_prefix('#').and_then(|digits| hex::decode(digits).ok());
        let bytes = bytes.and_then(|bytes| bytes.try_into().ok());
        bytes.map(Self).ok_or("expected a color such as \"#1d4ed8\"")
    }
}

/// The webhook that is called when a person asks to be emailed a link to the preference center.
#[derive(PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Mailer {
    pub url: String,
    pub ca_file: Option<PathBuf>,
    secret_file: PathBuf,
    #[serde(skip)]
    pub secret: Zeroizing<Vec<u8>>,
}

/// A public form in which a visitor enters an address to opt out.
#[derive(PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Form {
    #[serde(default)]
    pub namespace: String,
    pub purposes: Vec<String>,
}

impl Pages {
    /// Loads the file and the files that it references. Relative paths are resolved against the
    /// file's directory.
    pub fn read(path: &Path) -> Result<Self, ConfigError> {
        Self::load(path, true)
    }

    /// Loads a newer version of the file. Rejects a file that has become empty, which is the usual
    /// result of a failed `render > pages.toml`.
    pub fn reread(&self, path: &Path) -> Result<Self, ConfigError> {
        Self::load(path, *self == Self::default())
    }

    fn load(path: &Path, allow_empty: bool) -> Result<Self, ConfigError> {
        let read = || {
            let text =
                fs::read_to_string(path).map_err(|error| format!("cannot be read: {error}"))?;
            if !allow_empty && text.trim().is_empty() {
                return Err("the file is empty: to remove all settings, keep a comment".to_owned());
            }
            let mut pages: Self = toml::from_str(&text).map_err(|error| {
                // The error's `Display` output quotes the line, which may contain a secret.
                let before = error.span().and_then(|span| text.get(..span.start));
                let line = 1 + before.unwrap_or_default().matches('\n').count();
                format!("line {line}: {}", redact::type_error(error.message()))
            })?;
            pages.resolve(path.parent().unwrap_or(path)).map(|()| pages)
        };
        read().map_err(|error: String| {
            ConfigError::single(
                format!("pages file {}", path.display()),
                error.trim_end(),
                "see deploy/pages.toml for an example",
            )
        })
    }

    fn resolve(&mut self, dir: &Path) -> Result<(), String> {
        self.check_texts()?;
        if let Some(site) = self.sites.iter().find(|site| !is_origin(site)) {
            return Err(format!(
                "sites: invalid origin `{site}`: expected a scheme and host, such as \
                 https://shop.example.com"
            ));
        }
        self.check_published()?;
        self.check_shown()?;
        self.company.resolve(dir)?;
        for (namespace, brand) in &mut self.brands {
            Namespace::parse(namespace).map_err(|error| format!("brands.{namespace}: {error}"))?;
            brand.resolve(dir)?;
        }
        for (name, form) in &self.forms {
            let valid = form.purposes.iter().all(|purpose| PurposeName::parse(purpose).is_ok());
            if !valid || !(1..=limits::MAX_PURPOSES_PER_REQUEST).contains(&form.purposes.len()) {
                return Err(format!(
                    "forms.{name}: `purposes` must list 1 to 64 valid purpose names, or \"*\""
                ));
            }
        }
        self.mailer.as_mut().map_or(Ok(()), |mailer| mailer.resolve(dir))
    }

    pub fn brand(&self, namespace: &str) -> &Brand {
        self.brands.get(namespace).unwrap_or(&self.company)
    }

    /// Returns the target of a namespace's "Contact us" links, by default the privacy policy.
    pub fn contact_url(&self, namespace: &str) -> Option<&str> {
        let (brand, company) = (self.brand(namespace), &self.company);
        [&brand.contact_url, &company.contact_url, &brand.privacy_url, &company.privacy_url]
            .into_iter()
            .find_map(Option::as_deref)
    }

    /// Returns the public URL of the page that verifies a namespace's signed documents.
    pub fn verify_url(&self, namespace: &str) -> Option<String> {
        let base =
            self.brand(namespace).public_url.as_ref().or(self.company.public_url.as_ref())?;
        Some(format!("{}/u/verify", base.trim_end_matches('/')))
    }
}

/// Returns `true` if `text` is a plain origin that cannot inject other directives into a
/// `Content-Security-Policy` header.
fn is_origin(text: &str) -> bool {
    let host = text.strip_prefix("https://").or(text.strip_prefix("http://"));
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-:*".contains(&byte);
    host.is_some_and(|host| !host.is_empty() && host.bytes().all(is_allowed))
}

impl Brand {
    fn resolve(&mut self, dir: &Path) -> Result<(), String> {
        if self.privacy_url.as_ref().is_some_and(|url| !url.starts_with("https://")) {
            return Err("privacy_url: expected a URL that starts with https://".to_owned());
        }
        let is_contact = |url: &str| {
            let target = url.strip_prefix("https://").or(url.strip_prefix("mailto:"));
            target.is_some_and(|target| !target.is_empty())
        };
        if !self.contact_url.as_deref().is_none_or(is_contact) {
            return Err(
                "contact_url: expected a URL that starts with https:// or mailto:".to_owned()
            );
        }
        if !self.public_url.as_deref().is_none_or(is_issuer_url) {
            return Err(
                "public_url: expected an https:// URL (or http:// for localhost) without a query \
                 string"
                    .to_owned(),
            );
        }
        let Some(logo) = &mut self.logo else {
            return Ok(());
        };
        let kind = match &*logo.rsplit('.').next().unwrap_or_default().to_ascii_lowercase() {
            "svg" => "svg+xml",
            "png" => "png",
            "webp" => "webp",
            "jpg" | "jpeg" => "jpeg",
            _ => {
                return Err(format!("logo {logo}: expected a .svg, .png, .webp or .jpg file"));
            }
        };
        let bytes = fs::read(dir.join(&logo)).map_err(|error| format!("logo {logo}: {error}"))?;
        if bytes.len() > limits::MAX_LOGO_BYTES {
            return Err(format!(
                "logo {logo}: too large: the maximum is {} bytes, because the logo is embedded in \
                 every page",
                limits::MAX_LOGO_BYTES
            ));
        }
        *logo = format!("data:image/{kind};base64,{}", STANDARD.encode(bytes));
        Ok(())
    }
}

impl Mailer {
    fn resolve(&mut self, dir: &Path) -> Result<(), String> {
        // Requests to the mailer contain subject tokens, so require HTTPS except on loopback. OIDC
        // issuer URLs have the same requirement, so reuse that check.
        if !is_issuer_url(&self.url) {
            return Err(
                "mailer.url: expected an https:// URL (or http:// for localhost) without a query \
                 string"
                    .to_owned(),
            );
        }
        self.ca_file = self.ca_file.as_ref().map(|path| dir.join(path));
        let text = fs::read_to_string(dir.join(&self.secret_file)).map(Zeroizing::new);
        let text = text.map_err(|error| format!("mailer.secret_file: {error}"))?;
        let secret = STANDARD.decode(text.trim().trim_start_matches("whsec_"));
        let secret = secret.ok().filter(|secret| secret.len() >= 24);
        let expected = "mailer.secret_file: expected at least 24 bytes in base64 (generate them \
             with `openssl rand -base64 32`)";
        self.secret = Zeroizing::new(secret.ok_or(expected)?);
        Ok(())
    }
}
