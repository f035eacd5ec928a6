//! Read-only calls for a subject's preferences, event history and subject tokens.

use refrain_auth::{AccessScope, Permission, Requirement, Requirements};
use refrain_authority::check_not_ahead;
use refrain_domain::{
    DecisionQuery, Event, Namespace, PurposeName, Rejection, ServiceName, State, SubjectToken,
    Token, TokenRole,
};
use refrain_feed::Head;
use refrain_proto::v1::{
    GetPreferencesRequest, GetPreferencesResponse, GetTokensRequest, GetTokensResponse, Identifier,
    ListEventsRequest, ListEventsResponse,
};

use crate::{
    Api, Call,
    convert::{self, RawIdentifiers, page_size, responses},
    limits,
    status::Failure,
};

impl Api {
    pub async fn get_preferences(
        &self,
        call: Call,
        request: GetPreferencesRequest,
    ) -> Result<GetPreferencesResponse, Failure> {
        Ok(self.explain_preferences(call, request).await?.0)
    }

    /// Like [`Self::get_preferences`], but also returns the purposes that are denied only because
    /// the person opted out of one of their descendants.
    pub async fn explain_preferences(
        &self,
        call: Call,
        request: GetPreferencesRequest,
    ) -> Result<(GetPreferencesResponse, Vec<String>), Failure> {
        let identifiers = RawIdentifiers(request.identifiers);
        let namespace = convert::namespace(&request.namespace)?;
        let service = ServiceName::parse(&request.service)?;
        let region = convert::region(&request.region)?;
        let (schema_version, min_revision) = (request.schema_version, request.min_revision);
        // Require permission for all purposes, because the response covers all of them.
        let requirement =
            |permission| Requirement::within(permission, &namespace, AccessScope::All);
        let linked = request.linked.then(|| requirement(Permission::Audit));
        let requirements = Requirements::from(requirement(Permission::Check)).and(linked);
        let tokens_per_named = if request.linked { limits::MAX_LINKED_TOKENS } else { 1 };
        let (deadline, max_tokens) = (call.deadline.step(), identifiers.len() * tokens_per_named);
        let found =
            self.read_all_purposes(&call, deadline, requirements, max_tokens, |state, at| {
                let settings = state.read_settings(&namespace);
                let tokens = settings.tokenizer(&self.parts().token_key).tokens(&identifiers)?;
                check_not_ahead(state, schema_version, min_revision)?;
                let query = DecisionQuery {
                    namespace: &namespace,
                    tokens: &tokens,
                    purpose: &PurposeName::root(),
                    service: &service,
                    schema_version,
                    min_revision,
                    at,
                    region,
                };
                let (resolved, persons) =
                    resolve_tokens(state, &namespace, &tokens, request.linked)?;
                Ok((state.preferences_of(&resolved, &query)?, persons, settings))
            });
        let found = found.await;
        self.record_usage(&service, schema_version, &found);
        let (found, persons, settings) = found?;
        let decisions = found.decisions.iter();
        let by_descendant = decisions.filter(|(_, verdict)| verdict.refused_part.is_some());
        let by_descendant = by_descendant.map(|(name, _)| name.to_string()).collect();
        let registry = self.authority().registry();
        let may_audit =
            call.caller.authorize(&requirement(Permission::Audit).into(), Some(&registry));
        let regions = found.regions.iter().filter(|_| may_audit.is_ok());
        let response = GetPreferencesResponse {
            regions: regions.map(ToString::to_string).collect(),
            warnings: self.review(&settings, &service).of_lookup(&identifiers),
            linked: persons.iter().map(|person| responses::linked(person)).collect(),
            ..responses::preferences(found)
        };
        Ok((response, by_descendant))
    }

    /// Lists the events that changed a subject's preferences.
    pub async fn list_events(
        &self,
        call: Call,
        request: ListEventsRequest,
    ) -> Result<ListEventsResponse, Failure> {
        let limit = page_size(request.page_size)?;
        let service = ServiceName::parse(&request.service)?;
        let identifiers = RawIdentifiers(request.identifiers);
        let namespace = convert::namespace(&request.namespace)?;
        let deadline = call.deadline.step();
        let requirement = Requirement::within(Permission::Audit, &namespace, AccessScope::All);
        let found = self.read_with_deadline(&call, deadline, requirement, |state, _| {
            let tokens = self.tokens_at(state, &namespace, &identifiers)?;
            check_not_ahead(state, request.schema_version, request.min_revision)?;
            super::check_namespace(state, &namespace)?;
            state.check_schema(request.schema_version, &[])?;
            let (resolved, persons) = resolve_tokens(state, &namespace, &tokens, request.linked)?;
            let heads = state.local_revisions(&namespace, &resolved).into_iter();
            let heads = heads.map(|(token, revision)| Head { token, revision });
            Ok((heads.collect(), persons, state.revision()))
        });
        let found = found.await;
        self.record_usage(&service, request.schema_version, &found);
        let (heads, persons, revision) = found?;
        let feed = &self.parts().feed;
        let page = feed.history(heads, request.before_revision, limit, deadline).await?;
        let settings = self.authority().token_settings(&namespace);
        Ok(ListEventsResponse {
            warnings: self.review(&settings, &service).of_lookup(&identifiers),
            events: page.events.into_iter().map(responses::event).collect(),
            next_before_revision: page.next_before,
            revision,
            linked: persons.iter().map(|person| responses::linked(person)).collect(),
        })
    }

    /// Returns a subject's tokens, here and in the parent, the latest events of those and of
    /// linked identifiers, and whether that history is complete. Requires only `check`, so
    /// the events must not be passed on to the user.
    pub async fn request_history(
        &self,
        call: &Call,
        namespace: &Namespace,
        subject: &[Identifier],
    ) -> Result<(Vec<Token>, Vec<Event>, bool), Failure> {
        let requirement = Requirement::over(Permission::Check, Some(namespace));
        let read = self.read(call, requirement, |state, _| {
            let own = self.tokens_at(state, namespace, subject)?;
            let (all, _) = resolve_tokens(state, namespace, &own, true)?;
            Ok([own, all].map(|tokens| state.last_revisions(namespace, &tokens).into_iter()))
        });
        let ([own, all], feed) = (read.await?, &self.parts().feed);
        let heads = all.map(|(token, revision)| Head { token, revision });
        let (limit, deadline) = (limits::MAX_DOSSIER_ENTRIES, call.deadline.step());
        let page = feed.history(heads.collect(), 0, limit, deadline).await?;
        let own = own.map(|(token, _)| token).collect();
        Ok((own, page.events, page.next_before == 0))
    }

    /// Returns the subject tokens that are stored in place of the given identifiers.
    pub async fn get_tokens(
        &self,
        call: Call,
        request: GetTokensRequest,
    ) -> Result<GetTokensResponse, Failure> {
        let identifiers = RawIdentifiers(request.identifiers);
        let namespace = convert::namespace(&request.namespace)?;
        let requirement = Requirement::within(Permission::Check, &namespace, AccessScope::Any);
        let read = self.read(&call, requirement, |state, _| {
            let settings = state.read_settings(&namespace);
            let tokenizer = settings.tokenizer(&self.parts().token_key);
            let convert = |some: &[Identifier]| {
                let (tokens, _) =
                    tokenizer.lasting_tokens(some, false, &|one| state.is_stored(one))?;
                settings.own_parts(tokens)
            };
            let mut tokens = convert(&identifiers)?;
            // The response has one entry per identifier, even for a repeated one.
            if SubjectToken::identifiers(&tokens).count() < identifiers.len() {
                tokens =
                    identifiers.chunks(1).map(convert).collect::<Result<Vec<_>, _>>()?.concat();
            }
            super::check_namespace(state, &namespace)?;
            let groups = SubjectToken::identifiers(&tokens);
            Ok(groups.map(responses::identifier_from_tokens).collect())
        });
        Ok(GetTokensResponse { tokens: read.await? })
    }
}

/// Resolves the subject tokens that a query covers.
///
/// Returns a flat list of tokens, and the linked tokens grouped by person. If `linked` is set, the
/// flat list contains the given tokens and every token linked to them. Otherwise it contains only
/// the given tokens, and there are no groups.
pub fn resolve_tokens(
    state: &State,
    namespace: &Namespace,
    named: &[SubjectToken],
    linked: bool,
) -> Result<(Vec<SubjectToken>, Vec<Vec<SubjectToken>>), Rejection> {
    if !linked {
        return Ok((named.to_vec(), Vec::new()));
    }
    let persons = state.identifiers(namespace, named)?;
    let is_named = |subject: &&SubjectToken| named.iter().any(|named| named.is_same_as(subject));
    let others = persons.iter().flatten().filter(|subject| !is_named(subject));
    // Treat each linked token as a separate identifier. One identifier can have several tokens, but
    // links do not record which tokens came from the same identifier.
    let others = others.map(|subject| SubjectToken { role: TokenRole::Primary, ..subject.clone() });
    Ok((named.iter().cloned().chain(others).collect(), persons))
}
