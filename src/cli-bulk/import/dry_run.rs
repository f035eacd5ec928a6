//! `refrain import --dry-run`: previews an import without sending anything.

use std::time::Duration;

use refrain_cli_client::{
    CommandError, CommandResult, Output, Session, group_digits, pluralize, print_warning,
};
use refrain_domain::TypeRules;
use refrain_lists::{Question, Table, TableError, Warnings};
use refrain_proto::v1::{Identifier, ImportRow, identifier::Form};
use serde_json::json;

use super::report::RowReport;

const MAX_SAMPLE_ROWS: usize = 5;

/// Summary of the rows that an import would send.
#[derive(Default)]
pub struct ImportPreview {
    /// The complete mapping, as TOML.
    mapping: String,
    usable: u64,
    warnings: Warnings,
    pub questions: Vec<Question>,
    date_question: Option<Question>,
    /// The first few valid rows, each as a tuple of line number, masked identifiers and purposes.
    samples: Vec<(u64, Vec<String>, String)>,
}

/// Reads the namespace's identifier types, as far as the cluster is reachable and permits it.
pub async fn type_rules(session: &Session) -> Result<TypeRules, CommandError> {
    let client = session.flags.builder()?.connect_patience(Duration::ZERO).build()?;
    let (namespaces, services) = tokio::join!(client.namespaces(), client.services());
    if let Some(error) = namespaces.as_ref().err().or(services.as_ref().err()) {
        session.output.note(format_args!(
            "cannot read the namespace's identifier types ({}), so a wrong type may be reported \
             only by the import itself",
            error.reason()
        ));
    }
    let namespace = session.flags.namespace.as_deref().filter(|name| !name.is_empty());
    Ok(TypeRules::listed(
        namespace.unwrap_or("default"),
        &namespaces.unwrap_or_default(),
        &services.unwrap_or_default().written_types,
    ))
}

pub fn read(
    mut table: Table,
    types: &TypeRules,
    report: &mut RowReport,
) -> Result<ImportPreview, TableError> {
    let mut preview =
        ImportPreview { mapping: table.saved_mapping().to_string(), ..ImportPreview::default() };
    table.guard_groups(types);
    let mut previous = 0;
    loop {
        let line = match table.next() {
            Ok(Some(line)) => line,
            Ok(None) => break,
            Err(TableError::Ambiguous(questions)) => {
                // The mapping selects only the certain rows, so it must not be reused.
                (preview.questions, preview.mapping) = (questions, String::new());
                break;
            }
            Err(error) => return Err(error),
        };
        if let Some((refrain_client::TaggedRow { tag: line, row }, _)) = report.record_line(line) {
            preview.warnings.predict(&row, types, table.mapping().region);
            // A line can produce several rows.
            preview.usable += u64::from(std::mem::replace(&mut previous, line) != line);
            if preview.samples.len() < MAX_SAMPLE_ROWS {
                let purposes = row.purposes.join(", ");
                preview.samples.push((line, masked_identifiers(&row, types), purposes));
            }
        }
    }
    preview.date_question = table.date_question();
    Ok(preview)
}

pub fn show(preview: &ImportPreview, report: &RowReport, output: &Output) -> CommandResult {
    for warning in preview.warnings.as_slice() {
        print_warning(output.format, warning);
    }
    let samples = preview.samples.iter();
    let samples = samples.map(|(line, identifiers, purposes)| {
        json!({
            "line": line,
            "identifiers": identifiers,
            "purposes": purposes
        })
    });
    let mut json = json!({
        "rows": report.rows(),
        "usable": preview.usable,
        "mapping": preview.mapping,
        "shown": samples.collect::<Vec<_>>(),
        "refused": report.count(),
        "refusals": report.json(),
    });
    for (name, count) in report.remark_counts() {
        json[name] = count.into();
    }
    let (usable, rows) = (group_digits(preview.usable), pluralize(report.rows(), "row"));
    let mut text = vec![format!("would send {usable} of {rows}; nothing was sent")];
    for (line, identifiers, purposes) in &preview.samples {
        let identifiers = identifiers.join(", ");
        text.push(format!("  line {line}: {identifiers} would be opted out of {purposes}"));
    }
    text.extend(report.remarks());
    if report.count() > 0 {
        text.push(format!("rejected {}", pluralize(report.count(), "row")));
        text.push(report.text());
    }
    if let Some(question) = &preview.date_question {
        text.push(question.to_string());
        text.extend(question.flags().iter().map(|flag| format!("  {flag}")));
    }
    if preview.questions.is_empty() {
        let heading =
            "# The mapping. Save it with --save-mapping FILE, and use it with --mapping FILE.";
        text.push(format!("\n{heading}\n{}", preview.mapping.trim()));
    }
    output.show(text.join("\n"), json)?;
    Ok(report.exit_status())
}

/// Formats each of the row's identifiers as its type and masked value.
fn masked_identifiers(row: &ImportRow, types: &TypeRules) -> Vec<String> {
    let describe = |identifier: &Identifier| match &identifier.form {
        Some(Form::Value(value)) => format!("{} {}", identifier.r#type, masked(value)),
        _ => format!("{} (hashed)", identifier.r#type),
    };
    let (groups, person): (Vec<_>, Vec<_>) =
        row.identifiers.iter().partition(|one| types.is_group(&one.r#type));
    if person.is_empty() {
        return groups
            .into_iter()
            .map(|one| format!("every member of {}", describe(one)))
            .collect();
    }
    person.into_iter().map(describe).collect()
}

/// Replaces every letter and digit except the first with `*`, leaving punctuation intact.
fn masked(value: &str) -> String {
    let mut first = true;
    let mask = |c: char| {
        let keep = !c.is_alphanumeric() || std::mem::take(&mut first);
        if keep { c } else { '*' }
    };
    value.chars().map(mask).collect()
}
