//! Signed links for one-click unsubscribe (RFC 8058) and the preference center.
//!
//! A link is created for one subject and acts as a bearer credential.

mod browser;
mod confirm;

use refrain_auth::{Caller, Permission, Requirement, Requirements};
use refrain_authority::SubmitOutcome;
use refrain_domain::{
    Access, Body, Millis, Namespace, Purpose, PurposeName, Rejection, ServiceName, SetPreference,
    Signal, State, SubjectToken, TokenRole, TokensByNamespace,
};
use refrain_proto::v1::{
    CreateLinkRequest, CreateLinkResponse, CreatePageLinkRequest, CreatePageLinkResponse,
    GetTokensRequest, Identifier, IdentifierWarning, identifier::Form,
};
use tokio::time::Instant;

use crate::{
    Api, Call,
    convert::{self, RawIdentifiers},
    limits,
    signed::link::{PageLink, UnsubscribeLink},
    status::{Failure, Input},
};

/// The purposes in an unsubscribe link, resolved against the current registry. After the link was
/// created, a purpose may have been removed or marked as essential (always allowed).
struct LinkPurposes {
    /// Purposes that the person can opt out of, with their descriptions. The description of `*` is
    /// empty.
    purposes: Vec<(PurposeName, String)>,
    essential: Vec<PurposeName>,
    /// A purpose in the link that is not in the registry, if any.
    unknown: Option<PurposeName>,
    schema_version: u32,
}

impl LinkPurposes {
    fn resolve(
        state: &State,
        namespace: &Namespace,
        names: &[PurposeName],
    ) -> Result<Self, Rejection> {
        super::check_namespace(state, namespace)?;
        let registry = state.registry();
        let mut link_purposes = Self {
            purposes: Vec::new(),
            essential: Vec::new(),
            unknown: None,
            schema_version: registry.schema_version(),
        };
        for name in names {
            let (name, description) = match registry.get(name) {
                Some(Purpose { essential: true, .. }) => {
                    link_purposes.essential.push(name.clone());
                    continue;
                }
                Some(purpose) => (&purpose.name, purpose.description.clone()),
                None if name.is_root() => (name, String::new()),
                None => {
                    link_purposes.unknown = Some(name.clone());
                    continue;
                }
            };
            link_purposes.purposes.push((name.clone(), description));
        }
        Ok(link_purposes)
    }
}

/// Returns the permissions that the holder of a preference center link has. They apply only to the
/// subject in the link.
pub fn page_link_permissions(for_site: bool) -> &'static [Permission] {
    use Permission::{Check, OptIn, OptOut};
    if for_site { &[Check, OptOut] } else { &[Check, OptOut, OptIn] }
}

/// Shortens a subject token for a link that would be too long. Phone numbers and device IDs keep
/// their other tokens, because hashed lists use them.
fn keep_primary_token(identifier: &mut Identifier) {
    if !matches!(&*identifier.r#type, "phone" | "device")
        && let Some(Form::Token(text)) = &mut identifier.form
        && let Some(role) = text.find(|c: char| c.is_ascii_uppercase())
    {
        text.truncate(role.saturating_sub(1));
    }
}

/// Returns the path of a signed link. If the link is too long to sign, shortens it and tries again.
fn signed_path<L>(
    link: &mut L,
    sign: impl Fn(&L) -> Option<String>,
    shorten: impl FnOnce(&mut L),
) -> Result<String, Input> {
    let signed = sign(link).or_else(|| {
        shorten(link);
        sign(link)
    });
    Ok(format!("/u/{}", signed.ok_or(Input::LinkTooLarge)?))
}

impl Api {
    pub async fn create_link(
        &self,
        call: Call,
        request: CreateLinkRequest,
    ) -> Result<CreateLinkResponse, Failure> {
        if request.identifiers.len() > limits::MAX_LINK_IDENTIFIERS
            || request.purposes.len() > limits::MAX_LINK_PURPOSES
        {
            return Err(Input::LinkTooLarge.into());
        }
        let identifiers = RawIdentifiers(request.identifiers);
        let namespace = convert::namespace(&request.namespace)?;
        let purposes = convert::purposes(&request.purposes)?;
        // Validate the link now, because it cannot be corrected once it has been sent.
        let requirements = Requirements::for_each(Permission::OptOut, &namespace, &purposes);
        let read = self.read(&call, requirements, |state, _| {
            let settings = state.read_settings(&namespace);
            let tokenizer = settings.tokenizer(&self.parts().token_key);
            let tokens = tokenizer.lasting_tokens(&identifiers, true, &|one| state.is_stored(one));
            let (tokens, codes) = tokens?;
            let mut tokens = settings.own_parts(tokens)?;
            if identifiers.len() > 1 {
                codes.add_suffixes(&mut tokens);
            }
            Ok((
                convert::writable_tokens(tokens),
                LinkPurposes::resolve(state, &namespace, &purposes)?,
            ))
        });
        let (tokens, resolved) = read.await?;
        let mut link = UnsubscribeLink { namespace, tokens, purposes };
        // Include the subject's tokens for the parent namespace, so that unsubscribing also shares
        // the subject's identifiers with the family. Omit these tokens if the link would be too
        // long for an email header.
        let key = &self.parts().link_key;
        if key.sign_unsubscribe(&link).is_none() {
            link.tokens.iter_mut().for_each(|one| one.suffix = None);
        }
        let sign = |link: &UnsubscribeLink| {
            key.sign_unsubscribe(link).or_else(|| {
                let tokens = link.tokens.iter().map(SubjectToken::without_parent).collect();
                key.sign_unsubscribe(&UnsubscribeLink { tokens, ..link.clone() })
            })
        };
        // A check by value finds an opt-out under the primary token alone.
        let path = signed_path(&mut link, sign, |link| {
            link.tokens.retain(|subject| subject.role == TokenRole::Primary);
        })?;
        if let Some(unknown) = resolved.unknown {
            let purpose = unknown.to_string();
            return Err(Rejection::PurposeUnknown { purpose }.into());
        }
        if let Some(essential) = resolved.essential.first() {
            let purpose = essential.to_string();
            return Err(Rejection::PurposeEssential { purpose }.into());
        }
        Ok(CreateLinkResponse { warnings: self.link_warnings(&link.namespace, &identifiers), path })
    }

    /// Returns the warnings that a link's opt-out would get, because its holder never sees them.
    fn link_warnings(
        &self,
        namespace: &Namespace,
        identifiers: &[Identifier],
    ) -> Vec<IdentifierWarning> {
        let (settings, service) = (self.authority().token_settings(namespace), ServiceName::none());
        let mut warnings =
            self.review(&settings, &service).add(identifiers, Access::Write).warnings();
        // Creating a link changes nothing.
        warnings.retain(|warning| warning.reason != "GROUP_UNCHANGED");
        warnings
    }

    pub async fn create_page_link(
        &self,
        call: Call,
        request: CreatePageLinkRequest,
    ) -> Result<CreatePageLinkResponse, Failure> {
        match request.identifiers.len() {
            0 => return Err(Rejection::IdentifiersRequired.into()),
            1..=limits::MAX_LINK_IDENTIFIERS => {}
            _ => return Err(Input::LinkTooLarge.into()),
        }
        let minutes = match request.minutes {
            0 => limits::DEFAULT_PAGE_LINK_MINUTES,
            requested @ ..=limits::MAX_PAGE_LINK_MINUTES => requested,
            _ => return Err(Input::MinutesInvalid.into()),
        };
        let namespace = convert::namespace(&request.namespace)?;
        let region = convert::region(&request.region)?;
        // Require the caller to have every permission that the link grants. Otherwise, a caller
        // could escalate its privileges by creating a link and then opening it.
        for permission in page_link_permissions(request.for_site) {
            let requirement = Requirement::over(*permission, Some(&namespace));
            self.authority().authorize(&call.caller, &requirement.into())?;
        }
        let warnings = self.link_warnings(&namespace, &request.identifiers);
        let mut subject =
            GetTokensRequest { namespace: namespace.to_string(), identifiers: request.identifiers };
        subject.identifiers = self.get_tokens(call, subject.clone()).await?.tokens;
        let expires_at = Millis(self.authority().time_for_ids().0 + u64::from(minutes) * 60_000);
        let mut link = PageLink { subject, expires_at, for_site: request.for_site, region };
        let key = &self.parts().opt_in_link_key;
        let sign = |link: &PageLink| key.sign_page(link);
        let path = signed_path(&mut link, sign, |link| {
            link.subject.identifiers.iter_mut().for_each(keep_primary_token);
        })?;
        Ok(CreatePageLinkResponse {
            warnings,
            path,
            expires_at: Some(convert::responses::timestamp(expires_at)),
        })
    }

    /// Returns the purposes that an unsubscribe link opts out of, with their descriptions.
    pub async fn unsubscribe_purposes(
        &self,
        link: &UnsubscribeLink,
        deadline: Instant,
    ) -> Result<Vec<(PurposeName, String)>, Failure> {
        let until = self.authority().deadline_before_spooling(deadline);
        match self.usable_link_purposes(link, until).await {
            // The cluster is unavailable, but this node can still queue the opt-out on disk. Render
            // the page from the local copy of the registry.
            Err(Failure::Unavailable(_)) if self.authority().health().borrow().accepts_opt_outs => {
                Ok(self.describe_purposes(&link.purposes))
            }
            resolved => Ok(resolved?.purposes),
        }
    }

    /// Returns the link's purposes without validating them, for use when the cluster is
    /// unavailable.
    fn unverified_link_purposes(&self, link: &UnsubscribeLink) -> LinkPurposes {
        LinkPurposes {
            purposes: self.describe_purposes(&link.purposes),
            essential: Vec::new(),
            unknown: None,
            schema_version: 0,
        }
    }

    async fn usable_link_purposes(
        &self,
        link: &UnsubscribeLink,
        deadline: Instant,
    ) -> Result<LinkPurposes, Failure> {
        let caller = Caller::link(&[Permission::OptOut])?;
        let requirement = Requirement::anywhere(Permission::OptOut);
        let resolved = self.authority().read(&caller, requirement, deadline, |state, _| {
            LinkPurposes::resolve(state, &link.namespace, &link.purposes)
        });
        let resolved = resolved.await?;
        if !resolved.purposes.is_empty() {
            return Ok(resolved);
        }
        let (essential, unknown) = (resolved.essential.first(), resolved.unknown.as_ref());
        Err(match essential.map(ToString::to_string) {
            Some(purpose) => Rejection::PurposeEssential { purpose },
            None => Rejection::PurposeUnknown {
                purpose: unknown.map_or_else(String::new, ToString::to_string),
            },
        }
        .into())
    }

    /// Records the opt-out requested through an unsubscribe link. Returns the affected purposes,
    /// and whether the opt-out was committed or only spooled (queued on this node's disk).
    pub async fn unsubscribe(
        &self,
        mut link: UnsubscribeLink,
        children: TokensByNamespace,
        signal: Signal,
        deadline: Instant,
    ) -> Result<(Vec<(PurposeName, String)>, SubmitOutcome), Failure> {
        // Links from older versions can contain placeholders.
        self.local_converter(&link.namespace)
            .tokenizer()
            .isolate_placeholders(&mut link.tokens, std::iter::empty());
        let (authority, caller) = (self.authority(), Caller::link(&[Permission::OptOut])?);
        let resolved =
            self.usable_link_purposes(&link, authority.deadline_before_spooling(deadline));
        let (resolved, verified) = match resolved.await {
            Err(Failure::Unavailable(_)) => (self.unverified_link_purposes(&link), false),
            resolved => (resolved?, true),
        };
        let purposes = resolved.purposes.iter().map(|(name, _)| name.clone());
        let set = Body::SetPreference(SetPreference {
            // The link has no schema version, so interpret its purposes using the current version.
            schema_version: resolved.schema_version,
            children,
            ..SetPreference::new_opt_out(
                self.request_id("")?,
                link.namespace,
                link.tokens,
                purposes.collect(),
                signal,
            )
        });
        let outcome = if verified {
            authority.write_or_spool(&caller, set, deadline).await?
        } else {
            authority.spool(&caller, set, false).await?;
            SubmitOutcome::Spooled
        };
        Ok((resolved.purposes, outcome))
    }
}
