//! `refrain relay`: passes the messages of a topic on if their people may be processed, and puts the others aside.
//!
//! `flow` takes a batch from a `broker`, has `people` find who is in each message and `asking` decide, sends, and acknowledges.

mod asking;
mod broker;
mod flow;
#[cfg(feature = "kafka")]
mod kafka;
#[cfg(feature = "nats")]
mod nats;
mod people;
#[cfg(feature = "rabbitmq")]
mod rabbitmq;
mod tally;
mod within;

use std::{net::SocketAddr, sync::Arc};

use clap::Args;
use refrain::proto::v1::CheckRequest;
use tokio_util::sync::CancellationToken;

use self::{
    asking::Asker,
    broker::{Broker, Route},
    flow::Flow,
    people::People,
    tally::Tally,
};
use super::program::{CallerArgs, Ended, Failure, Session, serve_metrics, stopped};

const PLACES: &str = "\
Places in a message:
  json:customer.email   a field of a JSON body; in a list, that of each item
  header:X-Email        a header
  ce:subject            an attribute of a CloudEvent, binary or structured; ce:data.email is a field of its data
  key                   Kafka's key, RabbitMQ's routing key, or the last part of a subject of NATS

Example:
  refrain relay --broker nats://127.0.0.1 --from clicks --to allowed --aside aside --purpose analytics --person email=json:email";

/// Passes the messages of a topic on if their people may be processed, and puts the others aside
#[derive(Debug, Args)]
#[command(after_help = PLACES)]
pub struct RelayArgs {
    #[command(flatten)]
    route: Route,

    /// What the messages that are passed on are used for
    #[arg(long)]
    purpose: String,

    /// Where the people are, if the default of the purpose depends on it: EU, DE or US-CA [default: as recorded, else the strictest]
    #[arg(long, default_value = "")]
    region: String,

    #[command(flatten)]
    people: People,

    #[command(flatten)]
    caller: CallerArgs,

    /// Decide in this process, by a gate: messages then get the id of their decision, and no signed stamp
    #[arg(long)]
    gate: bool,

    /// Serve metrics at this address, under /metrics
    #[arg(long, value_name = "IP:PORT")]
    metrics_listen: Option<SocketAddr>,
}

impl RelayArgs {
    pub async fn run(self, session: &Session) -> Ended {
        self.route.check()?;
        let feature = match self.route.broker.split_once("://") {
            Some(("nats" | "tls", _)) => "nats",
            Some(("amqp" | "amqps", _)) => "rabbitmq",
            Some(("kafka", _)) => "kafka",
            _ => {
                return Err(Failure::usage(
                    "--broker begins with nats://, tls:// (NATS), amqp://, amqps:// or kafka://",
                ));
            }
        };
        match feature {
            #[cfg(feature = "nats")]
            "nats" => Box::pin(self.through::<nats::Nats>(session)).await,
            #[cfg(feature = "rabbitmq")]
            "rabbitmq" => Box::pin(self.through::<rabbitmq::Rabbit>(session)).await,
            #[cfg(feature = "kafka")]
            "kafka" => Box::pin(self.through::<kafka::Kafka>(session)).await,
            _ => Err(built_without(feature)),
        }
    }

    async fn through<B: Broker>(self, session: &Session) -> Ended {
        let settings = B::settings(&self.route)
            .await
            .map_err(|why| Failure::usage(format!("{why:#}")))?;
        let question = CheckRequest {
            purpose: self.purpose,
            region: self.region,
            service: self.caller.service,
            schema_version: self.caller.schema_version,
            want_stamp: !self.gate,
            ..Default::default()
        };
        let client = session
            .flags
            .lasting()?
            .service(&question.service)
            .build()?;
        let tally = Arc::<Tally>::default();
        let shown = Arc::clone(&tally);
        let _serving =
            serve_metrics(self.metrics_listen, &session.output, move || shown.page()).await?;
        let asker = Asker::new(client, question, self.gate).await?;
        let (stop, stopped) = (CancellationToken::new(), stopped()?);
        let stops = stop.clone().drop_guard();
        tokio::spawn(async move {
            stopped.await;
            drop(stops);
        });
        let flow = Flow {
            route: &self.route,
            people: &self.people,
            asker,
            tally: &tally,
            stop,
        };
        flow.run::<B>(&settings).await;
        flow.asker.close().await;
        session.output.show(tally.text(), tally.json())
    }
}

pub fn built_without(feature: &str) -> Failure {
    Failure::usage(format!(
        "this program was built without the feature `{feature}`"
    ))
    .advise(format!(
        "in the repository: cargo install --locked --path . --features {feature}"
    ))
}
