//! Checks invariant I12: every node interprets identifiers with the namespace settings that were
//! acknowledged before the call, whatever it has applied itself.

use std::time::Duration;

use rand::{RngExt as _, rngs::StdRng, seq::IndexedRandom as _};
use refrain::proto::v1::{
    self, Decision, Identifier, NamespaceSettings, batch_check_item, check_stream_response,
    decision_service_client::DecisionServiceClient, identifier::Form,
    import_opt_outs_request::Part, preference_service_client::PreferenceServiceClient,
    registry_service_client::RegistryServiceClient, sync_service_client::SyncServiceClient,
};
use test_support::builders::new_namespace;
use tokio::time::sleep;
use tonic::{Code, Request, Status};

use crate::record::{Phase, SharedRecord};
use crate::world::{channel, request_id};

const PURPOSE: &str = "sale";

#[derive(Debug, Clone, Copy)]
pub enum Write {
    OptOut,
    Signal,
    Append,
    Import,
}

#[derive(Debug, Clone, Copy)]
pub enum Read {
    Check,
    Batch,
    Stream,
    Audience,
    Preferences,
}

pub const WRITES: [Write; 4] = [Write::OptOut, Write::Signal, Write::Append, Write::Import];
pub const READS: [Read; 5] =
    [Read::Check, Read::Batch, Read::Stream, Read::Audience, Read::Preferences];

/// Calls one node about one namespace.
#[derive(Clone, Copy)]
pub struct Caller<'a> {
    pub node: usize,
    pub namespace: &'a str,
    pub token: Option<&'a str>,
    pub timeout: Duration,
}

impl Caller<'_> {
    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.set_timeout(self.timeout);
        if let Some(token) = self.token {
            let value = format!("Bearer {token}").parse().unwrap();
            request.metadata_mut().insert("authorization", value);
        }
        request
    }

    /// Adds the namespace and changes its settings.
    pub async fn configure(&self, settings: NamespaceSettings) -> Result<(), Status> {
        let mut registry = RegistryServiceClient::new(channel(self.node));
        registry.add_namespace(self.request(new_namespace(self.namespace))).await?;
        let configure = v1::ConfigureNamespaceRequest {
            namespace: self.namespace.to_owned(),
            settings: Some(settings),
            ..Default::default()
        };
        let configured = registry.configure_namespace(self.request(configure));
        configured.await.map(drop)
    }

    /// Opts a phone number out. A rejected row is reported as `INVALID_ARGUMENT`.
    pub async fn opt_out(&self, kind: Write, id: String, number: &str) -> Result<(), Status> {
        let (namespace, identifiers) = (self.namespace.to_owned(), phone(number));
        let rows = vec![v1::ImportRow {
            identifiers: phone(number),
            purposes: vec![PURPOSE.to_owned()],
            expressed_at: None,
        }];
        let mut client = PreferenceServiceClient::new(channel(self.node));
        let refusals = match kind {
            Write::OptOut => {
                let request = v1::SetOptOutRequest {
                    request_id: id,
                    namespace,
                    identifiers,
                    purposes: vec![PURPOSE.to_owned()],
                    ..Default::default()
                };
                return client.set_opt_out(self.request(request)).await.map(drop);
            }
            Write::Signal => {
                let request = v1::ReportSignalRequest {
                    request_id: id,
                    namespace,
                    identifiers,
                    signal: v1::Signal::Gpc.into(),
                    ..Default::default()
                };
                return client.report_signal(self.request(request)).await.map(drop);
            }
            Write::Append => {
                let request = v1::AppendOptOutsRequest {
                    namespace,
                    list: "provider".to_owned(),
                    rows,
                    keep_times: false,
                };
                let mut client = SyncServiceClient::new(channel(self.node));
                let response = client.append_opt_outs(self.request(request)).await?;
                response.into_inner().refusals
            }
            Write::Import => {
                let header = v1::ImportHeader { import_id: id, namespace, ..Default::default() };
                let rows = v1::ImportRows { first_row: 0, rows };
                let parts = [Part::Header(header), Part::Rows(rows)];
                let parts = parts.map(|part| v1::ImportOptOutsRequest { part: Some(part) });
                let response = client.import_opt_outs(self.request(tokio_stream::iter(parts)));
                response.await?.into_inner().refusals
            }
        };
        let refusal = refusals.into_iter().next();
        refusal.map_or(Ok(()), |row| Err(Status::invalid_argument(row.message)))
    }

    /// Returns the decision for a phone number. The error of an item is reported as a status.
    pub async fn check(&self, kind: Read, number: &str) -> Result<Decision, Status> {
        let (namespace, identifiers) = (self.namespace.to_owned(), phone(number));
        let check = v1::CheckRequest {
            namespace: namespace.clone(),
            identifiers: phone(number),
            purpose: PURPOSE.to_owned(),
            ..Default::default()
        };
        let failed = |error: v1::ItemError| Status::new(error.code.into(), error.message);
        let mut client = DecisionServiceClient::new(channel(self.node));
        Ok(match kind {
            Read::Check => client.check(self.request(check)).await?.get_ref().decision(),
            Read::Batch => {
                let request = v1::BatchCheckRequest { items: vec![check] };
                let mut response = client.batch_check(self.request(request)).await?;
                match response.get_mut().results.remove(0).result.unwrap() {
                    batch_check_item::Result::Ok(response) => response.decision(),
                    batch_check_item::Result::Error(error) => return Err(failed(error)),
                }
            }
            Read::Stream => {
                let checks = tokio_stream::once(v1::CheckStreamRequest {
                    check: Some(check),
                    ..Default::default()
                });
                let mut responses = client.check_stream(self.request(checks)).await?;
                let response = responses.get_mut().message().await?;
                let response = response.ok_or_else(|| Status::unavailable("the stream ended"))?;
                match response.result.unwrap() {
                    check_stream_response::Result::Ok(response) => response.decision(),
                    check_stream_response::Result::Error(error) => return Err(failed(error)),
                }
            }
            Read::Audience => {
                let request = v1::CheckAudienceRequest {
                    namespace,
                    purpose: PURPOSE.to_owned(),
                    identifiers,
                    ..Default::default()
                };
                let mut client = SyncServiceClient::new(channel(self.node));
                let response = client.check_audience(self.request(request)).await?;
                let result = &response.get_ref().results[0];
                if result.tokens.is_empty() {
                    return Err(Status::invalid_argument("the identifier is invalid"));
                }
                result.decision()
            }
            Read::Preferences => {
                let request =
                    v1::GetPreferencesRequest { namespace, identifiers, ..Default::default() };
                let mut client = PreferenceServiceClient::new(channel(self.node));
                let response = client.get_preferences(self.request(request)).await?;
                let mut decisions = response.get_ref().decisions.iter();
                let found = decisions.find(|decision| decision.purpose == PURPOSE);
                found.unwrap().decision()
            }
        })
    }
}

fn phone(number: &str) -> Vec<Identifier> {
    vec![Identifier { r#type: "phone".to_owned(), form: Some(Form::Value(number.to_owned())) }]
}

/// Until fault injection ends, gives new namespaces a phone country and a parent, and uses each of
/// them through other nodes at once.
pub async fn run(nodes: usize, record: SharedRecord, mut random: StdRng) {
    for round in 0.. {
        sleep(Duration::from_millis(random.random_range(0..400))).await;
        let phase = record.borrow().phase;
        match phase {
            Phase::Forming => {}
            Phase::Faults => {
                let result = change_and_use(nodes, round, &mut random).await;
                let code = result.as_ref().map_or_else(Status::code, |()| Code::Ok);
                let note = format_args!("settings round {round}: {code:?}");
                record.borrow_mut().note(note);
            }
            Phase::Healing | Phase::Collecting | Phase::Done => return,
        }
    }
}

async fn change_and_use(nodes: usize, round: u32, random: &mut StdRng) -> Result<(), Status> {
    let (parent, child) = (format!("group-{round}"), format!("brand-{round}"));
    let (write, read) = (*WRITES.choose(random).unwrap(), *READS.choose(random).unwrap());
    let id = request_id(random, turmoil::sim_elapsed().unwrap_or_default());
    let writes_to = if random.random_bool(0.5) { &parent } else { &child };
    let mut caller = |namespace| Caller {
        node: random.random_range(0..nodes),
        namespace,
        token: None,
        timeout: Duration::from_secs(1),
    };
    let settings = |parent: &str| NamespaceSettings {
        phone_country: "GB".to_owned(),
        parent: parent.to_owned(),
        ..Default::default()
    };
    caller(&parent).configure(settings("")).await?;
    caller(&child).configure(settings(&parent)).await?;
    let is_valid = |status: &Status| {
        // A node with a skewed clock may reject an import ID.
        let reason = test_support::workload::calls::reason(status);
        assert!(
            !matches!(status.code(), Code::InvalidArgument | Code::NotFound)
                && reason != "TOKEN_INCOMPLETE"
                || reason == "REQUEST_ID_INVALID",
            "I12 is violated: {write:?} or {read:?} was rejected: {status:?}"
        );
    };
    let written = caller(writes_to).opt_out(write, id, "020 7946 0958").await;
    written.inspect_err(is_valid)?;
    let decision = caller(&child).check(read, "020 7946 0958").await;
    assert_eq!(
        decision.inspect_err(is_valid)?,
        Decision::Deny,
        "I12 is violated: {read:?} ignores an acknowledged {write:?}"
    );
    Ok(())
}
