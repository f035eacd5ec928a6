//! Typed uses of the public items of `refrain::client`.

use std::{collections::HashMap, fmt::Debug, path::PathBuf, sync::Arc, time::Duration};

use futures::{Stream, stream::BoxStream};
use refrain::{
    client::{
        Allowed, Cause, Client, ClientBuilder, Denied, Error, Import, ImportRefused, ImportStep,
        Outcome, Permit, Seen, TaggedRow,
        gate::{Answer, Gate, GateOptions, Person},
        guard::{self, Guard, GuardLayer},
        identifier, reason,
        stamps::{GoAhead, LiveStamps, LiveStampsBuilder, NoGoAhead, Stamps, Whose},
    },
    clock::{Clock, Entropy},
    net::Connector,
    proto::v1::{
        self, CheckRequest, CheckResponse, Event, Heartbeat, Identifier, ImportHeader, ImportRow,
        ListStampKeysResponse, Standing, VerifyStampRequest, WatchRequest,
    },
    stamp::{self, AllowedAsOf, Wanted},
};
use tokio_util::sync::CancellationToken;
use tonic::Code;
use tower::{Layer, Service};

/// Requires a future that can be spawned on a multi-threaded runtime.
fn spawnable<F: Future + Send>(future: F) -> F {
    future
}

fn client_stored_state(client: &Client) -> BoxStream<'static, Result<v1::GetStateResponse, Error>> {
    client.stored_state()
}

fn client_stored_events(
    client: &Client,
    from_revision: u64,
) -> BoxStream<'static, Result<v1::GetEventsResponse, Error>> {
    client.stored_events(from_revision)
}

fn client_builder_traits(value: ClientBuilder) -> impl Clone + Default + Send + Sync {
    value
}

fn client_builder_endpoint(
    client_builder: ClientBuilder,
    address: impl Into<String>,
) -> ClientBuilder {
    client_builder.endpoint(address)
}

fn client_builder_endpoints<A: Into<String>>(
    client_builder: ClientBuilder,
    addresses: impl IntoIterator<Item = A>,
) -> ClientBuilder {
    client_builder.endpoints(addresses)
}

fn client_builder_deadline(client_builder: ClientBuilder, deadline: Duration) -> ClientBuilder {
    client_builder.deadline(deadline)
}

fn client_builder_import_deadline(
    client_builder: ClientBuilder,
    deadline: Duration,
) -> ClientBuilder {
    client_builder.import_deadline(deadline)
}

fn client_builder_attempt_timeout(
    client_builder: ClientBuilder,
    timeout: Duration,
) -> ClientBuilder {
    client_builder.attempt_timeout(timeout)
}

fn client_builder_attempts_max(client_builder: ClientBuilder, attempts: u32) -> ClientBuilder {
    client_builder.attempts_max(attempts)
}

fn client_builder_connect_patience(
    client_builder: ClientBuilder,
    patience: Duration,
) -> ClientBuilder {
    client_builder.connect_patience(patience)
}

fn client_builder_backoff(
    client_builder: ClientBuilder,
    first: Duration,
    longest: Duration,
) -> ClientBuilder {
    client_builder.backoff(first, longest)
}

fn client_builder_connect_timeout(
    client_builder: ClientBuilder,
    timeout: Duration,
) -> ClientBuilder {
    client_builder.connect_timeout(timeout)
}

fn client_builder_keep_alive(
    client_builder: ClientBuilder,
    every: Duration,
    timeout: Duration,
) -> ClientBuilder {
    client_builder.keep_alive(every, timeout)
}

fn client_builder_authorities(
    client_builder: ClientBuilder,
    pem: impl Into<Vec<u8>>,
) -> ClientBuilder {
    client_builder.authorities(pem)
}

fn client_builder_certificate(
    client_builder: ClientBuilder,
    chain: impl Into<Vec<u8>>,
    key: impl Into<Vec<u8>>,
) -> ClientBuilder {
    client_builder.certificate(chain, key)
}

fn client_builder_bearer(client_builder: ClientBuilder, token: impl AsRef<str>) -> ClientBuilder {
    client_builder.bearer(token)
}

fn client_builder_bearer_file(
    client_builder: ClientBuilder,
    path: impl Into<PathBuf>,
) -> ClientBuilder {
    client_builder.bearer_file(path)
}

fn client_builder_namespace(
    client_builder: ClientBuilder,
    namespace: impl Into<String>,
) -> ClientBuilder {
    client_builder.namespace(namespace)
}

fn client_builder_schema_version(client_builder: ClientBuilder, version: u32) -> ClientBuilder {
    client_builder.schema_version(version)
}

fn client_builder_service(
    client_builder: ClientBuilder,
    service: impl Into<String>,
) -> ClientBuilder {
    client_builder.service(service)
}

fn client_builder_connector(client_builder: ClientBuilder, connector: Connector) -> ClientBuilder {
    client_builder.connector(connector)
}

fn client_builder_clock(client_builder: ClientBuilder, clock: Arc<dyn Clock>) -> ClientBuilder {
    client_builder.clock(clock)
}

fn client_builder_entropy(
    client_builder: ClientBuilder,
    entropy: Arc<dyn Entropy>,
) -> ClientBuilder {
    client_builder.entropy(entropy)
}

fn client_builder_build(client_builder: ClientBuilder) -> Result<Client, Error> {
    client_builder.build()
}

fn allowed_traits(value: Allowed) -> impl Clone + Debug + Send + Sync {
    value
}

fn allowed_answer(allowed: &Allowed) -> &CheckResponse {
    allowed.answer()
}

fn allowed_into_answer(allowed: Allowed) -> CheckResponse {
    allowed.into_answer()
}

fn denied_traits(
    value: Denied,
) -> impl Debug + Clone + std::fmt::Display + std::error::Error + Send + Sync {
    value
}

fn denied_fields(value: Denied) {
    let Denied { cause } = value;
    let _: Cause = cause;
}

fn cause_traits(value: Cause) -> impl Clone + Debug + Send + Sync {
    value
}

fn cause_variants(value: Cause) {
    match value {
        Cause::Decided(inner) => drop::<Box<CheckResponse>>(inner),
        Cause::Unanswered(inner) => drop::<Error>(inner),
    }
}

fn denied_error(denied: &Denied) -> Option<&Error> {
    denied.error()
}

fn denied_answer(denied: &Denied) -> Option<&CheckResponse> {
    denied.answer()
}

async fn client_check(client: &Client, question: CheckRequest) -> Result<Allowed, Denied> {
    spawnable(client.check(question)).await
}

async fn client_batch_check(
    client: &Client,
    questions: Vec<CheckRequest>,
) -> Vec<Result<Allowed, Denied>> {
    spawnable(client.batch_check(questions)).await
}

async fn client_cluster_init(client: &Client) -> Result<v1::InitResponse, Error> {
    spawnable(client.cluster_init()).await
}

fn client_cluster_add(
    client: &Client,
    request: v1::AddRequest,
) -> BoxStream<'static, Result<v1::AddProgress, Error>> {
    client.cluster_add(request)
}

async fn client_cluster_remove(
    client: &Client,
    request: v1::RemoveRequest,
) -> Result<v1::RemoveResponse, Error> {
    spawnable(client.cluster_remove(request)).await
}

async fn client_cluster_status(client: &Client) -> Result<v1::StatusResponse, Error> {
    spawnable(client.cluster_status()).await
}

async fn client_transfer_leader(
    client: &Client,
    node_id: &str,
) -> Result<v1::TransferLeaderResponse, Error> {
    spawnable(client.transfer_leader(node_id)).await
}

async fn client_replaced(client: &Client, send: bool) -> Result<v1::ReplacedResponse, Error> {
    spawnable(client.replaced(send)).await
}

async fn client_cluster_upgrade(client: &Client) -> Result<v1::UpgradeResponse, Error> {
    spawnable(client.cluster_upgrade()).await
}

async fn client_gates(client: &Client) -> Result<v1::ListGatesResponse, Error> {
    spawnable(client.gates()).await
}

async fn client_configure_gates(
    client: &Client,
    request: v1::ConfigureGatesRequest,
) -> Result<v1::ConfigureGatesResponse, Error> {
    spawnable(client.configure_gates(request)).await
}

async fn client_health(client: &Client, service: &str) -> Result<bool, Error> {
    spawnable(client.health(service)).await
}

fn identifier_name_birth_zip(
    first_name: &str,
    last_name: &str,
    birth_date: &str,
    zip: &str,
) -> Option<Identifier> {
    identifier::name_birth_zip(first_name, last_name, birth_date, zip)
}

fn identifier_name_vin(first_name: &str, last_name: &str, vin: &str) -> Option<Identifier> {
    identifier::name_vin(first_name, last_name, vin)
}

fn outcome_traits(
    value: Outcome,
) -> impl Debug + Clone + Copy + PartialEq + Eq + std::hash::Hash + Send + Sync {
    value
}

fn outcome_variants(value: Outcome) {
    match value {
        Outcome::NotApplied => {}
        Outcome::Unknown => {}
    }
}

fn outcome_as_str(outcome: Outcome) -> &'static str {
    outcome.as_str()
}

fn error_traits(
    value: Error,
) -> impl Debug + Clone + std::fmt::Display + std::error::Error + Send + Sync {
    value
}

fn error_code(error: &Error) -> Code {
    error.code()
}

fn error_reason(error: &Error) -> &str {
    error.reason()
}

fn error_message(error: &Error) -> &str {
    error.message()
}

fn error_outcome(error: &Error) -> Outcome {
    error.outcome()
}

fn error_opted_out(error: &Error) -> Vec<&str> {
    error.opted_out()
}

fn error_metadata(error: &Error) -> &HashMap<String, String> {
    error.metadata()
}

fn error_is_temporary(error: &Error) -> bool {
    error.is_temporary()
}

fn error_retry_after(error: &Error) -> Option<Duration> {
    error.retry_after()
}

fn error_is_unreachable(error: &Error) -> bool {
    error.is_unreachable()
}

fn error_tried(error: &Error) -> &[String] {
    error.tried()
}

fn error_attempts(error: &Error) -> u32 {
    error.attempts()
}

fn gate_options_traits(value: GateOptions) -> impl Debug + Clone + Default + Send + Sync {
    value
}

fn gate_options_fields(value: GateOptions) {
    let GateOptions {
        namespaces,
        purposes,
        exact_up_to,
    } = value;
    let _: Vec<String> = namespaces;
    let _: Vec<String> = purposes;
    let _: u64 = exact_up_to;
}

fn answer_traits(value: Answer) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync {
    value
}

fn answer_variants(value: Answer) {
    match value {
        Answer::Allow => {}
        Answer::Deny => {}
        Answer::Ask => {}
    }
}

fn person_traits(value: Person) -> impl Clone + Debug + Send + Sync {
    value
}

fn gate_traits(value: Gate) -> impl Clone + Debug + Send + Sync {
    value
}

async fn client_gate(client: &Client) -> Result<Gate, Error> {
    spawnable(client.gate()).await
}

async fn client_gate_with(client: &Client, options: GateOptions) -> Result<Gate, Error> {
    spawnable(client.gate_with(options)).await
}

fn gate_check(gate: &Gate, person: &[Identifier], purpose: &str) -> Answer {
    gate.check(person, purpose)
}

fn gate_person(gate: &Gate, identifiers: &[Identifier]) -> Option<Person> {
    gate.person(identifiers)
}

fn gate_check_person(gate: &Gate, person: &Person, purpose: &str) -> Answer {
    gate.check_person(person, purpose)
}

async fn gate_ask(gate: &Gate, question: CheckRequest) -> Result<Allowed, Denied> {
    spawnable(gate.ask(question)).await
}

async fn gate_ask_all(gate: &Gate, questions: Vec<CheckRequest>) -> Vec<Result<Allowed, Denied>> {
    spawnable(gate.ask_all(questions)).await
}

fn gate_lease(gate: &Gate) -> Result<Duration, Error> {
    gate.lease()
}

async fn gate_close(gate: &Gate) {
    spawnable(gate.close()).await
}

fn identifier_email(address: impl Into<String>) -> Identifier {
    identifier::email(address)
}

fn identifier_phone(number: impl Into<String>) -> Identifier {
    identifier::phone(number)
}

fn identifier_value(kind: impl Into<String>, value: impl Into<String>) -> Identifier {
    identifier::value(kind, value)
}

fn identifier_sha256(kind: impl Into<String>, hash: [u8; 32]) -> Identifier {
    identifier::sha256(kind, hash)
}

fn identifier_token(kind: impl Into<String>, token: impl Into<String>) -> Identifier {
    identifier::token(kind, token)
}

fn tagged_row_traits(value: TaggedRow) -> impl Clone + PartialEq + Send + Sync {
    value
}

fn tagged_row_fields(value: TaggedRow) {
    let TaggedRow { tag, row } = value;
    let _: u64 = tag;
    let _: ImportRow = row;
}

fn import_refused_traits(
    value: ImportRefused,
) -> impl Debug + Clone + PartialEq + Eq + Send + Sync {
    value
}

fn import_refused_fields(value: ImportRefused) {
    let ImportRefused {
        tag,
        row,
        reason,
        message,
    } = value;
    let _: u64 = tag;
    let _: u64 = row;
    let _: String = reason;
    let _: String = message;
}

fn import_step_traits(
    value: ImportStep,
) -> impl Debug + Clone + Default + PartialEq + Eq + Send + Sync {
    value
}

fn import_step_fields(value: ImportStep) {
    let ImportStep {
        rows,
        changed,
        unchanged,
        skipped,
        refused,
        next_row,
        revision,
        last_tag,
    } = value;
    let _: u64 = rows;
    let _: u64 = changed;
    let _: u64 = unchanged;
    let _: u64 = skipped;
    let _: Vec<ImportRefused> = refused;
    let _: u64 = next_row;
    let _: u64 = revision;
    let _: u64 = last_tag;
}

fn import_traits(value: Import) -> impl Debug + Clone + Default + PartialEq + Eq + Send + Sync {
    value
}

fn import_fields(value: Import) {
    let Import {
        import_id,
        rows,
        changed,
        unchanged,
        skipped,
        refused,
        next_row,
        revision,
    } = value;
    let _: String = import_id;
    let _: u64 = rows;
    let _: u64 = changed;
    let _: u64 = unchanged;
    let _: u64 = skipped;
    let _: u64 = refused;
    let _: u64 = next_row;
    let _: u64 = revision;
}

async fn client_import(
    client: &Client,
    header: ImportHeader,
    rows: impl Stream<Item = TaggedRow>,
    on_step: impl FnMut(&ImportStep),
) -> Result<Import, Error> {
    client.import(header, rows, on_step).await
}

async fn client_checkpoint(client: &Client) -> Result<String, Error> {
    spawnable(client.checkpoint()).await
}

async fn client_journal_keys(client: &Client) -> Result<v1::ListJournalKeysResponse, Error> {
    spawnable(client.journal_keys()).await
}

async fn client_receipt(client: &Client, revision: u64) -> Result<v1::Receipt, Error> {
    spawnable(client.receipt(revision)).await
}

async fn client_cluster_receipt(client: &Client, revision: u64) -> Result<v1::Receipt, Error> {
    spawnable(client.cluster_receipt(revision)).await
}

fn client_export(
    client: &Client,
    request: v1::ExportRequest,
) -> BoxStream<'static, Result<v1::ExportResponse, Error>> {
    client.export(request)
}

fn client_traits(value: Client) -> impl Clone + Send + Sync {
    value
}

fn client_builder() -> ClientBuilder {
    Client::builder()
}

fn client_new_request_id(client: &Client) -> String {
    client.new_request_id()
}

fn client_endpoints(client: &Client) -> impl Iterator<Item = &str> {
    client.endpoints()
}

async fn client_report_processing(
    client: &Client,
    batch: v1::ReportProcessingRequest,
) -> Result<v1::ReportProcessingResponse, Error> {
    spawnable(client.report_processing(batch)).await
}

async fn client_violations(
    client: &Client,
    request: v1::ListViolationsRequest,
) -> Result<v1::ListViolationsResponse, Error> {
    spawnable(client.violations(request)).await
}

async fn client_processing(
    client: &Client,
    request: v1::ListProcessingRequest,
) -> Result<v1::ListProcessingResponse, Error> {
    spawnable(client.processing(request)).await
}

async fn client_scores(
    client: &Client,
    request: v1::GetScoresRequest,
) -> Result<Vec<v1::ServiceScore>, Error> {
    spawnable(client.scores(request)).await
}

async fn client_anomalies(
    client: &Client,
    request: v1::ListAnomaliesRequest,
) -> Result<v1::ListAnomaliesResponse, Error> {
    spawnable(client.anomalies(request)).await
}

async fn client_anomaly_settings(client: &Client) -> Result<v1::AnomalySettings, Error> {
    spawnable(client.anomaly_settings()).await
}

async fn client_configure_anomalies(
    client: &Client,
    request: v1::ConfigureAnomaliesRequest,
) -> Result<v1::ConfigureAnomaliesResponse, Error> {
    spawnable(client.configure_anomalies(request)).await
}

async fn client_propose_override(
    client: &Client,
    request: v1::ProposeOverrideRequest,
) -> Result<v1::ProposeOverrideResponse, Error> {
    spawnable(client.propose_override(request)).await
}

async fn client_approve_override(
    client: &Client,
    request: v1::ApproveOverrideRequest,
) -> Result<v1::ApproveOverrideResponse, Error> {
    spawnable(client.approve_override(request)).await
}

async fn client_revoke_override(
    client: &Client,
    request: v1::RevokeOverrideRequest,
) -> Result<v1::RevokeOverrideResponse, Error> {
    spawnable(client.revoke_override(request)).await
}

async fn client_overrides(client: &Client) -> Result<v1::ListOverridesResponse, Error> {
    spawnable(client.overrides()).await
}

fn permit_traits(value: Permit) -> impl Debug + Send + Sync {
    value
}

async fn client_permit(
    client: &Client,
    person: impl IntoIterator<Item = Identifier>,
    purpose: &str,
) -> Result<Permit, Denied> {
    client.permit(person, purpose).await
}

async fn client_permit_for(client: &Client, question: CheckRequest) -> Result<Permit, Denied> {
    spawnable(client.permit_for(question)).await
}

fn permit_check(permit: &Permit) -> Result<Allowed, Denied> {
    permit.check()
}

async fn permit_ended(permit: &Permit) -> Denied {
    spawnable(permit.ended()).await
}

async fn permit_run<T>(permit: &Permit, work: impl Future<Output = T>) -> Result<T, Denied> {
    permit.run(work).await
}

fn permit_token(permit: &Permit) -> CancellationToken {
    permit.token()
}

fn permit_on_end(permit: &Permit, call: impl FnOnce(Denied) + Send + 'static) {
    permit.on_end(call)
}

async fn client_opt_out(
    client: &Client,
    request: v1::SetOptOutRequest,
) -> Result<v1::SetOptOutResponse, Error> {
    spawnable(client.opt_out(request)).await
}

async fn client_opt_in(
    client: &Client,
    request: v1::SetOptInRequest,
) -> Result<v1::SetOptInResponse, Error> {
    spawnable(client.opt_in(request)).await
}

async fn client_set_preferences(
    client: &Client,
    request: v1::SetPreferencesRequest,
) -> Result<v1::SetPreferencesResponse, Error> {
    spawnable(client.set_preferences(request)).await
}

async fn client_link_identifiers(
    client: &Client,
    request: v1::LinkIdentifiersRequest,
) -> Result<v1::LinkIdentifiersResponse, Error> {
    spawnable(client.link_identifiers(request)).await
}

async fn client_preferences(
    client: &Client,
    request: v1::GetPreferencesRequest,
) -> Result<v1::GetPreferencesResponse, Error> {
    spawnable(client.preferences(request)).await
}

async fn client_list_events(
    client: &Client,
    request: v1::ListEventsRequest,
) -> Result<v1::ListEventsResponse, Error> {
    spawnable(client.list_events(request)).await
}

async fn client_import_position(
    client: &Client,
    import_id: &str,
    namespace: &str,
) -> Result<u64, Error> {
    spawnable(client.import_position(import_id, namespace)).await
}

async fn client_report_signal(
    client: &Client,
    request: v1::ReportSignalRequest,
) -> Result<v1::ReportSignalResponse, Error> {
    spawnable(client.report_signal(request)).await
}

async fn client_erase_evidence(
    client: &Client,
    request: v1::EraseEvidenceRequest,
) -> Result<v1::EraseEvidenceResponse, Error> {
    spawnable(client.erase_evidence(request)).await
}

async fn client_read_evidence(
    client: &Client,
    request: v1::ReadEvidenceRequest,
) -> Result<v1::ReadEvidenceResponse, Error> {
    spawnable(client.read_evidence(request)).await
}

async fn client_create_page_link(
    client: &Client,
    request: v1::CreatePageLinkRequest,
) -> Result<v1::CreatePageLinkResponse, Error> {
    spawnable(client.create_page_link(request)).await
}

async fn client_imports(
    client: &Client,
    request: v1::ListImportsRequest,
) -> Result<v1::ListImportsResponse, Error> {
    spawnable(client.imports(request)).await
}

async fn client_get_tokens(
    client: &Client,
    request: v1::GetTokensRequest,
) -> Result<v1::GetTokensResponse, Error> {
    spawnable(client.get_tokens(request)).await
}

async fn client_create_link(
    client: &Client,
    request: v1::CreateLinkRequest,
) -> Result<v1::CreateLinkResponse, Error> {
    spawnable(client.create_link(request)).await
}

async fn client_purposes(client: &Client) -> Result<v1::ListPurposesResponse, Error> {
    spawnable(client.purposes()).await
}

async fn client_put_purpose(
    client: &Client,
    request: v1::PutPurposeRequest,
) -> Result<v1::PutPurposeResponse, Error> {
    spawnable(client.put_purpose(request)).await
}

async fn client_rename_purpose(
    client: &Client,
    request: v1::RenamePurposeRequest,
) -> Result<v1::RenamePurposeResponse, Error> {
    spawnable(client.rename_purpose(request)).await
}

async fn client_remove_purpose(
    client: &Client,
    request: v1::RemovePurposeRequest,
) -> Result<v1::RemovePurposeResponse, Error> {
    spawnable(client.remove_purpose(request)).await
}

async fn client_namespaces(client: &Client) -> Result<v1::ListNamespacesResponse, Error> {
    spawnable(client.namespaces()).await
}

async fn client_add_namespace(
    client: &Client,
    namespace: &str,
) -> Result<v1::AddNamespaceResponse, Error> {
    spawnable(client.add_namespace(namespace)).await
}

async fn client_remove_namespace(
    client: &Client,
    request: v1::RemoveNamespaceRequest,
) -> Result<v1::RemoveNamespaceResponse, Error> {
    spawnable(client.remove_namespace(request)).await
}

async fn client_configure_namespace(
    client: &Client,
    request: v1::ConfigureNamespaceRequest,
) -> Result<v1::ConfigureNamespaceResponse, Error> {
    spawnable(client.configure_namespace(request)).await
}

async fn client_set_schema_floor(
    client: &Client,
    request: v1::SetSchemaFloorRequest,
) -> Result<v1::SetSchemaFloorResponse, Error> {
    spawnable(client.set_schema_floor(request)).await
}

async fn client_services(client: &Client) -> Result<v1::ListServicesResponse, Error> {
    spawnable(client.services()).await
}

async fn client_propose_change(
    client: &Client,
    request: v1::ProposeChangeRequest,
) -> Result<v1::ProposeChangeResponse, Error> {
    spawnable(client.propose_change(request)).await
}

async fn client_approve_change(
    client: &Client,
    request: v1::ApproveChangeRequest,
) -> Result<v1::ApproveChangeResponse, Error> {
    spawnable(client.approve_change(request)).await
}

async fn client_withdraw_change(
    client: &Client,
    request: v1::WithdrawChangeRequest,
) -> Result<v1::WithdrawChangeResponse, Error> {
    spawnable(client.withdraw_change(request)).await
}

async fn client_pending_changes(client: &Client) -> Result<v1::ListPendingChangesResponse, Error> {
    spawnable(client.pending_changes()).await
}

fn no_go_ahead_traits(
    value: NoGoAhead,
) -> impl Debug + Clone + PartialEq + Eq + std::error::Error + Send + Sync {
    value
}

fn no_go_ahead_variants(value: NoGoAhead) {
    match value {
        NoGoAhead::Stamp(inner) => drop::<stamp::Denied>(inner),
        NoGoAhead::SubjectDiffers => {}
        NoGoAhead::KeysUnread(inner) => drop::<String>(inner),
        NoGoAhead::NotFollowing(inner) => drop::<String>(inner),
        NoGoAhead::Silent { age, bound } => drop::<(Duration, Duration)>((age, bound)),
        NoGoAhead::NamespaceNotWatched => {}
        NoGoAhead::BeforeTheWatch { revision, began } => drop::<(u64, u64)>((revision, began)),
        NoGoAhead::NotReached { revision, seen } => drop::<(u64, u64)>((revision, seen)),
        NoGoAhead::RulesChanged { revision, changed } => drop::<(u64, u64)>((revision, changed)),
        NoGoAhead::SubjectChanged { revision, changed } => drop::<(u64, u64)>((revision, changed)),
        NoGoAhead::Forgotten {
            revision,
            forgotten,
        } => drop::<(u64, u64)>((revision, forgotten)),
        NoGoAhead::FloorsUnread(inner) => drop::<String>(inner),
        NoGoAhead::PurposeUnknown => {}
        NoGoAhead::SchemaTooOld { built, needed } => drop::<(u32, u32)>((built, needed)),
        NoGoAhead::SchemaUnknown { built, registry } => drop::<(u32, u32)>((built, registry)),
        _ => {}
    }
}

fn no_go_ahead_is_worth_asking(no_go_ahead: &NoGoAhead) -> bool {
    no_go_ahead.is_worth_asking()
}

fn whose_traits(value: Whose<'static>) -> impl Debug + Clone + Copy + PartialEq + Eq + Send + Sync {
    value
}

fn whose_variants(value: Whose<'static>) {
    match value {
        Whose::Token(inner) => drop::<&'static str>(inner),
        Whose::TheStamps => {}
    }
}

fn go_ahead_traits(value: GoAhead) -> impl Debug + PartialEq + Eq + Send + Sync {
    value
}

fn go_ahead_allowed(go_ahead: &GoAhead) -> &AllowedAsOf {
    go_ahead.allowed()
}

fn go_ahead_age(go_ahead: &GoAhead) -> Duration {
    go_ahead.age()
}

fn live_stamps_builder_traits(value: LiveStampsBuilder) -> impl Clone + Send + Sync {
    value
}

fn live_stamps_builder_namespace(
    live_stamps_builder: LiveStampsBuilder,
    namespace: impl Into<String>,
) -> LiveStampsBuilder {
    live_stamps_builder.namespace(namespace)
}

fn live_stamps_builder_heartbeat(
    live_stamps_builder: LiveStampsBuilder,
    every: Duration,
) -> LiveStampsBuilder {
    live_stamps_builder.heartbeat(every)
}

fn live_stamps_builder_remembered(
    live_stamps_builder: LiveStampsBuilder,
    tokens: usize,
) -> LiveStampsBuilder {
    live_stamps_builder.remembered(tokens)
}

fn live_stamps_builder_start(live_stamps_builder: LiveStampsBuilder) -> Result<LiveStamps, Error> {
    live_stamps_builder.start()
}

fn live_stamps_traits(value: LiveStamps) -> impl Clone + Send + Sync {
    value
}

async fn live_stamps_check(
    live_stamps: &LiveStamps,
    stamp: &str,
    wanted: Wanted<'_>,
    whose: Whose<'_>,
) -> Result<GoAhead, NoGoAhead> {
    spawnable(live_stamps.check(stamp, wanted, whose)).await
}

fn live_stamps_check_now(
    live_stamps: &LiveStamps,
    stamp: &str,
    wanted: Wanted<'_>,
    whose: Whose<'_>,
) -> Result<GoAhead, NoGoAhead> {
    live_stamps.check_now(stamp, wanted, whose)
}

async fn live_stamps_until_live(live_stamps: &LiveStamps) {
    spawnable(live_stamps.until_live()).await
}

fn live_stamps_revision(live_stamps: &LiveStamps) -> u64 {
    live_stamps.revision()
}

async fn client_verify_stamp(
    client: &Client,
    request: VerifyStampRequest,
) -> Result<Allowed, Denied> {
    spawnable(client.verify_stamp(request)).await
}

fn client_stamps(client: &Client) -> Stamps {
    client.stamps()
}

fn client_live_stamps(client: &Client) -> LiveStampsBuilder {
    client.live_stamps()
}

async fn client_stamp_keys(client: &Client) -> Result<ListStampKeysResponse, Error> {
    spawnable(client.stamp_keys()).await
}

fn stamps_traits(value: Stamps) -> impl Clone + Send + Sync {
    value
}

async fn stamps_read(
    stamps: &Stamps,
    stamp: &str,
    wanted: Wanted<'_>,
) -> Result<AllowedAsOf, NoGoAhead> {
    spawnable(stamps.read(stamp, wanted)).await
}

fn seen_traits(value: Seen) -> impl Debug + Clone + PartialEq + Send + Sync {
    value
}

fn seen_variants(value: Seen) {
    match value {
        Seen::Event(inner) => drop::<Event>(inner),
        Seen::Heartbeat(inner) => drop::<Heartbeat>(inner),
        Seen::Standing(inner) => drop::<Standing>(inner),
        Seen::Synced(inner) => drop::<u64>(inner),
        Seen::Interrupted {
            why,
            from_the_start,
        } => drop::<(String, bool)>((why, from_the_start)),
    }
}

fn client_watch(client: &Client, request: WatchRequest) -> BoxStream<'static, Result<Seen, Error>> {
    client.watch(request)
}

fn denied_from(error: Error) -> Denied {
    error.into()
}

const REASONS: [&str; 6] = [
    reason::CONNECTION_FAILED,
    reason::CONNECTION_BROKEN,
    reason::CLIENT_DEADLINE,
    reason::ANSWER_INVALID,
    reason::SETTING_INVALID,
    reason::NOBODY_NAMED,
];

fn guard_layer_new<Req, Res, Q, A>(client: Client, question: Q, denied: A) -> GuardLayer<Req, Q, A>
where
    Q: Fn(&Req) -> Option<CheckRequest>,
    A: Fn(Denied) -> Res,
{
    GuardLayer::new(client, question, denied)
}

fn guard_layer_hand_over<Req, Q, A>(
    layer: GuardLayer<Req, Q, A>,
    hand_over: fn(&mut Req, Allowed),
) -> GuardLayer<Req, Q, A> {
    layer.hand_over(hand_over)
}

fn guard_layer_let_others_pass<Req, Q, A>(layer: GuardLayer<Req, Q, A>) -> GuardLayer<Req, Q, A> {
    layer.let_others_pass()
}

fn guard_layer_denied<Req, Res, Q, A, D: Fn(Denied) -> Res>(
    layer: GuardLayer<Req, Q, A>,
    denied: D,
) -> GuardLayer<Req, Q, D> {
    layer.denied(denied)
}

fn guard_layer_http<B, C: Default, Q>(
    client: Client,
    question: Q,
) -> GuardLayer<http::Request<B>, Q, fn(Denied) -> http::Response<C>>
where
    Q: Fn(&http::Request<B>) -> Option<CheckRequest>,
{
    GuardLayer::http(client, question)
}

fn guard_layer_traits<Req, Q, A>(layer: GuardLayer<Req, Q, A>) -> impl Clone + Debug {
    layer
}

fn guard_layer_layer<S, Req, Q, A>(
    layer: &GuardLayer<Req, Q, A>,
    service: S,
) -> Guard<S, Req, Q, A> {
    layer.layer(service)
}

fn guard_traits<S, Req, Q, A>(
    guard: Guard<S, Req, Q, A>,
) -> impl Clone + Service<Req, Response = S::Response, Error = S::Error>
where
    S: Service<Req> + Clone + Send + 'static,
    S::Future: Send,
    Req: Send + 'static,
    Q: Fn(&Req) -> Option<CheckRequest> + Send + Sync + 'static,
    A: Fn(Denied) -> S::Response + Send + Sync + 'static,
{
    guard
}

fn guard_status(denied: &Denied) -> http::StatusCode {
    guard::status(denied)
}
