//! Signed documents about one person: the confirmation of their choices, and their dossier.
//!
//! A document contains the identifier that the user entered. It is rendered and signed for each
//! download and is never stored.

use std::{
    io::{Cursor, Write as _},
    sync::Arc,
};

use axum::response::Response;
use maud::{DOCTYPE, Markup, PreEscaped, html};
use refrain_api::{
    convert,
    rpcs::{ApiRequest as _, UnaryRequest as _},
    status::{Failure, Input},
};
use refrain_auth::{
    Permission::{Audit, Check, Evidence, OptOut},
    Requirement,
};
use refrain_base::limits::MAX_DOSSIER_ENTRIES;
use refrain_config::pages::Pages;
use refrain_domain::{PurposeName, Rejection, escaped};
use refrain_formats::{labels, receipt, signed_file};
use refrain_lists::events::{readable_header, readable_line};
use refrain_proto::v1::{
    Event, GetPreferencesResponse, GetReceiptRequest, Identifier, ReadEvidenceRequest,
    identifier::Form,
};
use zip::{ZipWriter, write::SimpleFileOptions};

use super::{
    LOOK_UP, PersonQuery, active_overrides,
    decisions::{Choice, ChoiceKind},
    identifiers::Identifiers,
    lookup::kind_noun,
    override_notices, render, reports,
    request_dates::RequestDates,
    timeline::list_events,
};
use crate::{
    console::{
        components::{Notice, attachment, table, time, unix_timestamp},
        events::{describe_event, event_actor},
        icons::Icon,
        titles::Titles,
        visitor::Visitor,
    },
    fields::Fields,
    sanitize,
};

pub const CONFIRMATION_PATH: &str = "/console/person/confirmation";
pub const DOSSIER_PATH: &str = "/console/person/dossier";

/// Maximum length of a company name that the user enters.
const MAX_NAME_CHARS: usize = 80;

/// Renders the choice of a confirmation's language, among those of the preference center.
pub fn language_selector(visitor: &Visitor, chosen: &str) -> Markup {
    let pages = visitor.web.parts().pages.current();
    let chosen = pages.language_for(chosen);
    html! {
        label { "Language of the confirmation"
            select name="language" {
                @for language in pages.languages() {
                    option value=(language) lang=(language) selected[language == chosen] {
                        (pages.text(language, "language_name"))
                    }
                }
            }
        }
    }
}

/// Renders the download buttons for the documents that the user may create.
pub fn buttons(
    visitor: &Visitor,
    person: &PersonQuery,
    choices: &[Choice],
    entered: &Fields,
) -> Markup {
    let can = |permission| visitor.has_all_purposes(permission, &person.namespace);
    let can_compile = can(Audit);
    let can_confirm = (can_compile || can(OptOut)) && !choices.is_empty();
    html! {
        @if can_confirm || can_compile { section aria-labelledby="downloads" {
            h2 #downloads { "Downloads" }
            form.documents method="post" action=(CONFIRMATION_PATH) {
                (person.hidden_inputs())
                @if visitor.web.parts().pages.current().brand(&person.namespace).name.is_empty() {
                    label { "Company name "
                        small {
                            "Shown on the documents. An administrator can set it permanently."
                        }
                        input name="company" value=(entered.get("company")) required maxlength=(MAX_NAME_CHARS);
                    }
                }
                @if can_confirm { (language_selector(visitor, entered.get("language"))) }
                div.acts {
                    @if can_confirm {
                        button type="submit" { (Icon::DOWNLOAD) "Download confirmation" }
                    }
                    @if can_compile {
                        button.quiet type="submit" formaction=(DOSSIER_PATH) {
                            (Icon::DOWNLOAD) "Download dossier"
                        }
                    }
                }
                p.footnote { small {
                    @if can_confirm {
                        "The confirmation shows the person their current choices. "
                    }
                    @if can_compile {
                        "The dossier answers a complaint: it has the history, reported data use, \
                         violations and receipts. It names your services and staff, so review it \
                         before you share it."
                    }
                } }
                @if can_compile && can(Evidence) {
                    details open[entered.has("evidence_reason")] {
                        summary { "Include evidence in the dossier" }
                        label { "Reason for including evidence"
                            small {
                                "Stored permanently in the audit log. Do not include personal data."
                            }
                            input name="evidence_reason" value=(entered.get("evidence_reason"))
                                maxlength="1024" autocomplete="off";
                        }
                    }
                }
            }
        } }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// In the person's language. Only the signature's summary has internal names.
    Confirmation,
    /// In English, with the names of namespaces, services and staff.
    Dossier,
}

/// The parts that both documents share.
struct Document<'a> {
    visitor: &'a Visitor,
    person: PersonQuery,
    company: String,
    preferences: GetPreferencesResponse,
    choices: Vec<Choice>,
    kind: Kind,
    language: String,
    dates: RequestDates,
    pages: Arc<Pages>,
}

impl<'a> Document<'a> {
    async fn open(visitor: &'a Visitor, fields: &Fields, kind: Kind) -> Result<Self, Failure> {
        let person = PersonQuery::from_fields(fields);
        // Authorize first, because the error for a missing company depends on the namespace.
        let require = |permission| visitor.require_all_purposes(permission, &person.namespace);
        require(Check)?;
        require(Audit).or_else(|_| require(OptOut))?;
        let pages = visitor.web.parts().pages.current();
        let language = match kind {
            Kind::Confirmation => pages.language_for(fields.get("language")).to_owned(),
            Kind::Dossier => "en".to_owned(),
        };
        let company = match &*pages.brand(&person.namespace).name {
            "" if !fields.has("company") => return Err(Input::CompanyRequired.into()),
            // The signature must not make the user's own words look like the company's.
            "" => {
                let name: String = fields.get("company").chars().take(MAX_NAME_CHARS).collect();
                format!("{name} ({})", pages.text(&language, "document_entered"))
            }
            configured => configured.to_owned(),
        };
        let (preferences, choices) = person.preferences(visitor).await?;
        Ok(Self {
            visitor,
            pages,
            dates: RequestDates::load(visitor, &person, &preferences).await?,
            preferences,
            choices,
            kind,
            language,
            person,
            company: escaped(&company).into_owned(),
        })
    }

    fn text(&self, name: &str) -> &str {
        self.pages.text(&self.language, name)
    }

    fn purpose_title(&self, name: &str) -> String {
        if name == "*" {
            return self.text("everything").to_owned();
        }
        let registry = self.visitor.web.authority().registry();
        let key = self.pages.title_key(&registry, &self.language, name);
        self.pages.purpose_title(&self.language, &key)
    }

    /// Renders the person's choices with the same wording as the preference center.
    fn choices(&self) -> Markup {
        let pages = &self.pages;
        let registry = self.visitor.web.authority().registry();
        let rows = self.choices.iter().map(|choice| {
            let (name, record) = (choice.purpose.as_str(), choice.record.as_ref());
            let purpose = PurposeName::parse(name)
                .ok()
                .and_then(|name| registry.get(&name));
            let description = purpose.map_or("", |purpose| &purpose.description);
            let text_key = pages.description_key(&registry, &self.language, name);
            vec![
                html! {
                    strong { (self.purpose_title(name)) }
                    small.more { (pages.purpose_description(&self.language, &text_key, description)) }
                },
                html! {
                    @match choice.kind {
                        ChoiceKind::OptIn => (self.text("record_in")),
                        ChoiceKind::ConsentEnded => (self.text("record_ended")),
                        ChoiceKind::OptOut => (self.text("record_out")),
                    }
                    @if let Some(until) = record.and_then(|record| record.valid_until) {
                        small.more { (self.text("record_until")) " " (labels::day(&until)) }
                    }
                },
                html! {
                    @let earlier = self.text("record_earlier");
                    @let (date, recorded) = self.dates.describe(&registry, choice, earlier).unzip();
                    (date.as_deref().unwrap_or(self.text("record_unknown")))
                    @if let Some(at) = recorded.or_else(|| record?.received_at) {
                        small.more { (self.text("record_recorded")) " " (time(Some(&at))) }
                    }
                },
            ]
        });
        let columns =
            ["record_purpose", "record_choice", "record_date"].map(|name| self.text(name));
        html! {
            @if self.choices.is_empty() { p { (self.text("record_empty")) } } @else {
                (table(self.text("record_choices"), &columns, rows))
            }
        }
    }

    /// Explains where to verify the document. The console's own address is usually not public.
    fn verification(&self) -> Markup {
        html! {
            (self.text("document_signed")) " " (self.text("document_verify")) " "
            @if let Some(url) = self.pages.verify_url(&self.person.namespace) {
                a href=(url) { (url) }
            } @else {
                code { "/u/verify" } " " (self.text("document_website"))
            }
            "."
            @if self.kind == Kind::Dossier {
                " For a large file, or to verify offline, run "
                code { "refrain verify FILE --keys KEYS" } " with the public keys from that page."
            }
        }
    }

    /// Renders a self-contained page around `content` and signs it.
    async fn sign(&self, title: &str, content: &Markup) -> Result<String, Failure> {
        let (web, person) = (&self.visitor.web, &self.person);
        let issued = labels::utc_minute(&unix_timestamp(self.visitor.now()));
        let identifier = escaped(&person.value);
        let concerns = format!("{} \"{identifier}\"", kind_noun(&person.kind));
        let principal = self.visitor.name();
        // Programs read the summary, so it is never translated.
        let name = match self.kind {
            Kind::Confirmation => "Confirmation of your privacy choices",
            Kind::Dossier => title,
        };
        let summary = [
            ("Document", name),
            ("Company", &self.company),
            ("Concerns", &concerns),
            ("Namespace", &person.namespace),
            ("Issued", &issued),
            ("Issued by", principal),
        ];
        let call = self.visitor.call(LOOK_UP)?;
        let namespace = convert::namespace(&person.namespace)?;
        let requirement = Requirement::over(Check, Some(&namespace));
        let namespace_count =
            web.read(&call, requirement, |state, _| Ok(state.namespaces().count())).await?;
        let is_dossier = self.kind == Kind::Dossier;
        let page = html! {
            (DOCTYPE)
            html lang=(self.language) {
                head {
                    meta charset="utf-8";
                    meta http-equiv="Content-Security-Policy"
                        content="default-src 'none'; style-src 'unsafe-inline'; img-src data:";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    title { (title) " · " (self.company) }
                    style { (PreEscaped(include_str!("document.css"))) }
                }
                body {
                    header {
                        @if let Some(logo) = &self.pages.brand(&person.namespace).logo {
                            img src=(logo) alt="";
                        }
                        (self.company)
                    }
                    main {
                        h1 { (title) }
                        dl {
                            dt { (self.text("document_concerns")) }
                            dd {
                                strong { (identifier) }
                                @if is_dossier { " (" (kind_noun(&person.kind)) ")" }
                            }
                            @if is_dossier && namespace_count > 1 {
                                dt { "Scope" }
                                dd { "Only the records of " code { (person.namespace) } }
                            }
                            dt { (self.text("document_issued")) }
                            dd { (issued) @if is_dossier { " by " (principal) } }
                        }
                        (content)
                        @if !is_dossier && namespace_count > 1 { p { (self.text("document_scope")) } }
                    }
                    footer { (self.verification()) }
                }
            }
        };
        let deadline = call.deadline().step();
        web.sign_document(&sanitize::html(page.into_string()), &summary, deadline).await
    }
}

pub async fn confirmation(visitor: Visitor, fields: Fields) -> Response {
    let signed = async {
        let document = Document::open(&visitor, &fields, Kind::Confirmation).await?;
        let overrides = active_overrides(&visitor, &document.person).await?;
        let content = html! {
            p { (document.text("record")) }
            (document.choices())
            @if !overrides.is_empty() {
                p.notice.warning { (document.text("record_exception")) }
                ul {
                    @for terms in &overrides {
                        @let until = convert::responses::timestamp(terms.expires_at);
                        @for purpose in &terms.purposes {
                            li {
                                (document.purpose_title(purpose.as_str())) ", "
                                (document.text("record_until")) " " (time(Some(&until)))
                            }
                        }
                    }
                }
            }
        };
        document.sign(document.text("record_title"), &content).await
    };
    match signed.await {
        Ok(page) => attachment("confirmation.html", "text/html; charset=utf-8", page),
        Err(failure) => render(&visitor, &fields, Notice::Failed(failure)).await,
    }
}

pub async fn dossier(visitor: Visitor, fields: Fields) -> Response {
    match dossier_files(&visitor, &fields).await.and_then(archive) {
        Ok(archive) => attachment("dossier.zip", "application/zip", archive),
        Err(failure) => render(&visitor, &fields, Notice::Failed(failure)).await,
    }
}

/// Returns the name and the contents of each file in the dossier.
async fn dossier_files(
    visitor: &Visitor,
    fields: &Fields,
) -> Result<Vec<(String, String)>, Failure> {
    visitor.require_all_purposes(Audit, &PersonQuery::from_fields(fields).namespace)?;
    let document = Document::open(visitor, fields, Kind::Dossier).await?;
    let overrides = override_notices(visitor, &document.person).await?;
    let (web, person, reason) = (&visitor.web, &document.person, fields.get("evidence_reason"));
    let history = list_events(visitor, person, 0, MAX_DOSSIER_ENTRIES).await?;
    let processing = reports::load(visitor, person, MAX_DOSSIER_ENTRIES).await?;
    let identifiers = Identifiers::load(visitor, person).await?;
    let report_labels =
        identifiers.report_labels(visitor, person, &processing, MAX_DOSSIER_ENTRIES).await?;
    let titles = Titles::new(visitor);
    // The dossier counts as one call toward the user's rate limit.
    let call = visitor.call(GetReceiptRequest::POLICY)?;
    let (mut receipts, mut rows) = (Vec::new(), Vec::new());
    for event in &history.events {
        visitor.ensure_valid()?;
        let request =
            GetReceiptRequest { revision: event.revision, namespace: event.namespace.clone() };
        let receipt = request.serve(web, call.clone()).await?.receipt;
        let receipt = receipt.and_then(|receipt| receipt::to_json(&receipt).ok());
        let name = signed_file::receipt_name(event.revision);
        let evidence = match (event.evidence_sha256.is_empty(), reason) {
            (true, _) => html! {},
            (false, "") => html! { small.more { "The evidence is on file but not included." } },
            (false, reason) => evidence(visitor, event, reason).await?,
        };
        rows.push(vec![
            time(event.received_at.as_ref()),
            html! {
                (describe_event(event, &titles))
                small.more { "For " (identifiers.event_label(event)) }
                (evidence)
            },
            html! { (event_actor(event)) small.more { a href=(name) { "Receipt" } } },
        ]);
        receipts.push((name, format!("{:#}\n", receipt.ok_or(Failure::Panicked)?)));
    }
    let uses = processing.reports.iter().zip(report_labels);
    let uses = uses.map(|(report, label)| {
        vec![
            time(report.processed_at.as_ref()),
            html! {
                (reports::describe(report, &document.preferences, &titles))
                small.more { "For " (label) }
            },
        ]
    });
    let content = html! {
        h2 { "Current choices" }
        (document.choices())
        (overrides)
        h2 { "History" }
        @if history.next_before_revision > 0 {
            p.no { "Only the latest " (MAX_DOSSIER_ENTRIES) " events are included. The CSV \
                export on the person's page has all of them." }
        }
        (table("History", &["Time", "Event", "By"], rows))
        h2 { "Reported data use" }
        @if processing.reports.is_empty() {
            p { "No service has reported using this data." }
        } @else {
            (table("Reported data use", &["Time", "Use"], uses))
        }
        p { small { (reports::completeness(&processing)) } }
    };
    let lines = history.events.iter().map(readable_line);
    let mut files = vec![
        (signed_file::DOSSIER_PAGE.to_owned(), document.sign("Privacy dossier", &content).await?),
        (
            signed_file::DOSSIER_HISTORY.to_owned(),
            [readable_header()].into_iter().chain(lines).collect(),
        ),
        (signed_file::DOSSIER_KEYS.to_owned(), web.journal_keys_text(call.deadline()).await?),
    ];
    files.extend(receipts);
    Ok(files)
}

/// Reads and renders an event's evidence. The access is recorded in the journal.
async fn evidence(visitor: &Visitor, event: &Event, reason: &str) -> Result<Markup, Failure> {
    let identifiers = event.tokens.iter().take(1).map(|subject| Identifier {
        r#type: subject.r#type.clone(),
        form: Some(Form::Token(subject.token.clone())),
    });
    let request = ReadEvidenceRequest {
        request_id: String::new(),
        namespace: event.namespace.clone(),
        identifiers: identifiers.collect(),
        revision: event.revision,
        reason: reason.to_owned(),
    };
    match visitor.send(request).await {
        Ok(response) => Ok(super::actions::evidence_text(&response.evidence.unwrap_or_default())),
        Err(failure) if failure.info().reason == Rejection::EvidenceUnknown.reason() => {
            Ok(html! { small.more { "The evidence has been erased." } })
        }
        Err(failure) => Err(failure),
    }
}

fn archive(files: Vec<(String, String)>) -> Result<Vec<u8>, Failure> {
    let write = || -> anyhow::Result<Vec<u8>> {
        let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
        for (name, contents) in files {
            archive.start_file(name, SimpleFileOptions::default())?;
            archive.write_all(contents.as_bytes())?;
        }
        Ok(archive.finish()?.into_inner())
    };
    write().map_err(|error| {
        tracing::error!(%error, "cannot write a dossier");
        Failure::Panicked
    })
}
