//! A family of namespaces with real tokens, for tests that tell a person's story.

use refrain_proto::v1::{Identifier, identifier::Form};

use crate::{fixtures::*, *};

/// The parent `co` with the children `a` and `b`, and the unrelated `solo`.
pub struct Family(pub StateHarness);

pub fn ns(text: &str) -> Namespace {
    Namespace::parse(text).unwrap()
}

/// Parses `+number`, `#digits` for a phone hash, `d:device`, `type=value`, `name@` or an
/// account ID.
pub fn identifier(word: &str) -> Identifier {
    let (kind, form) = match word.as_bytes() {
        [b'+', ..] => ("phone", Form::Value(word.into())),
        [b'#', ..] => ("phone", Form::Sha256(token::value_sha256(&word[1..]).to_vec())),
        [b'd', b':', ..] => ("device", Form::Value(word[2..].into())),
        [.., b'@'] => ("email", Form::Value(format!("{word}example.com"))),
        _ if let Some((kind, value)) = word.split_once('=') => (kind, Form::Value(value.into())),
        _ => ("account", Form::Value(word.into())),
    };
    Identifier { r#type: kind.into(), form: Some(form) }
}

impl Family {
    pub fn new() -> Self {
        Self::at_level(FEATURE_LEVEL)
    }

    pub fn raise(&mut self) {
        self.raise_to(FEATURE_LEVEL);
    }

    /// Sends one command, which applies one batch if the level needs a conversion.
    pub fn raise_to(&mut self, level: u32) {
        self.send(Body::RaiseFeatureLevel(RaiseFeatureLevel { level })).unwrap();
    }

    /// Returns the batches of the background scan that follows a change of settings.
    pub fn scan_batches(&self) -> Vec<Body> {
        let state = &self.0.state;
        let JournalScan { scanned_to, scan_until: spread_until } = state.family_backfill();
        let batch = |event: &Event| {
            let tokens = event.subjects().map(SubjectToken::without_parent).collect();
            let namespace = event.namespace.clone().filter(|_| state.spreads_in_family(event));
            Body::BackfillLinks(BackfillLinks {
                after: event.revision - 1,
                to: event.revision,
                persons: namespace.map(|name| (name, vec![tokens])).into_iter().collect(),
                spread_until,
            })
        };
        let is_due = |event: &&Event| (scanned_to + 1..=spread_until).contains(&event.revision);
        self.0.events.iter().filter(is_due).map(batch).collect()
    }

    pub fn scan(&mut self) {
        for batch in self.scan_batches() {
            self.0.send(batch).unwrap();
        }
        assert!(self.0.state.family_backfill().is_done());
    }

    pub fn at_level(level: u32) -> Self {
        let mut family = Self(StateHarness::at_level(level));
        for name in ["co", "a", "b", "solo"] {
            family.0.add_namespace(name).unwrap();
        }
        family.attach("a", "co");
        family.attach("b", "co");
        family
    }

    pub fn configure(&mut self, name: &str, edit: impl Fn(&mut NamespaceSettings)) {
        let mut configure = ConfigureNamespace {
            request_id: self.0.next_request_id(),
            settings: unchanged_settings(ns(name)),
        };
        edit(&mut configure.settings);
        let change = ProposedChange::Settings(configure.settings.clone());
        if self.0.state.widens(&change).unwrap() {
            self.approve(change);
        } else {
            self.send(Body::ConfigureNamespace(configure)).unwrap();
        }
    }

    pub fn attach(&mut self, name: &str, parent: &str) {
        self.configure(name, |settings| {
            settings.parent = Some(Parent::parse(parent).unwrap());
        });
    }

    pub fn link_devices(&mut self, name: &str) {
        let types = ["email", "phone", "account", "device"].map(|name| name.parse().unwrap());
        self.configure(name, |settings| settings.linked_types = types.to_vec());
    }

    pub fn tokens(&self, name: &str, who: &str) -> Vec<SubjectToken> {
        let (key, settings) = (TokenKey::new([7; 32]), self.0.state.token_settings(&ns(name)));
        let identifiers: Vec<_> = who.split(' ').map(identifier).collect();
        let tokens = settings.tokenizer(&key).lasting_tokens(&identifiers, true, &|_| true);
        let (mut tokens, codes) = tokens.unwrap();
        codes.add_suffixes(&mut tokens);
        tokens.retain(|one| one.role != TokenRole::Ambiguous);
        tokens
    }

    pub fn send(&mut self, body: Body) -> Reply {
        let reply = self.0.send(body);
        self.0.now += 1_000;
        reply
    }

    pub fn approve(&mut self, change: ProposedChange) {
        let kind = change.kind();
        let id = registry_event_id(&self.0.propose("ada", change));
        self.0.approve("grace", id, kind).unwrap();
    }

    pub fn request(&mut self, change: Change, name: &str, who: &str) -> SetPreference {
        SetPreference {
            namespace: ns(name),
            tokens: self.tokens(name, who),
            ..self.0.preference(change, &[], &["marketing.email"])
        }
    }

    pub fn out(&mut self, name: &str, who: &str) {
        let set = self.request(Change::OptOut, name, who);
        self.send(Body::SetPreference(set)).unwrap();
    }

    pub fn opt_in(&mut self, name: &str, who: &str, valid_for_days: u32) {
        let set = self.request(Change::OptIn, name, who);
        self.send(Body::SetPreference(SetPreference { valid_for_days, ..set })).unwrap();
    }

    /// Records an opt-out or an opt-in for one purpose.
    pub fn set(&mut self, change: Change, name: &str, who: &str, purpose: &str) -> Recorded {
        let set = SetPreference {
            namespace: ns(name),
            tokens: self.tokens(name, who),
            ..self.0.preference(change, &[], &[purpose])
        };
        self.record(set)
    }

    /// Sends the first half of a double opt-in.
    pub fn ask_to_confirm(&mut self, name: &str, who: &str, purpose: &str) -> Recorded {
        let set = SetPreference {
            namespace: ns(name),
            tokens: self.tokens(name, who),
            signal: Signal::Unconfirmed,
            evidence: Some(evidence("filled in the form")),
            ..self.0.preference(Change::OptOut, &[], &[purpose])
        };
        self.record(set)
    }

    fn record(&mut self, set: SetPreference) -> Recorded {
        match self.send(Body::SetPreference(set)) {
            Ok(CommandOutcome::Preference(recorded)) => recorded,
            other => panic!("expected a preference, got {other:?}"),
        }
    }

    /// Unlinks one person from another, as a node proposes it.
    pub fn separate(&mut self, name: &str, who: &str) {
        let tokens = self.tokens(name, who).iter().map(SubjectToken::without_parent).collect();
        let mut unlink = Unlink { together: true, ..Unlink::new(ns(name), tokens) };
        unlink.shared = self.0.state.connectors(&unlink);
        self.approve(ProposedChange::Unlink(unlink));
    }

    pub fn mark(&mut self, name: &str, who: &str, mark: Mark) {
        self.approve(ProposedChange::Unlink(Unlink {
            mark: Some(mark),
            ..Unlink::new(ns(name), self.tokens(name, who))
        }));
    }

    pub fn link(&mut self, name: &str, who: &str) -> bool {
        let link = LinkIdentifiers {
            request_id: self.0.next_request_id(),
            namespace: ns(name),
            tokens: self.tokens(name, who),
            children: Vec::new(),
            region: None,
            may_allow: false,
        };
        self.send(Body::LinkIdentifiers(link)).is_ok()
    }

    pub fn unlink(&mut self, name: &str, who: &str, keep_opt_outs: bool) {
        self.approve(ProposedChange::Unlink(Unlink {
            keep_opt_outs,
            ..Unlink::new(ns(name), self.tokens(name, who))
        }));
    }

    pub fn import(&mut self, name: &str, who: &str, purpose: &str) -> UndoImport {
        self.import_row(name, who, purpose, false)
    }

    pub fn import_row(
        &mut self,
        name: &str,
        who: &str,
        purpose: &str,
        is_bounce: bool,
    ) -> UndoImport {
        let import_id = self.0.next_request_id();
        let children = self.0.state.children(&ns(name)).into_iter();
        let children = children.map(|child| (child.clone(), self.tokens(child.as_str(), who)));
        let row = ImportRow::OptOut {
            tokens: self.tokens(name, who),
            purposes: names(&[purpose]),
            expressed_at: Some(Millis(self.0.now)),
            children: if is_bounce { children.collect() } else { Vec::new() },
            is_bounce,
        };
        self.send(Body::ImportChunk(ImportChunk {
            import_id,
            namespace: ns(name),
            schema_version: 0,
            first_row: 0,
            rows: vec![row],
            list: Some(ListName::parse("crm").unwrap()),
            complete: None,
        }))
        .unwrap();
        UndoImport { namespace: ns(name), import_id }
    }

    pub fn undo(&mut self, import: UndoImport) {
        self.0.state = restored(&self.0.state);
        self.approve(ProposedChange::UndoImport(import));
        for (namespace, list, after, to) in self.0.state.undo_progress() {
            let rows = self
                .0
                .events
                .iter()
                .filter(|event| event.list.is_some() && event.follows.is_none());
            let tokens = rows.flat_map(Event::named_tokens).cloned().collect();
            self.send(Body::CleanUpUndone(CleanUpUndone { namespace, list, tokens, after, to }))
                .unwrap();
        }
    }

    pub fn reason(&self, name: &str, who: &str, purpose: &str) -> Reason {
        let query = DecisionQuery {
            namespace: &ns(name),
            tokens: &self.tokens(name, who),
            purpose: &fixtures::name(purpose),
            service: &service("shop"),
            schema_version: 0,
            min_revision: 0,
            at: Millis(self.0.now),
            region: None,
        };
        self.0.state.decide(&query).unwrap().reason
    }

    pub fn allows(&self, name: &str, who: &str, purpose: &str) -> bool {
        matches!(self.reason(name, who, purpose), Reason::OptedIn | Reason::DefaultAllow)
    }

    /// Returns the namespaces in which an opt-out denies email.
    pub fn denied(&self, who: &str) -> String {
        self.denied_for(who, "marketing.email")
    }

    pub fn denied_for(&self, who: &str, purpose: &str) -> String {
        self.namespaces_with(Reason::OptedOut, who, purpose)
    }

    /// Returns the namespaces in which only a bounce denies email.
    pub fn bounced(&self, who: &str) -> String {
        self.namespaces_with(Reason::Bounced, who, "marketing.email")
    }

    fn namespaces_with(&self, reason: Reason, who: &str, purpose: &str) -> String {
        let mut all = vec!["co", "a", "b", "solo"];
        all.retain(|name| self.reason(name, who, purpose) == reason);
        all.join(" ")
    }

    pub fn has_opt_out_event(&self, name: &str, who: &str) -> bool {
        let token = self.tokens(name, who)[0].token;
        let mut events = self.0.events.iter().filter(|event| event.kind == EventKind::OptOut);
        events.any(|event| event.subjects().any(|one| one.token == token))
    }
}
