//! The namespace's phone country, which is the default for `--region` when a list is read.

use refrain_client::{Client, Error};
use refrain_domain::Region;

use super::{Output, Session};

/// The result of looking up the phone country of a session's namespace.
pub struct PhoneCountry(pub Result<Option<Region>, Error>);

impl PhoneCountry {
    /// Reads the country through `client`.
    pub async fn read(client: &Client, session: &Session) -> Self {
        let namespace = session.flags.namespace.as_deref().filter(|name| !name.is_empty());
        let namespace = namespace.unwrap_or("default");
        let country = client.phone_country(namespace).await;
        Self(country.map(|country| Region::parse(&country?).ok()))
    }

    /// Fails if the lookup failed temporarily. The calls that follow could succeed, and would then
    /// process a list that was read without the country.
    pub fn require_response(self) -> Result<Self, Error> {
        match self.0 {
            Err(error) if error.is_temporary() => Err(error),
            result => Ok(Self(result)),
        }
    }

    /// Returns the country to use, with a note if there is one or if the lookup failed.
    pub fn announce(self, output: &Output) -> Option<Region> {
        match &self.0 {
            Ok(None) => {}
            Ok(Some(country)) => output.note(format_args!(
                "using the namespace's phone country, {country}, as the default for --region"
            )),
            Err(error) => output.note(format_args!(
                "cannot read the namespace's phone country ({}); if the list has phone numbers \
                 without a country code, pass --region so that they are detected and validated",
                error.reason()
            )),
        }
        self.0.ok().flatten()
    }
}
