//! The Postfix policy delegation service.

mod protocol;
mod rules;

use std::{
    cell::{OnceCell, RefCell},
    collections::BTreeSet,
    convert::Infallible,
};

use anyhow::{Context as _, Result, anyhow};
use futures::{StreamExt as _, stream};
use refrain_client::{
    Cause, Client,
    gate::{Gate, GateOptions},
    identifier,
};
use refrain_proto::v1::{CheckRequest, Reason};
use tokio::{
    io::{AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    time::{Instant, sleep, timeout},
};

use self::protocol::Request;
pub use self::rules::PostfixConfig;
use crate::{limits, status::Status};

/// Continues with Postfix's other restrictions. `OK` would skip them.
const PASS: &str = "DUNNO";
const OPTED_OUT: &str = "REJECT 5.7.1 The recipient has opted out of this kind of mail";
const NO_CONSENT: &str = "REJECT 5.7.1 The recipient has not consented to this kind of mail";
const INVALID: &str = "REJECT 5.1.3 The recipient's opt-outs cannot be checked: invalid address";
const NO_DECISION: &str = "DEFER_IF_PERMIT 4.7.1 The recipient's opt-outs cannot be checked now";
const WRONG_STAGE: &str =
    "DEFER_IF_PERMIT 4.3.5 The opt-out check belongs in smtpd_recipient_restrictions";

pub struct PolicyService<'a> {
    config: &'a PostfixConfig,
    client: &'a Client,
    status: &'a Status,
    gate: OnceCell<Gate>,
    /// The purposes that a rule calls essential although the cluster does not.
    not_essential: RefCell<BTreeSet<&'a str>>,
}

impl<'a> PolicyService<'a> {
    pub fn new(config: &'a PostfixConfig, client: &'a Client, status: &'a Status) -> Self {
        Self {
            config,
            client,
            status,
            gate: OnceCell::new(),
            not_essential: RefCell::default(),
        }
    }

    pub async fn run(&self) -> Result<()> {
        let address = self.config.listen;
        let listener = TcpListener::bind(address).await;
        let listener = listener.with_context(|| format!("cannot listen on {address}"))?;
        // Requests wait in the listen backlog until the essential rules have been verified, or
        // until that has failed once.
        self.probe().await;
        (self.status).log(&format!("listening on {}", listener.local_addr()?));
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
            let response = format!("action={}\n\n", self.decide(&request).await);
            timeout(
                limits::POLICY_IO_TIMEOUT,
                socket.write_all(response.as_bytes()),
            )
            .await??;
        }
        Ok(())
    }

    async fn decide(&self, request: &Request) -> &'static str {
        if !request.is_about_recipient {
            return WRONG_STAGE;
        }
        let (purpose, is_essential) = self.config.purpose_of(request);
        if is_essential && !self.not_essential.borrow().contains(purpose) {
            return PASS;
        }
        let Some(recipient) = &request.recipient else {
            return INVALID;
        };
        let check = CheckRequest {
            identifiers: vec![identifier::email(recipient)],
            ..self.request(purpose)
        };
        let result = match self.gate.get() {
            Some(gate) => gate.ask(check).await,
            None => self.client.check(check).await,
        };
        match result.map_err(|denied| denied.cause) {
            Ok(_) => PASS,
            Err(Cause::Decided(denial)) if denial.reason() == Reason::OptedOut => OPTED_OUT,
            Err(Cause::Decided(_)) => NO_CONSENT,
            Err(Cause::Unanswered(error)) if error.reason() == "IDENTIFIER_INVALID" => INVALID,
            Err(Cause::Unanswered(error)) => {
                self.status.fail(&error.into());
                NO_DECISION
            }
        }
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
            sleep(limits::REPORT_INTERVAL).await;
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
            let result = self.client.check(check).await;
            let reason = match result.map_err(|denied| denied.cause) {
                Ok(allowed) => allowed.answer().reason(),
                Err(Cause::Decided(denial)) => denial.reason(),
                Err(Cause::Unanswered(error)) if error.is_temporary() => return Err(error.into()),
                Err(Cause::Unanswered(error)) => {
                    let is_unknown = error.reason() == "PURPOSE_UNKNOWN";
                    problem.get_or_insert(error.into());
                    // Any other error says nothing about the purpose.
                    if !is_unknown {
                        continue;
                    }
                    Reason::Unspecified
                }
            };
            if reason == Reason::Essential {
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
