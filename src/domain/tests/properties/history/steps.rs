//! The steps of a history, and their generator.

use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};

/// The time between two steps, in milliseconds.
pub const HOUR: u64 = 3_600_000;

/// The time before the first step. The purposes are older than any backdated timestamp.
pub const BEGIN: u64 = crate::fixtures::START + 100 * HOUR;

/// A namespace. Initially, `Company` is the parent of `Brand`, and `Shop` has no parent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Space {
    Company,
    Brand,
    Shop,
}

pub const SPACES: [Space; 3] = [Space::Company, Space::Brand, Space::Shop];

/// An identifier.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Id {
    Email,
    Account,
    Phone,
    WorkEmail,
    Device,
}

pub const IDS: [Id; 5] = [Id::Email, Id::Account, Id::Phone, Id::WorkEmail, Id::Device];

impl Id {
    pub fn is_linkable(self) -> bool {
        self != Self::Device
    }
}

/// A purpose. `Mail` and `Sms` are the children of `Marketing`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    All,
    Marketing,
    Mail,
    /// Denied by default in the EU.
    Sms,
    /// Denied by default.
    Profiling,
    /// Essential.
    Service,
}

impl Purpose {
    /// Returns whether `other` is this purpose or one of its descendants.
    pub fn covers(self, other: Self) -> bool {
        self == other
            || matches!(
                (self, other),
                (Self::All, _) | (Self::Marketing, Self::Mail | Self::Sms)
            )
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Region {
    Germany,
    Texas,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum List {
    Crm,
    Complaints,
}

/// The approximate age of a timestamp in hours.
#[derive(Debug, Clone, Copy)]
pub struct Ago(pub u64);

impl Ago {
    /// Returns the timestamp. The extra seconds keep it distinct from those of all other steps.
    pub fn before(self, now: u64) -> u64 {
        now - self.0 * (HOUR + 2_000)
    }
}

/// The optional fields of an opt-in.
#[derive(Debug, Clone, Copy)]
pub struct Terms {
    pub expressed: Option<Ago>,
    pub valid_for_a_day: bool,
    pub region: Option<Region>,
}

/// A request about a person.
#[derive(Debug, Clone, Copy)]
pub enum Action {
    OptOut(Purpose, Option<Region>),
    OptIn(Purpose, Terms),
    /// The first half of a double opt-in.
    AskToConfirm(Purpose),
    Link,
    Unlink,
    /// An import of one row.
    Import(List, Purpose, Option<Ago>),
    Append(List, Purpose, Option<Ago>),
    /// An appended row with `keep_times`.
    AppendIfNew(List, Purpose, Option<Ago>),
    LeaveList(List, Purpose),
    Erase {
        linked: bool,
        related: bool,
    },
}

#[derive(Debug, Clone)]
pub enum Step {
    /// A request with raw identifiers.
    ByValue(Space, Vec<Id>, Action),
    /// A request with subject tokens, from which a node cannot derive the tokens of children.
    ByToken(Space, Vec<Id>, Action),
    /// Undoes one of the remaining imports, counted backward from the latest.
    Undo(usize),
    /// Makes `Company` the parent of a namespace.
    Attach(Space),
    Detach(Space),
    /// Suspends everyone's opt-outs for `Marketing` and its children for a number of hours.
    Override(Space, u64),
    /// Lets an additional number of hours pass.
    Wait(u64),
}

#[derive(Debug, Clone)]
pub struct Check {
    pub space: Space,
    pub ids: Vec<Id>,
    pub purpose: Purpose,
    pub region: Option<Region>,
}

/// The result of a step. An error is the reason code of a rejection.
pub type Outcome = Result<(), &'static str>;

/// Returns random histories. Most use only some namespaces, identifiers and purposes, so that their
/// steps interact.
pub fn histories() -> impl Strategy<Value = Vec<Step>> {
    use Purpose::{All, Mail, Marketing, Profiling, Sms};
    let spaces = subsequence(&SPACES, 1..=3);
    let purposes = subsequence(&[All, Marketing, Mail, Sms, Profiling], 1..=4);
    (spaces, subsequence(&IDS, 2..=5), purposes)
        .prop_flat_map(|(spaces, ids, purposes)| vec(steps(&spaces, &ids, &purposes), 10..40))
}

fn steps(spaces: &[Space], ids: &[Id], purposes: &[Purpose]) -> BoxedStrategy<Step> {
    let space = || select(spaces.to_vec());
    let link = (space(), subsequence(ids.to_vec(), 2), Just(Action::Link));
    let ids = prop_oneof![
        6 => subsequence(ids.to_vec(), 1),
        3 => subsequence(ids.to_vec(), 2),
        1 => subsequence(ids.to_vec(), 2..=ids.len()),
    ];
    let request = (space(), ids.prop_shuffle(), actions(purposes));
    let request = (
        prop_oneof![11 => request, 1 => link],
        prop::bool::weighted(0.3),
    );
    let request = request.prop_map(|((space, ids, action), by_token)| {
        // The API accepts no subject tokens for an erasure in related namespaces.
        if by_token && !matches!(action, Action::Erase { related: true, .. }) {
            Step::ByToken(space, ids, action)
        } else {
            Step::ByValue(space, ids, action)
        }
    });
    prop_oneof![
        48 => request,
        5 => (0..3_usize).prop_map(Step::Undo),
        2 => select(&SPACES[1..]).prop_map(Step::Attach),
        1 => select(&SPACES[1..]).prop_map(Step::Detach),
        1 => (space(), 1..8_u64).prop_map(|(space, hours)| Step::Override(space, hours)),
        3 => (18..24_u64).prop_map(Step::Wait),
    ]
    .boxed()
}

fn actions(purposes: &[Purpose]) -> BoxedStrategy<Action> {
    let purpose = || select(purposes.to_vec());
    let region = || option::weighted(0.25, select(&[Region::Germany, Region::Texas]));
    let ago = || option::weighted(0.3, select(&[1, 2, 4, 9, 30]).prop_map(Ago));
    let list = || select(&[List::Crm, List::Crm, List::Crm, List::Complaints]);
    let row = || (list(), purpose(), ago());
    let terms = (ago(), prop::bool::weighted(0.3), region());
    let terms = terms.prop_map(|(expressed, valid_for_a_day, region)| Terms {
        expressed,
        valid_for_a_day,
        region,
    });
    prop_oneof![
        8 => (purpose(), region()).prop_map(|(purpose, region)| Action::OptOut(purpose, region)),
        12 => (purpose(), terms).prop_map(|(purpose, terms)| Action::OptIn(purpose, terms)),
        2 => purpose().prop_map(Action::AskToConfirm),
        5 => Just(Action::Unlink),
        8 => row().prop_map(|(list, purpose, ago)| Action::Import(list, purpose, ago)),
        1 => row().prop_map(|(list, purpose, ago)| Action::Append(list, purpose, ago)),
        1 => row().prop_map(|(list, purpose, ago)| Action::AppendIfNew(list, purpose, ago)),
        2 => (list(), purpose()).prop_map(|(list, purpose)| Action::LeaveList(list, purpose)),
        2 => any::<[bool; 2]>().prop_map(|[linked, related]| Action::Erase { linked, related }),
    ]
    .boxed()
}
