//! Classifies a date column by its name.

use super::roles::{self, PARTICLES, TIMES};
use crate::columns::{has_only, has_word};

/// Words for the dates of a person's life as a contact.
const UNRELATED: &str = "active activity alta anmeldedatum anniversary birth birthdate birthday \
    born click confirm confirmed consent dob geburtsdatum geburtstag gift inscription join joined \
    login member nacimiento naissance open opt opted optin order purchase registered registration \
    seen sign signed signup subscribed subscription visit";
const CREATED: &str = "added ajout angelegt creacion create created createdat creation cree \
    criacao criado dateadded erstellt hinzugefugt inserted";
const ENTRY: &str = "anfrage bounce bounced complained complaint demande eingang eingegangen event \
    horodateur logged occurred received recorded removal removed reported request requested \
    solicitud submission submitted";
pub const CHANGED: &str = "change changed geandert modification modified update updated updatedat";
pub const CHOICES: &str = "consent email marketing preference status subscription";

/// The meaning of a date column's name, in ascending order of preference as the time column.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DateKind {
    Unrelated,
    Unknown,
    /// The creation of the row, which may be a contact or a list entry.
    Created,
    /// A plain date, or that of a request or an event.
    Entry,
    Changed,
    StatusChanged,
    OptOut,
}

impl DateKind {
    pub fn of(name: &str) -> Self {
        let is_only =
            |own, others| has_word(name, own) && has_only(name, &[own, others, TIMES, PARTICLES]);
        match () {
            () if roles::is_plain_opt_out(name) => Self::OptOut,
            () if is_only(CHANGED, "last") => Self::Changed,
            () if is_only(CHANGED, CHOICES) && !is_only(CHANGED, "email") => Self::StatusChanged,
            () if is_only(CREATED, "") => Self::Created,
            () if is_only(ENTRY, "") || is_only(TIMES, "") => Self::Entry,
            () if has_word(name, UNRELATED) && !roles::names_opt_out(name) => Self::Unrelated,
            () if roles::is_opt_in_time(name) => Self::Unrelated,
            () => Self::Unknown,
        }
    }
}
