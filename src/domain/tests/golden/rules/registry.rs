//! Purposes, namespaces, schema floors, and the changes that need approval.

use super::people::NAMESPACES;
use super::script::{MINUTE, Script};
use crate::{fixtures::*, *};

pub const PURPOSES: [&str; 7] =
    ["marketing", "marketing.email", "marketing.sms", "sale", "sharing", "profiling", "service"];

impl Script {
    /// Picks a purpose, and rarely one that is essential, renamed or registered later.
    pub fn purpose(&self) -> PurposeName {
        name(match self.below(25) {
            0 => self.pick(&["service", "marketing.text", "marketing.push"]),
            _ => PURPOSES[self.pick(&[0, 0, 0, 1, 1, 1, 2, 3, 3, 4, 5])],
        })
    }

    pub fn purposes(&self) -> Vec<PurposeName> {
        let mut purposes = vec![if self.one_in(9) { name("*") } else { self.purpose() }];
        purposes.extend(self.one_in(4).then(|| self.purpose()));
        purposes.dedup();
        purposes
    }

    pub fn schema_version(&self) -> u32 {
        let current = self.state.registry().schema_version();
        if self.one_in(25) { self.pick(&[0, 1, current - 1, current + 1]) } else { current }
    }

    /// Returns a purpose's definition with one field changed, and sometimes others cleared.
    fn changed_purpose(&self) -> Purpose {
        let mut new = purpose(self.purpose().as_str());
        if self.one_in(8) {
            new.name = name("marketing.push");
        }
        if let Some(old) = self.state.registry().get(&new.name).cloned() {
            (new.name, new.default_deny) = (old.name, old.default_deny && self.one_in(3));
            if !self.one_in(3) {
                (new.regions, new.consent_text) = (old.regions, old.consent_text);
                new.also_denied_by = old.also_denied_by;
            }
        }
        new.essential =
            new.name == name("service") || new.name == name("sharing") && self.one_in(3);
        match self.below(if self.level >= 3 { 7 } else { 2 }) {
            _ if self.since(19, 4) => {
                new.deciding_type =
                    IdentifierType::parse(self.pick(&["email", "phone", "none"])).ok();
            }
            0 => new.default_deny = self.one_in(2),
            1 => new.description = format!("Version {}.", self.below(3)),
            2 => new.also_denied_by = vec![self.purpose()],
            3 | 4 => new.consent_text = format!("v{}", self.below(2)),
            _ => {
                new.regions = vec![(self.region(), true), (self.region(), false)];
                new.regions.dedup_by_key(|(region, _)| *region);
            }
        }
        if self.since(20, 8) {
            new.name = name("marketing.email.news");
        }
        new.origin.follows_parent = new.name.parent().is_some() && self.since(20, 2);
        new
    }

    pub fn put(&mut self, purpose: Purpose) {
        self.send(Body::PutPurpose(PutPurpose { request_id: self.request_id(), purpose }));
    }

    pub fn put_purpose(&mut self) {
        self.put(self.changed_purpose());
    }

    pub fn date_purposes(&mut self) {
        let purposes = (0..3).map(|_| (self.purpose(), self.below(self.state.revision() + 2)));
        self.send(Body::DatePurposes(DatePurposes { purposes: purposes.collect() }));
    }

    pub fn rename_purpose(&mut self) {
        let (old, new) = self.pick(&[
            ("marketing.sms", "marketing.text"),
            ("marketing.text", "marketing.sms"),
            ("marketing", "promotion"),
            ("sale", "sharing"),
        ]);
        self.send(Body::RenamePurpose(RenamePurpose {
            request_id: self.request_id(),
            purpose: name(old),
            name: name(new),
        }));
    }

    pub fn remove_purpose(&mut self) {
        self.put(purpose("sale.trial"));
        self.send(Body::RemovePurpose(RemovePurpose {
            request_id: self.request_id(),
            purpose: if self.one_in(3) { self.purpose() } else { name("sale.trial") },
        }));
    }

    fn spare_namespace(&self) -> Namespace {
        Namespace::parse(&format!("spare-{}", self.steps / 300)).unwrap()
    }

    pub fn add_namespace(&mut self) {
        self.send(Body::AddNamespace(AddNamespace {
            request_id: self.request_id(),
            namespace: self.spare_namespace(),
        }));
    }

    pub fn remove_namespace(&mut self) {
        self.add_namespace();
        self.send(Body::RemoveNamespace(RemoveNamespace {
            request_id: self.request_id(),
            namespace: self.pick(&[Namespace::default_namespace(), self.spare_namespace()]),
        }));
    }

    /// Gives each brand without a parent the parent `default`.
    pub fn attach_brands(&mut self) {
        for brand in NAMESPACES[1..3].iter().map(|text| Namespace::parse(text).unwrap()) {
            if self.level >= 3 && self.state.parent(&brand).is_none() {
                self.send(Body::ConfigureNamespace(ConfigureNamespace {
                    request_id: self.request_id(),
                    settings: NamespaceSettings {
                        parent: Some(Parent(Some(Namespace::default_namespace()))),
                        ..unchanged_settings(brand)
                    },
                }));
            }
        }
    }

    fn changed_settings(&self) -> ConfigureNamespace {
        let request_id = self.request_id();
        let mut new = unchanged_settings(self.namespace.clone());
        match self.below(8) {
            _ if self.since(20, 4) => {
                new.types =
                    TypeSettings::parse(&[], &[], &[self.pick(&["u4711", "none"]).to_owned()])
                        .unwrap();
            }
            _ if self.since(19, 4) => {
                let purposes = ["sale", "marketing.email", "sharing"];
                new.family_purposes =
                    FamilyPurposes(Some(names(&purposes[..self.pick(&[0, 2, 3])])));
            }
            _ if self.since(19, 6) => new.devices_inherit = Some(!self.one_in(4)),
            _ if self.since(16, 3) => {
                let declared = self.pick(&["any", "email", "account"]).to_owned();
                let alias =
                    self.pick(&["none", "account_id=account", "u4711=device", "email=mail"]);
                new.types = TypeSettings::parse(&[declared], &[alias.to_owned()], &[]).unwrap();
            }
            0..3 if self.level >= 3 => {
                let types = ["email", "account", "phone", "device"].into_iter();
                let types = types.take(self.pick(&[2, 3, 3, 4, 4, 4]));
                new.linked_types = types.map(|text| IdentifierType::parse(text).unwrap()).collect();
            }
            3 if self.level >= 3 => new.ask_again_after_days = Some(self.pick(&[0, 1, 365])),
            4 if self.level >= 4 => new.phone_country = Some(self.region()),
            5 | 6 if self.level >= 3 => {
                new.namespace = Namespace::parse(self.pick(&NAMESPACES[1..3])).unwrap();
                new.parent = Some(Parent::parse(self.pick(&["-", "-", "-", "north"])).unwrap());
            }
            _ => {
                let purposes = ["sale", "sharing", "marketing.email"];
                new.gpc_purposes = names(&purposes[..self.pick(&[1, 2, 3])]);
            }
        }
        ConfigureNamespace { request_id, settings: new }
    }

    pub fn configure_namespace(&mut self) {
        self.attach_brands();
        self.send(Body::ConfigureNamespace(self.changed_settings()));
    }

    fn floor(&self, version: u32) -> SchemaFloor {
        SchemaFloor { purpose: self.one_in(2).then(|| name("marketing.email")), version }
    }

    pub fn set_schema_floor(&mut self) {
        self.send(Body::SetSchemaFloor(SetSchemaFloor {
            request_id: self.request_id(),
            floor: self.floor(self.pick(&[1, self.schema_version()])),
        }));
    }

    fn change(&mut self) -> ProposedChange {
        let (namespace, tokens) = (self.namespace.clone(), self.tokens(&self.identifiers()));
        match self.below(20) {
            0..8 if self.level >= 3 => {
                if self.one_in(2) {
                    self.link_identifiers();
                }
                let mut unlink = Unlink::new(namespace, tokens);
                if self.since(19, 4) {
                    unlink.mark =
                        Some(self.pick(&[Mark::Placeholder, Mark::Shared, Mark::Personal]));
                } else {
                    (unlink.keep_opt_outs, unlink.together) =
                        (self.since(17, 3), self.since(17, 3));
                }
                if unlink.together && self.since(19, 1) {
                    unlink.shared = self.tokens(&self.identifiers());
                }
                ProposedChange::Unlink(unlink)
            }
            8 if self.level >= 4 => self.undo(),
            9..12 => ProposedChange::Purpose(self.changed_purpose()),
            12 | 13 => ProposedChange::Settings(self.changed_settings().settings),
            14 => ProposedChange::SchemaFloor(self.floor(0)),
            _ => ProposedChange::Override(OverrideTerms {
                namespace,
                purposes: self.purposes(),
                services: vec![self.service()],
                subject: (!self.one_in(3)).then(|| tokens[0].clone()),
                reason: "A recall.".to_owned(),
                expires_at: Millis(self.now + self.pick(&[1, 10, 10, 30, 60, 61]) * MINUTE),
            }),
        }
    }

    fn propose_change(&mut self, change: ProposedChange) {
        let is_override = change.kind() == ChangeKind::Override;
        let has_reason = !is_override && self.since(7, 2);
        let propose = Body::Propose(Propose {
            request_id: self.request_id(),
            change,
            max_minutes: if is_override { 60 } else { 0 },
            credential: (!self.one_in(8)).then_some(Credential([1; 16])),
            reason: if has_reason { "A mistake." } else { "" }.to_owned(),
        });
        if self.since(20, 4) {
            self.send_as("local", propose);
        } else {
            self.send(propose);
        }
    }

    pub fn propose(&mut self) {
        let change = self.change();
        self.propose_change(change);
    }

    /// Picks one of the last `count` proposals, which may no longer be pending.
    fn proposal(&self, count: usize) -> Option<(EventId, ChangeKind)> {
        let events = self.history.events.iter().rev();
        let proposals = events.filter_map(|event| match (event.kind, &event.detail) {
            (EventKind::ChangeProposed, Detail::Proposed(change)) => {
                Some((event.id, change.kind()))
            }
            _ => None,
        });
        self.recent(&proposals.take(count).collect::<Vec<_>>(), count)
    }

    fn approve_recent(&mut self, count: usize) {
        if let Some((change_id, kind)) = self.proposal(count) {
            let approve = Approve {
                request_id: self.request_id(),
                change_id,
                kind,
                max_minutes: self.pick(&[None, Some(30), Some(60)]),
                credential: Some(Credential([if self.one_in(25) { 1 } else { 2 }; 16])),
            };
            let principal = if self.one_in(25) { "proposer" } else { "approver" };
            let principal = if self.since(20, 3) { "local" } else { principal };
            self.send_as(principal, Body::Approve(approve));
        }
    }

    /// Proposes and approves a change, sometimes with a preference change in between.
    pub fn propose_and_approve(&mut self, change: ProposedChange) {
        let before = self.state.revision();
        self.propose_change(change);
        if self.state.revision() > before {
            if self.one_in(4) {
                self.set_preference();
            }
            self.approve_recent(1);
        }
    }

    pub fn approve(&mut self) {
        if self.one_in(10) {
            self.approve_recent(4);
        } else {
            let change = self.change();
            self.propose_and_approve(change);
        }
    }

    pub fn withdraw(&mut self) {
        self.propose();
        if let Some((change_id, kind)) = self.proposal(3) {
            self.send(Body::Withdraw(Withdraw { request_id: self.request_id(), change_id, kind }));
        }
    }
}
