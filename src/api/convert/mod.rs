//! Conversions from API messages to domain types.
//!
//! Raw identifiers are replaced by subject tokens here, before they reach any other layer.

pub mod responses;
mod review;
mod subjects;

use std::collections::BTreeSet;

use prost_types::Timestamp;
use refrain_domain::{
    DefaultOrigin, EventId, Evidence, FamilyPurposes, IdentifierType, ListName, Millis, Namespace,
    NamespaceSettings, OpaqueKey, Parent, Purpose, PurposeName, Region, Rejection, RequestId,
    SEALING_RANDOM_BYTES, SchemaFloor, SealedEvidence, ServiceName, Signal, SubjectToken, Token,
    TypeSettings, check_purposes, require_known_key,
};
use refrain_proto::v1;
use tokio::time::Instant;
use uuid::Uuid;
use zeroize::Zeroizing;

use super::{
    Api, Call,
    status::{Failure, Input},
};
use crate::limits;

pub use self::subjects::{
    Converter, RawIdentifiers, RawSubject, Staleness, preference_tokens, writable_tokens,
};

/// Parses a namespace name. An empty name means `default`.
pub fn namespace(name: &str) -> Result<Namespace, Rejection> {
    Ok(optional_namespace(name)?.unwrap_or_else(Namespace::default_namespace))
}

pub fn optional_namespace(name: &str) -> Result<Option<Namespace>, Rejection> {
    let named = !name.is_empty();
    named.then(|| Namespace::parse(name)).transpose()
}

pub fn optional_list(name: &str) -> Result<Option<ListName>, Rejection> {
    (!name.is_empty()).then(|| ListName::parse_unqualified(name)).transpose()
}

pub fn optional_service(name: &str) -> Result<Option<ServiceName>, Rejection> {
    let service = ServiceName::parse(name)?;
    Ok((!service.is_none()).then_some(service))
}

/// Validates a page size. A value of 0 selects the default.
pub fn page_size(requested: u32) -> Result<usize, Input> {
    match usize::try_from(requested) {
        Ok(0) => Ok(limits::DEFAULT_EVENTS_PER_PAGE),
        Ok(size) if size <= limits::MAX_EVENTS_PER_PAGE => Ok(size),
        _ => Err(Input::PageSizeInvalid),
    }
}

/// Parses a list of 1 to 64 distinct purposes.
pub fn purposes<'a>(
    names: impl IntoIterator<Item = &'a String> + Clone,
) -> Result<Vec<PurposeName>, Rejection> {
    if names.clone().into_iter().count() > limits::MAX_PURPOSES_PER_REQUEST {
        return Err(Rejection::TooManyPurposes);
    }
    let purposes = names.into_iter().map(|name| PurposeName::parse(name));
    let purposes = purposes.collect::<Result<Vec<_>, _>>()?;
    check_purposes(&purposes)?;
    Ok(purposes)
}

/// Converts a purpose definition. Rejects a nonzero schema floor, which must be set with
/// `SetSchemaFloor`.
pub fn purpose(message: v1::Purpose) -> Result<Purpose, Failure> {
    if message.schema_floor != 0 {
        return Err(Input::FloorOfItsOwn.into());
    }
    let name = PurposeName::parse(&message.name)?;
    let follows_parent = message.follows_parent();
    if follows_parent && name.parent().is_none() {
        return Err(Input::DefaultRequired.into());
    }
    let inherited = message.regions.iter().filter(|entry| message.inherits(entry));
    let inherited = inherited.map(|entry| Region::parse(&entry.region));
    let origin = DefaultOrigin {
        follows_parent,
        regions: inherited.collect::<Result<_, _>>()?,
        ..DefaultOrigin::default()
    };
    Ok(Purpose {
        name,
        origin,
        description: message.description,
        // Essential purposes are always allowed, so they need no default.
        default_deny: message.default_deny.unwrap_or(follows_parent),
        essential: message.essential,
        schema_version: message.schema_version,
        also_denied_by: message
            .also_denied_by
            .iter()
            .map(|name| PurposeName::parse(name))
            .collect::<Result<_, _>>()?,
        since: message.since,
        since_at: Millis(0),
        former_names: message
            .former_names
            .iter()
            .map(|name| PurposeName::parse(name))
            .collect::<Result<_, _>>()?,
        removed: false,
        regions: message
            .regions
            .iter()
            .map(|default| Ok((Region::parse(&default.region)?, default.deny)))
            .collect::<Result<_, Rejection>>()?,
        consent_text: message.consent_text,
        consent_since: message.consent_since,
        earlier_texts: Vec::new(),
        deciding_type: match &*message.deciding_type {
            "" => None,
            name => Some(IdentifierType::parse(name)?),
        },
    })
}

/// Parses a region. Returns `None` for an empty string.
pub fn region(text: &str) -> Result<Option<Region>, Rejection> {
    let named = !text.is_empty();
    named.then(|| Region::parse(text)).transpose()
}

/// Converts a namespace settings update. Empty fields leave the current setting unchanged.
pub fn settings(
    namespace: Namespace,
    message: &v1::NamespaceSettings,
) -> Result<NamespaceSettings, Rejection> {
    let gpc_purposes = message.gpc_purposes.iter().map(|name| PurposeName::parse(name));
    let linked_types = message.linked_types.iter().map(|name| IdentifierType::parse(name));
    let parent = (!message.parent.is_empty()).then(|| Parent::parse(&message.parent));
    Ok(NamespaceSettings {
        namespace,
        gpc_purposes: gpc_purposes.collect::<Result<_, _>>()?,
        linked_types: linked_types.collect::<Result<_, _>>()?,
        ask_again_after_days: message.ask_again_after_days,
        parent: parent.transpose()?,
        phone_country: region(&message.phone_country)?,
        types: TypeSettings::parse(
            &message.identifier_types,
            &message.type_aliases,
            &message.group_types,
        )?,
        family_purposes: FamilyPurposes::parse(&message.family_purposes)?,
        devices_inherit: message.devices_inherit,
    })
}

/// Converts a schema floor. An empty purpose means the cluster-wide floor.
pub fn floor(message: &v1::SchemaFloor) -> Result<SchemaFloor, Rejection> {
    Ok(SchemaFloor {
        purpose: match &*message.purpose {
            "" => None,
            name => Some(PurposeName::parse(name)?),
        },
        version: message.version,
    })
}

/// Parses the ID of a proposed change. A malformed ID is reported as an unknown change.
pub fn change_id(text: &str) -> Result<EventId, Rejection> {
    Uuid::try_parse(text).map(EventId).map_err(|_| Rejection::ChangeUnknown)
}

/// Validates a timestamp and converts it to milliseconds.
pub fn time(at: &Timestamp) -> Result<Millis, Input> {
    let valid = |millis: &Millis| at.nanos < 1_000_000_000 && *millis <= Millis::MAX;
    let millis = Millis::from_timestamp(at).filter(valid);
    millis.ok_or(Input::TimeInvalid)
}

/// Converts a protobuf `Channel`. Returns `None` for the unspecified value.
pub fn channel(number: i32) -> Result<Option<refrain_domain::Channel>, Input> {
    let channel = (number != 0).then(|| number.try_into());
    channel.transpose().map_err(|_| Input::ChannelInvalid)
}

/// Converts a protobuf `Signal`, which indicates how a preference was expressed. An unspecified
/// value defaults to `User`.
pub fn signal(number: i32) -> Result<Signal, Rejection> {
    match v1::Signal::try_from(number) {
        Ok(v1::Signal::Unspecified | v1::Signal::User) => Ok(Signal::User),
        Ok(v1::Signal::Gpc) => Ok(Signal::Gpc),
        Ok(v1::Signal::ListUnsubscribe) => Ok(Signal::ListUnsubscribe),
        Ok(v1::Signal::Import) => Ok(Signal::Import),
        Ok(v1::Signal::Operator) => Ok(Signal::Operator),
        Ok(v1::Signal::Probe) => Ok(Signal::Probe),
        Ok(v1::Signal::Link) => Ok(Signal::Link),
        Ok(v1::Signal::Unconfirmed) => Err(Rejection::SignalInvalid {
            why: "clients cannot set the `unconfirmed` signal; to request a double opt-in, set \
                `confirm` instead",
        }),
        Err(_) => Err(Rejection::SignalInvalid { why: "unknown enum value" }),
    }
}

/// Returns the request ID to echo in a response. This is the caller's opaque idempotency key if the
/// request had one, and `id` otherwise.
pub fn response_request_id(given: &str, id: RequestId) -> String {
    if given.is_empty() || RequestId::parse(given) == Ok(id) {
        id.to_string()
    } else {
        given.to_owned()
    }
}

/// Parses and deduplicates the subject tokens of a watch filter.
///
/// The second part of an extended token is the same in the whole family, so it counts only if the
/// watch `is_scoped` to namespaces.
pub fn token_filter(tokens: &[String], is_scoped: bool) -> Result<Vec<Token>, Failure> {
    let tokens: BTreeSet<&String> = tokens.iter().collect();
    if tokens.len() > limits::MAX_WATCH_FILTERS {
        return Err(Input::TooManyFilters.into());
    }
    // Events are matched by token alone, so the identifier type is a placeholder.
    let identifier_type = IdentifierType::parse("any")?;
    let mut parsed = BTreeSet::new();
    for text in tokens {
        let subject = SubjectToken::parse(&identifier_type, text)?;
        parsed.insert(require_known_key(subject[0].token)?);
        let parts = if is_scoped { 2 } else { 1 };
        parsed.extend(subject.iter().flat_map(|one| one.parts().take(parts)));
    }
    Ok(parsed.into_iter().collect())
}

/// Parses and deduplicates the namespaces and purposes of a watch filter.
pub fn filters(
    namespaces: &[String],
    purposes: &[String],
) -> Result<(Vec<Namespace>, Vec<PurposeName>), Failure> {
    if namespaces.len().max(purposes.len()) > limits::MAX_WATCH_FILTERS {
        return Err(Input::TooManyFilters.into());
    }
    let namespaces = namespaces.iter().map(|name| Namespace::parse(name));
    let namespaces: BTreeSet<Namespace> = namespaces.collect::<Result<_, _>>()?;
    let purposes = purposes.iter().map(|name| PurposeName::parse(name));
    let purposes: BTreeSet<PurposeName> = purposes.collect::<Result<_, _>>()?;
    Ok((namespaces.into_iter().collect(), purposes.into_iter().collect()))
}

impl Api {
    /// Parses a request ID, or generates one if `text` is empty.
    pub fn request_id(&self, text: &str) -> Result<RequestId, Rejection> {
        if text.is_empty() {
            Ok(self.fresh_request_id(self.authority().time_for_ids()))
        } else {
            RequestId::parse(text)
        }
    }

    /// Parses the idempotency key of an opt-out, signal or opt-in. The key is either a request ID
    /// or an opaque string chosen by the caller. Returns `(text, None)` for a request ID, and
    /// `("", Some(hash))` for an opaque key.
    pub fn idempotency_key<'a>(
        &self,
        call: &Call,
        text: &'a str,
    ) -> Result<(&'a str, Option<OpaqueKey>), Rejection> {
        if text.is_empty() || RequestId::is_uuid_v7(text, self.authority().time_for_ids()) {
            return Ok((text, None));
        }
        let key = OpaqueKey::new(&self.parts().token_key, call.caller.principal(), text)?;
        Ok(("", Some(key)))
    }

    /// Parses or generates the ID of a request that suspends or revokes opt-outs.
    ///
    /// The state machine uses the timestamp in the ID to determine which opt-outs the caller could
    /// have seen. A generated ID is therefore dated by [`Authority::linearizable_time`].
    ///
    /// [`Authority::linearizable_time`]: refrain_authority::Authority::linearizable_time
    pub async fn linearizable_request_id(
        &self,
        text: &str,
        arrived_at: Instant,
        deadline: Instant,
    ) -> Result<RequestId, Failure> {
        if text.is_empty() {
            let at = self.authority().linearizable_time(arrived_at, deadline).await?;
            Ok(self.fresh_request_id(at))
        } else {
            Ok(RequestId::parse(text)?)
        }
    }

    /// Generates a request ID. The ID is generated by the receiving node rather than the leader, so
    /// that it stays the same if forwarding to the leader is retried.
    pub(crate) fn fresh_request_id(&self, at: Millis) -> RequestId {
        let mut random = [0; 10];
        self.parts().entropy.fill(&mut random);
        RequestId::new(at, random)
    }

    /// Validates and encrypts the evidence of an opt-in. The plaintext is not passed beyond this
    /// point.
    pub async fn encrypt_evidence(
        &self,
        evidence: v1::Evidence,
        deadline: Instant,
    ) -> Result<SealedEvidence, Failure> {
        let evidence = Evidence {
            statement: evidence.statement,
            ip_address: evidence.ip_address,
            user_agent: evidence.user_agent,
        };
        evidence.validate()?;
        let sealer = self.authority().sealer(deadline).await?;
        let mut random = Zeroizing::new([0; SEALING_RANDOM_BYTES]);
        self.parts().entropy.fill(&mut *random);
        let mut encrypted = sealer.seal(&evidence, &random)?;
        // The digest is replicated. Anyone with the token key could guess the contents of the
        // evidence and check the guess against the digest. To prevent this, hash the digest again
        // with `opt_in_link_key`, which gates never receive.
        encrypted.digest = self.parts().opt_in_link_key.blind(encrypted.digest);
        Ok(encrypted)
    }
}
