//! Linking of identifiers that belong to the same person.

use refrain_admission::Permission;
use refrain_domain::{Body, LinkIdentifiers};
use refrain_proto::v1::{LinkIdentifiersRequest, LinkIdentifiersResponse};

use crate::{Api, Call, convert::Subject, status::Failure};

impl Api {
    /// Records that the identifiers belong to the same person. An opt-out for any one of them then
    /// applies to all of them.
    pub async fn link_identifiers(
        &self,
        call: Call,
        request: LinkIdentifiersRequest,
    ) -> Result<LinkIdentifiersResponse, Failure> {
        call.authorize_namespace(&[Permission::OptOut], &request.namespace)?;
        let children = self.child_tokens_for_linking(&request.namespace, &request.identifiers);
        let Subject { namespace, tokens } =
            self.subject_for_write(&request.namespace, request.identifiers)?;
        let request_id = self.request_id(&request.request_id)?;
        let link = Body::LinkIdentifiers(LinkIdentifiers {
            request_id,
            namespace,
            tokens,
            children,
        });
        Ok(self.write_registry(&call, request_id, link).await?.into())
    }
}
