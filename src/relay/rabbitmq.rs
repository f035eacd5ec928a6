//! `RabbitMQ` backend. The relay is the source queue's only consumer, and publishes with publisher
//! confirms.

use std::{
    cell::Cell,
    collections::{BTreeMap, HashSet},
    rc::Rc,
};

use anyhow::{Context as _, Result, anyhow, ensure};
use lapin::{
    BasicProperties, Channel, Confirmation, Connection, ConnectionProperties,
    message::Delivery,
    options::{BasicPublishOptions, ConfirmSelectOptions},
    types::AMQPValue,
    uri::AMQPUri,
};

use super::{
    broker::{
        BacklogProbe, Broker, BrokerRejection, ClientErrors, Message, Outgoing, Route,
        is_reserved_header,
    },
    rabbitmq_source::{QueueConsumer, describe, other_consumer},
};

pub struct RabbitMq {
    uri: AMQPUri,
    consumer_connection: Rc<Connection>,
    source: QueueConsumer,
    /// A separate connection for publishing.
    ///
    /// When a broker is low on disk space or memory, it stops reading from connections that
    /// publish. On a shared connection, this would also block acknowledgments. A separate
    /// connection can also be reopened without restarting the consumer. That matters because a
    /// consumer restart counts against a quorum queue's delivery limit.
    publisher: Option<(Connection, Channel)>,
    /// Whether confirms of an earlier batch are outstanding. They could take the returned messages
    /// of the next batch, so the publisher must be replaced.
    unconfirmed: bool,
}

async fn connect(uri: &AMQPUri) -> Result<Connection> {
    Connection::connect_uri(uri.clone(), ConnectionProperties::default())
        .await
        .context("cannot connect to RabbitMQ")
}

impl Broker for RabbitMq {
    type Settings = AMQPUri;
    type Message = Delivery;

    async fn settings(route: &Route) -> Result<AMQPUri> {
        ensure!(
            route.broker_config.is_none(),
            "--broker-config is not supported for RabbitMQ; put the settings in the --broker URL"
        );
        ensure!(
            route
                .dead_letter
                .iter()
                .chain([&route.from, &route.to, &route.name()])
                .all(|name| name.len() < 256),
            "--from, --to, --aside and the consumer name are limited to 255 bytes each; if the \
             default consumer name is too long, set --name"
        );
        // `QUEUE` and `/QUEUE` are the same destination.
        let source = ("", route.from.as_str());
        let to = destination(&route.to, source.1);
        let aside = route.dead_letter.as_ref().map(|topic| destination(topic, source.1));
        ensure!(
            to != source && aside.is_none_or(|aside| aside != source && aside != to),
            "--from, --to and --aside must be three different queues or destinations"
        );
        // Two rustls crypto providers are compiled in, so select one explicitly. The call fails
        // only if a provider is already installed, which is harmless.
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        // Discard the parse error, because it may contain the password.
        let mut uri: AMQPUri = route
            .broker
            .parse()
            .ok()
            .context("--broker must have the form amqp://USER:PASSWORD@HOST:PORT/VHOST")?;
        uri.query.heartbeat.get_or_insert(10);
        if uri.vhost.is_empty() {
            uri.vhost.push('/');
        }
        Ok(uri)
    }

    async fn open(route: &Route, uri: &AMQPUri, _: &ClientErrors) -> Result<Self> {
        // Connect the publisher before the consumer. If this step failed after the consumer had
        // prefetched messages, each of those messages would use up a delivery attempt.
        let publisher = open_publisher(uri).await?;
        let consumer_connection = Rc::new(connect(uri).await?);
        Ok(Self {
            uri: uri.clone(),
            unconfirmed: false,

            source: QueueConsumer::open(&consumer_connection, route).await?,
            consumer_connection,
            publisher: Some(publisher),
        })
    }

    fn backlog_probe(&self) -> BacklogProbe {
        let shared = Rc::new((
            Rc::clone(&self.consumer_connection),
            self.source.queue.clone(),
            Cell::new(None),
        ));
        Box::new(move || {
            let shared = Rc::clone(&shared);
            Box::pin(async move {
                let (connection, queue, reusable) = &*shared;
                let channel = match reusable.take() {
                    Some(channel) => channel,
                    None => connection.create_channel().await?,
                };
                // An error closes the channel.
                let mut state = describe(&channel, queue).await?;
                if state.consumer_count() > 1 {
                    // The relay briefly has two consumers when it raises the prefetch count.
                    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
                    state = describe(&channel, queue).await?;
                }
                reusable.set(Some(channel));
                ensure!(state.consumer_count() <= 1, other_consumer(queue));
                Ok(Some(state.message_count().into()))
            })
        })
    }

    fn warning(&self) -> Option<&str> {
        self.source.warning.as_deref()
    }

    async fn next(&mut self) -> Result<Delivery> {
        self.source.next().await
    }

    async fn prepare(&mut self) -> Result<()> {
        if let Some((connection, channel)) = &self.publisher
            && channel.status().connected()
        {
            ensure!(
                !connection.status().blocked(),
                "RabbitMQ is blocking publishers because it is low on disk space or memory"
            );
            if !self.unconfirmed {
                return Ok(());
            }
        }
        self.publisher = None;
        self.publisher = Some(open_publisher(&self.uri).await?);
        self.unconfirmed = false;
        Ok(())
    }

    async fn send(&mut self, messages: Vec<Outgoing<'_, Delivery>>) -> Result<Vec<Result<()>>> {
        let (_, channel) = self.publisher.as_ref().context("the publisher is closed")?;
        let mut copies = Vec::new();
        for Outgoing { message, topic, .. } in &messages {
            let (origin, body) = identity(message);
            let target = destination(topic, origin.1);
            ensure!(
                target != origin,
                "refusing to publish to `{topic}`, which routes messages back to the source queue \
                 in a loop; use a separate exchange for --to and --aside. Removing the binding is \
                 not enough while the queue holds messages that came through it"
            );
            copies.push((target, body));
        }
        let options = BasicPublishOptions { mandatory: true, immediate: false };
        let sent =
            messages.iter().zip(&copies).map(async |(outgoing, &((exchange, key), body))| {
                channel
                    .basic_publish(exchange.into(), key.into(), options, body, properties(outgoing))
                    .await?
                    .await
            });
        self.unconfirmed = true;
        let confirms = futures::future::join_all(sent)
            .await
            .into_iter()
            .collect::<Result<Vec<_>, _>>()
            .context("cannot publish to RabbitMQ")?;
        self.unconfirmed = false;

        // `lapin` may attach a returned message to the confirm of a different message.
        let returned = confirms.iter().filter_map(|confirm| match confirm {
            Confirmation::Ack(Some(returned)) | Confirmation::Nack(Some(returned)) => {
                Some(identity(returned))
            }
            _ => None,
        });
        let returned: HashSet<_> = returned.collect();
        ensure!(
            returned.iter().all(|copy| copies.contains(copy)),
            "RabbitMQ returned an unknown message"
        );
        let result = |index: usize| {
            if returned.contains(&copies[index]) {
                // With a fixed routing key, every other message would be returned too.
                ensure!(
                    messages[index].topic.ends_with('/'),
                    "no queue is declared or bound for this destination"
                );
                let error =
                    anyhow!("no queue is bound to the key, and there is no alternate exchange");
                return Err(error.context(BrokerRejection::Unroutable));
            }
            ensure!(
                confirms[index].is_ack(),
                "RabbitMQ rejected the message; the destination queue may be full"
            );
            Ok(())
        };
        Ok((0..messages.len()).map(result).collect())
    }

    fn is_open(&self) -> bool {
        self.consumer_connection.status().connected()
    }

    async fn acknowledge(&mut self, messages: &[Delivery]) -> Result<()> {
        match messages.last() {
            Some(last) => self.source.acknowledge(last).await,
            None => Ok(()),
        }
    }

    async fn close(self) -> Result<()> {
        Ok(self.consumer_connection.close(200, "done".into()).await?)
    }
}

/// Returns the exchange and routing key for publishing a message with `key` to `topic`.
fn destination<'a>(topic: &'a str, key: &'a str) -> (&'a str, &'a str) {
    match topic.split_once('/') {
        Some((exchange, "")) => (exchange, key),
        named => named.unwrap_or(("", topic)),
    }
}

/// Returns the exchange, routing key and body with which a message was published.
fn identity(message: &Delivery) -> ((&str, &str), &[u8]) {
    ((message.exchange.as_str(), message.routing_key.as_str()), &message.data)
}

async fn open_publisher(uri: &AMQPUri) -> Result<(Connection, Channel)> {
    let connection = connect(uri).await?;
    let channel = connection.create_channel().await?;
    channel.confirm_select(ConfirmSelectOptions::default()).await?;
    Ok((connection, channel))
}

/// Copies the message's properties for publishing and marks the message as persistent. Omits
/// `user_id`, because the broker rejects any value other than the publisher's own user name.
fn properties(outgoing: &Outgoing<'_, Delivery>) -> BasicProperties {
    let original = &outgoing.message.properties;
    let mut headers: BTreeMap<_, _> =
        original.headers().as_ref().map_or_default(|table| table.inner().clone());
    // Remove `CC` and `BCC`, or the broker would copy messages, including dead-lettered ones, to
    // the listed queues. Also remove the delivery count, which applies only to the source queue.
    headers.retain(|name, _| {
        !is_reserved_header(name.as_str())
            && !matches!(name.as_str(), "CC" | "BCC" | "x-delivery-count")
    });
    headers.extend(
        outgoing
            .headers
            .iter()
            .map(|(name, value)| ((*name).into(), AMQPValue::LongString((*value).into()))),
    );
    let mut copy = BasicProperties::default().with_headers(headers.into()).with_delivery_mode(2);
    macro_rules! keep {
        ($($get:ident $set:ident),*) => {
            $(if let Some(value) = original.$get().to_owned() {
                copy = copy.$set(value);
            })*
        };
    }
    keep!(
        content_type with_content_type, content_encoding with_content_encoding,
        priority with_priority, correlation_id with_correlation_id,
        reply_to with_reply_to, message_id with_message_id,
        timestamp with_timestamp, kind with_type, app_id with_app_id
    );
    // Like the broker's own dead-lettering, do not let a dead letter expire.
    if !outgoing.is_dead_letter {
        keep!(expiration with_expiration);
    }
    copy
}

impl Message for Delivery {
    fn body(&self) -> &[u8] {
        &self.data
    }

    fn key(&self) -> &[u8] {
        self.routing_key.as_str().as_bytes()
    }

    fn routing_key(&self) -> Option<&str> {
        Some(self.routing_key.as_str())
    }

    fn headers(&self, mut visit: impl FnMut(&str, Option<&str>)) {
        for (name, value) in self.properties.headers().iter().flatten() {
            let name = name.as_str();
            match value {
                AMQPValue::LongString(text) => visit(name, str::from_utf8(text.as_bytes()).ok()),
                AMQPValue::ByteArray(text) => visit(name, str::from_utf8(text.as_slice()).ok()),
                AMQPValue::ShortShortInt(number) => visit(name, Some(&number.to_string())),
                AMQPValue::ShortInt(number) => visit(name, Some(&number.to_string())),
                AMQPValue::LongInt(number) => visit(name, Some(&number.to_string())),
                AMQPValue::LongLongInt(number) => visit(name, Some(&number.to_string())),
                AMQPValue::ShortShortUInt(number) => visit(name, Some(&number.to_string())),
                AMQPValue::ShortUInt(number) => visit(name, Some(&number.to_string())),
                AMQPValue::LongUInt(number) => visit(name, Some(&number.to_string())),
                AMQPValue::Void => {}
                _ => visit(name, None),
            }
        }
    }
}
