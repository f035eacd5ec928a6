//! Offline evaluation of a stamp for a namespace and purpose.

use super::{
    StampError,
    claims::{Claims, Stamped},
    jwk::KeySet,
};

/// The processing that the holder of a stamp intends to perform.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Wanted<'a> {
    /// The namespace of the data. An empty string means `default`.
    pub namespace: &'a str,
    /// The purpose of the processing. It must exactly match one of the stamp's purposes. A
    /// descendant purpose does not match.
    pub purpose: &'a str,
}

/// The result of evaluating a stamp without contacting the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Offline {
    /// The stamp does not permit processing.
    Deny(Denied),
    /// Processing was allowed when the stamp was issued. This alone does not authorize processing,
    /// because the person may have opted out since then.
    AllowedAsOf(AllowedAsOf),
}

/// The reason why a stamp does not permit processing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Denied {
    /// The stamp is invalid.
    #[error(transparent)]
    Stamp(#[from] StampError),
    /// The stamp contains a DENY decision.
    #[error("the stamp contains a DENY decision made at revision {revision}")]
    Said {
        /// The revision at which the decision was made.
        revision: u64,
    },
    /// The stamp is for a different namespace.
    #[error("the stamp is for a different namespace")]
    NamespaceDiffers,
    /// The stamp does not cover the requested purpose.
    #[error("the stamp does not cover the requested purpose")]
    PurposeDiffers,
}

/// A verified ALLOW decision as of a specific revision. Only [`KeySet::judge`] creates this value.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub struct AllowedAsOf(Claims);

impl AllowedAsOf {
    /// Returns the revision at which the decision was made. Later changes are not taken into
    /// account.
    pub fn revision(&self) -> u64 {
        self.0.revision
    }

    /// Returns the namespace in which the decision was made.
    pub fn namespace(&self) -> &str {
        &self.0.namespace
    }

    /// Returns the person's subject tokens. Use them to confirm that the stamp refers to the person
    /// whose data you are processing.
    pub fn tokens(&self) -> &[String] {
        &self.0.tokens
    }

    /// Returns the purposes that were allowed.
    pub fn purposes(&self) -> &[String] {
        &self.0.purposes
    }

    /// Returns the service that requested the decision. May be empty.
    pub fn service(&self) -> &str {
        &self.0.service
    }

    /// Returns the time of the decision, in seconds since the Unix epoch.
    pub fn issued_at(&self) -> u64 {
        self.0.issued_at
    }

    /// Returns the stamp's expiry, in seconds since the Unix epoch.
    pub fn expires_at(&self) -> u64 {
        self.0.expires_at
    }

    /// Returns the decision ID.
    pub fn decision_id(&self) -> &str {
        &self.0.decision_id
    }

    /// Returns `true` if the stamp is within its validity period at `now`. Use this to check
    /// whether a result that you stored earlier has expired.
    pub fn lives_at(&self, now: u64) -> bool {
        self.0.check_time(now).is_ok()
    }
}

impl KeySet {
    /// Verifies a stamp and evaluates it for the namespace and purpose in `wanted`. `now` is in
    /// seconds since the Unix epoch.
    pub fn judge(&self, stamp: &str, wanted: Wanted<'_>, now: u64) -> Offline {
        match self.allowed(stamp, wanted, now) {
            Ok(allowed) => Offline::AllowedAsOf(allowed),
            Err(denied) => Offline::Deny(denied),
        }
    }

    fn allowed(&self, stamp: &str, wanted: Wanted<'_>, now: u64) -> Result<AllowedAsOf, Denied> {
        let claims = self.verify(stamp, now)?;
        let namespace = match wanted.namespace {
            "" => "default",
            named => named,
        };
        if claims.namespace != namespace {
            return Err(Denied::NamespaceDiffers);
        }
        if !claims.purposes.iter().any(|purpose| purpose == wanted.purpose) {
            return Err(Denied::PurposeDiffers);
        }
        match claims.decision {
            Stamped::Allow => Ok(AllowedAsOf(claims)),
            Stamped::Deny => Err(Denied::Said { revision: claims.revision }),
        }
    }
}
