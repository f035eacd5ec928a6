//! Tracks the reasons and the features that the compared histories have exercised.

use super::steps::{Action, Check, Id, List, Purpose, Space, Step};
use crate::Mark;
use crate::Reason::{
    self, Bounced, ConsentEnded, DefaultAllow, DefaultDeny, Essential, OptedIn, OptedOut,
    Overridden, Unconfirmed,
};

/// The answers to a check before and after a step.
pub struct StepEffect<'a> {
    pub step: &'a Step,
    pub check: &'a Check,
    pub before: Reason,
    pub after: Reason,
}

const FEATURES: [&str; 40] = [
    "region from a link",
    "default of the parent",
    "consent for a topic",
    "veto of a group",
    "end of a veto",
    "opt-out in a relative",
    "opt-out on a device",
    "last word",
    "bounce",
    "placeholder",
    "shared mark",
    "new crowd",
    "dated opt-out",
    "opt-in by account",
    "opt-out with an exception",
    "signal through a link",
    "ten-digit hash through a link",
    "unlink together",
    "opt-out through a link",
    "opt-out in a child by value",
    "opt-out in a child by token",
    "revoked opt-out",
    "backdated opt-in",
    "recorded region",
    "link",
    "link in the parent",
    "unlink",
    "import through a link",
    "import in a child",
    "dated import",
    "append",
    "append with keep_times",
    "removal from a list",
    "undo",
    "attach",
    "detach",
    "expiry",
    "erasure of a consent",
    "erasure through a link",
    "erasure in another namespace",
];

impl StepEffect<'_> {
    fn feature(&self) -> Option<&'static str> {
        let (denies, allows) = (self.after == OptedOut, self.before == OptedOut);
        // The passing of time can cause these changes in any step.
        if self.before == Overridden || self.after == ConsentEnded {
            return (self.before == OptedIn && matches!(self.step, Step::Wait(_)))
                .then_some("expiry");
        }
        let (space, ids, action) = match self.step {
            Step::ByValue(space, ids, action) | Step::ByToken(space, ids, action) => {
                (space, ids, action)
            }
            Step::SetDefaults(purpose, _) if *purpose != self.check.purpose => {
                return Some("default of the parent");
            }
            Step::Undo(_) if allows => return Some("undo"),
            Step::Attach(_) if denies => return Some("attach"),
            Step::Detach(_) if allows => return Some("detach"),
            _ => return None,
        };
        let is_elsewhere = self.check.space != *space;
        let is_unnamed = !self.check.ids.iter().any(|id| ids.contains(id));
        let is_partly_unnamed = !self.check.ids.iter().all(|id| ids.contains(id));
        let is_by_value = matches!(self.step, Step::ByValue(..));
        let is_in_parent = self.check.space == Space::Company;
        Some(match action {
            Action::Locate(..) if self.after == DefaultAllow => "region from a link",
            Action::OptIn(Purpose::Mail, _)
                if self.before == DefaultDeny && self.check.purpose == Purpose::News =>
            {
                "consent for a topic"
            }
            _ if *ids == [Id::Workspace] && is_partly_unnamed && denies => "veto of a group",
            _ if *ids == [Id::Workspace] && is_partly_unnamed && allows => "end of a veto",
            _ if (self.before, self.after) == (DefaultDeny, DefaultAllow) => "recorded region",
            Action::OptIn(_, terms) if allows && terms.expressed.is_some() => "backdated opt-in",
            Action::OptIn(..) if allows && is_unnamed && self.after == OptedIn => {
                "opt-in by account"
            }
            Action::OptIn(..) if allows && !is_unnamed && is_partly_unnamed => "last word",
            Action::OptOutExcept(..) if allows => "opt-out with an exception",
            Action::Link if allows && self.check.ids.len() == 1 && is_unnamed => "new crowd",
            Action::OptIn(..) if allows => "revoked opt-out",
            Action::Unlink { together: true, .. } if allows => "unlink together",
            Action::Unlink { .. } if allows => "unlink",
            Action::Mark(Mark::Placeholder) if allows => "placeholder",
            Action::Mark(Mark::Shared) if allows => "shared mark",
            Action::Import(List::Bounces, ..) if self.after == Bounced => "bounce",
            Action::LeaveList(..) if allows => "removal from a list",
            _ if !denies => return None,
            _ if ids[0] == Id::Digits && self.check.ids == [Id::Email] => {
                "ten-digit hash through a link"
            }
            Action::OptOut(..) if is_unnamed && self.check.ids == [Id::Device] => {
                "opt-out on a device"
            }
            Action::OptOut(..) if ids.len() == 1 && is_elsewhere && *space != Space::Company => {
                "opt-out in a relative"
            }
            Action::DatedOptOut(..) => "dated opt-out",
            Action::Signal if is_unnamed => "signal through a link",
            _ if is_elsewhere && is_in_parent && !matches!(action, Action::Erase { .. }) => {
                "link in the parent"
            }
            Action::OptOut(..) if is_unnamed => "opt-out through a link",
            Action::OptOut(..) if is_elsewhere && is_by_value => "opt-out in a child by value",
            Action::OptOut(..) if is_elsewhere => "opt-out in a child by token",
            Action::Link => "link",
            Action::Import(..) if is_unnamed => "import through a link",
            Action::Import(..) if is_elsewhere => "import in a child",
            Action::Import(_, _, Some(_)) => "dated import",
            Action::Append(..) => "append",
            Action::AppendIfNew(..) => "append with keep_times",
            Action::Erase { .. } if is_unnamed => "erasure through a link",
            Action::Erase { .. } if is_elsewhere => "erasure in another namespace",
            Action::Erase { .. } if self.before == OptedIn => "erasure of a consent",
            _ => return None,
        })
    }
}

#[derive(Debug)]
pub struct Coverage {
    missing_reasons: Vec<Reason>,
    /// The features that have not changed an answer yet.
    missing_features: Vec<&'static str>,
}

impl Coverage {
    pub fn new() -> Self {
        Self {
            missing_reasons: vec![
                OptedOut,
                Bounced,
                ConsentEnded,
                Unconfirmed,
                DefaultDeny,
                Overridden,
                OptedIn,
                DefaultAllow,
                Essential,
            ],
            missing_features: FEATURES.to_vec(),
        }
    }

    pub fn note(&mut self, effect: &StepEffect) {
        self.missing_reasons.retain(|reason| *reason != effect.after);
        if effect.before != effect.after
            && let Some(feature) = effect.feature()
        {
            assert!(FEATURES.contains(&feature), "add `{feature}` to FEATURES");
            self.missing_features.retain(|missing| *missing != feature);
        }
    }

    pub fn is_sufficient(&self) -> bool {
        self.missing_reasons.is_empty() && self.missing_features.is_empty()
    }
}
