//! The cluster's members, keys, evidence, gates and monitoring.

use super::people::NAMESPACES;
use super::registry::PURPOSES;
use super::script::Script;
use crate::{fixtures::*, *};

fn wrapped_key(rotation: u8) -> WrappedKey {
    WrappedKey { under: WrappingId([rotation + 1; 16]), nonce: [1; 24], wrapped: [2; 48] }
}

impl Script {
    pub fn create(&mut self) {
        let purposes = PURPOSES.map(|text| Purpose {
            default_deny: text == "profiling",
            essential: text == "service",
            deciding_type: match text {
                "marketing.email" if self.level >= 19 => Some(IdentifierType::EMAIL),
                "marketing.sms" if self.level >= 19 => Some(IdentifierType::PHONE),
                _ => None,
            },
            ..purpose(text)
        });
        let namespaces = NAMESPACES.map(|text| Namespace::parse(text).unwrap());
        self.send(Body::Create(Create {
            cluster_id: [7; 16],
            key_fingerprint: KeyFingerprint([8; 16]),
            purposes: purposes.into(),
            namespaces: [&namespaces[..], &[Namespace::probe()]].concat(),
            feature_level: self.level,
            founder: membership(1, MembershipChange::Voter).member(),
        }));
    }

    pub fn raise_feature_level(&mut self) {
        self.send(Body::RaiseFeatureLevel(RaiseFeatureLevel { level: self.level }));
    }

    fn node(&self) -> u64 {
        1 + self.below(2)
    }

    pub fn record_membership(&mut self) {
        let removed = MembershipChange::Removed { forced: self.one_in(2) };
        let change = self.pick(&[MembershipChange::Learner, MembershipChange::Voter, removed]);
        self.send(Body::RecordMembership(membership(self.node(), change)));
    }

    fn signing_key(&self) -> ReplaceKey {
        let public_key = self.pick(&[None, Some([1; 32]), Some([2; 32]), Some([3; 32])]);
        ReplaceKey { node_id: self.node(), public_key }
    }

    pub fn stamp_key(&mut self) {
        self.send(Body::StampKey(self.signing_key()));
    }

    pub fn journal_key(&mut self) {
        self.send(Body::JournalKey(self.signing_key()));
    }

    pub fn change_gates(&mut self) {
        self.send(Body::ChangeGates(ChangeGates {
            register: Some(self.below(4)).filter(|id| *id > 0),
            service: self.one_in(2).then(|| self.service()),
            end: vec![self.below(4)],
            evict: vec![self.below(4)],
            lease_ms: self.one_in(3).then(|| self.pick(&[199, 200, 2_000])),
        }));
    }

    pub fn configure_anomalies(&mut self) {
        let threshold = || self.pick(&[0, 2, 3, 8]);
        self.send(Body::ConfigureAnomalies(ConfigureAnomalies {
            request_id: self.request_id(),
            settings: AnomalySettings {
                subject_window_s: self.pick(&[10, 600]),
                subject_changes: threshold(),
                subject_turns: threshold(),
                caller_window_s: self.pick(&[10, 60]),
                caller_changes: threshold(),
                repeat_window_s: self.pick(&[10, 600]),
                repeats: threshold(),
                import_factor: 2,
                import_rows: self.pick(&[1, 2]),
            },
        }));
    }

    pub fn report_usage(&mut self) {
        let lifted = self.state.overrides().map(|active| OverrideUsage {
            override_id: active.id,
            service: self.service(),
            count: 1 + self.below(5),
        });
        let mistake = self.since(16, 2).then(|| MistakeCount {
            source: MistakeSource {
                namespace: self.namespace.clone(),
                service: self.service(),
                kind: self.pick(&[MistakeKind::TypeUnknown, MistakeKind::ValuePlaceholder]),
                label: TypeLabel::of(self.pick(&["account_id", "u4711"])),
            },
            calls: 3,
            last_seen: Millis(0),
        });
        let report = ReportUsage {
            mistakes: mistake.into_iter().collect(),
            node_id: self.node(),
            start: self.steps / 500,
            number: self.steps,
            services: vec![ServiceUsage {
                service: self.service(),
                schema_version: self.schema_version(),
                calls: 10,
                below_floor: self.below(3),
            }],
            lifted: lifted.collect(),
        };
        self.send_unreliably(Body::ReportUsage(report));
    }

    pub fn report_violations(&mut self) {
        let at = self.stated_time();
        let samples = (0..self.pick(&[1, 4, 5])).map(|_| Sample {
            token: self.tokens(&self.identifiers())[0].without_parent(),
            at,
            opt_out: self.recent(&self.history.events, 5).map(|event| event.id),
        });
        self.send_unreliably(Body::ReportViolations(ReportViolations {
            node_id: self.node(),
            start: self.steps / 500,
            number: self.steps,
            judged: vec![(self.service(), 10)],
            found: vec![Violations {
                namespace: self.namespace.clone(),
                service: self.service(),
                purpose: self.purpose(),
                kind: self.pick(&[ViolationKind::AfterOptOut, ViolationKind::NoCheck]),
                count: 5,
                first_at: at,
                last_at: at,
                samples: samples.collect(),
                reported_by: Principal::parse("reporter").unwrap(),
            }],
        }));
    }

    /// Returns evidence, rarely under the previous wrapping key. The state never decrypts it.
    pub fn evidence(&self) -> SealedEvidence {
        SealedEvidence {
            bytes: self.steps.to_be_bytes().to_vec().into(),
            key: wrapped_key(self.history.rotations.saturating_sub(self.one_in(40).into())),
            digest: [self.pick(&[1, 2]); 16],
        }
    }

    /// Sends opt-ins until the state has evidence, and returns a recent event with evidence.
    fn event_with_evidence(&mut self) -> (Namespace, Vec<SubjectToken>, Revision) {
        for _ in 0..50 {
            if self.state.evidence_key_count() == 0 {
                self.now += 1_000;
                self.person = self.any_person();
                self.send(Body::SetPreference(self.opt_in(self.opt_out())));
            }
        }
        let events = self.history.events.iter().rev();
        let events = events.filter(|event| event.evidence_sha256.is_some());
        let event = self.pick(&events.take(3).collect::<Vec<_>>());
        let tokens = match self.below(4) {
            0 => self.tokens(&self.identifiers()),
            _ => vec![self.pick(&event.tokens).subject],
        };
        (event.namespace.clone().unwrap(), tokens, event.revision)
    }

    pub fn erase_evidence(&mut self) {
        let (namespace, tokens, _) = self.event_with_evidence();
        let request_id = self.request_id();
        self.send_unreliably(Body::EraseEvidence(EraseEvidence { request_id, namespace, tokens }));
    }

    pub fn read_evidence(&mut self) {
        let (namespace, tokens, revision) = self.event_with_evidence();
        self.send_unreliably(Body::ReadEvidence(ReadEvidence {
            request_id: self.request_id(),
            namespace,
            tokens,
            revision,
            reason: "An audit.".to_owned(),
        }));
    }

    /// Corrects the clock, which turns the last minute into the future.
    pub fn reset_time(&mut self) {
        self.now -= self.pick(&[0, 60_000]);
        self.send(Body::ResetTime(ResetTime {
            caller_time: Millis(self.now + self.pick(&[0, 0, 0, DAY])),
            last_correct: self.stated_time(),
        }));
    }

    pub fn export_evidence_keys(&mut self) {
        self.send(Body::ExportEvidenceKeys(ExportEvidenceKeys { request_id: self.request_id() }));
    }

    /// Rewraps a data key with the next wrapping key or the previous one, which may be retired.
    pub fn rewrap_evidence(&mut self) {
        let (.., revision) = self.event_with_evidence();
        let current = self.history.rotations;
        let target = self.pick(&[current + 1, current.saturating_sub(1)]);
        self.send_unreliably(Body::RewrapEvidence(RewrapEvidence {
            from: wrapped_key(current).under,
            keys: vec![(revision, wrapped_key(target))],
        }));
    }

    /// Retires the wrapping key after rewrapping, abandoning or overlooking its data keys.
    pub fn rotate_wrapping_key(&mut self) {
        let from = wrapped_key(self.history.rotations).under;
        self.history.rotations += 1;
        let keys = self.state.evidence_keys(0).filter(|(_, key)| key.under == from);
        let mut abandoned: Vec<_> = keys.map(|(revision, _)| revision).collect();
        if self.one_in(2) {
            let key = wrapped_key(self.history.rotations);
            let keys = abandoned.drain(..).map(|revision| (revision, key)).collect();
            self.send(Body::RewrapEvidence(RewrapEvidence { from, keys }));
        } else if self.one_in(3) {
            abandoned.pop();
        }
        self.send(Body::RotateWrappingKey(RotateWrappingKey {
            node_id: self.node(),
            since: self.state.stale_evidence_keys(),
            retired: vec![from],
            abandoned,
        }));
    }
}
