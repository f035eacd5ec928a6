//! Reads the cluster's decisions and preferences for each identifier of a row.

use std::{mem, slice, sync::Arc};

use refrain_base::purpose_tree::is_within;
use refrain_client::{Client, Error};
use refrain_lists::{migration::Row, partition::is_row_error};
use refrain_proto::v1::{
    Change, CheckRequest, Explanation, GetPreferencesRequest, Identifier, Preference, Reason,
};
use tokio::sync::Semaphore;

use super::findings::{Finding, Outcome};
use crate::{import::groups::may_be_group, rate_limit::within_rate_limit};

/// The decision about one identifier.
pub struct Checked {
    pub column: usize,
    pub identifier: Identifier,
    pub is_allowed: bool,
    pub reason: Reason,
    /// The deciding event. Empty if a default applied.
    pub event_id: String,
    /// Whether the deciding event is a bounce. Only a comparison looks this up.
    pub is_bounce: bool,
    /// Whether the denial comes from a descendant of the purpose, such as a topic.
    pub is_partial: bool,
    pub revision: u64,
}

impl Checked {
    /// Returns whether an opt-out may be in effect. An ended consent or an override can hide one.
    pub fn may_be_opted_out(&self) -> bool {
        match self.reason {
            Reason::OptedOut | Reason::ConsentEnded | Reason::Overridden => true,
            Reason::Unspecified
            | Reason::DefaultDeny
            | Reason::OptedIn
            | Reason::DefaultAllow
            | Reason::Essential
            | Reason::Bounced
            | Reason::Unconfirmed => false,
        }
    }

    /// Returns whether a preference is an opt-out that denies all of `purpose`.
    pub fn is_denied_by(&self, preference: &Preference, purpose: &str) -> bool {
        // A purpose that is not related decides through `also_denied_by`.
        let covers = preference.purpose == "*"
            || is_within(purpose, &preference.purpose)
            || (preference.event_id == self.event_id && !is_within(&preference.purpose, purpose));
        self.may_be_opted_out()
            && preference.change() == Change::OptOut
            && !preference.unconfirmed
            && !preference.bounce
            && covers
    }
}

#[derive(Clone)]
pub struct Lookup {
    pub client: Client,
    pub template: CheckRequest,
    pub reads: Arc<Semaphore>,
}

impl Lookup {
    /// Checks each identifier separately, because a service may send any one of them. An invalid
    /// identifier rejects only its row.
    pub async fn check<T>(
        self,
        rows: Vec<Row<T>>,
    ) -> Result<Vec<(Row<T>, Result<Vec<Checked>, Finding>)>, Error> {
        let mut batch = self.client.batch_from_template(self.template);
        for (_, identifier) in rows.iter().flat_map(|row| &row.identifiers) {
            batch.push(slice::from_ref(identifier));
        }
        let (client, batch) = (&self.client, &batch);
        let decisions = within_rate_limit(|| async move {
            let mut decisions = Vec::new();
            if batch.is_empty() {
                return Ok(decisions);
            }
            let checked = client.check_each(batch.clone(), |result| {
                decisions.push(match result {
                    Ok((is_allowed, one)) => Ok((is_allowed, one.clone())),
                    Err(error) if is_row_error(error.reason()) => Err(error),
                    Err(error) => return Err(error),
                });
                Ok(())
            });
            checked.await?;
            Ok(decisions)
        });
        let mut decisions = decisions.await?.into_iter();
        let rows = rows.into_iter().map(|mut row| {
            let (mut checked, mut invalid) = (Vec::new(), None);
            let identifiers = mem::take(&mut row.identifiers).into_iter();
            for ((column, identifier), decision) in identifiers.zip(&mut decisions) {
                match decision {
                    Ok((is_allowed, response)) => checked.push(Checked {
                        column,
                        identifier,
                        is_allowed,
                        reason: response.reason(),
                        event_id: response.event_id,
                        is_bounce: false,
                        is_partial: !response.refused_part.is_empty(),
                        revision: response.revision,
                    }),
                    Err(error) => {
                        invalid = Some(Outcome::Rejected.because(error.reason(), error.message()));
                    }
                }
            }
            (row, invalid.map_or(Ok(checked), Err))
        });
        Ok(rows.collect())
    }

    /// Returns the sentences that explain the decision about an identifier.
    pub async fn explain(&self, checked: &Checked) -> Result<String, Error> {
        Ok(self.explanation(checked).await?.sentences.join(" "))
    }

    /// Returns whether the deciding opt-out is another person's, which no consent has to outrank.
    pub async fn is_inferred(&self, checked: &Checked) -> Result<bool, Error> {
        Ok(self.explanation(checked).await?.statement.is_some_and(|one| one.inferred))
    }

    /// Returns whether a denied identifier is a group. The caller may be unable to list the types.
    pub async fn is_veto(&self, checked: &Checked) -> Result<bool, Error> {
        Ok(checked.may_be_opted_out()
            && may_be_group(&checked.identifier.r#type)
            && !self.explanation(checked).await?.groups.is_empty())
    }

    async fn explanation(&self, checked: &Checked) -> Result<Explanation, Error> {
        let identifiers = vec![checked.identifier.clone()];
        let request = CheckRequest { identifiers, ..self.template.clone() };
        let _permit = self.reads.acquire().await;
        let response = within_rate_limit(|| self.client.explain(request.clone())).await?;
        Ok(response.explanation.unwrap_or_default())
    }

    /// Returns the preferences of an identifier, or none if a default decided its check.
    pub async fn preferences(&self, checked: &Checked) -> Result<Vec<Preference>, Error> {
        if checked.event_id.is_empty() {
            return Ok(Vec::new());
        }
        let request = GetPreferencesRequest {
            identifiers: vec![checked.identifier.clone()],
            service: self.template.service.clone(),
            schema_version: self.template.schema_version,
            ..GetPreferencesRequest::default()
        };
        let _permit = self.reads.acquire().await;
        let response = within_rate_limit(|| self.client.preferences(request.clone()));
        Ok(response.await?.preferences)
    }
}
