//! Finds the statements that deny a purpose: rules 4, 6, 7 and 8, and the vetoes of groups.

use super::Check;
use super::people::{Author, Choice, ChoiceKind, Id, Kind, Origin, Role};
use crate::limits;
use crate::registry::PurposeId;

/// A statement that denies one of a check's identifiers.
#[derive(Debug, Clone, Copy)]
pub struct Denial<'a> {
    /// An opt-out, a bounce, an erasure or an ended consent.
    pub choice: &'a Choice,
    /// The identifier that has the statement.
    pub holder: Id,
    /// The identifier in the check.
    pub denied: Id,
    /// The checked purpose, or one of its descendants.
    pub purpose: PurposeId,
    /// Whether it is another person's opt-out, which counts because this one has said nothing.
    pub is_inferred: bool,
}

/// An opt-out, and the identifier that has it.
type Held<'a> = (Id, &'a Choice);

/// The search for the opt-outs of `source`, which is `purpose` or is in its `also_denied_by`.
#[derive(Clone, Copy)]
pub(super) struct Question<'a> {
    pub check: Check<'a>,
    pub purpose: PurposeId,
    pub source: PurposeId,
}

impl<'a> Question<'a> {
    /// Adds the denials of each of the check's identifiers.
    pub fn answer(self, found: &mut Vec<Denial<'a>>) {
        let Self { check, purpose, .. } = self;
        for denied in check.identifiers(purpose) {
            let mut add = |(holder, choice): Held<'a>, is_inferred| {
                let is_wish = matches!(choice.kind, ChoiceKind::OptOut | ChoiceKind::OptIn);
                let is_revoked = self.takes_back(denied, choice)
                    || is_wish
                        && check.named.len() > 1
                        && self.recipients_take_back(denied, choice);
                if !is_revoked {
                    found.push(Denial { choice, holder, denied, purpose, is_inferred });
                }
            };
            for choice in self.own_denials(denied) {
                add((denied, choice), false);
            }
            if check.people[denied].is_personal() {
                self.opt_outs_of_person(denied, true, &mut |held| add(held, false));
                self.opt_outs_of_neighbors(denied, &mut |held| add(held, true));
            } else {
                self.opt_outs_of_attached(denied, &mut add);
            }
        }
        for group in check.named.iter().copied().filter(|id| check.is_group(*id)) {
            found.extend(self.vetoes(group).map(|choice| Denial {
                choice,
                holder: group,
                denied: group,
                purpose,
                is_inferred: false,
            }));
        }
    }

    /// Returns the statements with which a group denies. Before its type became a group, members
    /// could write to it. Their opt-ins revoke only their opt-outs.
    fn vetoes(self, group: Id) -> impl Iterator<Item = &'a Choice> {
        let own = self.own_denials(group).filter(|one| one.kind != ChoiceKind::OptIn);
        own.chain(self.opt_outs(group)).filter(move |denial| {
            let is_open = denial.origin == Origin::Here && denial.names_person();
            !self.revoking(group, denial).any(|opt_in| is_open || !opt_in.names_person())
        })
    }

    /// Returns the statements that deny only their own identifier.
    fn own_denials(self, id: Id) -> impl Iterator<Item = &'a Choice> {
        let Self { check, purpose, source } = self;
        self.covering(id, source).filter(move |choice| {
            self.counts_here(choice)
                && match choice.kind {
                    ChoiceKind::Erasure if !choice.is_shared_erasure() => true,
                    ChoiceKind::Erasure | ChoiceKind::Bounce => {
                        check.is_address(id, purpose) || check.addresses(purpose).next().is_none()
                    }
                    ChoiceKind::OptIn => {
                        check.is_own_consent(id, choice, source) && !check.is_valid(choice, source)
                    }
                    ChoiceKind::OptOut | ChoiceKind::Unconfirmed => false,
                }
        })
    }

    /// Rule 4, and the anonymous opt-outs of rule 7.
    fn opt_outs_of_person(self, id: Id, minds_household: bool, visit: &mut dyn FnMut(Held<'a>)) {
        let Check { people, named, .. } = self.check;
        let may_be_partner =
            |member: Id| minds_household && people[id].is_household && !named.contains(&member);
        for &holder in &people[id].person {
            let standing = self.opt_outs(holder);
            standing
                .filter(|opt_out| may_be_partner(holder) || !self.takes_back(holder, opt_out))
                .for_each(|opt_out| visit((holder, opt_out)));
        }
        for holder in people.attached(id).into_iter().filter(|one| people[*one].reaches_users()) {
            let is_own = |opt_in: &Choice| match opt_in.author {
                Author::Anonymous => true,
                Author::Unknown => false,
                Author::Named(author) | Author::Account(author) => {
                    people[id].person.contains(&author) && !may_be_partner(author)
                }
            };
            for opt_out in self.opt_outs(holder).filter(|one| one.author == Author::Anonymous) {
                if !self.revoking(holder, opt_out).any(is_own) {
                    visit((holder, opt_out));
                }
            }
        }
    }

    /// Visits the opt-outs that deny any identifier of another person.
    fn opt_outs_of_user(self, user: Id, visit: &mut dyn FnMut(Held<'a>)) {
        let person = &self.check.people[user].person;
        self.opt_outs_of_person(user, false, &mut |held| {
            if !person.iter().all(|member| self.takes_back(*member, held.1)) {
                visit(held);
            }
        });
    }

    /// The last item of rule 7: someone who has said nothing follows those who share their number.
    fn opt_outs_of_neighbors(self, id: Id, visit: &mut dyn FnMut(Held<'a>)) {
        let people = self.check.people;
        for shared in people.attached(id).into_iter().filter(|one| people[*one].reaches_users()) {
            let users = people.users(shared);
            if people[shared].role == Role::Crowd || users.len() <= limits::CROWD {
                for user in users.into_iter().filter(|user| !people[id].person.contains(user)) {
                    self.opt_outs_of_user(user, &mut |held| {
                        if self.is_silent(id, held.1) {
                            visit(held);
                        }
                    });
                }
            }
        }
    }

    /// Rule 7, for an attached identifier in the check. `visit` also learns whether it infers.
    fn opt_outs_of_attached(self, id: Id, visit: &mut dyn FnMut(Held<'a>, bool)) {
        let Self { check, purpose, source } = self;
        let (people, attached) = (check.people, &check.people[id]);
        let names_person = check.persons().next().is_some();
        let is_recipient = !names_person
            || check.is_address(id, purpose)
            || matches!(attached.kind, Kind::Device | Kind::Custom)
                && attached.role != Role::Placeholder;
        for opt_out in self.opt_outs(id) {
            if is_recipient || opt_out.author == Author::Anonymous {
                visit((id, opt_out), false);
            }
        }
        if attached.kind == Kind::Device && !check.is_within_any(source, &people.gpc_purposes) {
            return;
        }
        let users = people.users(id);
        if !names_person {
            for user in users {
                self.opt_outs_of_user(user, &mut |held| visit(held, false));
            }
            for holder in people.linked(id).filter(|other| people[*other].reaches_users()) {
                self.opt_outs(holder)
                    .filter(|one| one.author == Author::Anonymous && !self.takes_back(holder, one))
                    .for_each(|opt_out| visit((holder, opt_out), false));
            }
        } else if attached.role != Role::Shared
            && (attached.role == Role::Crowd
                || attached.kind == Kind::Device
                || users.len() < limits::CROWD)
            && !check.persons().any(|member| people.is_used_by(id, member))
        {
            for user in users {
                self.opt_outs_of_user(user, &mut |held| {
                    if check.persons().all(|member| self.is_silent(member, held.1)) {
                        visit(held, true);
                    }
                });
            }
        }
    }

    /// Returns whether a person has no valid opt-in that could be set against an opt-out.
    fn is_silent(self, id: Id, opt_out: &Choice) -> bool {
        let people = self.check.people;
        let members = people[id].person.iter();
        let mut opt_ins = members.flat_map(|member| people[*member].choices_of(ChoiceKind::OptIn));
        !opt_ins.any(|one| can_answer(one, opt_out) && self.check.is_valid(one, self.purpose))
    }

    /// Rule 6: whether every recipient has a newer opt-in by this person.
    fn recipients_take_back(self, denied: Id, denial: &Choice) -> bool {
        let check = self.check;
        check.recipients(self.purpose).all(|recipient| {
            self.revoking(recipient, denial).any(|one| check.speaks_for(recipient, one, denied))
        })
    }

    fn opt_outs(self, holder: Id) -> impl Iterator<Item = &'a Choice> {
        let all = self.covering(holder, self.source);
        all.filter(move |one| one.kind == ChoiceKind::OptOut && self.counts_here(one))
    }

    /// Returns an identifier's statements about a purpose and its ancestors.
    pub fn covering(self, id: Id, purpose: PurposeId) -> impl Iterator<Item = &'a Choice> {
        let choices = &self.check.people[id].choices;
        self.check.registry.path(purpose).flat_map(|step| choices.about(step))
    }

    fn counts_here(self, choice: &Choice) -> bool {
        choice.origin != Origin::Relative
            || self.check.is_within_any(self.source, &self.check.people.family_purposes)
    }

    fn takes_back(self, id: Id, denial: &Choice) -> bool {
        self.check.people[id].choices.may_revoke && self.revoking(id, denial).next().is_some()
    }

    /// Returns an identifier's opt-ins that revoke a denial. Only a consent replaces an ended one.
    fn revoking(self, id: Id, denial: &Choice) -> impl Iterator<Item = &'a Choice> {
        let Self { check, purpose, source } = self;
        let related = (source != purpose).then(|| self.covering(id, purpose));
        self.covering(id, source).chain(related.into_iter().flatten()).filter(move |one| {
            one.kind == ChoiceKind::OptIn
                && (denial.kind != ChoiceKind::OptIn || check.is_own_consent(id, one, purpose))
                && self.revokes(one, denial)
        })
    }

    /// Returns whether an opt-in is valid, newer than a denial, and at least as specific.
    fn revokes(self, opt_in: &Choice, denial: &Choice) -> bool {
        let Self { check, purpose, source } = self;
        let is_specific = check.registry.covers(denial.purpose(), opt_in.purpose())
            || denial.record.is_part()
            || check.has_expired(denial) && check.has_current_texts(denial, source);
        // An opt-out that counts through `also_denied_by` is one of the purpose that lists it.
        let lists_source = || check.registry.also_denied_by(opt_in.purpose()).contains(&source);
        can_answer(opt_in, denial)
            && opt_in.is_newer_than(denial)
            && (is_specific && check.is_valid(opt_in, source)
                || source != purpose && lists_source() && check.is_valid(opt_in, purpose))
    }
}

/// Returns whether an opt-in has any say about a denial, whatever their dates.
fn can_answer(opt_in: &Choice, denial: &Choice) -> bool {
    match denial.kind {
        ChoiceKind::OptOut => opt_in.origin == Origin::Here || denial.origin == Origin::Parent,
        ChoiceKind::OptIn | ChoiceKind::Unconfirmed => opt_in.origin == Origin::Here,
        ChoiceKind::Bounce | ChoiceKind::Erasure => {
            opt_in.origin == Origin::Here && !opt_in.is_from_account()
        }
    }
}
