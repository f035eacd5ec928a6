//! `ErasePerson`: previews or performs the erasure of a person.

use std::{collections::BTreeSet, sync::Arc};

use maud::{DOCTYPE, html};
use refrain_auth::{AccessScope, Permission, Requirement};
use refrain_config::pages::Pages;
use refrain_domain::{
    Body, CommandOutcome, Detail, ErasePerson, Event, EventCounts, EventKind, IdentifierRef,
    Millis, Namespace, Rejection, Revision, State, SubjectToken, TokenRole, TokenSettings,
    TokensByNamespace, escaped,
};
use refrain_feed::{FeedError, Head};
use refrain_formats::labels;
use refrain_proto::v1::{
    self, ErasePersonRequest, ErasePersonResponse, Identifier, ListEventsRequest, identifier::Form,
};
use tokio::time::Instant;

use super::preferences::resolve_tokens;
use crate::{
    Api, Call,
    convert::{self, RawIdentifiers, responses},
    long_reads::run_blocking,
    status::Failure,
};

fn requirement(namespace: &Namespace) -> Requirement<'_> {
    Requirement::within(Permission::ErasePerson, namespace, AccessScope::All)
}

/// Returns the settings of a namespace's parent, siblings and children.
fn related(state: &State, namespace: &Namespace) -> Vec<TokenSettings> {
    let parent = state.parent(namespace).map(|(_, name)| name);
    let children = state.children(parent.as_ref().unwrap_or(namespace));
    let others = parent.into_iter().chain(children).filter(|name| name != namespace);
    let mut others: Vec<_> = others.collect();
    others.sort_unstable();
    others.iter().map(|name| state.token_settings(name)).collect()
}

/// Rejects a phone number that would identify different people in the namespaces that it reaches.
fn check_country(
    identifiers: &RawIdentifiers,
    settings: &TokenSettings,
    covered: &[TokenSettings],
) -> Result<(), Rejection> {
    let children = settings.children.iter().map(|(_, country)| *country);
    let mut countries = children.chain(covered.iter().map(|other| other.country));
    if let Some(index) =
        identifiers.iter().position(|one| IdentifierRef::from(one).depends_on_country())
        && countries.any(|country| country != settings.country)
    {
        let why = "the phone number must start with `+` and the country code, because a related \
                   namespace has a different default country";
        return Err(Rejection::IdentifierInvalid { why }.at_identifier(index, "phone"));
    }
    Ok(())
}

/// Returns the type of each identifier.
fn types<'a>(tokens: impl IntoIterator<Item = &'a SubjectToken>) -> Vec<String> {
    let primary = tokens.into_iter().filter(|subject| subject.role == TokenRole::Primary);
    primary.map(|subject| subject.identifier_type.to_string()).collect()
}

/// Sets the fields that describe the covered tokens. The request's namespace comes first.
fn with_scope(
    response: ErasePersonResponse,
    scope: &TokensByNamespace,
    state: &State,
) -> ErasePersonResponse {
    let unshared = state.incompletely_erased(scope);
    let found: Vec<_> =
        scope.iter().map(|(name, tokens)| (name.to_string(), types(tokens))).collect();
    let occurrences =
        |types: &[String], kind: &String| types.iter().filter(|one| *one == kind).count();
    let lacks = |own: &[String], other: &[String]| {
        other.iter().any(|kind| occurrences(own, kind) < occurrences(other, kind))
    };
    let incomplete = found.iter().filter(|(name, own)| {
        unshared.iter().any(|one| one.as_str() == name)
            || found.iter().any(|(_, other)| lacks(own, other))
    });
    let mut identifier_types = Vec::new();
    for (_, types) in &found {
        for kind in types {
            if occurrences(&identifier_types, kind) < occurrences(types, kind) {
                identifier_types.push(kind.clone());
            }
        }
    }
    ErasePersonResponse {
        incomplete_namespaces: incomplete.map(|(name, _)| name.clone()).collect(),
        identifier_types,
        namespaces: found.into_iter().map(|(name, _)| name).collect(),
        ..response
    }
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

fn event_counts(counts: EventCounts) -> v1::ErasedEventCounts {
    v1::ErasedEventCounts { removed: counts.removed, kept: counts.kept }
}

impl Api {
    pub fn erase_person(
        &self,
        call: Call,
        request: ErasePersonRequest,
    ) -> impl Future<Output = Result<ErasePersonResponse, Failure>> {
        self.erase_person_in_language(call, request, "")
    }

    /// Writes the confirmation in `language` if it is available, or else in the default language.
    pub async fn erase_person_in_language(
        &self,
        call: Call,
        request: ErasePersonRequest,
        language: &str,
    ) -> Result<ErasePersonResponse, Failure> {
        let identifiers = RawIdentifiers(request.identifiers);
        let namespace = convert::namespace(&request.namespace)?;
        let request_id = self.request_id(&request.request_id)?;
        let scope_digest = match request.scope.as_str() {
            "" => 0,
            scope => u64::from_str_radix(scope, 16)
                .ok()
                .filter(|digest| *digest > 0)
                .ok_or(Rejection::ErasureScopeChanged)?,
        };
        let deadline = call.deadline.step();
        let settings =
            self.read_with_deadline(&call, deadline, requirement(&namespace), |state, _| {
                super::check_namespace(state, &namespace)?;
                Ok((state.token_settings(&namespace), related(state, &namespace)))
            });
        let (settings, mut others) = settings.await?;
        let covered = if request.related_namespaces || request.whole_person {
            std::mem::take(&mut others)
        } else {
            Vec::new()
        };
        check_country(&identifiers, &settings, &covered)?;
        let converter = self.converter(settings);
        let mut erase = ErasePerson {
            request_id,
            namespace: namespace.clone(),
            tokens: converter.erased_tokens(&identifiers)?,
            linked: request.linked,
            related: self.related_tokens(&call, covered, &identifiers)?,
            children: Vec::new(),
            scope_digest,
            counts: None,
            other_identifiers: 0,
            several_accounts: request.several_accounts,
            whole_person: request.whole_person,
        };
        if erase.related.is_empty() {
            erase.children = converter.child_tokens(&identifiers).await;
        }
        let (preview, state) =
            self.preview_erasure(&call, &mut erase, request.preview, deadline).await?;
        let preview = ErasePersonResponse {
            other_namespaces: count(others.len()),
            unchanged_groups: converter
                .settings
                .types
                .unchanged_groups(&identifiers)
                .map(str::to_owned)
                .collect(),
            whole_person: request.whole_person,
            request_id: request_id.to_string(),
            ..preview
        };
        if request.preview {
            return Ok(preview);
        }
        let written = self.write_converted(&call, &converter, Body::ErasePerson(erase), deadline);
        let CommandOutcome::Preference(recorded) = written.await? else {
            return Err(Failure::Panicked);
        };
        let response = ErasePersonResponse {
            event_id: recorded.event_id.to_string(),
            revision: recorded.revision,
            needs_several_accounts: false,
            opted_out_devices: 0,
            removed_by: Some(responses::timestamp(self.removal_due_at(recorded.received_at))),
            ..preview
        };
        self.confirm_erasure(response, state, &identifiers, language, deadline).await.map_err(
            |cause| {
                Failure::Partial(
                    Box::new(cause),
                    "the person was erased; repeat the request with the same request ID to get the \
                 confirmation",
                )
            },
        )
    }

    /// Returns the time by which the events of an erasure must be removed.
    pub(super) fn removal_due_at(&self, erased_at: Millis) -> Millis {
        let period = u64::try_from(self.parts().erasure_period.as_millis()).unwrap_or(u64::MAX);
        Millis(erased_at.0.saturating_add(period))
    }

    fn related_tokens(
        &self,
        call: &Call,
        namespaces: Vec<TokenSettings>,
        identifiers: &[Identifier],
    ) -> Result<TokensByNamespace, Failure> {
        let is_token = |identifier: &Identifier| matches!(identifier.form, Some(Form::Token(_)));
        if !namespaces.is_empty()
            && let Some(index) = identifiers.iter().position(is_token)
        {
            let why = "a subject token is valid in one namespace only; use the identifier itself \
                       or its SHA-256 to cover related namespaces";
            let rejection = Rejection::IdentifierInvalid { why };
            return Err(rejection.at_identifier(index, &identifiers[index].r#type).into());
        }
        let tokens = namespaces.into_iter().map(|settings| {
            let namespace = settings.namespace.clone();
            self.authority().authorize(&call.caller, &requirement(&namespace).into())?;
            Ok((namespace, self.converter(settings).erased_tokens(identifiers)?))
        });
        tokens.collect()
    }

    /// Describes an erasure, and sets its counts. Also returns the state that it has read.
    async fn preview_erasure(
        &self,
        call: &Call,
        erase: &mut ErasePerson,
        is_preview: bool,
        deadline: Instant,
    ) -> Result<(ErasePersonResponse, Arc<State>), Failure> {
        let read =
            self.read_with_deadline(call, deadline, requirement(&erase.namespace), |state, at| {
                let scope = state.erasure_scope(erase)?;
                let whole = state.erasure_scope(&ErasePerson { linked: true, ..erase.clone() })?;
                let others = scope.0.iter().zip(&whole.0).map(|((_, covered), (_, all))| {
                    types(all).len().saturating_sub(types(covered).len())
                });
                let spared = state.spared_by(&whole, erase.whole_person);
                let heads = scope.0.iter().map(|(namespace, tokens)| {
                    let heads = tokens.iter().map(|subject| Head {
                        token: subject.token,
                        revision: state.last_revision(namespace, &subject.token),
                    });
                    heads.collect()
                });
                let preview = ErasePersonResponse {
                    other_identifiers: count(others.max().unwrap_or(0) + spared),
                    scope: format!("{:016x}", scope.digest()),
                    removed_by: Some(responses::timestamp(self.removal_due_at(at))),
                    needs_several_accounts: state.evidence_of_others(erase, &scope)
                        == Err(Rejection::SeveralAccounts),
                    ..ErasePersonResponse::default()
                };
                Ok((preview, heads.collect(), scope.0, Arc::new(state.clone())))
            });
        let (mut preview, heads, scope, state) = read.await?;
        let (erased, scanned) = (state.erased_subjects(), Arc::clone(&state));
        // Describing the scope can scan all records, so a real erasure does that only afterward.
        if is_preview {
            preview = run_blocking(move || with_scope(preview, &scope, &scanned)).await?;
        }
        erase.other_identifiers = preview.other_identifiers;
        // The counts are informative, so they must leave time for the erasure.
        let until = deadline - deadline.saturating_duration_since(Instant::now()) / 2;
        erase.counts = match self.parts().feed.count_events(heads, &erased, until).await {
            Ok((counts, mut devices)) => {
                devices.retain(|(name, token)| state.has_opt_outs_to_restate(name, *token));
                preview.opted_out_devices = count(devices.len());
                Some(counts)
            }
            Err(
                FeedError::StatisticsNotReady { .. }
                | FeedError::Compacted { .. }
                | FeedError::Deadline,
            ) => None,
            Err(error) => return Err(error.into()),
        };
        preview.events = erase.counts.map(event_counts);
        Ok((preview, state))
    }

    /// Completes a response from the recorded events, so that a retry describes the same erasure.
    async fn confirm_erasure(
        &self,
        mut response: ErasePersonResponse,
        state: Arc<State>,
        identifiers: &[Identifier],
        language: &str,
        deadline: Instant,
    ) -> Result<ErasePersonResponse, Failure> {
        self.authority().catch_up(deadline).await?;
        let events = self.parts().feed.erasure(response.revision).await?;
        let Some(first @ Event { detail: Detail::Erasure(erasure), .. }) = events.first() else {
            return Err(FeedError::Unreadable.into());
        };
        let own: Vec<_> = events.iter().filter(|event| !event.from_parent).collect();
        let scope =
            own.chunk_by(|one, other| one.namespace == other.namespace).filter_map(|events| {
                let tokens = events.iter().flat_map(|event| event.subjects()).cloned();
                Some((events.first()?.namespace.clone()?, tokens.collect()))
            });
        let scope = scope.collect();
        let described = run_blocking(move || with_scope(response, &scope, &state));
        response = described.await?;
        response.events = erasure.counts.map(event_counts);
        response.other_identifiers = erasure.other_identifiers;
        let pages = self.parts().pages.current();
        let language = pages.language_for(language);
        let page = confirmation(&response, first, identifiers, &pages, language);
        let mut summary = signed_summary(first, identifiers);
        if response.namespaces.len() > 1 {
            summary.push(("All namespaces", response.namespaces.join(", ")));
        }
        let summary: Vec<_> = summary.iter().map(|(name, value)| (*name, value.as_str())).collect();
        response.confirmation = self.sign_document(&page, &summary, deadline).await?;
        Ok(response)
    }

    /// Returns the erasures of a person's evidence from revision `from` that precede
    /// `request.before_revision`. They are not part of the history that `ListEvents` returns.
    pub async fn list_evidence_erasures(
        &self,
        call: Call,
        request: ListEventsRequest,
        from: Revision,
    ) -> Result<Vec<v1::Event>, Failure> {
        let identifiers = RawIdentifiers(request.identifiers);
        let namespace = convert::namespace(&request.namespace)?;
        let deadline = call.deadline.step();
        let requirement = Requirement::within(Permission::Audit, &namespace, AccessScope::All);
        let read = self.read_with_deadline(&call, deadline, requirement, |state, _| {
            let tokens = self.tokens_at(state, &namespace, &identifiers)?;
            let (tokens, _) = resolve_tokens(state, &namespace, &tokens, request.linked)?;
            let tokens: Vec<_> = tokens.iter().map(|subject| subject.token).collect();
            Ok((tokens, state.erased_subjects()))
        });
        let (tokens, erased) = read.await?;
        let mut events = self.parts().feed.mentions(tokens.clone(), deadline).await?;
        let page = from..Some(request.before_revision)
            .filter(|before| *before > 0)
            .unwrap_or(Revision::MAX);
        events.retain(|event| {
            let is_visible = |token| tokens.contains(&token) && !erased.hides(event, token);
            event.kind == EventKind::EvidenceErased
                && page.contains(&event.revision)
                && event.mentions().any(is_visible)
        });
        Ok(events.into_iter().map(responses::event).collect())
    }
}

/// Returns the summary in a confirmation's signature. Unlike the page, it has internal names.
fn signed_summary(event: &Event, identifiers: &[Identifier]) -> Vec<(&'static str, String)> {
    let named = identifiers.iter().map(|identifier| match &identifier.form {
        Some(Form::Value(value) | Form::Token(value)) => {
            format!("{} \"{}\"", identifier.r#type, escaped(value))
        }
        Some(Form::Sha256(hash)) => {
            format!("{} with SHA-256 {}", identifier.r#type, hex::encode(hash))
        }
        None => String::new(),
    });
    vec![
        ("Document", "Confirmation of erasure".to_owned()),
        ("Concerns", named.collect::<Vec<_>>().join(", ")),
        ("Erased", labels::utc_minute(&responses::timestamp(event.received_at))),
        ("Erased by", event.principal.to_string()),
        ("Revision", event.revision.to_string()),
        ("Namespace", event.namespace.iter().map(ToString::to_string).collect()),
    ]
}

/// Returns the HTML of the confirmation for the erased person.
fn confirmation(
    response: &ErasePersonResponse,
    event: &Event,
    identifiers: &[Identifier],
    pages: &Pages,
    language: &str,
) -> String {
    let text = |name: &str| pages.text(language, name);
    let named = identifiers.iter().map(|identifier| match &identifier.form {
        Some(Form::Value(value)) => escaped(value).into_owned(),
        Some(Form::Token(token)) => format!("{} ({})", escaped(token), text("erasure_coded")),
        Some(Form::Sha256(hash)) => format!("{} ({})", hex::encode(hash), text("erasure_coded")),
        None => String::new(),
    });
    let brands: BTreeSet<_> = response
        .namespaces
        .iter()
        .map(|namespace| pages.brand(namespace).name.as_str())
        .filter(|name| !name.is_empty())
        .collect();
    let erased_at = responses::timestamp(event.received_at);
    let due = response.removed_by.unwrap_or_default();
    let (removed, kept) = response.events.map(|counts| (counts.removed, counts.kept)).unzip();
    let number = |value: Option<u64>| {
        value.map_or_else(|| text("record_unknown").to_owned(), |value| value.to_string())
    };
    let details = [
        ("document_company", Vec::from_iter(brands).join(", ")),
        ("document_concerns", named.collect::<Vec<_>>().join(", ")),
        ("erasure_date", labels::utc_minute(&erased_at)),
        ("erasure_reference", event.revision.to_string()),
        ("erasure_count", response.identifier_types.len().to_string()),
        ("erasure_due", labels::utc_minute(&due)),
        ("erasure_removed", number(removed)),
        ("erasure_kept", number(kept)),
    ];
    let is_partial = response.other_identifiers > 0 || !response.incomplete_namespaces.is_empty();
    let verify_url = pages.verify_url(event.namespace.as_ref().map_or("", Namespace::as_str));
    let page = html! {
        (DOCTYPE)
        html lang=(language) {
            head {
                meta charset="utf-8";
                meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (text("erasure_title")) }
                style {
                    "body{font:1rem/1.5 system-ui,sans-serif;max-width:42rem;margin:2rem auto;\
                     padding:0 1rem;overflow-wrap:anywhere}dt{font-weight:600}dd{margin:0 0 .6rem}"
                }
            }
            body {
                main {
                    h1 { (text("erasure_title")) }
                    p { (text("erasure")) }
                    p { (text("erasure_limits")) " " (text("document_scope")) }
                    @if is_partial { p { (text("erasure_partial")) } }
                    @if response.other_namespaces > 0 { p { (text("erasure_brands")) } }
                    dl {
                        @for (name, value) in details {
                            @if !value.is_empty() { dt { (text(name)) } dd { (value) } }
                        }
                    }
                }
                footer {
                    (text("document_signed")) " " (text("document_verify")) " "
                    @if let Some(url) = &verify_url {
                        a href=(url) { (url) }
                    } @else {
                        code { "/u/verify" } " " (text("document_website"))
                    }
                    "."
                }
            }
        }
    };
    page.into_string()
}
