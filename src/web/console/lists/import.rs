//! List import. The file is read twice: once to validate and summarize it, and once to record the
//! opt-outs.

use std::collections::{BTreeMap, BTreeSet};

use axum::{extract::Request, response::Response};
use maud::{Markup, html};
use refrain_api::{rpcs::ApiRequest as _, status::Failure};
use refrain_auth::{Permission, Requirements};
use refrain_base::limits;
use refrain_domain::{PurposeName, TypeRules};
use refrain_formats::labels::{group_digits, pluralize};
use refrain_lists::{
    Line, Mapping, Question, RejectedRow, Remark, Table, TableError, Tally, Warnings, csv_line,
    list_name, prepare_bounce,
};
use refrain_proto::v1::{
    ImportEntry, ImportHeader, ImportOptOutsRequest, ImportOptOutsResponse, ImportRefusal,
    ImportRow, identifier::Form,
};

use super::{
    consents, question,
    rejected::RejectedRows,
    upload::{self, BATCH_IDENTIFIERS, Upload, UploadError, invalid_file, unfinished_import},
};
use crate::console::{
    components::{capitalize, names, table, warning_notices, with_code_spans},
    titles::Titles,
    visitor::Visitor,
};

pub const PATH: &str = "/console/lists/import";

/// Number of rows shown in the preview.
const PREVIEW_ROWS: usize = 5;

/// Maximum number of purposes in all rows of a batch.
const BATCH_PURPOSES: usize = 4_000;

/// Maximum size of the cells that are kept for the rejections of a batch, in bytes.
const BATCH_BYTES: usize = 4 << 20;

pub async fn handle(visitor: Visitor, request: Request) -> Response {
    upload::handle(visitor, (ImportOptOutsRequest::POLICY, Permission::Import), request, process)
        .await
}

/// The result of the validation pass over a file.
struct ImportSummary {
    mapping: Mapping,
    columns: Markup,
    /// Number of lines to import, and of the rows that they are sent as.
    usable: u64,
    rows: u64,
    /// Whether a row is skipped because it is not an opt-out.
    has_subscribers: bool,
    /// The purposes that the rows name.
    purposes: BTreeSet<String>,
    date_question: Option<Question>,
    preview: Vec<(u64, ImportRow)>,
    /// For each distinct warning, the first line on which it occurs and the total number of
    /// occurrences.
    remarks: BTreeMap<String, (u64, u64)>,
    rejections: RejectedRows,
    warnings: Warnings,
}

async fn process(mut upload: Upload) -> Result<Markup, UploadError> {
    let (web, call) = (upload.visitor.web.clone(), upload.call.clone());
    let namespace = upload.namespace.clone();
    let authorize = move |purpose: &PurposeName| {
        let requirements = Requirements::for_each(Permission::Import, &namespace, [purpose]);
        Ok(web.authority().authorize(call.caller(), &requirements)?)
    };
    let summary = upload.blocking(|form| {
        let mapping = form.mapping()?;
        let table = form.open(Table::open, &mapping)?;
        summarize(table, mapping, &form.types, form.requests_import(), authorize)
    });
    let summary = summary.await?;
    let is_whole_file = summary.usable > 1 && !summary.has_subscribers;
    let confirmed = upload.form.fields.get("confirmed").replace(',', "");
    if upload.form.requests_import() && (!is_whole_file || confirmed.parse() == Ok(summary.usable))
    {
        let imported = import(&mut upload, summary).await;
        return imported
            .map_err(|UploadError(error)| UploadError(html! { (error) (unfinished_import()) }));
    }
    let consents = if upload.form.requests_import() || summary.usable == 0 {
        html! {}
    } else {
        consents::preview(&mut upload, summary.mapping.clone()).await
    };
    let titles = Titles::new(&upload.visitor);
    let page = upload.blocking(move |form| {
        let outcome = if form.requests_import() {
            question::whole_file(summary.usable, &titles.list(&summary.purposes), &summary.mapping)
        } else {
            preview(&summary, &consents, &titles)
        };
        Ok(render(&outcome, &summary))
    });
    page.await
}

fn preview(summary: &ImportSummary, consents: &Markup, titles: &Titles) -> Markup {
    let rows = summary.preview.iter().map(|(line, row)| {
        vec![html! { (line) }, identifiers_cell(row), titles.list(&row.purposes)]
    });
    html! {
        div.notice {
            p { (pluralize(summary.usable, "row")) " will be opted out when you import. Nothing \
                has changed yet." }
            (consents)
        }
        @if summary.usable > 0 {
            (table("Row preview", &["Line", "Identifiers", "Purposes"], rows))
        }
        @match &summary.date_question {
            Some(dates) => (question::inputs(std::slice::from_ref(dates), &summary.mapping)),
            None => (question::answers(&summary.mapping)),
        }
    }
}

fn render(outcome: &Markup, summary: &ImportSummary) -> Markup {
    html! {
        (warning_notices(summary.warnings.as_slice()))
        (outcome)
        (summary.columns)
        @for (remark, (line, count)) in &summary.remarks {
            p {
                (pluralize(*count, "line")) ", starting at line " (line) ": "
                (with_code_spans(remark)) "."
            }
        }
        (summary.rejections.show("rejected rows are not imported as opt-outs"))
    }
}

fn identifiers_cell(row: &ImportRow) -> Markup {
    names(row.identifiers.iter().map(|identifier| match &identifier.form {
        Some(Form::Value(value)) => value.clone(),
        _ => format!("hashed {}", identifier.r#type),
    }))
}

/// Validates every row, and fails with a form if the list raises questions. `authorize` is called
/// for each purpose that the rows name.
fn summarize(
    mut table: Table,
    mapping: Mapping,
    types: &TypeRules,
    is_import: bool,
    authorize: impl Fn(&PurposeName) -> Result<(), Failure>,
) -> Result<ImportSummary, UploadError> {
    table.guard_groups(types);
    let columns = html! {
        @for note in table.notes() { p { (with_code_spans(&capitalize(&note))) "." } }
        details { summary { "Mapping" } pre { (table.mapping().to_string()) } }
    };
    let added = ["refrain_line", "refrain_reason"].map(str::to_owned);
    // The byte order mark lets spreadsheet applications detect UTF-8.
    let header = format!("\u{feff}{}", csv_line(added.into_iter().chain(table.header())));
    let mut summary = ImportSummary {
        mapping,
        columns,
        usable: 0,
        rows: 0,
        has_subscribers: false,
        purposes: BTreeSet::new(),
        date_question: table.date_question(),
        preview: Vec::new(),
        remarks: BTreeMap::new(),
        rejections: RejectedRows::new("refused.csv".to_owned(), header.into_bytes()),
        warnings: Warnings::default(),
    };
    let mut questions = loop {
        let line = match table.next() {
            Ok(Some(line)) => line,
            Ok(None) => break Vec::new(),
            Err(TableError::Ambiguous(questions)) => break questions,
            Err(error) => return Err(invalid_file(error)),
        };
        let (line, remarks) = match line {
            Line::Rejected(rejected) => {
                summary.reject(rejected, table.cells());
                continue;
            }
            Line::Remark(line, remark) => (line, vec![remark]),
            Line::Row(line, row, remarks) => {
                for name in &row.purposes {
                    // The cluster rejects only the row if a name is invalid.
                    if !summary.purposes.contains(name)
                        && let Ok(purpose) = PurposeName::parse(name)
                    {
                        authorize(&purpose)?;
                        if summary.purposes.len() < limits::MAX_PURPOSES {
                            summary.purposes.insert(name.clone());
                        }
                    }
                }
                summary.warnings.predict(&row, types, table.mapping().region);
                summary.rows += 1;
                summary.usable += u64::from(!Remark::is_repeat(&remarks));
                if summary.preview.len() < PREVIEW_ROWS {
                    summary.preview.push((line, row));
                }
                (line, remarks)
            }
        };
        summary.has_subscribers |= remarks.contains(&Remark::NotOptedOut);
        for remark in remarks {
            summary.remarks.entry(describe(remark)).or_insert((line, 0)).1 += 1;
        }
    };
    // The dates of a known format are left unread on purpose, so they are only offered.
    if !table.is_known_format() && (is_import || !questions.is_empty()) {
        questions.extend(summary.date_question.clone());
    }
    if questions.is_empty() {
        return Ok(summary);
    }
    Err(UploadError(question::render(&questions, &summary.mapping)))
}

impl ImportSummary {
    fn reject(&mut self, rejected: RejectedRow, cells: &[String]) {
        let line = rejected.line.to_string();
        self.rejections.add(rejected, |reason| {
            let cells = cells.iter().map(String::as_str);
            csv_line([&*line, reason].into_iter().chain(cells)).into_bytes()
        });
    }
}

fn describe(remark: Remark) -> String {
    match remark {
        Remark::Comment => "skipped because the line is a comment".to_owned(),
        Remark::Unlinked => "an identifier may belong to someone else, so it is imported \
            separately from the rest of the row"
            .to_owned(),
        Remark::ExtraChannel => {
            "a channel such as postal mail is imported separately from the rest of the row"
                .to_owned()
        }
        Remark::NotOptedOut | Remark::Held => {
            "skipped because the row is not an opt-out".to_owned()
        }
        Remark::Bounce => "a bounce, which blocks only its address".to_owned(),
        Remark::Superseded => "skipped because a later row or time opts in again".to_owned(),
        Remark::Contradicted => "opted out, although the file also has an opt-in".to_owned(),
        Remark::NewRange => {
            "a phone number is in no known range, but was accepted because it fits \
            the country's general pattern"
                .to_owned()
        }
        Remark::UnusableTime(reason) => format!(
            "the timestamp is invalid ({reason}), so the time of the import is used instead, which \
             overrides any newer consent"
        ),
        Remark::UnusableIdentifier(reason) | Remark::MissedIdentifier(reason) => {
            format!("some of the row's identifiers might not be opted out ({reason})")
        }
    }
}

/// The second pass over a file.
struct Batches {
    table: Table,
    summary: ImportSummary,
    /// The rows to write next.
    rows: Vec<ImportEntry>,
    /// The line number and the cells of each of these rows.
    lines: Vec<(u64, Vec<String>)>,
    /// Number of rows before the current batch.
    sent: u64,
    /// Number of accepted lines.
    accepted: u64,
    /// The line number of the last row before the current batch.
    last_line: u64,
    /// A line that is sent as several rows is reported once.
    last_rejected_line: u64,
    tally: Tally,
}

impl Batches {
    /// Records the cluster's response to the current batch, and reads the next one.
    fn advance(mut self, response: ImportOptOutsResponse) -> Result<Self, UploadError> {
        self.summary.warnings.add(&response.warnings);
        let mut rejections = response.refusals.into_iter().peekable();
        let mut results = response.results.into_iter().peekable();
        for (line, cells) in self.lines.drain(..) {
            let is_first = std::mem::replace(&mut self.last_line, line) != line;
            match rejections.next_if(|rejection| rejection.row == self.sent) {
                Some(ImportRefusal { reason, message, .. }) if line != self.last_rejected_line => {
                    self.last_rejected_line = line;
                    self.summary.reject(RejectedRow { line, reason, message }, &cells);
                }
                Some(_) => {}
                None => self.accepted += u64::from(is_first),
            }
            if let Some(result) = results.next_if(|result| result.row == self.sent) {
                self.tally.add(line, &result);
            }
            self.sent += 1;
        }
        let (mut identifiers, mut purposes, mut bytes) = (0, 0, 0);
        while self.rows.len() < limits::MAX_IMPORT_CHUNK_ROWS
            && identifiers < BATCH_IDENTIFIERS
            && purposes < BATCH_PURPOSES
            && bytes < BATCH_BYTES
            && let Some(line) = self.table.next().map_err(invalid_file)?
        {
            if let Line::Row(line, mut row, remarks) = line {
                let is_bounce = prepare_bounce(&mut row, &remarks);
                let cells = self.table.cells();
                identifiers += row.identifiers.len();
                purposes += row.purposes.len();
                bytes += size_of_val(cells) + cells.iter().map(String::len).sum::<usize>();
                self.rows.push(ImportEntry::new(row, is_bounce));
                self.lines.push((line, cells.to_vec()));
            }
        }
        Ok(self)
    }
}

async fn import(upload: &mut Upload, summary: ImportSummary) -> Result<Markup, UploadError> {
    let (web, form) = (upload.visitor.web.clone(), &upload.form);
    let mut header = ImportHeader {
        column_types: Vec::new(),
        import_id: web.request_id("")?.to_string(),
        namespace: upload.namespace.to_string(),
        schema_version: upload.visitor.schema_version().await?,
        list: match form.fields.get("list") {
            "" => list_name("", form.file.stem()),
            named => named.to_owned(),
        },
    };
    form.begin_writing();
    let batches = upload.blocking(move |form| {
        let mut table = form.open(Table::open, &summary.mapping)?;
        table.guard_groups(&form.types);
        let batches = Batches {
            table,
            summary,
            rows: Vec::new(),
            lines: Vec::new(),
            sent: 0,
            accepted: 0,
            last_line: 0,
            last_rejected_line: 0,
            tally: Tally::default(),
        };
        batches.advance(ImportOptOutsResponse::default())
    });
    let mut batches = batches.await?;
    header.column_types = batches.table.mapping().column_types();
    let mut gates_pending = false;
    while !batches.rows.is_empty() {
        upload.progress(batches.sent, Some(batches.summary.rows));
        let rows = std::mem::take(&mut batches.rows);
        let response = web.import_rows(&upload.call, &header, batches.sent, &rows).await?;
        gates_pending = response.gates_pending;
        batches = upload.blocking(|_| batches.advance(response)).await?;
    }
    if gates_pending {
        web.await_imported(&upload.call).await?;
    }
    let accepted = batches.accepted;
    let tally = std::mem::take(&mut batches.tally);
    let dates = batches.summary.date_question.as_ref().filter(|_| tally.has_met_consent());
    let outcome = html! {
        div.notice.good[accepted > 0 && dates.is_none()] {
            p { "Imported " (pluralize(accepted, "row")) ": " (group_digits(tally.new)) " new." }
            @for remark in tally.remarks() { p { (remark) "." } }
        }
        @if let Some(dates) = dates {
            div.notice.bad role="alert" { p {
                "The result may depend on dates that were not read. Select their column and import \
                 the file again. If a consent was revoked by mistake, undo this import first."
            } }
            (question::inputs(std::slice::from_ref(dates), &batches.summary.mapping))
        }
    };
    let page = upload.blocking(move |_| {
        drop(batches.table);
        Ok(render(&outcome, &batches.summary))
    });
    page.await
}
