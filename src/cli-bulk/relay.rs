//! Arguments and output of `refrain relay`.

use std::{net::SocketAddr, path::PathBuf};

use axum::{Router, http::StatusCode, routing::get};
use clap::Args;
use refrain_cli_client::{
    CallerArgs, CommandFuture, CommandResult, Session, group_digits, print_stderr, serve_metrics,
    shutdown_signal,
};
use refrain_domain::IdentifierType;
use refrain_relay::{
    Condition, IdentifierExtractor, Relay, RelayOptions, Route, Selector, parse_condition,
    parse_person, parse_selector,
};
use serde_json::json;

const SELECTOR_HELP: &str = "Selectors for --person, --order-by and --pass-through:
  json:customer.email   a field of a JSON body; in an array, that field of each item
  header:X-Email        a header
  ce:subject            a CloudEvent attribute (binary or structured mode);
                        ce:data.email is a field of its data
  key                   the Kafka key, the RabbitMQ routing key, or the last token of the NATS
                        subject
  key:id                a field of a JSON key, as written by Kafka Connect; key:$ selects a key
                        that is a JSON string or number

Example:
  refrain relay --broker nats://127.0.0.1 --from clicks --to allowed --aside aside \\
    --purpose analytics --person email=json:email";

/// Filter a message topic, forwarding only allowed messages
///
/// A message is forwarded only if the purpose is allowed for every person identified in the
/// message. Other messages are sent to a dead-letter topic or dropped.
#[derive(Debug, Args)]
#[command(after_help = SELECTOR_HELP)]
pub struct RelayArgs {
    #[command(flatten)]
    route: RouteArgs,

    /// Purpose that the forwarded messages are used for
    #[arg(long)]
    purpose: String,

    /// Region whose default decision applies, given as a code such as EU, DE or US-CA
    ///
    /// Without this flag, each person's recorded region is used. If a person has no recorded
    /// region, the purpose's strictest default across all regions applies.
    #[arg(long, default_value = "")]
    region: String,

    #[command(flatten)]
    people: PeopleArgs,

    #[command(flatten)]
    caller: CallerArgs,

    /// Evaluate checks locally with an in-process gate (an in-memory replica); forwarded messages
    /// then carry a decision ID but no signed stamp
    #[arg(long)]
    gate: bool,

    /// Add no signed stamp to forwarded messages, which makes them smaller and the relay faster
    #[arg(long)]
    no_stamp: bool,

    /// Serve /metrics and the health endpoints /livez, /readyz and /healthz on this address
    #[arg(long, value_name = "IP:PORT")]
    metrics_listen: Option<SocketAddr>,
}

#[derive(Debug, Args)]
#[allow(clippy::doc_markdown, reason = "these doc comments are the --help text")]
struct RouteArgs {
    /// Broker URL: `nats://HOST:PORT`, `amqp://USER:PASSWORD@HOST:PORT` or
    /// `kafka://HOST:PORT,HOST:PORT`
    #[arg(long, env = "REFRAIN_BROKER", hide_env_values = true, value_name = "URL")]
    broker: String,

    /// Broker client configuration: a NATS credentials file or a librdkafka properties file
    #[arg(long, value_name = "FILE")]
    broker_config: Option<PathBuf>,

    /// Subject, queue or topic to consume from
    #[arg(long, value_name = "TOPIC")]
    from: String,

    /// Destination for allowed messages
    #[arg(long, value_name = "TOPIC")]
    to: String,

    /// Dead-letter destination for denied, unreadable and undeliverable messages
    #[arg(long, value_name = "TOPIC", required_unless_present = "drop")]
    aside: Option<String>,

    /// Discard denied and unreadable messages, keeping only a count
    ///
    /// A message is unreadable if the --person selector finds no identifier in it, so an incorrect
    /// selector can cause every message to be discarded. To guard against this, also set a
    /// dead-letter destination with --aside. Unreadable messages are then sent there, and only
    /// denied messages are discarded.
    #[arg(long)]
    drop: bool,

    /// Consumer name under which the broker tracks this relay's position [default: derived from
    /// --from and --to]
    #[arg(long)]
    name: Option<String>,
}

#[derive(Debug, Args)]
struct PeopleArgs {
    /// Type and location of an identifier in each message, such as email=json:customer.email
    ///
    /// If a message identifies several people, it is forwarded only if the check returns ALLOW for
    /// every person.
    #[arg(long, required = true, value_parser = parse_person, value_name = "TYPE=SELECTOR")]
    person: Vec<(IdentifierType, Selector)>,

    /// Location of an ordering key in each message; messages with the same ordering key are
    /// forwarded in their original order
    ///
    /// Messages with the same identifier or Kafka key are always kept in order.
    #[arg(long, value_parser = parse_selector, value_name = "SELECTOR")]
    order_by: Option<Selector>,

    /// Forward messages that match this condition without a check or a stamp, such as deletes with
    /// json:op=d
    ///
    /// A matching message is forwarded even if the person has opted out. Repeat the flag to match
    /// any of several conditions.
    #[arg(long, value_parser = parse_condition, value_name = "SELECTOR=VALUE")]
    pass_through: Vec<Condition>,
}

impl RelayArgs {
    pub fn run(self, session: &Session) -> CommandFuture<'_> {
        Box::pin(self.execute(session))
    }

    async fn execute(self, session: &Session) -> CommandResult {
        let options = RelayOptions {
            route: Route {
                broker: self.route.broker,
                broker_config: self.route.broker_config,
                from: self.route.from,
                to: self.route.to,
                dead_letter: self.route.aside,
                drop: self.route.drop,
                name: self.route.name,
            },
            extractor: IdentifierExtractor {
                selectors: self.people.person,
                order_by: self.people.order_by,
                pass_through: self.people.pass_through,
            },
            purpose: self.purpose,
            region: self.region,
            service: self.caller.service.clone(),
            schema_version: self.caller.schema_version,
            gate: self.gate,
            stamp: !self.no_stamp,
        };
        let relay = Relay::new(options, print_stderr).await?;
        let client = session.flags.long_lived_builder()?.service(&self.caller.service).build()?;
        let is_healthy = relay.health();
        let health = get(move || async move {
            if is_healthy() {
                (StatusCode::OK, "ok")
            } else {
                (StatusCode::SERVICE_UNAVAILABLE, "not ok")
            }
        });
        let routes = Router::new()
            .route("/livez", get("ok"))
            .route("/readyz", health.clone())
            .route("/healthz", health);
        let _serving =
            serve_metrics(self.metrics_listen, &session.output, routes, relay.metrics()).await?;
        let totals = relay.run(client, shutdown_signal).await?;
        let mut text = format!(
            "{} forwarded, {} denied, {} unreadable",
            group_digits(totals.passed),
            group_digits(totals.denied),
            group_digits(totals.unreadable)
        );
        for (count, name) in
            [(totals.undeliverable, "undeliverable"), (totals.pass_through, "passed through")]
        {
            if count > 0 {
                text = format!("{text}, {} {name}", group_digits(count));
            }
        }
        let json = json!({
            "passed": totals.passed,
            "denied": totals.denied,
            "unreadable": totals.unreadable,
            "undeliverable": totals.undeliverable,
            "pass_through": totals.pass_through
        });
        session.output.show(text, json)
    }
}
