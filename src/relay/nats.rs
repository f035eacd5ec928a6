//! NATS `JetStream` backend. Uses a durable pull consumer with cumulative acknowledgments.
//!
//! The server redelivers unacknowledged messages only after a delay. Messages left unacknowledged
//! by a previous relay can therefore arrive after newer ones. To preserve order, this backend
//! buffers all messages until the redelivery is complete. It also closes the connection if it
//! detects a gap in the delivery sequence.

use std::{collections::BTreeMap, error::Error as _, fs, time::Duration};

use anyhow::{Context as _, Error, Result, anyhow, bail, ensure};
use async_nats::{
    ConnectOptions, Event, HeaderMap, ServerAddr,
    connection::State,
    jetstream::{
        self, ErrorCode,
        consumer::{AckPolicy, pull},
        context::{PublishError, PublishErrorKind},
    },
};
use futures::future::join_all;
use percent_encoding::percent_decode_str;

use super::{
    broker::{
        BacklogProbe, Broker, BrokerRejection, ClientErrors, MAX_BATCH_MESSAGES,
        MAX_WINDOW_MESSAGES, Message, OpenError, Outgoing, Route, is_reserved_header,
    },
    nats_pull::Pull,
};

/// Time after which the server redelivers an unacknowledged message.
const ACK_WAIT: Duration = Duration::from_secs(3);
/// How long a relay watches the backlog at startup to detect whether another relay is consuming it.
const BACKLOG_PROBE_TIME: Duration = Duration::from_millis(500);

pub struct Nats {
    context: jetstream::Context,
    deliveries: Pull,
    from: String,
    /// Consumer sequence number of the last delivery.
    delivered: u64,
    /// Received messages that `next` has not returned yet, keyed by stream sequence number.
    buffered: BTreeMap<u64, jetstream::Message>,
    /// Stream sequence numbers of the last returned message and the last acknowledged message.
    returned: u64,
    acknowledged: u64,
    warning: Option<String>,
}

impl Broker for Nats {
    type Settings = (ConnectOptions, Vec<ServerAddr>);
    type Message = jetstream::Message;

    async fn settings(route: &Route) -> Result<Self::Settings> {
        for topic in route.dead_letter.iter().chain([&route.to]) {
            ensure!(
                !topic.contains('*') && (!topic.ends_with('>') || route.from.ends_with('>')),
                "invalid output subject `{topic}`: the `*` wildcard is not allowed, and a trailing \
                 `>` is allowed only if --from also ends with `>`"
            );
            ensure!(
                !overlap(topic, &route.from),
                "subject `{topic}` overlaps --from, so the relay would consume its own output; \
                 choose a different subject"
            );
        }
        ensure!(
            !route.dead_letter.as_ref().is_some_and(|dead_letter| overlap(dead_letter, &route.to)),
            "the --aside subject overlaps the --to subject; choose a different subject"
        );
        let servers: Result<Vec<ServerAddr>, _> = route.broker.split(',').map(str::parse).collect();
        let servers = servers
            .ok()
            .context("--broker must be nats://HOST:PORT or a comma-separated list of such URLs")?;
        // Two rustls crypto providers are compiled in, so select one explicitly. The call fails
        // only if a provider is already installed, which is harmless.
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        // Allow only one reconnect attempt (0 would mean unlimited). The client buffers outgoing
        // messages while it reconnects, and could publish them after their decisions have expired.
        let mut options =
            ConnectOptions::new().name(route.name()).max_reconnects(1).ping_interval(ACK_WAIT);
        let decode = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
        match (servers[0].username(), servers[0].password()) {
            (Some(user), Some(password)) => {
                options = options.user_and_password(decode(user), decode(password));
            }
            (Some(token), None) => options = options.token(decode(token)),
            _ => {}
        }
        if let Some(file) = &route.broker_config {
            let credentials = fs::read_to_string(file).context("cannot read --broker-config")?;
            options = options.credentials(&credentials).context("invalid --broker-config")?;
        }
        Ok((options, servers))
    }

    async fn open(
        route: &Route,
        (options, servers): &Self::Settings,
        errors: &ClientErrors,
    ) -> Result<Self> {
        let (errors, topics) = (errors.clone(), route.clone());
        let options = options.clone().event_callback(move |event| {
            if let Event::ServerError(error) = event {
                errors.record(&redact(&error.to_string(), &topics));
            }
            async {}
        });
        let context =
            jetstream::new(options.connect(servers).await.context("cannot connect to NATS")?);
        let from = route.from.clone();
        let stream = match &*streams(&context, &from).await? {
            [stream] => stream.clone(),
            [] => bail!("no stream contains subject `{from}`; create a JetStream stream for it"),
            _ => bail!("subject `{from}` matches several streams; run one relay per stream"),
        };
        let config = pull::Config {
            durable_name: Some(route.name()),
            filter_subject: from.clone(),
            ack_policy: AckPolicy::All,
            ack_wait: ACK_WAIT,
            max_ack_pending: (MAX_WINDOW_MESSAGES + MAX_BATCH_MESSAGES).into(),
            ..Default::default()
        };
        let mut consumer = context
            .get_stream(&stream)
            .await?
            .get_or_create_consumer(&route.name(), config)
            .await
            .context("cannot create the consumer")?;
        let before = consumer.info().await?.clone();
        ensure!(
            before.config.filter_subject == from && before.config.ack_policy == AckPolicy::All,
            "a consumer with this name exists but has a different subject or ack policy; choose \
             another --name"
        );
        // A waiting pull request shows that another relay is active. However, a relay that is
        // working through a backlog has no waiting request, so also check whether the consumer's
        // position advances.
        let mut idle = before.num_waiting == 0;
        if idle && (before.num_pending > 0 || before.num_ack_pending > 0) {
            tokio::time::sleep(BACKLOG_PROBE_TIME).await;
            let after = consumer.info().await?;
            idle = after.num_waiting == 0
                && after.delivered.consumer_sequence == before.delivered.consumer_sequence
                && after.ack_floor.consumer_sequence == before.ack_floor.consumer_sequence;
        }
        ensure!(idle, OpenError::Standby);
        let warning =
            (before.delivered.consumer_sequence == 0 && before.num_pending > 0).then(|| {
                format!(
                    "the consumer `{}` is new, so it starts with the {} messages that are already \
                 stored",
                    before.name, before.num_pending
                )
            });
        let mut nats = Self {
            warning,
            deliveries: Pull::new(&context.client(), consumer).await?,
            context,
            from,
            delivered: before.delivered.consumer_sequence,
            buffered: BTreeMap::new(),
            returned: 0,
            acknowledged: 0,
        };
        while nats.buffered.range(..=before.delivered.stream_sequence).count()
            < before.num_ack_pending
        {
            // The NATS client closes the connection if it cannot parse a message header. An invalid
            // header is therefore a likely cause of a failure here, so mention it in the error
            // message.
            let ack_floor = before.ack_floor.stream_sequence;
            nats.receive().await.with_context(|| {
                format!(
                    "unacknowledged messages in stream `{stream}` after sequence number \
                     {ack_floor} were not redelivered. One of these messages may have an invalid \
                     header. If this error persists, find and delete the invalid message"
                )
            })?;
        }
        Ok(nats)
    }

    fn warning(&self) -> Option<&str> {
        self.warning.as_deref()
    }

    fn backlog_probe(&self) -> BacklogProbe {
        let consumer = self.deliveries.consumer.clone();
        Box::new(move || {
            let consumer = consumer.clone();
            Box::pin(async move { Ok(Some(consumer.get_info().await?.num_pending)) })
        })
    }

    async fn next(&mut self) -> Result<jetstream::Message> {
        loop {
            if let Some((sequence, message)) = self.buffered.pop_first() {
                self.returned = sequence;
                return Ok(message);
            }
            self.receive().await?;
        }
    }

    async fn send(
        &mut self,
        messages: Vec<Outgoing<'_, jetstream::Message>>,
    ) -> Result<Vec<Result<()>>> {
        ensure!(self.is_open(), "lost the connection to NATS");
        let context = &self.context;
        let mut stored = Vec::with_capacity(messages.len());
        for Outgoing { message, topic, headers, .. } in messages {
            let mut header_map = HeaderMap::new();
            message.headers(|name, value| match name {
                // `JetStream` deduplicates by this header, so rename it. Otherwise, a stream that
                // contains the original message would drop the forwarded copy.
                "Nats-Msg-Id" => header_map.append("Orig-Msg-Id", value.unwrap_or_default()),
                // Drop the headers that are reserved for the relay. Also drop the `Nats-*` headers,
                // which apply only to the source stream.
                _ if is_reserved_header(name) || name.starts_with("Nats-") => {}
                _ => header_map.append(name, value.unwrap_or_default()),
            });
            for (name, value) in headers {
                header_map.insert(name, value);
            }
            let subject = match topic.strip_suffix('>') {
                Some(head) => [
                    head,
                    message
                        .subject
                        .splitn(self.from.split('.').count(), '.')
                        .last()
                        .unwrap_or_default(),
                ]
                .concat(),
                None => topic.to_owned(),
            };
            let sent = context
                .publish_with_headers(subject.clone(), header_map, message.payload.clone())
                .await;
            stored.push(async move {
                match async { sent?.await }.await {
                    Ok(_) => Ok(()),
                    Err(error) => Err(Box::pin(classify(context, error, topic, &subject)).await),
                }
            });
        }
        Ok(join_all(stored).await)
    }

    fn is_open(&self) -> bool {
        self.context.client().connection_state() == State::Connected
    }

    async fn acknowledge(&mut self, messages: &[jetstream::Message]) -> Result<()> {
        if let Some(last) = messages.last() {
            // The server discards an unauthorized acknowledgment, so have it confirm the first one.
            let sent = match self.acknowledged {
                0 => last.double_ack().await,
                _ => last.ack().await,
            };
            sent.map_err(Error::from_boxed).context("cannot acknowledge a message")?;
            self.acknowledged = last.info().map_err(Error::from_boxed)?.stream_sequence;
        }
        Ok(())
    }

    async fn close(self) -> Result<()> {
        Ok(self.context.client().flush().await?)
    }
}

impl Nats {
    async fn receive(&mut self) -> Result<()> {
        let message = jetstream::Message {
            message: self.deliveries.next().await?,
            context: self.context.clone(),
        };
        let info = message.info().map_err(Error::from_boxed)?;
        self.delivered += 1;
        ensure!(
            info.consumer_sequence == self.delivered,
            "gap in the consumer sequence: a message was lost or delivered to another relay with \
             the same consumer name"
        );
        if info.stream_sequence > self.returned {
            self.buffered.insert(info.stream_sequence, message);
        } else if info.stream_sequence == self.acknowledged {
            message.ack().await.map_err(Error::from_boxed)?;
        }
        // Request more messages now, so that they arrive while the current ones are processed.
        self.deliveries.request().await
    }
}

/// Returns the names of the streams that store `subject`.
async fn streams(context: &jetstream::Context, subject: &str) -> Result<Vec<String>> {
    let mut response: serde_json::Value = context
        .request("STREAM.NAMES", &serde_json::json!({ "subject": subject }))
        .await
        .context("JetStream is not responding")?;
    ensure!(
        response["total"].is_u64() && response["error"].is_null(),
        "JetStream cannot list streams: {}",
        response["error"]["description"]
    );
    Ok(serde_json::from_value::<Option<_>>(response["streams"].take())?.unwrap_or_default())
}

async fn classify(
    context: &jetstream::Context,
    error: PublishError,
    topic: &str,
    subject: &str,
) -> Error {
    let code =
        error.source().and_then(|source| source.downcast_ref()).map(jetstream::Error::error_code);
    if error.kind() == PublishErrorKind::MaxPayloadExceeded
        || matches!(
            code,
            Some(
                ErrorCode::STREAM_MESSAGE_EXCEEDS_MAXIMUM
                    | ErrorCode::STREAM_HEADER_EXCEEDS_MAXIMUM
            )
        )
    {
        return Error::new(error).context(BrokerRejection::TooLarge);
    }
    // A stream that is electing a leader causes the same error as a missing one, so ask the server.
    // If no stream matches the whole pattern, the configuration is wrong and the relay stalls.
    let is_stored = async |subject| Some(!streams(context, subject).await.ok()?.is_empty());
    if subject != topic
        && is_stored(subject).await == Some(false)
        && is_stored(topic).await == Some(true)
    {
        return anyhow!("no stream contains the subject").context(BrokerRejection::Unroutable);
    }
    error.into()
}

/// Replaces each quoted output subject with its pattern, because it may contain an identifier.
fn redact(error: &str, route: &Route) -> String {
    let parts = error.split('"').map(|part| {
        let mut topics = route.dead_letter.iter().chain([&route.to]);
        topics.find(|topic| overlap(topic, part)).map_or(part, String::as_str)
    });
    parts.collect::<Vec<_>>().join("\"")
}

/// Returns whether any subject matches both patterns.
fn overlap(one: &str, other: &str) -> bool {
    let (mut one, mut other) = (one.split('.'), other.split('.'));
    loop {
        match (one.next(), other.next()) {
            (None, None) | (Some(">"), Some(_)) | (Some(_), Some(">")) => return true,
            (Some(one), Some(other)) if one == other || one == "*" || other == "*" => {}
            _ => return false,
        }
    }
}

impl Message for jetstream::Message {
    fn body(&self) -> &[u8] {
        &self.payload
    }

    fn key(&self) -> &[u8] {
        self.subject.rsplit('.').next().unwrap_or_default().as_bytes()
    }

    fn routing_key(&self) -> Option<&str> {
        Some(&self.subject)
    }

    fn headers(&self, mut visit: impl FnMut(&str, Option<&str>)) {
        for (name, values) in self.headers.iter().flat_map(HeaderMap::iter) {
            for value in values {
                visit(name.as_ref(), Some(value.as_str()));
            }
        }
    }
}
