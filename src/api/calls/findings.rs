//! Compliance monitoring calls: violations, anomalies, anomaly settings and service scores.

use prost_types::Timestamp;
use refrain_auth::{Permission, Requirement};
use refrain_domain::{
    AnomalyKind, Body, ConfigureAnomalies, Millis, Namespace, Rejection, ReportCounts, Revision,
    ServiceName, State, ViolationKind,
};
use refrain_proto::v1::{
    self, ConfigureAnomaliesRequest, ConfigureAnomaliesResponse, GetAnomalySettingsRequest,
    GetAnomalySettingsResponse, GetScoresRequest, GetScoresResponse, ListAnomaliesRequest,
    ListAnomaliesResponse, ListViolationsRequest, ListViolationsResponse, ServiceScore,
    ViolationCount,
};

use crate::{
    Api, Call,
    convert::{self, page_size, responses},
    limits,
    status::{Failure, Input},
};

/// Filter and pagination parameters for an event listing.
struct PageQuery {
    /// Namespace filter, or `None` for all namespaces.
    namespace: Option<Namespace>,
    since: Millis,
    /// Exclusive upper bound on the revision, or 0 for no bound.
    before: Revision,
    limit: usize,
}

impl PageQuery {
    fn parse(
        namespace: &str,
        since: Option<&Timestamp>,
        before: Revision,
        limit: u32,
    ) -> Result<Self, Failure> {
        Ok(Self {
            namespace: convert::optional_namespace(namespace)?,
            since: since.map(convert::time).transpose()?.unwrap_or_default(),
            before,
            limit: page_size(limit)?,
        })
    }

    /// Rejects a filter for an unknown namespace, unless it is among the namespaces of the `listed`
    /// events. The events of a removed namespace therefore remain available.
    fn check_namespace<'a>(
        &self,
        state: &State,
        mut listed: impl Iterator<Item = &'a Namespace>,
    ) -> Result<(), Rejection> {
        match &self.namespace {
            Some(wanted) if !listed.any(|namespace| namespace == wanted) => {
                super::check_namespace(state, wanted)
            }
            _ => Ok(()),
        }
    }

    fn contains(&self, revision: Revision, received_at: Millis) -> bool {
        (self.before == 0 || revision < self.before) && received_at >= self.since
    }
}

impl Api {
    pub async fn list_violations(
        &self,
        call: Call,
        request: ListViolationsRequest,
    ) -> Result<ListViolationsResponse, Failure> {
        let (since, before) = (request.since.as_ref(), request.before_revision);
        let page = PageQuery::parse(&request.namespace, since, before, request.limit)?;
        let service = convert::optional_service(&request.service)?;
        let matches_service =
            |name: &ServiceName| service.as_ref().is_none_or(|wanted| name == wanted);
        let matches_namespace = |namespace: &Namespace| {
            page.namespace.as_ref().is_none_or(|wanted| namespace == wanted)
        };
        let found = self.event_page(&call, &page, |state| {
            let listed = state.violations().map(|violation| &violation.namespace);
            page.check_namespace(state, listed)?;
            let found = state.violations().filter(|violation| {
                page.contains(violation.revision, violation.received_at)
                    && matches_namespace(&violation.namespace)
                    && matches_service(&violation.service)
            });
            let found = found.map(|violation| violation.revision);
            Ok(found.take(page.limit + 1).collect())
        });
        let (events, next_before_revision) = found.await?;
        Ok(ListViolationsResponse { events, next_before_revision })
    }

    pub async fn list_anomalies(
        &self,
        call: Call,
        request: ListAnomaliesRequest,
    ) -> Result<ListAnomaliesResponse, Failure> {
        let (since, before) = (request.since.as_ref(), request.before_revision);
        let page = PageQuery::parse(&request.namespace, since, before, request.limit)?;
        let kind = anomaly_kind(request.kind)?;
        let found = self.event_page(&call, &page, |state| {
            let listed = state.anomalies().filter_map(|anomaly| anomaly.namespace.as_ref());
            page.check_namespace(state, listed)?;
            let found = state.anomalies().filter(|anomaly| {
                page.contains(anomaly.revision, anomaly.received_at)
                    && (page.namespace.is_none() || anomaly.namespace == page.namespace)
                    && kind.is_none_or(|wanted| anomaly.kind == wanted)
            });
            let found = found.map(|anomaly| anomaly.revision);
            Ok(found.take(page.limit + 1).collect())
        });
        let (events, next_before_revision) = found.await?;
        Ok(ListAnomaliesResponse { events, next_before_revision })
    }

    /// Returns a page of events and the `before` value for the next page. That value is 0 on the
    /// last page.
    ///
    /// `find` must return the matching revisions, newest first. If there are more matches than fit
    /// on the page, it must return one extra revision, which signals that another page exists.
    async fn event_page(
        &self,
        call: &Call,
        page: &PageQuery,
        find: impl FnOnce(&State) -> Result<Vec<Revision>, Rejection>,
    ) -> Result<(Vec<v1::Event>, Revision), Failure> {
        let requirement = Requirement::over(Permission::Audit, page.namespace.as_ref());
        let mut revisions = self.read(call, requirement, |state, _| find(state)).await?;
        let more = revisions.len() > page.limit;
        revisions.truncate(page.limit);
        let oldest = revisions.last().copied().filter(|_| more);
        let events = self.parts().feed.events(revisions).await?;
        let events = events.into_iter().map(responses::event).collect();
        Ok((events, oldest.unwrap_or_default()))
    }

    /// Returns each service's compliance score, computed from its processing reports across all
    /// namespaces.
    pub async fn get_scores(
        &self,
        call: Call,
        request: GetScoresRequest,
    ) -> Result<GetScoresResponse, Failure> {
        let hours = match u64::from(request.hours) {
            0 => 24,
            hours if hours <= limits::MONITOR_RETENTION_HOURS / 2 => hours,
            _ => return Err(Input::SpanInvalid.into()),
        };
        let service = convert::optional_service(&request.service)?;
        let requirement = Requirement::everywhere(Permission::Audit);
        let scores = self.read(&call, requirement, |state, at| Ok(state.scores(hours, at)));
        let scores = scores.await?.into_iter();
        let scores =
            scores.filter(|score| service.as_ref().is_none_or(|wanted| score.service == *wanted));
        let scores = scores.map(|score| ServiceScore {
            service: score.service.to_string(),
            score: percent(&score.tally),
            score_before: percent(&score.before),
            judged: score.tally.evaluated,
            violations: counts(&score.tally),
        });
        Ok(GetScoresResponse { scores: scores.collect() })
    }

    /// Returns the thresholds for anomaly detection.
    pub async fn get_anomaly_settings(
        &self,
        call: Call,
        _: GetAnomalySettingsRequest,
    ) -> Result<GetAnomalySettingsResponse, Failure> {
        self.read(&call, Requirement::anywhere(Permission::Audit), |state, _| {
            Ok(GetAnomalySettingsResponse {
                settings: Some(state.anomaly_settings()),
                revision: state.revision(),
            })
        })
        .await
    }

    pub async fn configure_anomalies(
        &self,
        call: Call,
        request: ConfigureAnomaliesRequest,
    ) -> Result<ConfigureAnomaliesResponse, Failure> {
        let settings = request.settings.ok_or(Input::SettingsRequired)?;
        let request_id = self.request_id(&request.request_id)?;
        let configure = Body::ConfigureAnomalies(ConfigureAnomalies { request_id, settings });
        Ok(self.write_registry(&call, request_id, configure).await?.into())
    }
}

/// Parses an anomaly kind filter. Returns `None` for 0, which matches all kinds.
fn anomaly_kind(number: i32) -> Result<Option<AnomalyKind>, Input> {
    match AnomalyKind::try_from(number) {
        Err(_) if number != 0 => Err(Input::AnomalyKindUnknown),
        kind => Ok(kind.ok()),
    }
}

/// Returns the score as a percentage from 0 to 100.
#[allow(clippy::cast_precision_loss, reason = "values up to 10,000 convert to f64 exactly")]
fn percent(tally: &ReportCounts) -> Option<f64> {
    tally.score().map(|hundredths| hundredths as f64 / 100.0)
}

/// Returns the nonzero violation counts by kind.
fn counts(tally: &ReportCounts) -> Vec<ViolationCount> {
    let by_kind = ViolationKind::ALL.into_iter().zip(tally.violations);
    by_kind
        .filter(|(_, count)| *count > 0)
        .map(|(kind, count)| ViolationCount { kind: kind.into(), count })
        .collect()
}
