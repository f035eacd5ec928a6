//! Sequences that random steps almost never produce.

use super::people::Form;
use super::script::{MINUTE, Script};
use crate::{fixtures::*, *};

impl Script {
    pub fn play_rare_cases(&mut self) {
        for error in [5 * MINUTE, 3 * DAY] {
            self.correct_clock(error);
        }
        self.start_cluster(self.level);
        self.namespace = Namespace::parse("solo").unwrap();
        self.repeat_and_opt_in_together();
        if self.level >= 3 {
            self.outlive_consent();
        }
        if self.level >= 4 {
            self.exceed_list_limit();
        }
        self.play(40);
    }

    /// Sets the clock ahead and corrects it, which leaves the log time in the future.
    fn correct_clock(&mut self, error: u64) {
        self.now += error;
        self.play(5);
        self.now -= error;
        for minutes in [4, 60, 61] {
            self.propose_and_approve(ProposedChange::Override(terms(
                self.now,
                minutes,
                &["marketing"],
            )));
        }
        self.play(50);
    }

    fn address(&self) -> Vec<SubjectToken> {
        self.lookup_tokens(&self.namespace, &[(self.person, Form::Email)])
    }

    fn plain_opt_out(&self, purpose: &str) -> SetPreference {
        let (id, namespace) =
            (request_id(self.now + 1, self.below(1 << 32)), self.namespace.clone());
        SetPreference::new_opt_out(id, namespace, self.address(), names(&[purpose]), Signal::User)
    }

    fn one_day_opt_in(&self, purpose: &str) -> SetPreference {
        SetPreference {
            denied: Vec::new(),
            opt_in: names(&[purpose]),
            evidence: Some(self.evidence()),
            valid_for_days: (self.level >= 3).into(),
            ..self.plain_opt_out(purpose)
        }
    }

    /// Repeats an opt-out and opts in to a part of it within one millisecond.
    fn repeat_and_opt_in_together(&mut self) {
        for pause in [2 * DAY, MINUTE] {
            self.now += pause;
            self.send(Body::SetPreference(self.plain_opt_out("marketing")));
        }
        self.send(Body::SetPreference(self.one_day_opt_in("marketing.email")));
    }

    /// Lets a consent expire after it has revoked the opt-out of a related purpose.
    fn outlive_consent(&mut self) {
        self.person += 1;
        // Only the second purpose already has an opt-in.
        for text in ["marketing.sms", "marketing.email"] {
            self.put(Purpose { also_denied_by: names(&["sale"]), ..purpose(text) });
        }
        self.send(Body::SetPreference(self.plain_opt_out("sale")));
        self.now += 2 * DAY;
        for text in ["marketing.sms", "marketing.email"] {
            self.send(Body::SetPreference(self.one_day_opt_in(text)));
        }
        self.now += 2 * DAY;
        self.checkpoint();
    }

    fn import_new_list(&mut self, children: TokensByNamespace) -> ListName {
        self.person += 1;
        let list = ListName::parse(&format!("list-{}", self.person)).unwrap();
        self.send(Body::ImportChunk(ImportChunk {
            import_id: request_id(self.now, self.person),
            namespace: self.namespace.clone(),
            schema_version: 0,
            first_row: 0,
            rows: vec![ImportRow::OptOut {
                tokens: self.address(),
                purposes: names(&["sale"]),
                expressed_at: None,
                children,
                is_bounce: false,
            }],
            list: Some(list.clone()),
            complete: None,
        }));
        list
    }

    /// Empties a brand's list, exceeds the limit of 256 lists, and then inherits one more.
    fn exceed_list_limit(&mut self) {
        self.namespace = Namespace::parse("north").unwrap();
        let list = self.import_new_list(Vec::new());
        self.now += 2 * DAY;
        self.send(Body::SetPreference(SetPreference {
            list: Some(list),
            children: vec![(Namespace::parse("removed").unwrap(), self.address())],
            ..self.one_day_opt_in("sale")
        }));
        for _ in 0..265 {
            self.import_new_list(Vec::new());
        }
        let children = vec![(self.namespace.clone(), self.address())];
        self.namespace = Namespace::default_namespace();
        self.import_new_list(children);
    }
}
