//! `ListOptOutPeriods`: the periods in which subjects were opted out.

use refrain_auth::{Permission, Requirement};
use refrain_domain::{
    Access, Event, Millis, MistakeKind, Period, PeriodKind, PeriodQuery, PurposeName, Rejection,
    State, SubjectToken, TokenSettings,
};
use refrain_feed::{FeedError, Head};
use refrain_proto::v1::{
    Identifier, IdentifierWarning, ListOptOutPeriodsRequest, ListOptOutPeriodsResponse,
    OptOutPeriod, OptOutPeriodKind, OptOutPeriods,
};
use tokio::time::Instant;

use super::reports::{clamp_times, weight};
use crate::{
    Api, Call,
    convert::{self, RawIdentifiers},
    limits,
    long_reads::run_blocking,
    status::{Failure, Input},
};

/// The evaluation of one request.
struct Lookup<'a> {
    api: &'a Api,
    query: PeriodQuery<'a>,
    settings: TokenSettings,
    /// The events that have reset log time.
    resets: Vec<Event>,
    deadline: Instant,
    warnings: Vec<IdentifierWarning>,
}

impl Api {
    pub async fn list_opt_out_periods(
        &self,
        call: Call,
        request: ListOptOutPeriodsRequest,
    ) -> Result<ListOptOutPeriodsResponse, Failure> {
        let subjects: Vec<_> =
            request.subjects.into_iter().map(|one| RawIdentifiers(one.identifiers)).collect();
        if subjects.len() > limits::MAX_BATCH_ITEMS {
            return Err(Input::BatchTooLarge.into());
        }
        let namespace = convert::namespace(&request.namespace)?;
        let purpose = PurposeName::parse(&request.purpose)?;
        let requirement = Requirement::over(Permission::Audit, Some(&namespace));
        call.throttle_items(subjects.len()).await?;
        let deadline = call.deadline.long_call_step();
        let copy = |state: &State, _| Ok(Box::new(state.clone_for_reads()));
        let state = self.read_with_deadline(&call, deadline, requirement, copy).await?;
        let resets = self.parts().feed.events(state.time_resets().to_vec()).await?;
        let api = self.clone();
        let look_up = move || {
            let mut lookup = Lookup {
                api: &api,
                query: state.period_query(&namespace, &purpose)?,
                settings: state.read_settings(&namespace),
                resets,
                deadline,
                warnings: Vec::new(),
            };
            let results = subjects.iter().map(|identifiers| lookup.result(identifiers));
            let results = results.collect::<Result<_, Failure>>()?;
            Ok(ListOptOutPeriodsResponse { results, warnings: lookup.warnings })
        };
        run_blocking(look_up).await?
    }
}

impl Lookup<'_> {
    /// Fails only with an error that another attempt or another node might not have.
    fn result(&mut self, identifiers: &[Identifier]) -> Result<OptOutPeriods, Failure> {
        Ok(match self.periods(identifiers)? {
            Ok(periods) => {
                OptOutPeriods { periods: periods.iter().map(convert).collect(), error: None }
            }
            Err(failure) => OptOutPeriods { periods: Vec::new(), error: Some(failure.into()) },
        })
    }

    fn periods(
        &mut self,
        identifiers: &[Identifier],
    ) -> Result<Result<Vec<Period>, Failure>, FeedError> {
        let tokens = match self.tokens(identifiers) {
            Ok(tokens) => tokens,
            Err(rejection) => return Ok(Err(rejection.into())),
        };
        let subject = match self.query.subject(&tokens) {
            Ok(subject) => subject,
            Err(rejection) => return Ok(Err(rejection.into())),
        };
        let heads = subject.heads().into_iter().map(|(token, revision)| Head { token, revision });
        let (heads, feed) = (heads.collect::<Vec<_>>(), &self.api.parts().feed);
        let mut history = feed.read_history(&heads, limits::MAX_EVALUATED_EVENTS, self.deadline)?;
        let records: usize = history.events.iter().map(weight).sum();
        if history.next_before > 0 || records > limits::MAX_AUDITED_RECORDS {
            return Ok(Err(Input::HistoryTooLong.into()));
        }
        clamp_times(&mut history.events, &self.resets);
        history.events.reverse();
        Ok(Ok(subject.periods(&history.events)))
    }

    /// Converts identifiers as a check does, but does not count their mistakes for alerts.
    fn tokens(&mut self, identifiers: &[Identifier]) -> Result<Vec<SubjectToken>, Rejection> {
        let (tokenizer, types) =
            (self.settings.tokenizer(&self.api.parts().token_key), &self.settings.types);
        let tokens = tokenizer.tokens(identifiers)?;
        for mistake in tokenizer.review(identifiers, Access::Read) {
            let name = &mistake.identifier_type;
            if mistake.kind == MistakeKind::TypeUndeclared {
                let index = identifiers.iter().position(|one| one.r#type == name.as_str());
                return Err(types.rejection(index.unwrap_or_default(), name));
            }
            let warning = types.warning(mistake.kind, name.as_str());
            if self.warnings.len() < limits::MAX_IDENTIFIER_WARNINGS
                && !self.warnings.contains(&warning)
            {
                self.warnings.push(warning);
            }
        }
        Ok(tokens)
    }
}

fn convert(period: &Period) -> OptOutPeriod {
    let (kind, event_id) = match period.kind {
        PeriodKind::OptedOut(event) => {
            (OptOutPeriodKind::OptedOut, event.map_or_default(|id| id.to_string()))
        }
        PeriodKind::Undated => (OptOutPeriodKind::Undated, String::new()),
        PeriodKind::Erased => (OptOutPeriodKind::Erased, String::new()),
    };
    OptOutPeriod {
        kind: kind.into(),
        start: Some(period.start.timestamp()),
        end: period.end.map(Millis::timestamp),
        event_id,
    }
}
