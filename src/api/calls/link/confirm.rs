//! Double opt-in: an opt-in takes effect only after the person confirms it through a link sent to
//! their address.

use refrain_auth::{Caller, Permission};
use refrain_domain::{
    Body, OpaqueKey, Principal, Proposal, PurposeName, Rejection, ServiceName, SetPreference,
    Signal, TokenRole,
};
use refrain_proto::v1::{Evidence, SetPreferencesRequest};
use tokio::time::Instant;

use super::signed_path;
use crate::{
    Api,
    calls::rows::{Round, Tokens},
    convert, limits,
    status::{Failure, Input},
};

impl Round<'_> {
    /// Returns the command for an unconfirmed opt-in, and the path of the confirmation page.
    pub(in crate::calls) async fn convert_unconfirmed(
        &mut self,
        request: &SetPreferencesRequest,
        identifier_count: usize,
        tokens: Tokens,
    ) -> Result<(SetPreference, String), Failure> {
        if !request.opt_out.is_empty() {
            return Err(Rejection::ConsentInvalid {
                why: "`confirm` applies only to opt-ins: send the opt-outs in a separate request",
            }
            .into());
        }
        if identifier_count > limits::MAX_LINK_IDENTIFIERS
            || request.opt_in.len() > limits::MAX_LINK_PURPOSES
        {
            return Err(Input::LinkTooLarge.into());
        }
        let evidence = request.evidence.clone().ok_or(Rejection::EvidenceRequired)?;
        let tokens = convert::preference_tokens(tokens?, false);
        let purposes = convert::purposes(&request.opt_in)?;
        let (id, opaque_key) = self.api.idempotency_key(self.call, &request.request_id)?;
        let request_id = self.linearizable_request_id(id).await?;
        // The request time normally comes from the timestamp in the request ID. An opaque
        // idempotency key has no timestamp, so use `expressed_at` in that case.
        let expressed_at = if opaque_key.is_some() { request.expressed_at } else { None };
        let expressed_at = expressed_at.as_ref().map(convert::time).transpose()?;
        let unconfirmed = SetPreference {
            request_id,
            namespace: self.namespace().clone(),
            tokens,
            denied: purposes.clone(),
            opt_in: Vec::new(),
            signal: Signal::Unconfirmed,
            schema_version: request.schema_version,
            min_revision: request.min_revision,
            if_last_revision: request.if_last_revision,
            expressed_at,
            arrived_at: None,
            evidence: Some(self.api.encrypt_evidence(evidence, self.deadline).await?),
            service: ServiceName::parse(&request.service)?,
            region: convert::region(&request.region)?,
            valid_for_days: request.valid_for_days,
            consent_text: request.consent_text.clone(),
            children: Vec::new(),
            list: None,
            channel: None,
            opaque_key,
        };
        let mut confirmed = SetPreference {
            denied: Vec::new(),
            opt_in: purposes,
            signal: Signal::User,
            schema_version: 0,
            min_revision: 0,
            if_last_revision: None,
            // Date the opt-in at the time of the original request, not the time of the
            // confirmation. An opt-out recorded in between then stays in effect.
            expressed_at: opaque_key.map_or(Some(request_id.timestamp()), |_| expressed_at),
            evidence: None,
            tokens: unconfirmed.recorded_tokens().to_vec(),
            ..unconfirmed.clone()
        };
        let key = &self.api.parts().opt_in_link_key;
        let principal = Principal::parse("link")?;
        let sign = |opt_in: &SetPreference| {
            key.sign_confirmation(&Proposal {
                principal: principal.clone(),
                body: Body::SetPreference(opt_in.clone()),
            })
        };
        // If the link is too long, omit the other spellings. A check uses the newest record.
        let path = signed_path(&mut confirmed, sign, |opt_in| {
            opt_in.tokens.retain_mut(|subject| {
                subject.suffix = None;
                subject.role == TokenRole::Primary
            });
        })?;
        Ok((unconfirmed, path))
    }
}

impl Api {
    /// Verifies a confirmation link and returns the opt-in that it contains.
    ///
    /// The link's key is not derived from the token key, with which a gate could forge consent.
    pub fn verify_confirmation_link(&self, text: &str) -> Result<SetPreference, Failure> {
        let signed = self.parts().opt_in_link_key.verify_confirmation(text);
        match signed.map(|proposal| proposal.body) {
            Some(Body::SetPreference(set)) => Ok(set),
            _ => Err(Input::LinkUnknown.into()),
        }
    }

    /// Pairs each purpose with its description from the local registry, which may be stale.
    pub fn describe_purposes(&self, names: &[PurposeName]) -> Vec<(PurposeName, String)> {
        let registry = self.authority().registry();
        let purposes = names.iter().map(|name| match registry.get(name) {
            Some(purpose) => (purpose.name.clone(), purpose.description.clone()),
            None => (name.clone(), String::new()),
        });
        purposes.collect()
    }

    /// Records a confirmed opt-in. `browser` contains the IP address and user agent of the
    /// confirming request, and any further text that the person agreed to.
    pub async fn confirm(
        &self,
        opt_in: SetPreference,
        browser: Evidence,
        deadline: Instant,
    ) -> Result<(), Failure> {
        // If the original request used an opaque idempotency key, its request ID was generated
        // internally. The caller has never seen that ID, so leave it out of the evidence text.
        let original = match opt_in.opaque_key {
            None => format!("the request {}", opt_in.request_id),
            Some(_) => "the preceding unconfirmed opt-in".to_owned(),
        };
        let evidence = Evidence {
            statement: format!(
                "The person confirmed their consent through the confirmation link. For the original \
                 request, see the evidence of {original}.{}",
                browser.statement
            ),
            ..browser
        };
        // The schema version below must be the current one.
        self.authority().catch_up(deadline).await?;
        let request_id = self.request_id("")?;
        let set = Body::SetPreference(SetPreference {
            request_id,
            // Each click gets a new request ID. If the original request used an opaque idempotency
            // key, set one here too. Otherwise the timestamp in the new request ID would become the
            // time of the opt-in.
            opaque_key: opt_in.opaque_key.map(|_| OpaqueKey(request_id.0.into_bytes())),
            evidence: Some(self.encrypt_evidence(evidence, deadline).await?),
            // The link has no schema version, so interpret its purposes using the current version.
            schema_version: self.authority().registry().schema_version(),
            ..opt_in
        });
        let caller = Caller::link(&[Permission::OptIn])?;
        self.authority().write(&caller, set, deadline).await?;
        Ok(())
    }
}
