//! Linking of identifiers that belong to the same person.

use refrain_auth::{AccessScope, Permission, Requirement};
use refrain_domain::{
    Access, Body, CommandOutcome, Feature, IdentifierRef, IdentifierType, LinkIdentifiers,
    Namespace, Placeholder, PurposeName, Rejection, ServiceName, SubjectToken,
};
use refrain_proto::v1::{Identifier, LinkIdentifiersRequest, LinkIdentifiersResponse};

use crate::{
    Api, Call,
    convert::{self, Converted, RawIdentifiers, RawSubject},
    status::Failure,
};

impl Api {
    /// Links identifiers of one person, whose past and future opt-outs then apply to them. A phone
    /// number, device or custom ID is only attached: it does not make its users one person.
    pub async fn link_identifiers(
        &self,
        call: Call,
        request: LinkIdentifiersRequest,
    ) -> Result<LinkIdentifiersResponse, Failure> {
        self.link_converted_identifiers(call, request, None).await
    }

    pub(super) async fn link_converted_identifiers(
        &self,
        call: Call,
        request: LinkIdentifiersRequest,
        converted: Option<&Converted>,
    ) -> Result<LinkIdentifiersResponse, Failure> {
        let identifiers = &RawIdentifiers(request.identifiers);
        let namespace = &convert::namespace(&request.namespace)?;
        let request_id = self.request_id(&request.request_id)?;
        let region = convert::region(&request.region)?;
        let mut opt_in = None;
        if region.is_some() {
            self.require_feature(&call, Feature::LinkedRegions).await?;
            let needed = Requirement::within(Permission::OptIn, namespace, AccessScope::All);
            opt_in =
                Some(call.caller.authorize(&needed.into(), Some(&self.authority().registry())));
        }
        let may_allow = matches!(opt_in, Some(Ok(())));
        let permissions = &[Permission::OptOut];
        let subject = RawSubject { namespace, identifiers, permissions, converted };
        let (call, deadline) = (&call, call.deadline.step());
        let written = self.with_converter(call, subject, deadline, |converter| async move {
            let mut omitted = Vec::new();
            let mut readable = None;
            let mut tokens = converter.write_tokens(identifiers).or_else(|rejection| {
                let tokenizer = converter.tokenizer();
                let is_unreadable =
                    |one: &&Identifier| tokenizer.is_unreadable_phone((*one).into());
                if rejection.reason() != "IDENTIFIER_INVALID" {
                    return Err(rejection);
                }
                omitted.extend(identifiers.iter().filter(is_unreadable).map(IdentifierRef::from));
                let others = identifiers.iter().filter(|one| !is_unreadable(one));
                let others = readable.insert(RawIdentifiers(others.cloned().collect()));
                converter.write_tokens(others).map_err(|_| rejection)
            })?;
            tokens.retain(|subject| subject.identifier_type != IdentifierType::PLACEHOLDER);
            let service = ServiceName::none();
            let needed = if region.is_some() { 1 } else { 2 };
            let has_too_few =
                SubjectToken::identifiers(&tokens).count() < identifiers.len().min(needed);
            let is_group = |one: &Identifier| converter.settings.types.is_group(&one.r#type);
            // A program that sends `null` has a bug, but a till passes on what the clerk has typed.
            let is_filler =
                |one| IdentifierRef::from(one).placeholder() == Some(Placeholder::Filler);
            if has_too_few
                && omitted.is_empty()
                && !identifiers.iter().any(|one| is_filler(one) || is_group(one))
            {
                let why = "at least two different identifiers are required that are not \
                           placeholders such as `null`";
                return Err(Rejection::LinkInvalid { why }.into());
            }
            let identifiers = readable.as_ref().unwrap_or(identifiers);
            let mut review = self.review(&converter.settings, &service);
            let mut warnings = review.add(identifiers, Access::Write).warnings();
            review.warn_of_omitted(&omitted, &mut warnings);
            drop(review);
            self.warn_of_marks(namespace, &tokens, &mut warnings);
            let link = LinkIdentifiers {
                request_id,
                namespace: namespace.clone(),
                tokens,
                children: converter.child_tokens_for_linking(identifiers).await,
                region,
                may_allow,
            };
            if has_too_few {
                return Ok((self.empty_link(call, namespace).await?, link, warnings));
            }
            let body = Body::LinkIdentifiers(link.clone());
            let written = self.write_converted(call, &converter, body, deadline);
            Ok((written.await?, link, warnings))
        });
        let (outcome, link, warnings) =
            written.await.map_err(|failure| match (failure, opt_in) {
                (Failure::Rejected(why), Some(Err(denied))) if why.reason() == "REGION_ALLOWS" => {
                    denied.into()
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
        let all = [PurposeName::root()];
        let remaining = self.remaining_opt_outs(call, (namespace, &link.tokens), &all, revision);
        Ok(LinkIdentifiersResponse {
            remaining_opt_outs: remaining.await,
            missing_consents: self
                .missing_consents(call, (namespace, &link.tokens), revision)
                .await,
            event_id: convert::responses::event_id(event_id),
            revision,
            changed: event_id.is_some(),
            request_id: request_id.to_string(),
            joined_accounts,
            warnings,
        })
    }

    /// Returns the outcome of a link that has fewer than two real identifiers.
    async fn empty_link(
        &self,
        call: &Call,
        namespace: &Namespace,
    ) -> Result<CommandOutcome, Failure> {
        let requirement = Requirement::over(Permission::OptOut, Some(namespace));
        self.read(call, requirement, |state, _| {
            super::check_namespace(state, namespace)?;
            Ok(CommandOutcome::Done { revision: state.revision() })
        })
        .await
    }
}
