//! The relay, with an in-memory broker that delivers one message.

use std::{cell::RefCell, future::pending, rc::Rc, sync::mpsc};

use anyhow::Result;
use refrain_relay::{
    BacklogProbe, Broker, ClientErrors, IdentifierExtractor, Message, Outgoing, Relay,
    RelayOptions, Route, parse_person,
};
use test_support::{TEST_TIMEOUT, gated::Gated};
use tokio_util::sync::CancellationToken;

use super::{Case, Observed, PURPOSE, paths};

struct Body(String);

impl Message for Body {
    fn body(&self) -> &[u8] {
        self.0.as_bytes()
    }

    fn key(&self) -> &[u8] {
        b""
    }

    fn headers(&self, _: impl FnMut(&str, Option<&str>)) {}
}

#[derive(Default)]
struct Queue {
    waiting: Option<Body>,
    destination: Option<String>,
    is_acknowledged: bool,
    stop: CancellationToken,
}

struct InMemory(Rc<RefCell<Queue>>);

impl Broker for InMemory {
    type Settings = Rc<RefCell<Queue>>;
    type Message = Body;

    async fn settings(_: &Route) -> Result<Self::Settings> {
        Ok(Rc::default())
    }

    async fn open(_: &Route, queue: &Self::Settings, _: &ClientErrors) -> Result<Self> {
        Ok(Self(Rc::clone(queue)))
    }

    fn backlog_probe(&self) -> BacklogProbe {
        Box::new(|| Box::pin(pending()))
    }

    async fn next(&mut self) -> Result<Body> {
        let waiting = self.0.borrow_mut().waiting.take();
        match waiting {
            Some(message) => Ok(message),
            None => pending().await,
        }
    }

    async fn send(&mut self, messages: Vec<Outgoing<'_, Body>>) -> Result<Vec<Result<()>>> {
        let mut queue = self.0.borrow_mut();
        queue.destination = messages.first().map(|message| message.topic.to_owned());
        queue.stop.cancel();
        Ok(messages.iter().map(|_| Ok(())).collect())
    }

    fn is_open(&self) -> bool {
        true
    }

    async fn acknowledge(&mut self, messages: &[Body]) -> Result<()> {
        self.0.borrow_mut().is_acknowledged |= !messages.is_empty();
        Ok(())
    }

    async fn close(self) -> Result<()> {
        Ok(())
    }
}

/// Relays one message. `ERROR` means that the relay has stalled and left it in the queue.
pub async fn run(gated: &Gated, case: &Case, gate: bool) -> Observed {
    let fields = case.join(",", |kind, value| format!("\"{kind}\":\"{value}\""));
    let selector = |(kind, _): &(&str, &str)| parse_person(&format!("{kind}=json:{kind}")).unwrap();
    let options = RelayOptions {
        route: Route {
            broker: String::new(),
            broker_config: None,
            from: "clicks".to_owned(),
            to: "allowed".to_owned(),
            dead_letter: Some("unreadable".to_owned()),
            drop: true,
            name: None,
        },
        extractor: IdentifierExtractor {
            selectors: case.person.iter().map(selector).collect(),
            order_by: None,
            pass_through: Vec::new(),
        },
        purpose: PURPOSE.to_owned(),
        region: String::new(),
        service: "relay".to_owned(),
        schema_version: 0,
        gate,
        stamp: true,
    };
    let stop = CancellationToken::new();
    let queue = Rc::new(RefCell::new(Queue {
        waiting: Some(Body(format!("{{{fields}}}"))),
        stop: stop.clone(),
        ..Queue::default()
    }));
    let ((sender, log), stopped) = (mpsc::channel(), stop.clone().cancelled_owned());
    let relay = Relay::with_broker::<InMemory>(options, Rc::clone(&queue), move |line| {
        sender.send(format!("{line}\n")).unwrap();
        if line.contains("no decision") {
            stop.cancel();
        }
    });
    let (client, warnings) = paths::client(gated, case.name);
    let run = Box::pin(relay.unwrap().run(client, || Ok(stopped)));
    tokio::time::timeout(TEST_TIMEOUT, run).await.unwrap().unwrap();
    let queue = queue.borrow();
    let result = match (queue.destination.as_deref(), queue.is_acknowledged) {
        (Some("allowed"), _) => "ALLOW",
        (Some(_), _) => "UNREADABLE",
        (None, true) => "DENY",
        (None, false) => return ("ERROR", log.try_iter().collect()),
    };
    (result, warnings.try_iter().collect())
}
