//! Linking of identifiers that belong to the same person.

use refrain_auth::{AccessScope, Permission, PermissionDenied, Requirement};
use refrain_domain::{
    Access, CommandOutcome, Feature, IdentifierRef, IdentifierType, LinkIdentifiers, Placeholder,
    PurposeName, Rejection, RequestId, ServiceName, SubjectToken,
};
use refrain_proto::v1::{
    Identifier, IdentifierWarning, LinkIdentifiersRequest, LinkIdentifiersResponse,
    batch_write_result::Result as Response,
};

use super::rows::{Request, Round, Tokens};
use crate::{
    Api, Call,
    convert::{self, RawIdentifiers},
    status::Failure,
};

/// The part of a converted link that its response needs.
pub struct SentLink {
    request_id: RequestId,
    tokens: Vec<SubjectToken>,
    warnings: Vec<IdentifierWarning>,
    /// The permission that the caller lacks if the link's region allows more processing.
    denied: Option<Box<PermissionDenied>>,
}

impl Api {
    /// Links identifiers of one person, whose past and future opt-outs then apply to them. A phone
    /// number, device or custom ID is only attached: it does not make its users one person.
    pub async fn link_identifiers(
        &self,
        call: Call,
        request: LinkIdentifiersRequest,
    ) -> Result<LinkIdentifiersResponse, Failure> {
        match self.write_row(&call, Request::Link(request)).await? {
            Response::Link(response) => Ok(response),
            Response::Change(_) | Response::Error(_) => Err(Failure::Panicked),
        }
    }
}

impl Round<'_> {
    /// Returns no command for a link that has too few real identifiers.
    pub(super) async fn convert_link(
        &mut self,
        request: &LinkIdentifiersRequest,
        identifiers: &RawIdentifiers,
        tokens: Tokens,
    ) -> Result<(Option<LinkIdentifiers>, SentLink), Failure> {
        let (api, caller, converter) = (self.api, &self.call.caller, self.converter);
        let namespace = &converter.settings.namespace;
        caller.authorize_namespace(&[Permission::OptOut], namespace)?;
        let request_id = api.request_id(&request.request_id)?;
        let region = convert::region(&request.region)?;
        let mut denied = None;
        if region.is_some() {
            let require =
                || api.authority().with_local_state(|state| state.require(Feature::LinkedRegions));
            if require().is_err() {
                self.catch_up().await?;
                require()?;
            }
            let needed = Requirement::within(Permission::OptIn, namespace, AccessScope::All);
            denied = api.authority().authorize(caller, &needed.into()).err().map(Box::new);
        }
        let (mut omitted, mut readable) = (Vec::new(), None);
        let mut tokens = tokens.map(convert::writable_tokens).or_else(|rejection| {
            let tokenizer = converter.tokenizer();
            let is_unreadable = |one: &&Identifier| tokenizer.is_unreadable_phone((*one).into());
            if rejection.reason() != "IDENTIFIER_INVALID" {
                return Err(rejection);
            }
            omitted.extend(identifiers.iter().filter(is_unreadable).map(IdentifierRef::from));
            let others = identifiers.iter().filter(|one| !is_unreadable(one));
            let others = readable.insert(RawIdentifiers(others.cloned().collect()));
            converter.write_tokens(others).map_err(|_| rejection)
        })?;
        tokens.retain(|subject| subject.identifier_type != IdentifierType::PLACEHOLDER);
        let needed = if region.is_some() { 1 } else { 2 };
        let has_too_few =
            SubjectToken::identifiers(&tokens).count() < identifiers.len().min(needed);
        let is_group = |one: &Identifier| converter.settings.types.is_group(&one.r#type);
        // A program that sends `null` has a bug, but a till passes on what the clerk has typed.
        let is_filler = |one| IdentifierRef::from(one).placeholder() == Some(Placeholder::Filler);
        if has_too_few
            && omitted.is_empty()
            && !identifiers.iter().any(|one| is_filler(one) || is_group(one))
        {
            let why = "at least two different identifiers are required that are not placeholders \
                       such as `null`";
            return Err(Rejection::LinkInvalid { why }.into());
        }
        let identifiers = readable.as_ref().unwrap_or(identifiers);
        let service = ServiceName::none();
        let mut review = api.review(&converter.settings, &service);
        let mut warnings = review.add(identifiers, Access::Write).warnings();
        review.warn_of_omitted(&omitted, &mut warnings);
        drop(review);
        api.warn_of_marks(namespace, &tokens, &mut warnings);
        let link = if has_too_few {
            let requirement = Requirement::over(Permission::OptOut, Some(namespace));
            api.authority().authorize(caller, &requirement.into())?;
            self.catch_up().await?;
            api.authority().with_local_state(|state| super::check_namespace(state, namespace))?;
            None
        } else {
            Some(LinkIdentifiers {
                request_id,
                namespace: namespace.clone(),
                tokens: tokens.clone(),
                children: converter.child_tokens_for_linking(identifiers).await,
                region,
                may_allow: region.is_some() && denied.is_none(),
            })
        };
        Ok((link, SentLink { request_id, tokens, warnings, denied }))
    }

    pub(super) async fn respond_to_link(
        &mut self,
        sent: SentLink,
        written: Result<CommandOutcome, Failure>,
    ) -> Result<LinkIdentifiersResponse, Failure> {
        let SentLink { request_id, tokens, warnings, denied } = sent;
        let outcome = written.map_err(|failure| match (failure, denied) {
            (Failure::Rejected(why), Some(denied)) if why.reason() == "REGION_ALLOWS" => {
                (*denied).into()
            }
            (failure, _) => failure,
        })?;
        let (event_id, revision, joined_accounts) = match outcome {
            CommandOutcome::Registry { event_id, revision, .. } => (event_id, revision, false),
            CommandOutcome::Done { revision } => (None, revision, false),
            CommandOutcome::Preference(done) => {
                (Some(done.event_id), done.revision, done.joined_accounts)
            }
            _ => return Err(Failure::Panicked),
        };
        let (remaining_opt_outs, missing_consents) = if self.can_read_after(revision).await {
            (
                self.remaining_opt_outs(&tokens, &[PurposeName::root()]),
                self.missing_consents(&tokens),
            )
        } else {
            Default::default()
        };
        Ok(LinkIdentifiersResponse {
            remaining_opt_outs,
            missing_consents,
            event_id: convert::responses::event_id(event_id),
            revision,
            changed: event_id.is_some(),
            request_id: request_id.to_string(),
            joined_accounts,
            warnings,
        })
    }
}
