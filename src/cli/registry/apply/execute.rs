//! Executes the steps of a plan, and proposes those that need approval.

use refrain_cli_client::{CommandError, exit};
use refrain_client::{Client, Error};
use refrain_proto::v1::{
    ConfigureNamespaceRequest, NamespaceChange, PendingChange, ProposeChangeRequest,
    PutPurposeRequest, RemoveNamespaceRequest, RemovePurposeRequest, pending_change::Change,
};

use super::{
    file::RegistryFile,
    plan::{Action, Registry, Step},
};

/// The rejections of a step that depends on a purpose whose change awaits approval.
const UNMET_DEPENDENCY: [&str; 3] = ["PARENT_UNKNOWN", "PURPOSE_UNKNOWN", "ESSENTIAL_MISPLACED"];

pub enum Outcome {
    Planned,
    Applied,
    /// The step awaits approval. An earlier run may have proposed it, with another reason.
    Proposed {
        id: String,
        reason: String,
    },
    /// The step can be applied only after another one is approved.
    Waiting,
    Failed(CommandError),
}

pub struct Executor<'a> {
    pub client: &'a Client,
    pub file: &'a RegistryFile,
    pub prune: bool,
    pub reason: &'a str,
}

impl Executor<'_> {
    /// Plans and executes in rounds until a round applies nothing. The rounds resolve dependencies
    /// between steps, and the last one verifies the result. No step is applied twice.
    ///
    /// After an error, `results` still contains the steps that were executed.
    pub async fn run(&self, results: &mut Vec<(Step, Outcome)>) -> Result<(), CommandError> {
        loop {
            let registry = Registry::read(self.client).await?;
            let steps = registry.plan(self.file, self.prune)?;
            results.retain(|(_, outcome)| matches!(outcome, Outcome::Applied));
            let applied = results.len();
            for step in steps {
                let is_same = |(other, _): &(Step, Outcome)| {
                    (&other.name, other.action.labels(), &other.after)
                        == (&step.name, step.action.labels(), &step.after)
                };
                let outcome = if let Some(obstacle) = step.obstacle {
                    Outcome::Failed(CommandError::rejected(obstacle))
                } else if results[..applied].iter().any(is_same) {
                    let message = "the cluster still differs; check for a concurrent change";
                    Outcome::Failed(CommandError::other(message))
                } else {
                    match self.execute(&step).await.map_err(CommandError::from) {
                        Err(failure) if [exit::DATA, exit::REJECTED].contains(&failure.status) => {
                            Outcome::Failed(failure)
                        }
                        result => result?,
                    }
                };
                results.push((step, outcome));
            }
            let mut round = results[applied..].iter();
            if !round.any(|(_, outcome)| matches!(outcome, Outcome::Applied)) {
                mark_waiting(results);
                return Ok(());
            }
        }
    }

    async fn execute(&self, step: &Step) -> Result<Outcome, Error> {
        let (client, name) = (self.client, step.name.clone());
        let (result, change) = match &step.action {
            Action::ProposePurpose(purpose) => {
                return self.propose(Change::Purpose(purpose.clone())).await;
            }
            Action::AddPurpose(purpose) | Action::UpdatePurpose(purpose) => {
                let request =
                    PutPurposeRequest { purpose: Some(purpose.clone()), ..Default::default() };
                let change = Change::Purpose(purpose.clone());
                (client.put_purpose(request).await.map(drop), Some(change))
            }
            Action::Configure(settings) => {
                let request = ConfigureNamespaceRequest {
                    namespace: name.clone(),
                    settings: Some(settings.clone()),
                    ..Default::default()
                };
                let change = Change::Settings(NamespaceChange {
                    namespace: name,
                    settings: Some(settings.clone()),
                });
                let result = client.configure_namespace(request).await;
                (result.map(drop), Some(change))
            }
            Action::AddNamespace => (client.add_namespace(&name).await.map(drop), None),
            Action::RemovePurpose => {
                let request = RemovePurposeRequest { purpose: name, ..Default::default() };
                (client.remove_purpose(request).await.map(drop), None)
            }
            Action::RemoveNamespace => {
                let request = RemoveNamespaceRequest { namespace: name, ..Default::default() };
                (client.remove_namespace(request).await.map(drop), None)
            }
        };
        match (result, change) {
            (Err(error), Some(change)) if error.reason() == "WIDENS_ALLOW" => {
                self.propose(change).await
            }
            (result, _) => result.map(|()| Outcome::Applied),
        }
    }

    /// Proposes a change, unless the same change already awaits approval.
    async fn propose(&self, change: Change) -> Result<Outcome, Error> {
        let change = Some(PendingChange { change: Some(change) });
        let mut pending = self.client.pending_changes().await?.changes.into_iter();
        if let Some(same) = pending.rfind(|pending| pending.change == change) {
            return Ok(Outcome::Proposed { id: same.change_id, reason: same.reason });
        }
        let request =
            ProposeChangeRequest { change, reason: self.reason.to_owned(), ..Default::default() };
        let response = self.client.propose_change(request).await?;
        Ok(Outcome::Proposed { id: response.change_id, reason: self.reason.to_owned() })
    }
}

/// Marks the steps that failed only because a purpose that they refer to awaits approval.
fn mark_waiting(results: &mut [(Step, Outcome)]) {
    let proposed = results.iter().filter(|(step, outcome)| {
        matches!(outcome, Outcome::Proposed { .. }) && !matches!(step.action, Action::Configure(_))
    });
    let mut delayed: Vec<String> = proposed.map(|(step, _)| step.name.clone()).collect();
    while let Some(name) = delayed.pop() {
        for (step, outcome) in &mut *results {
            if matches!(outcome, Outcome::Failed(why) if UNMET_DEPENDENCY.contains(&why.reason()))
                && step.action.refers_to(&name)
            {
                *outcome = Outcome::Waiting;
                delayed.push(step.name.clone());
            }
        }
    }
}
