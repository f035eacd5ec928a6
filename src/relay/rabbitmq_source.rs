//! Consumes a `RabbitMQ` queue as its only consumer. The mechanism for locking out other consumers
//! depends on the queue type.

use anyhow::{Context as _, Error, Result, anyhow, ensure};
use futures::StreamExt as _;
use lapin::{
    Channel, Connection, Consumer, ErrorKind, Queue,
    message::Delivery,
    options::{
        BasicAckOptions, BasicCancelOptions, BasicConsumeOptions, BasicQosOptions,
        QueueDeclareOptions,
    },
    protocol::{AMQPErrorKind, AMQPSoftError},
    types::{AMQPValue, FieldTable},
};

use super::broker::{MAX_BATCH_MESSAGES, OpenError, Route};

const PREFETCH: u16 = 2 * MAX_BATCH_MESSAGES;

/// Consumer tag used during slow start, while the prefetch count is 1.
const SLOW_START: &str = "refrain.slow-start";

/// If a message has been requeued more than this many times, the relay fetches it without
/// prefetching any others.
///
/// The limit is 1 instead of 0 to preserve message order. A quorum queue puts a requeued message
/// behind all other requeued messages. If the relay fetched only the first message and then failed
/// again, that message would move behind the others. Prefetching the messages together keeps them
/// in order.
const MAX_REQUEUES: i64 = 1;

pub struct QueueConsumer {
    channel: Channel,
    pub queue: String,
    name: String,
    deliveries: Consumer,
    /// Whether the prefetch count is still 1.
    ///
    /// When a connection is lost, every prefetched message uses up one of its delivery attempts. To
    /// limit the damage from repeated failures, the relay starts by fetching one message at a time.
    /// It raises the prefetch count after forwarding a message that was requeued at most
    /// [`MAX_REQUEUES`] times.
    slow_start: bool,
    pub warning: Option<String>,
}

impl QueueConsumer {
    pub async fn open(connection: &Connection, route: &Route) -> Result<Self> {
        let (queue, name) = (route.from.as_str(), route.name());
        // Quorum queues ignore `exclusive`, so relays use a lock queue for mutual exclusion. The
        // lock also distinguishes another relay from an application reading unchecked messages.
        let warning = lock(connection, queue).await?;
        let in_use = || match warning {
            Some(_) => OpenError::Standby.into(),
            None => other_consumer(queue),
        };
        let channel = connection.create_channel().await?;
        ensure!(describe(&channel, queue).await?.consumer_count() == 0, in_use());
        let source = |channel, deliveries, slow_start, warning| Self {
            channel,
            queue: queue.to_owned(),
            name: name.clone(),
            deliveries,
            slow_start,
            warning,
        };

        let classic = is_classic(connection, queue).await?;
        if classic {
            let channel = connection.create_channel().await?;
            match consume(&channel, queue, &name, PREFETCH, true).await {
                Ok(deliveries) => return Ok(source(channel, deliveries, false, None)),
                // Queues in single-active-consumer mode reject exclusive consumers. Rely on the
                // lock queue.
                Err(error) if is_error(&error, &AMQPSoftError::ACCESSREFUSED) => {}
                Err(error) => return Err(error.into()),
            }
        }

        let (tag, prefetch) = if classic { (name.as_str(), PREFETCH) } else { (SLOW_START, 1) };
        let deliveries = consume(&channel, queue, tag, prefetch, false).await?;
        // Detect a concurrent consumer that does not use the lock.
        ensure!(describe(&channel, queue).await?.consumer_count() <= 1, in_use());
        Ok(source(channel, deliveries, !classic, warning))
    }

    pub async fn next(&mut self) -> Result<Delivery> {
        self.deliveries
            .next()
            .await
            .context("RabbitMQ canceled the consumer")?
            .context("cannot read from RabbitMQ")
    }

    /// Acknowledges `last` and all earlier deliveries.
    pub async fn acknowledge(&mut self, last: &Delivery) -> Result<()> {
        if self.slow_start && requeue_count(last) <= MAX_REQUEUES {
            // Slow start is over, so raise the prefetch count. An existing consumer's prefetch
            // count cannot be changed, so the consumer must be replaced. No delivery is lost,
            // because the old consumer receives nothing more until `last` is acknowledged. Start
            // the new consumer before canceling the old one, so that a standby relay never sees the
            // queue without a consumer.
            let deliveries =
                consume(&self.channel, &self.queue, &self.name, PREFETCH, false).await?;
            self.channel.basic_cancel(SLOW_START.into(), BasicCancelOptions::default()).await?;
            (self.deliveries, self.slow_start) = (deliveries, false);
        }
        ensure!(
            last.ack(BasicAckOptions { multiple: true }).await?,
            "lost the connection to RabbitMQ"
        );
        Ok(())
    }
}

/// Returns the number of times that a quorum queue has requeued the message.
fn requeue_count(delivery: &Delivery) -> i64 {
    let headers = delivery.properties.headers().as_ref();
    headers
        .filter(|_| delivery.redelivered)
        .and_then(|headers| headers.inner().get("x-delivery-count")?.as_long_long_int())
        .unwrap_or_default()
}

pub fn other_consumer(queue: &str) -> Error {
    anyhow!(
        "queue `{queue}` has another consumer, which may be reading unchecked messages; move that \
         consumer to the output queue"
    )
}

pub async fn describe(channel: &Channel, queue: &str) -> Result<Queue> {
    let passive = QueueDeclareOptions { passive: true, ..Default::default() };
    channel
        .queue_declare(queue.into(), passive, FieldTable::default())
        .await
        .with_context(|| format!("cannot read `{queue}`"))
}

async fn consume(
    channel: &Channel,
    queue: &str,
    tag: &str,
    prefetch: u16,
    exclusive: bool,
) -> lapin::Result<Consumer> {
    channel.basic_qos(prefetch, BasicQosOptions::default()).await?;
    let options = BasicConsumeOptions { exclusive, ..Default::default() };
    channel.basic_consume(queue.into(), tag.into(), options, FieldTable::default()).await
}

/// Returns `true` if the broker identifies the queue as a classic queue. Fails if the queue is a
/// stream.
///
/// AMQP has no way to query a queue's type, so this function tries to consume with a stream offset.
/// Any queue that is not a stream rejects the offset with an error that includes the queue type.
async fn is_classic(connection: &Connection, queue: &str) -> Result<bool> {
    let channel = connection.create_channel().await?;
    channel.basic_qos(1, BasicQosOptions::default()).await?;
    let mut offset = FieldTable::default();
    offset.insert("x-stream-offset".into(), AMQPValue::LongString("next".into()));
    let probe =
        channel.basic_consume(queue.into(), "".into(), BasicConsumeOptions::default(), offset);
    match probe.await {
        Err(error) if is_error(&error, &AMQPSoftError::PRECONDITIONFAILED) => {
            Ok(error.to_string().contains("rabbit_classic_queue"))
        }
        Err(error) => Err(error).with_context(|| format!("cannot read `{queue}`")),
        Ok(_consumer) => {
            // The broker accepted the offset. Either the queue is a stream, or the broker does not
            // support streams and ignored the offset. The consumer count distinguishes the two
            // cases: a stream reports zero consumers, whereas an ordinary queue's count includes
            // the consumer that we just created.
            ensure!(
                describe(&channel, queue).await?.consumer_count() > 0,
                OpenError::Unsupported(format!(
                    "`{queue}` is a RabbitMQ stream. Streams are not supported because they do \
                     not track the relay's position, so the relay would skip messages. Bind a \
                     quorum queue or a classic queue to the same exchange, and pass that queue to \
                     --from"
                ))
            );
            channel.close(200, "done".into()).await?;
            Ok(false)
        }
    }
}

/// Acquires the lock by declaring an exclusive queue, which the broker deletes when the connection
/// closes. Returns a warning if locking is not possible.
async fn lock(connection: &Connection, queue: &str) -> Result<Option<String>> {
    let name = format!("refrain.lock.{queue}");
    let warning = |cause| {
        Some(format!(
            "warning: cannot declare the lock queue `{name}`: {cause}. Without the lock, two \
             relays that start at the same time can reorder messages from `{queue}`. You can \
             ignore this warning if RabbitMQ's Single Active Consumer feature is enabled on the \
             source queue"
        ))
    };
    if name.len() > usize::from(u8::MAX) {
        return Ok(warning("the queue name is longer than 255 bytes"));
    }
    let exclusive = QueueDeclareOptions { exclusive: true, ..Default::default() };
    let mut classic = FieldTable::default();
    classic.insert("x-queue-type".into(), AMQPValue::LongString("classic".into()));
    let channel = connection.create_channel().await?;
    match channel.queue_declare(name.as_str().into(), exclusive, classic).await {
        Ok(_) => Ok(None),
        Err(error) if is_error(&error, &AMQPSoftError::ACCESSREFUSED) => {
            Ok(warning("the RabbitMQ user lacks the configure permission"))
        }
        Err(error) if is_error(&error, &AMQPSoftError::RESOURCELOCKED) => {
            Err(OpenError::Standby.into())
        }
        Err(error) => Err(error).with_context(|| format!("cannot declare the lock queue `{name}`")),
    }
}

fn is_error(error: &lapin::Error, code: &AMQPSoftError) -> bool {
    matches!(
        error.kind(),
        ErrorKind::ProtocolError(error)
            if matches!(error.kind(), AMQPErrorKind::Soft(actual) if actual == code)
    )
}
