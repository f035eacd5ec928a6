//! The steps of a history, and their generator.

use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _, rngs::SmallRng};

use crate::Mark;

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
    OtherAccount,
    /// A custom ID, whose type is not linked.
    Loyalty,
    /// One of the additional addresses that make a crowd.
    ExtraEmail(u8),
    ExtraAccount(u8),
    /// A group, which only [`super::extras`] names.
    Workspace,
    /// An address that no random history names.
    Stranger,
    /// The hash of the last ten digits of `Phone`. Requests name it alone.
    Digits,
}

pub const IDS: [Id; 16] = [
    Id::Email,
    Id::Account,
    Id::Phone,
    Id::WorkEmail,
    Id::Device,
    Id::OtherAccount,
    Id::Loyalty,
    Id::ExtraEmail(0),
    Id::ExtraEmail(1),
    Id::ExtraEmail(2),
    Id::ExtraAccount(0),
    Id::ExtraAccount(1),
    Id::ExtraAccount(2),
    Id::Workspace,
    Id::Stranger,
    Id::Digits,
];

/// The number of [`IDS`] from which each history chooses.
const ORDINARY_IDS: usize = 7;

/// An identifier type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Type {
    Email,
    Account,
    Phone,
    Device,
    Custom,
    Group,
}

impl Type {
    /// Returns whether identifiers of this type make a person, unless they are crowds or marked.
    pub fn is_personal(self) -> bool {
        matches!(self, Self::Email | Self::Account)
    }
}

impl Id {
    pub fn kind(self) -> Type {
        match self {
            Self::Email | Self::WorkEmail | Self::ExtraEmail(_) | Self::Stranger => Type::Email,
            Self::Account | Self::OtherAccount | Self::ExtraAccount(_) => Type::Account,
            Self::Phone | Self::Digits => Type::Phone,
            Self::Device => Type::Device,
            Self::Loyalty => Type::Custom,
            Self::Workspace => Type::Group,
        }
    }
}

/// A purpose. `Mail`, `Sms` and `Calls` are the children of `Marketing`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    All,
    Marketing,
    Mail,
    /// A topic of `Mail`.
    News,
    /// Denied by default in the EU.
    Sms,
    /// No random history names it.
    Calls,
    /// Denied by default.
    Profiling,
    /// No random history names it.
    Analytics,
    /// Essential.
    Service,
}

/// The purpose whose opt-outs apply in the whole family.
pub const FAMILY_PURPOSE: Purpose = Purpose::Sms;

/// The purpose that a signal denies, and whose opt-outs devices inherit.
pub const GPC_PURPOSE: Purpose = Purpose::Marketing;

impl Purpose {
    /// Returns whether `other` is this purpose or one of its descendants.
    pub fn covers(self, other: Self) -> bool {
        self == other || other.parent().is_some_and(|parent| self.covers(parent))
    }

    pub fn overlaps(self, other: Self) -> bool {
        self.covers(other) || other.covers(self)
    }

    pub fn parent(self) -> Option<Self> {
        match self {
            Self::All => None,
            Self::Marketing | Self::Profiling | Self::Analytics | Self::Service => Some(Self::All),
            Self::Mail | Self::Sms | Self::Calls => Some(Self::Marketing),
            Self::News => Some(Self::Mail),
        }
    }

    /// Returns the descendants of a purpose that can be checked.
    pub fn descendants(self) -> &'static [Self] {
        match self {
            Self::Marketing => &[Self::Mail, Self::Sms, Self::Calls, Self::News],
            Self::Mail => &[Self::News],
            _ => &[],
        }
    }

    pub fn deciding_type(self) -> Option<Type> {
        match self {
            Self::Mail | Self::News => Some(Type::Email),
            Self::Sms | Self::Calls => Some(Type::Phone),
            Self::All | Self::Marketing | Self::Profiling | Self::Analytics | Self::Service => None,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Region {
    Germany,
    Texas,
    /// A territory of the EU.
    Reunion,
}

/// The own defaults of a purpose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Defaults {
    /// Whether it denies everywhere, or `None` if it follows its parent.
    pub denies: Option<bool>,
    pub denies_in_eu: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum List {
    Crm,
    Complaints,
    /// No random history names it.
    Partners,
    /// The bounces in `Crm`. Their rows have one identifier.
    Bounces,
}

/// The approximate age of a timestamp in hours.
#[derive(Debug, Clone, Copy)]
pub struct Ago(pub u64);

/// The ages of backdated timestamps.
const AGES: [u64; 5] = [1, 2, 4, 9, 30];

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
    DatedOptOut(Purpose, Ago),
    OptIn(Purpose, Terms),
    /// Opts out of a purpose and in to one of its descendants.
    OptOutExcept(Purpose, Purpose),
    /// The first half of a double opt-in.
    AskToConfirm(Purpose),
    /// A browser signal, which denies [`GPC_PURPOSE`].
    Signal,
    Link,
    /// A link with a region, and whether the caller may opt people in.
    Locate(Region, bool),
    Unlink {
        keep_opt_outs: bool,
        together: bool,
    },
    /// Marks one identifier.
    Mark(Mark),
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

impl Action {
    /// Returns whether this is a link, an opt-out, a signal, an imported row or an erasure.
    pub fn only_restricts(self) -> bool {
        match self {
            Self::OptOut(..)
            | Self::DatedOptOut(..)
            | Self::Signal
            | Self::Link
            | Self::Import(..)
            | Self::Append(..)
            | Self::AppendIfNew(..)
            | Self::Erase { .. } => true,
            Self::OptIn(..)
            | Self::OptOutExcept(..)
            | Self::AskToConfirm(_)
            | Self::Locate(..)
            | Self::Unlink { .. }
            | Self::Mark(_)
            | Self::LeaveList(..) => false,
        }
    }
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
    /// Replaces the own defaults of a purpose.
    SetDefaults(Purpose, Defaults),
    /// Lets an additional number of hours pass.
    Wait(u64),
}

impl Step {
    /// Returns the parts of a request.
    pub fn request(&self) -> Option<(Space, &[Id], Action)> {
        match self {
            Self::ByValue(space, ids, action) | Self::ByToken(space, ids, action) => {
                Some((*space, ids, *action))
            }
            Self::Undo(_)
            | Self::Attach(_)
            | Self::Detach(_)
            | Self::Override(..)
            | Self::SetDefaults(..)
            | Self::Wait(_) => None,
        }
    }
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

/// Returns a random history. Most use only some namespaces, identifiers and purposes, so that their
/// steps interact.
pub fn history(seed: u64) -> Vec<Step> {
    use Purpose::{All, Mail, Marketing, Profiling, Sms};
    let mut rng = SmallRng::seed_from_u64(seed);
    let ids = some(&mut rng, &IDS[..ORDINARY_IDS], 2);
    let mut generator = Generator {
        spaces: some(&mut rng, &SPACES, 1),
        purposes: some(&mut rng, &[All, Marketing, Mail, Sms, Profiling], 1),
        has_digits: ids.contains(&Id::Phone) && rng.random_bool(0.3),
        ids,
        rng,
    };
    let sibling = generator.rng.random_bool(0.3).then_some(Step::Attach(Space::Shop));
    let crowd = if generator.rng.random_bool(0.2) { generator.crowd() } else { Vec::new() };
    let mut steps: Vec<_> =
        (0..generator.rng.random_range(8..32)).map(|_| generator.step()).collect();
    for link in crowd {
        steps.insert(generator.rng.random_range(0..=steps.len() * 2 / 3), link);
    }
    sibling.into_iter().chain(steps).collect()
}

/// Returns at least `min` of the items, in random order.
fn some<T: Copy>(rng: &mut SmallRng, items: &[T], min: usize) -> Vec<T> {
    let mut items = items.to_vec();
    items.shuffle(rng);
    items.truncate(rng.random_range(min..=items.len()));
    items
}

struct Generator {
    rng: SmallRng,
    spaces: Vec<Space>,
    ids: Vec<Id>,
    purposes: Vec<Purpose>,
    has_digits: bool,
}

impl Generator {
    /// Returns links from one identifier to four or five addresses or accounts. Later steps can
    /// name it and some of the others.
    fn crowd(&mut self) -> Vec<Step> {
        let rng = &mut self.rng;
        let (center, others) = *[
            (Id::Email, Type::Account),
            (Id::Email, Type::Account),
            (Id::Account, Type::Email),
            (Id::Phone, Type::Email),
            (Id::Loyalty, Type::Account),
        ]
        .choose(rng)
        .unwrap();
        let mut members = IDS.to_vec();
        members.retain(|id| id.kind() == others && *id != Id::Stranger);
        members.truncate(*[4, 5, 5].choose(rng).unwrap());
        for id in [center, members[0], members[2]] {
            if !self.ids.contains(&id) {
                self.ids.push(id);
            }
        }
        let space = *self.spaces.choose(rng).unwrap();
        members.into_iter().map(|id| Step::ByValue(space, vec![center, id], Action::Link)).collect()
    }

    fn step(&mut self) -> Step {
        let rng = &mut self.rng;
        let space = *self.spaces.choose(rng).unwrap();
        let child = *SPACES[1..].choose(rng).unwrap();
        match rng.random_range(0..60) {
            0..5 => Step::Undo(rng.random_range(0..3)),
            5..7 => Step::Attach(child),
            7 => Step::Detach(child),
            8 => Step::Override(space, rng.random_range(1..8)),
            9..11 => Step::Wait(rng.random_range(18..24)),
            _ => self.request(space),
        }
    }

    fn request(&mut self, space: Space) -> Step {
        let (mut action, rng) = (self.action(), &mut self.rng);
        let mut ids = some(rng, &self.ids, 2);
        if let Action::Import(list, ..) = &mut action
            && rng.random_bool(0.3)
        {
            *list = List::Bounces;
        }
        match action {
            Action::Import(List::Bounces, ..) | Action::Mark(_) => ids.truncate(1),
            Action::Link | Action::Unlink { together: true, .. } => ids.truncate(2),
            Action::Import(..) | Action::LeaveList(..) | Action::OptOut(..)
                if self.has_digits && rng.random_bool(0.3) =>
            {
                ids = vec![Id::Digits];
            }
            _ => ids.truncate(*[1, 1, 1, 1, 2, 2, 5].choose(rng).unwrap()),
        }
        // The API accepts no subject tokens for an erasure in related namespaces.
        if rng.random_bool(0.3) && !matches!(action, Action::Erase { related: true, .. }) {
            Step::ByToken(space, ids, action)
        } else {
            Step::ByValue(space, ids, action)
        }
    }

    fn action(&mut self) -> Action {
        let rng = &mut self.rng;
        let purpose = *self.purposes.choose(rng).unwrap();
        let region = [Region::Germany, Region::Texas].get(rng.random_range(0..8)).copied();
        let ago = AGES.get(rng.random_range(0..16)).copied().map(Ago);
        let list = if rng.random_bool(0.75) { List::Crm } else { List::Complaints };
        match rng.random_range(0..56) {
            0..8 => Action::OptOut(purpose, region),
            8..20 => Action::OptIn(
                purpose,
                Terms { expressed: ago, valid_for_a_day: rng.random_bool(0.3), region },
            ),
            20..22 => Action::AskToConfirm(purpose),
            22..24 => Action::Signal,
            24..28 => Action::Link,
            28..34 => Action::Unlink {
                keep_opt_outs: rng.random_bool(0.3),
                together: rng.random_bool(0.3),
            },
            34..42 => Action::Import(list, purpose, ago),
            42 => Action::Append(list, purpose, ago),
            43 => Action::AppendIfNew(list, purpose, ago),
            44..46 => Action::LeaveList(list, purpose),
            46..48 => {
                let marks = [Mark::Placeholder, Mark::Shared, Mark::Shared, Mark::Personal];
                Action::Mark(*marks.choose(rng).unwrap())
            }
            48..52 => Action::DatedOptOut(purpose, Ago(*AGES.choose(rng).unwrap())),
            52..54 => {
                let broad = *[Purpose::All, Purpose::Marketing].choose(rng).unwrap();
                Action::OptOutExcept(
                    broad,
                    *[Purpose::Mail, Purpose::Sms, Purpose::Calls].choose(rng).unwrap(),
                )
            }
            _ => Action::Erase { linked: rng.random(), related: rng.random() },
        }
    }
}
