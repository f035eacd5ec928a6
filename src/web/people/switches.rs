//! A person's choices as switches, and what she agrees to by turning one on.

use std::collections::BTreeMap;

use maud::{Markup, html};
use refrain_base::limits;
use refrain_domain::{PurposeName, RequestId};
use refrain_proto::v1::{Decision, GetPreferencesResponse, Reason};
use sha2::{Digest as _, Sha256};

use super::reader::Reader;

pub struct Switches {
    /// By name, so that the parts of a purpose follow it.
    all: Vec<Switch>,
    /// What essential purposes mean.
    always: Vec<String>,
    last_revision: u64,
    request_id: RequestId,
}

struct Switch {
    name: String,
    meaning: String,
    consent_text: String,
    allowed: bool,
    /// Whether a service that knows where she lives may be allowed all the same.
    by_region: bool,
}

/// What a switch opts in to.
pub struct Consent {
    pub purposes: Vec<String>,
    pub text: String,
    /// All that she has read about it.
    pub statement: String,
}

impl Switches {
    /// `standing` has her choices under each of her identifiers.
    pub fn new(
        reader: &Reader,
        standing: &[GetPreferencesResponse],
        request_id: RequestId,
    ) -> Self {
        let mut decided = BTreeMap::<&str, Vec<_>>::new();
        for one in standing.iter().flat_map(|it| &it.decisions) {
            decided.entry(&one.purpose).or_default().push(one);
        }
        let registry = reader.web.authority().registry();
        let (mut all, mut always) = (Vec::new(), Vec::new());
        for (name, decided) in decided {
            let Some(purpose) = PurposeName::parse(name)
                .ok()
                .and_then(|it| registry.get(&it))
            else {
                continue;
            };
            let meaning = reader.meaning(name, &purpose.description);
            if purpose.essential {
                always.push(meaning);
            } else {
                all.push(Switch {
                    name: name.to_owned(),
                    meaning,
                    consent_text: purpose.consent_text.clone(),
                    allowed: decided.iter().any(|it| it.decision() == Decision::Allow),
                    by_region: !purpose.regions.is_empty()
                        && decided.iter().any(|it| it.reason() == Reason::DefaultDeny),
                });
            }
        }
        let last_revision = standing
            .iter()
            .map(|it| it.last_revision)
            .max()
            .unwrap_or_default();
        Self {
            all,
            always,
            last_revision,
            request_id,
        }
    }

    /// Whether the form that was sent showed the same.
    pub fn are_as_shown(&self, reader: &Reader) -> bool {
        let form = &reader.form;
        form.get("shown") == self.digest(reader)
            && form.number("last_revision") == self.last_revision
    }

    /// A purpose, and then its parts.
    fn group<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Switch> {
        let first = self.all.binary_search_by(|it| it.name.as_str().cmp(name));
        self.all
            .iter()
            .skip(first.unwrap_or(usize::MAX))
            .take_while(move |it| {
                it.name
                    .strip_prefix(name)
                    .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
            })
    }

    /// Differs as soon as any text does: evidence must quote what she has read.
    fn digest(&self, reader: &Reader) -> String {
        let each = self
            .all
            .iter()
            .map(|it| (&it.name, &it.meaning, &it.consent_text));
        let shown = format!("{} {:?}", heading(reader), each.collect::<Vec<_>>());
        hex::encode(&Sha256::digest(shown)[..16])
    }

    /// The purpose, and those of its parts that one opt-in can name with it: an opt-in lifts no opt-out below it. None if it has no switch.
    pub fn consent(&self, reader: &Reader, name: &str) -> Option<Consent> {
        let mut consent = Consent {
            purposes: Vec::new(),
            text: String::new(),
            statement: heading(reader),
        };
        for switch in self.group(name).take(limits::PURPOSES_PER_REQUEST) {
            let line = format!("\n{}: {}", switch.name, switch.meaning);
            let fits = consent.statement.len() + line.len() <= limits::EVIDENCE_STATEMENT_BYTES;
            let text = &switch.consent_text;
            let same_text = text.is_empty() || consent.text.is_empty() || *text == consent.text;
            if consent.purposes.is_empty() || (fits && same_text) {
                consent.purposes.push(switch.name.clone());
                consent.statement += &line;
                if !text.is_empty() {
                    consent.text.clone_from(text);
                }
            }
        }
        (!consent.purposes.is_empty()).then_some(consent)
    }

    /// `said` stands below the switch that was `pressed`, which keeps the focus; or above all.
    pub fn form(&self, reader: &Reader, pressed: &str, said: &Markup) -> Markup {
        html! {
            form method="post" action={ "?lang=" (reader.language) } {
                input type="hidden" name="last_revision" value=(self.last_revision);
                input type="hidden" name="request_id" value=(self.request_id);
                input type="hidden" name="shown" value=(self.digest(reader));
                button type="submit" name="off" value="*" { (reader.text("all_off")) }
                @if self.group(pressed).next().is_none() { (said) }
                p.note { (reader.text(if reader.for_site { "only_off" } else { "consent" })) }
                ul.switches {
                    @for switch in &self.all {
                        // Off promises that no part of it goes on.
                        @let on = self.group(&switch.name).any(|it| it.allowed);
                        li.part[switch.name.contains('.')] {
                            button type="submit" role="switch" aria-checked=(on) name=(if on { "off" } else { "on" }) value=(switch.name)
                                disabled[reader.for_site && !on] autofocus[switch.name == pressed && !reader.for_site] {
                                (switch.meaning)
                                small aria-hidden="true" { (reader.text(if on { "on" } else { "off" })) }
                            }
                            @if switch.by_region && !on {
                                p.said { (reader.text("by_region")) button.quiet type="submit" name="off" value=(switch.name) { (reader.text("by_region_button")) } }
                            }
                            @if switch.name == pressed { (said) }
                        }
                    }
                }
            }
            @if !self.always.is_empty() {
                details {
                    summary { (reader.text("always")) }
                    ul { @for meaning in &self.always { li { (meaning) } } }
                }
            }
        }
    }
}

fn heading(reader: &Reader) -> String {
    let shown = [
        &reader.brand().name,
        reader.text("choices_title"),
        reader.text("choices"),
        reader.text("consent"),
    ];
    format!(
        "Turned a switch on, on the page of a short-lived link. It said, in the language `{}`:\n{}",
        reader.language,
        shown.join("\n").trim_start()
    )
}
