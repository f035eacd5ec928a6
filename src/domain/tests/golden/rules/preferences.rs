//! Opt-outs, opt-ins, browser signals and checks.

use super::people::Identifier;
use super::script::{MINUTE, Script};
use crate::{fixtures::*, *};

impl Script {
    pub fn region(&self) -> Region {
        Region::parse(self.pick(&["EU", "DE", "US", "US-CA"])).unwrap()
    }

    pub fn service(&self) -> ServiceName {
        service(self.pick(&["shop", "shop", "shop", "mailer"]))
    }

    /// Checks three purposes. An ALLOW that expires is also checked on both sides of its expiry.
    pub fn check(
        &self,
        namespace: &Namespace,
        named: &[Identifier],
    ) -> Vec<Result<Verdict, Rejection>> {
        let (tokens, mut verdicts) = (self.lookup_tokens(namespace, named), Vec::new());
        for purpose in [name("marketing"), name("marketing.email"), self.purpose()] {
            let query = DecisionQuery {
                namespace,
                tokens: &tokens,
                purpose: &purpose,
                service: &self.service(),
                schema_version: self.schema_version(),
                min_revision: 0,
                at: Millis(match self.below(8) {
                    0 => self.now - self.pick(&[10_000, 10_001, DAY]),
                    1 => self.now + self.pick(&[10 * MINUTE, 2 * DAY]),
                    _ => self.now,
                }),
                region: self.one_in(4).then(|| self.region()),
            };
            let verdict = self.state.decide(&query);
            if let Ok(Verdict { holds_until: Some(end), .. }) = verdict {
                let decide = |at| self.state.decide(&DecisionQuery { at, ..query });
                verdicts.extend([Millis(end.0 - 1), end].map(decide));
            }
            verdicts.push(verdict);
        }
        verdicts
    }

    /// Returns an idempotency key that a nearby request may also use.
    fn opaque_key(&self) -> Option<OpaqueKey> {
        self.since(9, 8).then(|| OpaqueKey(u128::from(self.steps / 4).to_be_bytes()))
    }

    pub fn set_preference(&mut self) {
        let earlier = self.recent(&self.history.preferences, 3);
        let set = match (self.below(12), earlier) {
            (0 | 1, Some(earlier)) => SetPreference { request_id: self.request_id(), ..earlier },
            (2..5, Some(earlier)) => {
                let mut set = self.opt_out();
                (set.namespace, set.tokens) = (earlier.namespace, earlier.tokens);
                set.children = earlier.children;
                if !earlier.denied.is_empty() && self.one_in(2) {
                    set.denied = earlier.denied;
                }
                self.vary(set)
            }
            (5, _) if self.level >= 4 => self.list_removal(),
            _ => self.vary(self.opt_out()),
        };
        self.history.preferences.push(set.clone());
        self.send_unreliably(Body::SetPreference(set));
    }

    pub fn opt_out(&self) -> SetPreference {
        let named = self.identifiers();
        let mut tokens = self.tokens(&named);
        let lookup = self.lookup_tokens(&self.namespace, &named).into_iter();
        tokens.extend(lookup.filter(|subject| subject.role == TokenRole::Ambiguous));
        let (id, namespace) = (self.request_id(), self.namespace.clone());
        SetPreference {
            children: self.children(&named),
            schema_version: self.schema_version(),
            service: self.service(),
            region: self.since(3, 5).then(|| self.region()),
            opaque_key: self.opaque_key(),
            ..SetPreference::new_opt_out(id, namespace, tokens, self.purposes(), Signal::User)
        }
    }

    /// Turns an opt-out into an opt-in for the same purposes.
    pub fn opt_in(&self, mut set: SetPreference) -> SetPreference {
        set.opt_in = std::mem::take(&mut set.denied);
        set.evidence = Some(self.evidence());
        set.expressed_at = self.since(3, 3).then(|| self.stated_time());
        if self.since(3, 3) {
            set.valid_for_days = self.pick(&[1, 1, 2, 365]);
        }
        if !self.one_in(15) {
            let purposes = set.opt_in.iter().filter_map(|name| self.state.registry().get(name));
            let texts = purposes.map(|purpose| purpose.consent_text.clone());
            set.consent_text = texts.max().unwrap_or_default();
        }
        set
    }

    /// Turns an opt-out into any kind of preference change.
    fn vary(&self, mut set: SetPreference) -> SetPreference {
        match self.below(16) {
            0..7 => {
                set = self.opt_in(set);
                if self.since(3, 7) {
                    set.denied = std::mem::take(&mut set.opt_in);
                    set.signal = Signal::Unconfirmed;
                } else if self.one_in(6) {
                    set.signal = Signal::Operator;
                }
            }
            7 | 8 => {
                set = self.opt_in(set);
                set.denied = self.purposes();
                set.denied.retain(|purpose| !set.opt_in.contains(purpose));
            }
            9 => set.signal = Signal::ListUnsubscribe,
            10 | 11 => {
                set.signal = Signal::Operator;
                set.expressed_at = self.one_in(2).then(|| self.stated_time());
                if self.since(12, 2) {
                    set.channel = Some(self.pick(&[Channel::Phone, Channel::Letter]));
                    set.evidence = self.one_in(2).then(|| self.evidence());
                }
            }
            _ => {}
        }
        if self.one_in(8) {
            let last = self.state.last_revision_of(&set.namespace, &set.tokens);
            set.if_last_revision = Some(self.pick(&[last, last, last, 0]));
        }
        if self.one_in(30) {
            set.min_revision = self.state.revision() + self.below(2);
        }
        if self.one_in(40)
            && let Some(earlier) = self.history.preferences.last()
        {
            set.request_id = earlier.request_id;
        }
        set
    }

    pub fn report_signal(&mut self) {
        let named = self.identifiers();
        self.send_unreliably(Body::ReportSignal(ReportSignal {
            request_id: self.request_id(),
            namespace: self.namespace.clone(),
            tokens: self.tokens(&named),
            signal: Signal::Gpc,
            schema_version: self.schema_version(),
            service: self.service(),
            children: self.children(&named),
            opaque_key: self.opaque_key(),
        }));
    }
}
