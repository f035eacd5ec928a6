//! Skips the addresses and numbers of other people, such as an account owner or a sender.
//!
//! A name alone is not enough, because `Owner Email` is the recipient in a list of pet owners. A
//! cell is skipped only if the row also has a column that is clearly the person's own. Purposes
//! other than marketing, such as a sale, process the whole row, so they skip nothing.

use super::{row::RowLayout, unchecked::UncheckedColumns};
use crate::{
    cell::cell,
    columns::{has_word, is_in, is_phone_name, name_words},
    fillers::{Filler, address_filler, phone_filler},
    identifiers::resembles_number,
    mapping::Survey,
    phones::leading_number,
};

/// Words for someone other than the recipient. `Parent`, `Cc` and `Admin` are often recipients.
const ROLES: &str = "advisor agent assigned assignee assistant betreuer branch coach consultant \
    coordinator csm dealer emergency executive host instructor manager organiser organizer owner \
    recruiter referrer rep representative sachbearbeiter salesperson salesrep sdr spouse staff \
    store supervisor support technician trainer";

/// Words for a switchboard, which may be called but says nothing about email.
const COMPANIES: &str = "company corporate hq organization";

const SENDERS: &str = "absender from sender";
const REPLIES: &str = "reply replyto";
const RECIPIENTS: &str = "empfanger recipient to";

/// Verbs that name a role if `by` follows.
const ACTIONS: &str =
    "added approved created entered handled invited managed modified owned referred sold updated";

/// Words that can accompany a role. With any other word, the column is unknown and is checked.
const QUALIFIERS: &str = "account address adresse area by campaign case cell contact customer data \
    deal e email event hiring hubspot last lead line mail mobile name no number opportunity person \
    phone project properties record regional relationship s sales service success team tel telefon \
    telephone territory ticket to";

/// Words for the person in the name of a column that has its type from its contents.
const PEOPLE: &str = "attendee buyer candidate client contact customer donor empfanger guest lead \
    member participant patient person prospect recipient subscriber to user";

/// Words for a second address. Beside `Personal Email`, `Staff Email` is the same person's.
const SECONDARY: &str = "alternate billing home other personal private secondary";

/// Maximum number of columns of each kind that are examined in a row.
const COLUMNS_MAX: usize = 32;

#[derive(Default)]
pub struct ThirdParties {
    /// The positions and names of the columns that are named after someone else.
    columns: Vec<(usize, String)>,
    /// The positions of the person's main identifier columns.
    own: Vec<usize>,
}

impl ThirdParties {
    /// Examines the names of the columns in `candidates`. JSON Lines have no `sample`.
    pub fn find(
        layout: &RowLayout,
        names: &[String],
        candidates: impl Iterator<Item = usize>,
        sample: Option<&Survey>,
    ) -> Self {
        let mapped = &layout.columns[..layout.mapped];
        let is_mapped = |index: usize| mapped.iter().any(|column| column.0 == index);
        let mut columns: Vec<_> = candidates
            .filter(|index| layout.is_for_marketing && !is_mapped(*index))
            .filter(|index| is_third_party(&names[*index], layout))
            .map(|index| (index, names[index].clone()))
            .take(COLUMNS_MAX)
            .collect();
        if columns.is_empty() {
            return Self::default();
        }
        let is_own = |index: &usize| {
            names.get(*index).is_some_and(|name| {
                (is_mapped(*index) || has_word(name, PEOPLE))
                    && !has_word(name, SECONDARY)
                    && !has_word(name, ROLES)
                    && !is_third_party(name, layout)
            })
        };
        let typed = layout.columns.iter().filter(|one| one.1.is_identifier());
        let own = typed.map(|column| column.0).filter(is_own);
        let own: Vec<usize> = own.take(COLUMNS_MAX).collect();
        if own.is_empty() {
            return Self::default();
        }
        // In a log of incoming messages, the person is the sender. Only a mailing has one sender
        // and several recipients.
        let is_varied = |index: usize| sample.is_some_and(|rows| rows.columns[index].is_varied);
        let has_senders =
            columns.iter().any(|(index, name)| has_word(name, SENDERS) && is_varied(*index));
        let may_be_inbox = own.iter().any(|index| {
            has_word(&names[*index], RECIPIENTS) && (has_senders || !is_varied(*index))
        });
        if may_be_inbox {
            columns.retain(|(_, name)| !has_word(name, SENDERS) && !has_word(name, REPLIES));
        }
        Self { columns, own }
    }

    pub fn contains(&self, index: usize) -> bool {
        self.columns.iter().any(|column| column.0 == index)
    }

    /// Clears the cells that must not decide for a row, and reports their columns.
    pub fn skip(&self, layout: &RowLayout, fields: &mut [String], report: &mut UncheckedColumns) {
        // An unquoted separator can shift the person's address into any column.
        if fields.len() > layout.width {
            return;
        }
        for (index, name) in &self.columns {
            let Some(kind) = contact_type(cell(fields, *index)) else {
                continue;
            };
            // Without the person's own address or number, the message might go to this one.
            let needed = match (layout.is_for_email, layout.is_for_phones) {
                (true, _) => "email",
                (_, true) => "phone",
                _ => kind,
            };
            let has_own = |own: &usize| contact_type(cell(fields, *own)) == Some(needed);
            if self.own.iter().any(has_own) && report.add_third_party(name, kind) {
                fields[*index].clear();
            }
        }
    }
}

/// Returns `email` or `phone` if a cell resembles one and is not a placeholder. A cell with line
/// breaks has no type, because it may enclose other rows.
fn contact_type(text: &str) -> Option<&'static str> {
    if text.contains(['\r', '\n']) {
        return None;
    }
    if text.contains('@') {
        return (address_filler(text) != Filler::Yes).then_some("email");
    }
    let is_number = resembles_number(text) || leading_number(text).is_some();
    (is_number && phone_filler(text, None) != Filler::Yes).then_some("phone")
}

fn is_third_party(name: &str, layout: &RowLayout) -> bool {
    // In a list of businesses, a text goes to the owner's mobile.
    if layout.is_for_phones && has_word(name, "manager owner") && has_word(name, "cell mobile") {
        return false;
    }
    let words = name_words(name);
    let is_role = |word: &String| {
        let mut lists = [ROLES, SENDERS, REPLIES].into_iter();
        lists.any(|list| is_in(list, word))
            || (is_in(ACTIONS, word) && words.iter().any(|other| other == "by"))
            || (is_in(COMPANIES, word) && layout.is_for_email && is_phone_name(name))
    };
    // The name is printed, and a JSON key can be an identifier.
    let is_printable = !name.contains('@') && name.matches(char::is_numeric).count() <= 2;
    is_printable
        && words.iter().any(is_role)
        && words.iter().all(|word| is_role(word) || is_in(QUALIFIERS, word))
}
