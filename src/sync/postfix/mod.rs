//! The Postfix policy delegation service.

mod protocol;
mod rules;

use std::{
    cell::{OnceCell, RefCell},
    collections::BTreeSet,
    convert::Infallible,
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow};
use futures::{StreamExt as _, stream};
use refrain_client::{
    Cause, Client, Denied, Error,
    gate::{Gate, GateOptions},
    identifier,
};
use refrain_proto::v1::{CheckRequest, Reason};
use tokio::{
    io::{AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    sync::watch,
    time::{Instant, sleep, timeout},
};

pub use self::rules::PostfixConfig;
use self::{protocol::Request, rules::Candidate};
use crate::{
    limits,
    reason::{self, is_opt_out},
    status::Status,
};

/// Continues with Postfix's other restrictions. `OK` would skip them.
const PASS: &str = "DUNNO";
const OPTED_OUT: &str = "REJECT 5.7.1 The recipient has opted out of this kind of mail";
const BOUNCED: &str = "REJECT 5.1.1 Earlier mail to the recipient has bounced";
const NO_CONSENT: &str = "REJECT 5.7.1 The recipient has not consented to this kind of mail";
const INVALID: &str = "REJECT 5.1.3 The recipient's opt-outs cannot be checked: invalid address";
const NO_DECISION: &str = "DEFER_IF_PERMIT 4.7.1 The recipient's opt-outs cannot be checked now";
const WRONG_STAGE: &str =
    "DEFER_IF_PERMIT 4.3.5 The opt-out check belongs in smtpd_recipient_restrictions";

/// Delay between probes while the cluster is unavailable.
const OUTAGE_PROBE_INTERVAL: Duration = Duration::from_millis(250);
/// The gRPC status code of a rate limit.
const RESOURCE_EXHAUSTED: i32 = 8;

/// Returns whether the cluster is unavailable, as opposed to rejecting one request.
fn is_outage(error: &Error) -> bool {
    error.is_temporary() && i32::from(error.code()) != RESOURCE_EXHAUSTED
}

pub struct PolicyService<'a> {
    config: &'a PostfixConfig,
    client: &'a Client,
    status: &'a Status,
    gate: OnceCell<Gate>,
    /// The purposes that a rule calls essential although the cluster does not.
    not_essential: RefCell<BTreeSet<&'a str>>,
    /// Whether the cluster is unavailable. Only a probe clears it.
    outage: watch::Sender<bool>,
}

impl<'a> PolicyService<'a> {
    pub fn new(config: &'a PostfixConfig, client: &'a Client, status: &'a Status) -> Self {
        Self {
            config,
            client,
            status,
            gate: OnceCell::new(),
            not_essential: RefCell::default(),
            outage: watch::Sender::new(false),
        }
    }

    pub async fn run(&self) -> Result<()> {
        let address = self.config.listen;
        let listener = TcpListener::bind(address).await;
        let listener = listener.with_context(|| format!("cannot listen on {address}"))?;
        // Requests wait in the listen backlog until the essential rules have been verified, or
        // until that has failed once.
        self.probe().await;
        self.status.set_listening();
        self.status.log(&format!("listening on {}", listener.local_addr()?));
        let accepted = stream::repeat(()).then(async |()| listener.accept().await);
        // At the limit, further connections wait in the listen backlog.
        let serve = accepted.for_each_concurrent(self.config.max_connections, async |accepted| {
            let result = match accepted {
                Ok((socket, _)) => self.serve(socket).await,
                Err(error) => {
                    sleep(limits::RETRY_DELAY).await;
                    Err(error.into())
                }
            };
            if let Err(error) = result {
                self.status.fail(&error.context("policy connection"));
            }
        });
        tokio::select! {
            () = serve => Ok(()),
            never = self.keep_probing() => match never {},
        }
    }

    /// Releases the gate's lease, so that writes do not wait for it to expire.
    pub async fn close(&self) {
        if let Some(gate) = self.gate.get() {
            gate.close().await;
        }
    }

    async fn serve(&self, socket: TcpStream) -> Result<()> {
        socket.set_nodelay(true)?;
        let mut socket = BufReader::new(socket);
        while let Some(request) = Request::read(&mut socket, self.config.idle_timeout).await? {
            let action = self.decide(&request).await;
            self.count(action);
            let response = format!("action={action}\n\n");
            timeout(limits::POLICY_IO_TIMEOUT, socket.write_all(response.as_bytes())).await??;
        }
        Ok(())
    }

    /// Counts an action that is not based on a decision.
    fn count(&self, action: &str) {
        let (reason, message) = match action {
            INVALID => {
                ("invalid_address", "recipients were rejected because the address is invalid")
            }
            NO_DECISION => {
                ("no_decision", "recipients were deferred because there was no decision")
            }
            WRONG_STAGE => {
                ("wrong_stage", "requests were deferred because they came at the wrong SMTP stage")
            }
            _ => return,
        };
        self.status.skip(reason, 1, message);
    }

    /// Passes the mail if any of its possible purposes is allowed.
    async fn decide(&self, request: &Request) -> &'static str {
        if !request.is_about_recipient {
            return WRONG_STAGE;
        }
        let is_exempt = |candidate: &Candidate<'_>| {
            candidate.is_essential && !self.not_essential.borrow().contains(candidate.purpose)
        };
        let mut candidates = self.config.candidates(request);
        // Essential mail must not wait for the check of another purpose.
        candidates.sort_by_key(|candidate| (!is_exempt(candidate), candidate.is_guess));
        let mut action = PASS;
        for candidate in &candidates {
            let result = if is_exempt(candidate) {
                PASS
            } else {
                self.check(request, candidate.purpose).await
            };
            if result == PASS {
                if candidate.is_guess {
                    let message = "reinjected recipients passed because a rule has no `sender`";
                    self.status.skip("rule_without_sender", 1, message);
                }
                return PASS;
            }
            if action != NO_DECISION {
                action = result;
            }
        }
        action
    }

    async fn check(&self, request: &Request, purpose: &str) -> &'static str {
        let Some(recipient) = &request.recipient else {
            return INVALID;
        };
        let check = CheckRequest {
            identifiers: vec![identifier::email(recipient)],
            ..self.request(purpose)
        };
        let ask = async {
            let level = self.client.require_level_19(&self.config.namespace).await;
            level.map_err(|error| Denied { cause: Cause::Unanswered(error) })?;
            match self.gate.get() {
                Some(gate) => gate.ask(check).await,
                None => self.client.check(check).await,
            }
        };
        // A waiting check occupies an `smtpd` process that essential mail may need. A gate's local
        // decision is ready at the first poll, so it is used even during an outage.
        let result = tokio::select! {
            biased;
            result = ask => result,
            () = self.until_outage() => return NO_DECISION,
        };
        // The probes are exempt from the declared types, so they must not clear this error.
        match result.as_ref().err().and_then(Denied::error) {
            Some(error) if error.reason() == "IDENTIFIER_TYPE_UNDECLARED" => {
                self.status.set("recipient", Err(error.clone().into()));
                return NO_DECISION;
            }
            Some(_) => {}
            None => self.status.set("recipient", Ok(())),
        }
        match result.map_err(|denied| denied.cause) {
            Ok(allowed) => {
                let message = "recipients passed with a warning about the identifier; see the log";
                let count = allowed.answer().warnings.len().min(1);
                self.status.skip("identifier_warning", count, message);
                PASS
            }
            Err(Cause::Decided(denial)) if is_opt_out(denial.reason()) => OPTED_OUT,
            Err(Cause::Decided(denial)) if denial.reason() == Reason::Bounced => BOUNCED,
            Err(Cause::Decided(_)) => NO_CONSENT,
            Err(Cause::Unanswered(error)) if error.reason() == "IDENTIFIER_INVALID" => INVALID,
            Err(Cause::Unanswered(error)) => {
                if is_outage(&error) {
                    self.outage.send_replace(true);
                }
                self.status.fail(&error.into());
                NO_DECISION
            }
        }
    }

    async fn until_outage(&self) {
        let mut outage = self.outage.subscribe();
        // This cannot fail, because `self` owns the sender.
        let _ = outage.wait_for(|is_down| *is_down).await;
    }

    fn request(&self, purpose: &str) -> CheckRequest {
        CheckRequest {
            namespace: self.config.namespace.clone(),
            purpose: purpose.to_owned(),
            region: self.config.region.clone(),
            ..CheckRequest::default()
        }
    }

    async fn keep_probing(&self) -> Infallible {
        loop {
            if timeout(limits::REPORT_INTERVAL, self.until_outage()).await.is_ok() {
                sleep(OUTAGE_PROBE_INTERVAL).await;
            }
            self.probe().await;
        }
    }

    async fn probe(&self) {
        match self.verify().await {
            Ok(()) => self.status.recover(),
            Err(error) => self.status.fail(&error),
        }
    }

    /// Verifies each configured purpose with a check for a placeholder, and opens the gate.
    async fn verify(&self) -> Result<()> {
        let (started_at, mut problem) = (Instant::now(), None);
        for (purpose, is_essential) in self.config.purposes() {
            let check = CheckRequest {
                identifiers: vec![identifier::sha256("account", [0; 32])],
                ..self.request(purpose)
            };
            let result = self.client.check(check).await.map_err(|denied| denied.cause);
            let is_down = matches!(&result, Err(Cause::Unanswered(error)) if is_outage(error));
            self.outage.send_replace(is_down);
            let reason = match result {
                Ok(allowed) => allowed.answer().reason(),
                Err(Cause::Decided(denial)) => denial.reason(),
                Err(Cause::Unanswered(error)) if error.is_temporary() => return Err(error.into()),
                Err(Cause::Unanswered(error)) => {
                    let is_unknown = error.reason() == "PURPOSE_UNKNOWN";
                    problem.get_or_insert(error.into());
                    // Other errors do not show whether the purpose is essential.
                    if !is_unknown {
                        continue;
                    }
                    Reason::Unspecified
                }
            };
            if reason::is_essential(reason) {
                self.not_essential.borrow_mut().remove(purpose);
            } else if is_essential {
                self.not_essential.borrow_mut().insert(purpose);
                problem.get_or_insert_with(|| {
                    anyhow!("`{purpose}` is not an essential purpose, so its mail is checked")
                });
            }
        }
        if let Some(problem) = problem {
            return Err(problem);
        }
        self.client.require_level_19(&self.config.namespace).await?;
        self.status.verified(started_at);
        if self.config.gate && self.gate.get().is_none() {
            let options = GateOptions {
                namespaces: vec![self.config.namespace.clone()],
                ..GateOptions::default()
            };
            let gate = self.client.gate_with(options).await;
            let gate = gate.context("cannot open a gate; asking the cluster instead")?;
            self.gate.get_or_init(|| gate);
        }
        Ok(())
    }
}
