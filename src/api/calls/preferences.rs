//! Reading what is stored of a subject: its preferences, how they came about, and its tokens.

use refrain_admission::{Need, Needs, Permission, Touches};
use refrain_authority::check_known;
use refrain_domain::{
    Namespace, PurposeName, Question, Refusal, Role, ServiceName, State, SubjectToken,
};
use refrain_feed::Head;
use refrain_proto::v1::{
    GetPreferencesRequest, GetPreferencesResponse, GetTokensRequest, GetTokensResponse,
    ListEventsRequest, ListEventsResponse,
};

use crate::{
    Api, Call,
    convert::{self, Subject, answers, page_size},
    status::Failure,
};

impl Api {
    pub async fn get_preferences(
        &self,
        call: Call,
        request: GetPreferencesRequest,
    ) -> Result<GetPreferencesResponse, Failure> {
        let Subject { namespace, tokens } =
            self.subject(&request.namespace, request.identifiers)?;
        let service = ServiceName::parse(&request.service)?;
        let region = convert::region(&request.region)?;
        let (schema_version, min_revision) = (request.schema_version, request.min_revision);
        // The answer names every purpose.
        let need = |permission| Need::within(permission, &namespace, Touches::All);
        let linked = request.linked.then(|| need(Permission::Audit));
        let needs = Needs::from(need(Permission::Check)).and(linked);
        let found = self.read(&call, needs, |state, at| {
            check_known(state, schema_version, min_revision)?;
            let question = Question {
                namespace: &namespace,
                tokens: &tokens,
                purpose: &PurposeName::root(),
                service: &service,
                schema_version,
                min_revision,
                at,
                region,
            };
            let (whose, persons) = asked_about(state, &namespace, &tokens, request.linked)?;
            Ok((state.preferences_of(&whose, &question)?, persons))
        });
        let found = found.await;
        self.count_use(&service, schema_version, &found);
        let (found, persons) = found?;
        Ok(GetPreferencesResponse {
            linked: persons.iter().map(|it| answers::linked(it)).collect(),
            ..answers::preferences(found)
        })
    }

    /// Lists the events by which a subject's preferences came about.
    pub async fn list_events(
        &self,
        call: Call,
        request: ListEventsRequest,
    ) -> Result<ListEventsResponse, Failure> {
        let limit = page_size(request.page_size)?;
        let service = ServiceName::parse(&request.service)?;
        let Subject { namespace, tokens } =
            self.subject(&request.namespace, request.identifiers)?;
        let deadline = call.deadline.step();
        let need = Need::within(Permission::Audit, &namespace, Touches::All);
        let found = self.read_by(&call, deadline, need, |state, _| {
            check_known(state, request.schema_version, request.min_revision)?;
            super::check_namespace(state, &namespace)?;
            state.check_schema(request.schema_version, &[])?;
            let (whose, persons) = asked_about(state, &namespace, &tokens, request.linked)?;
            let heads = whose.iter().map(|subject| Head {
                token: subject.token,
                revision: state.last_revision(&namespace, &subject.token),
            });
            Ok((heads.collect(), persons, state.revision()))
        });
        let found = found.await;
        self.count_use(&service, request.schema_version, &found);
        let (heads, persons, revision) = found?;
        let feed = &self.parts().feed;
        let page = feed.history(heads, request.before_revision, limit, deadline);
        let page = page.await?;
        Ok(ListEventsResponse {
            events: page.events.into_iter().map(answers::event).collect(),
            next_before_revision: page.next_before,
            revision,
            linked: persons.iter().map(|it| answers::linked(it)).collect(),
        })
    }

    /// Shows the tokens that are stored in place of identifiers.
    pub async fn get_tokens(
        &self,
        call: Call,
        request: GetTokensRequest,
    ) -> Result<GetTokensResponse, Failure> {
        let Subject { namespace, tokens } =
            self.subject(&request.namespace, request.identifiers)?;
        let need = Need::within(Permission::Check, &namespace, Touches::Any);
        self.read(&call, need, |state, _| {
            super::check_namespace(state, &namespace)
        })
        .await?;
        // Members of earlier versions know one token of an identifier.
        let all_know = self.authority().keeps_lists_apart();
        let identifiers = SubjectToken::identifiers(&tokens);
        let shown = identifiers.map(|it| if all_know { it } else { &it[..1] });
        Ok(GetTokensResponse {
            tokens: shown.map(answers::identifier_of).collect(),
        })
    }
}

/// Whom a question is about: those that it names or, if it asks for all identifiers of each person, these, and whose each is.
pub fn asked_about(
    state: &State,
    namespace: &Namespace,
    named: &[SubjectToken],
    linked: bool,
) -> Result<(Vec<SubjectToken>, Vec<Vec<SubjectToken>>), Refusal> {
    if !linked {
        return Ok((named.to_vec(), Vec::new()));
    }
    let persons = state.identifiers(namespace, named)?;
    let is_named = |it: &&SubjectToken| named.iter().any(|named| named.token == it.token);
    let others = persons.iter().flatten().filter(|it| !is_named(it));
    // Each by itself: it isn't told which of them are one identifier's.
    let others = others.map(|it| SubjectToken {
        role: Role::Named,
        ..it.clone()
    });
    Ok((named.iter().cloned().chain(others).collect(), persons))
}
