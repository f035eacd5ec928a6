//! Converts script steps into commands.

use super::script::{
    IMPORTS, NAMESPACES, PRINCIPALS, PURPOSES, ProposalSpec, REQUEST_CAPACITY, Step,
};
use crate::{fixtures::*, *};

/// A cluster state and the commands generated for it so far, which later steps can refer to.
pub(super) struct Player {
    pub(super) driven: StateHarness,
    bodies: Vec<Body>,
}

impl Player {
    /// Creates a cluster with small idempotency tables at the latest feature level.
    pub(super) fn new() -> Self {
        Self::at_level(FEATURE_LEVEL)
    }

    /// Creates a cluster with small idempotency tables at the given feature level.
    pub(super) fn at_level(level: u32) -> Self {
        let mut driven = StateHarness::at_level(level);
        driven.request_id_offset_ms = 1;
        driven.state.set_table_capacities(REQUEST_CAPACITY, IMPORTS);
        Self { driven, bodies: Vec::new() }
    }

    /// Returns the command for a step, or `None` if the step only moves the clock or does not apply
    /// to the current state.
    pub(super) fn command(&mut self, step: &Step) -> Option<Command> {
        let body = self.body(step)?;
        self.bodies.push(body.clone());
        // Advance the clock. This keeps request IDs increasing, and usually lets entries in a full
        // idempotency table become old enough to evict.
        self.driven.now += 1_500;
        let mut command = self.driven.command(body);
        if let Step::Propose { principal, .. }
        | Step::Approve { principal, .. }
        | Step::Withdraw { principal, .. } = step
        {
            command.principal = Principal::parse(PRINCIPALS[*principal]).unwrap();
        }
        Some(command)
    }

    /// Returns the ID of a recent proposal, counting back from the latest.
    fn proposed(&self, back: usize) -> Option<EventId> {
        let events = self.driven.events.iter().rev();
        let mut proposed = events.filter(|event| event.kind == EventKind::ChangeProposed);
        proposed.nth(back).map(|event| event.id)
    }

    fn proposal(&self, proposal: &ProposalSpec) -> ProposedChange {
        let floor = |purpose: &Option<usize>, version| SchemaFloor {
            purpose: purpose.map(|at| name(PURPOSES[at])),
            version,
        };
        match proposal {
            ProposalSpec::Override {
                purposes,
                subject: subject_number,
                service: service_name,
                minutes,
            } => ProposedChange::Override(OverrideTerms {
                purposes: purposes.iter().map(|at| name(PURPOSES[*at])).collect(),
                services: vec![service(service_name)],
                subject: subject_number.map(subject),
                ..terms(self.driven.now + 1, *minutes, &[])
            }),
            ProposalSpec::Purpose { purpose: at, essential } => {
                ProposedChange::Purpose(Purpose { essential: *essential, ..purpose(PURPOSES[*at]) })
            }
            ProposalSpec::Settings { purposes } => ProposedChange::Settings(NamespaceSettings {
                gpc_purposes: purposes.iter().map(|at| name(PURPOSES[*at])).collect(),
                ..unchanged_settings(Namespace::default_namespace())
            }),
            ProposalSpec::Floor { purpose, version } => {
                ProposedChange::SchemaFloor(floor(purpose, *version))
            }
        }
    }

    fn body(&mut self, step: &Step) -> Option<Body> {
        Some(match step {
            Step::Set {
                namespace,
                tokens,
                purposes,
                change,
                also_opt_in: beside,
                signal,
                schema_version,
                ahead,
                evidence,
                if_last,
            } => {
                let purposes: Vec<_> = purposes.iter().map(|at| PURPOSES[*at]).collect();
                let mut set = self.driven.preference(*change, tokens, &purposes);
                if *change == Change::OptOut && !beside.is_empty() {
                    set.opt_in = beside.iter().map(|at| name(PURPOSES[*at])).collect();
                    set.evidence = Some(fixtures::evidence("ticked the box"));
                }
                set.namespace = Namespace::parse(NAMESPACES[*namespace]).unwrap();
                set.signal = *signal;
                set.schema_version = *schema_version;
                set.min_revision = ahead * (self.driven.state.revision() + ahead);
                if !evidence {
                    set.evidence = None;
                }
                let state = &self.driven.state;
                let last = state.last_revision_of(&set.namespace, &set.tokens);
                set.if_last_revision = if_last.map(|missed| last + missed);
                Body::SetPreference(set)
            }
            Step::Gpc { tokens } => Body::ReportSignal(ReportSignal {
                request_id: self.driven.next_request_id(),
                namespace: Namespace::default_namespace(),
                tokens: subjects(tokens),
                signal: Signal::Gpc,
                schema_version: 0,
                service: ServiceName::none(),
                children: Vec::new(),
                opaque_key: None,
            }),
            Step::Configure { purposes } => Body::ConfigureNamespace(ConfigureNamespace {
                request_id: self.driven.next_request_id(),
                settings: NamespaceSettings {
                    gpc_purposes: purposes.iter().map(|at| name(PURPOSES[*at])).collect(),
                    ..unchanged_settings(Namespace::default_namespace())
                },
            }),
            Step::Floor { purpose, version } => Body::SetSchemaFloor(SetSchemaFloor {
                request_id: self.driven.next_request_id(),
                floor: SchemaFloor {
                    purpose: purpose.map(|at| name(PURPOSES[at])),
                    version: *version,
                },
            }),
            Step::Propose { principal, change, max_minutes } => Body::Propose(Propose {
                request_id: self.driven.next_request_id(),
                change: self.proposal(change),
                max_minutes: *max_minutes,
                credential: credential(*principal),
                reason: String::new(),
            }),
            Step::Approve { principal, back, kind, max_minutes } => Body::Approve(Approve {
                change_id: self.proposed(*back)?,
                request_id: self.driven.next_request_id(),
                kind: *kind,
                max_minutes: *max_minutes,
                credential: credential(*principal),
            }),
            Step::Withdraw { back, kind, .. } => Body::Withdraw(Withdraw {
                change_id: self.proposed(*back)?,
                request_id: self.driven.next_request_id(),
                kind: *kind,
            }),
            Step::Report { node, number, lifted } => Body::ReportUsage(ReportUsage {
                mistakes: Vec::new(),
                node_id: *node,
                start: 1,
                number: *number,
                services: Vec::new(),
                lifted: self
                    .proposed(*lifted)
                    .map(|override_id| OverrideUsage {
                        override_id,
                        service: service("shop"),
                        count: 1,
                    })
                    .into_iter()
                    .collect(),
            }),
            Step::Import { import, back, rows } => {
                let import_id = request_id(START, *import);
                let namespace = Namespace::default_namespace();
                let next = self.driven.state.import_next_row(&namespace, &import_id);
                let rows = rows.iter().map(|row| match row {
                    None => ImportRow::Refused,
                    Some((tokens, purposes)) => ImportRow::OptOut {
                        tokens: subjects(tokens),
                        purposes: purposes.iter().map(|at| name(PURPOSES[*at])).collect(),
                        expressed_at: None,
                        children: Vec::new(),
                        is_bounce: false,
                    },
                });
                Body::ImportChunk(ImportChunk {
                    import_id,
                    namespace,
                    schema_version: 0,
                    first_row: (next + 1).saturating_sub(*back),
                    rows: rows.collect(),
                    list: None,
                    complete: None,
                })
            }
            Step::Put { purpose: at, default_deny, essential, reworded, also_denied_by } => {
                Body::PutPurpose(PutPurpose {
                    request_id: self.driven.next_request_id(),
                    purpose: Purpose {
                        also_denied_by: (also_denied_by.iter())
                            .filter(|_| self.driven.state.feature_level() > 2)
                            .map(|at| name(PURPOSES[*at]))
                            .collect(),
                        default_deny: *default_deny,
                        essential: *essential,
                        description: if *reworded { "Reworded." } else { "" }.to_owned(),
                        ..purpose(PURPOSES[*at])
                    },
                })
            }
            Step::Member { node, change } => Body::RecordMembership(membership(*node, *change)),
            Step::Thresholds { threshold: enough } => {
                Body::ConfigureAnomalies(ConfigureAnomalies {
                    request_id: self.driven.next_request_id(),
                    settings: thresholds(*enough),
                })
            }
            Step::Erase { tokens, namespace } => Body::EraseEvidence(EraseEvidence {
                request_id: self.driven.next_request_id(),
                namespace: Namespace::parse(NAMESPACES[*namespace]).unwrap(),
                tokens: tokens.iter().map(|n| subject(*n)).collect(),
            }),
            Step::Read { tokens, back } => Body::ReadEvidence(ReadEvidence {
                request_id: self.driven.next_request_id(),
                namespace: Namespace::default_namespace(),
                tokens: subjects(tokens),
                revision: self.driven.state.revision().saturating_sub(*back),
                reason: "an audit".to_owned(),
            }),
            Step::Add { namespace } => Body::AddNamespace(AddNamespace {
                request_id: self.driven.next_request_id(),
                namespace: Namespace::parse(NAMESPACES[*namespace]).unwrap(),
            }),
            Step::RemovePurpose { .. } | Step::RemoveNamespace { .. }
                if self.driven.state.feature_level() < 3 =>
            {
                return None;
            }
            Step::RemovePurpose { purpose } => Body::RemovePurpose(RemovePurpose {
                request_id: self.driven.next_request_id(),
                purpose: name(PURPOSES[*purpose]),
            }),
            Step::RemoveNamespace { namespace } => Body::RemoveNamespace(RemoveNamespace {
                request_id: self.driven.next_request_id(),
                namespace: Namespace::parse(NAMESPACES[*namespace]).unwrap(),
            }),
            Step::Repeat { back } => match self.earlier(*back)? {
                Body::SetPreference(set) => Body::SetPreference(SetPreference {
                    request_id: self.driven.next_request_id(),
                    ..set
                }),
                _ => return None,
            },
            Step::Retry { back } => self.earlier(*back)?,
            Step::Reuse { back } => {
                let request_id = match self.earlier(*back)? {
                    Body::SetPreference(set) => set.request_id,
                    Body::PutPurpose(put) => put.request_id,
                    Body::AddNamespace(add) => add.request_id,
                    Body::ReportSignal(report) => report.request_id,
                    Body::Propose(propose) => propose.request_id,
                    _ => return None,
                };
                let set = self.driven.preference(Change::OptOut, &[0], &["analytics"]);
                Body::SetPreference(SetPreference { request_id, ..set })
            }
            Step::Skewed { by } => {
                let mut set = self.driven.preference(Change::OptOut, &[1], &["sale"]);
                let at = self.driven.now.saturating_add_signed(*by);
                set.request_id = request_id(at, self.bodies.len() as u64);
                Body::SetPreference(set)
            }
            Step::Late { tokens, purposes, by, seen } => {
                let purposes: Vec<_> = purposes.iter().map(|at| PURPOSES[*at]).collect();
                let mut set = self.driven.preference(Change::OptIn, tokens, &purposes);
                let last = self.driven.state.last_revision_of(&set.namespace, &set.tokens);
                set.if_last_revision = seen.then_some(last);
                set.request_id = request_id(self.driven.now - by, self.driven.commands);
                Body::SetPreference(set)
            }
            Step::Clock { by } => {
                self.driven.now = self.driven.now.saturating_add_signed(*by);
                return None;
            }
        })
    }

    fn earlier(&self, back: usize) -> Option<Body> {
        let at = self.bodies.len().checked_sub(back)?;
        self.bodies.get(at).cloned()
    }
}

/// Returns a principal's credential. The first principal has none, and the other two share an
/// access token.
fn credential(principal: usize) -> Option<Credential> {
    (principal > 0).then_some(Credential([7; 16]))
}
