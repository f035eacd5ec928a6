//! The descendants of a confirmed opt-in's purposes that stay off.

use refrain_api::{Call, status::Failure};
use refrain_auth::{Caller, Permission, Requirement};
use refrain_base::limits;
use refrain_domain::{
    Decision, DecisionQuery, Millis, Preferences, Purpose, PurposeName, Reason, Rejection,
    SetPreference, State,
};
use sha2::{Digest as _, Sha256};

use super::{context::PageContext, decisions::verdict, outline};

/// Leaves room for the confirmation's own evidence.
const MAX_STATEMENT_BYTES: usize = limits::MAX_EVIDENCE_STATEMENT_BYTES - 256;

#[derive(Default)]
pub struct Topics {
    /// The topics that the person can turn on with the confirmation link.
    pub offered: Vec<PurposeName>,
    /// The text of that offer, which is stored as evidence.
    pub statement: String,
    pub others: Vec<PurposeName>,
}

impl Topics {
    pub async fn read(ctx: &PageContext, opt_in: &SetPreference) -> Result<Self, Failure> {
        let call = Call::new(Caller::link(&[Permission::Check])?, ctx.deadline, None);
        let need = Requirement::over(Permission::Check, Some(&opt_in.namespace));
        let max_tokens = 2 * opt_in.tokens.len();
        let find = |state: &State, at| denied(ctx, opt_in, state, at);
        let denied = ctx.web.read_all_purposes(&call, ctx.deadline.step(), need, max_tokens, find);
        let denied = denied.await?;
        let displayed = [&ctx.brand().name, ctx.text("topics"), ctx.text("topics_button")];
        let statement = format!(
            "\nThey also accepted this offer (language `{}`):\n{}",
            ctx.language,
            displayed.join("\n").trim_start()
        );
        let mut topics = Self { statement, ..Self::default() };
        let registry = ctx.web.authority().registry();
        for (Purpose { name, description, .. }, may_offer) in denied {
            let key = ctx.pages().title_key(&registry, &ctx.language, name.as_str());
            let title = ctx.pages().purpose_title(&ctx.language, &key);
            let description = ctx.describe_purpose(name.as_str(), &description);
            let line = format!("\n{name} ({title}): {description}");
            let fits = topics.statement.len() + line.len() <= MAX_STATEMENT_BYTES
                && opt_in.opt_in.len() + topics.offered.len() < limits::MAX_PURPOSES_PER_REQUEST;
            if may_offer && fits {
                topics.statement += &line;
                topics.offered.push(name);
            } else {
                topics.others.push(name);
            }
        }
        Ok(topics)
    }

    /// Returns a hash of the offer, which the form sends back instead of the names of the topics.
    pub fn digest(&self) -> String {
        hex::encode(&Sha256::digest(&self.statement)[..16])
    }
}

/// Returns the shown descendants that are denied, and whether the link may turn each one on.
fn denied(
    ctx: &PageContext,
    opt_in: &SetPreference,
    state: &State,
    at: Millis,
) -> Result<Vec<(Purpose, bool)>, Rejection> {
    let registry = state.registry();
    let query = DecisionQuery {
        namespace: &opt_in.namespace,
        tokens: &opt_in.tokens,
        purpose: &PurposeName::root(),
        service: &opt_in.service,
        schema_version: registry.schema_version(),
        min_revision: 0,
        at,
        region: opt_in.region,
    };
    let all = state.preferences_of(query.tokens, &query)?;
    let mut person = opt_in.tokens.clone();
    state.read_settings(query.namespace).types.drop_groups(&mut person);
    let own = state.preferences_of(&person, &query)?;

    let confirmed: Vec<_> = opt_in.opt_in.iter().filter_map(|name| registry.get(name)).collect();
    let is_topic = |purpose: &Purpose| {
        confirmed.iter().any(|one| purpose.name.is_within(&one.name))
            && confirmed.iter().all(|one| one.name != purpose.name)
    };
    let needs_own_consent = |one: &Purpose| {
        let is_stricter = one.denies(None) && !one.is_lenient();
        is_stricter || !one.consent_text.is_empty()
    };
    let excluded = registry.purposes().filter(|one| is_topic(one) && needs_own_consent(one));
    let excluded: Vec<_> = excluded.map(|one| &one.name).collect();

    let listed = ctx.pages().shown(&ctx.namespace);
    let mut entries =
        outline::entries(registry, listed.as_deref(), &ctx.pages().hidden(&ctx.namespace));
    entries.retain(|entry| {
        is_topic(entry.purpose)
            && verdict(&all, &entry.purpose.name)
                .is_some_and(|one| one.decision != Decision::Allow && one.refused_part.is_none())
    });
    let denied = entries.iter().map(|entry| {
        let name = &entry.purpose.name;
        let times = opted_out_at(state, &own, name).zip(opt_in.expressed_at);
        let may_offer = times.is_some_and(|(opted_out, requested)| opted_out < requested)
            && !entry.covers_hidden
            && !excluded.iter().any(|other| name.is_within(other) || other.is_within(name));
        (entry.purpose.clone(), may_offer)
    });
    Ok(denied.collect())
}

/// Returns the time of the opt-out that a check cites. If the person has a newer one too, the state
/// machine rejects the opt-in.
fn opted_out_at(state: &State, preferences: &Preferences, name: &PurposeName) -> Option<Millis> {
    let event = verdict(preferences, name).filter(|one| one.reason == Reason::OptedOut)?.event_id?;
    let mut records = preferences.records.iter().map(|(_, record)| record);
    // The records of linked identifiers are not listed.
    let record = records.find(|one| one.event_id == event && name.is_within(&one.purpose));
    Some(record.map_or(event.timestamp(), |one| state.repeated_at(one).unwrap_or(one.stated_at)))
}
