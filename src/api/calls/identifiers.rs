//! Linking of identifiers that belong to the same person.

use refrain_auth::Permission;
use refrain_domain::{Body, CommandOutcome, LinkIdentifiers};
use refrain_proto::v1::{LinkIdentifiersRequest, LinkIdentifiersResponse};

use crate::{
    Api, Call,
    convert::{self, RawIdentifiers, RawSubject},
    status::Failure,
};

impl Api {
    /// Records that the identifiers belong to the same person. An opt-out for any one of them then
    /// applies to all of them.
    pub async fn link_identifiers(
        &self,
        call: Call,
        request: LinkIdentifiersRequest,
    ) -> Result<LinkIdentifiersResponse, Failure> {
        let identifiers = &RawIdentifiers(request.identifiers);
        let namespace = &convert::namespace(&request.namespace)?;
        let request_id = self.request_id(&request.request_id)?;
        let subject = RawSubject {
            namespace,
            identifiers,
            permissions: &[Permission::OptOut],
        };
        let (call, deadline) = (&call, call.deadline.step());
        let written = self.with_converter(call, subject, deadline, |converter| async move {
            let link = Body::LinkIdentifiers(LinkIdentifiers {
                request_id,
                namespace: namespace.clone(),
                tokens: converter.write_tokens(identifiers)?,
                children: converter.child_tokens_for_linking(identifiers).await,
            });
            self.write_converted(call, &converter, link, deadline).await
        });
        let (event_id, revision, joined_accounts) = match written.await? {
            CommandOutcome::Registry {
                event_id, revision, ..
            } => (event_id, revision, false),
            CommandOutcome::Preference(done) => {
                (Some(done.event_id), done.revision, done.joined_accounts)
            }
            _ => return Err(Failure::Panicked),
        };
        Ok(LinkIdentifiersResponse {
            event_id: convert::responses::event_id(event_id),
            revision,
            changed: event_id.is_some(),
            request_id: request_id.to_string(),
            joined_accounts,
        })
    }
}
