//! Read access to a person's preferences through a short-lived link.

use refrain_api::{Call, convert, signed::link::PageLink, status::Failure};
use refrain_auth::{Permission, Requirement};
use refrain_domain::{
    DecisionQuery, Namespace, PurposeName, Region, Rejection, ServiceName, State, SubjectToken,
};

use crate::WebState;

/// A visitor with a short-lived preferences link, and the subject that the link was issued for.
pub struct LinkHolder {
    pub namespace: Namespace,
    pub tokens: Vec<SubjectToken>,
    pub link: PageLink,
    pub call: Call,
}

impl LinkHolder {
    /// Returns the tokens under which a change is stored.
    pub fn writable_tokens(&self) -> Vec<SubjectToken> {
        convert::writable_tokens(self.tokens.clone())
    }

    /// Passes the state and a query for the link's subject to `map`, which evaluates up to
    /// `max_tokens` tokens. Returns `None` if the link has expired. The expiry is checked against
    /// the state machine's evaluation time, which also determines when consent expires.
    pub async fn read<T>(
        &self,
        web: &WebState,
        region: Option<Region>,
        max_tokens: usize,
        map: impl Fn(&State, &DecisionQuery<'_>) -> Result<T, Rejection> + Sync,
    ) -> Result<Option<T>, Failure> {
        let namespace = &self.namespace;
        let need = Requirement::over(Permission::Check, Some(namespace));
        let result = web.read_all_purposes(
            &self.call,
            self.call.deadline().long_call_step(),
            need,
            max_tokens,
            |state, at| {
                let query = DecisionQuery {
                    namespace,
                    tokens: &self.tokens,
                    purpose: &PurposeName::root(),
                    service: &ServiceName::none(),
                    // The page is built from the live registry, so use the current schema version.
                    schema_version: state.registry().schema_version(),
                    min_revision: 0,
                    at,
                    region,
                };
                let is_valid = state.evaluation_time(at) < self.link.expires_at;
                is_valid.then(|| map(state, &query)).transpose()
            },
        );
        result.await
    }
}
