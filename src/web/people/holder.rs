//! What the holder of a short-lived link may know.

use refrain_admission::{Need, Permission};
use refrain_api::{
    Call,
    convert::{Subject, answers},
    signed::link::PageLink,
    status::Failure,
};
use refrain_domain::{PurposeName, Question, ServiceName, SubjectToken};
use refrain_proto::v1::GetPreferencesResponse;

use crate::WebState;

/// Whoever holds a link, and whom it is about.
pub struct Holder {
    pub subject: Subject,
    pub link: PageLink,
    pub call: Call,
}

impl Holder {
    /// Her choices under some of her tokens; none once the link has expired, by the time that ends consents too.
    pub async fn standing(
        &self,
        web: &WebState,
        tokens: &[SubjectToken],
    ) -> Result<Option<GetPreferencesResponse>, Failure> {
        let namespace = &self.subject.namespace;
        let need = Need::over(Permission::Check, Some(namespace));
        let found = web.read_by(
            &self.call,
            self.call.deadline().one_of_many(),
            need,
            |state, at| {
                let question = Question {
                    namespace,
                    tokens,
                    purpose: &PurposeName::root(),
                    service: &ServiceName::none(),
                    // The page is made of today's purposes.
                    schema_version: state.registry().schema_version(),
                    min_revision: 0,
                    at,
                    region: None,
                };
                let is_valid = state.judged_at(at) < self.link.until;
                is_valid
                    .then(|| state.preferences_of(tokens, &question))
                    .transpose()
            },
        );
        Ok(found.await?.map(answers::preferences))
    }
}
