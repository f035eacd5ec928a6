//! Estimates, for the import preview, how many rows could revoke a consent.

use std::{sync::Arc, time::Duration};

use maud::{Markup, html};
use refrain_api::convert;
use refrain_auth::{Permission::Check, Requirement};
use refrain_domain::{
    Change, DecisionQuery, Millis, Namespace, PurposeName, Rejection, ServiceName, State, TokenKey,
};
use refrain_formats::labels::pluralize;
use refrain_lists::{Line, Mapping, Table, partition::ROWS_PER_BATCH};
use refrain_proto::v1::ImportRow;
use tokio::time::timeout;

use super::upload::{Upload, UploadError, invalid_file};

/// Maximum time by which counting delays the preview.
const TIMEOUT: Duration = Duration::from_secs(10);

pub async fn preview(upload: &mut Upload, mapping: Mapping) -> Markup {
    let counted = timeout(TIMEOUT, count(upload, mapping)).await;
    html! {
        p {
            @if let Ok(Ok(rows)) = counted {
                @if rows == 0 { "No row revokes a consent of its own identifiers." }
                @else { strong { "Up to " (pluralize(rows, "row")) " could revoke a consent." } }
                " Consents of linked identifiers and in child namespaces are not counted."
            } @else {
                "This import may revoke consents, but they could not be counted. "
                @if upload.visitor.has_all_purposes(Check, upload.namespace.as_str()) {
                    "Try again, or split the file."
                } @else {
                    "Counting needs the " code { (Check) } " permission for all purposes."
                }
            }
        }
    }
}

async fn count(upload: &mut Upload, mapping: Mapping) -> Result<u64, UploadError> {
    let (web, call) = (upload.visitor.web.clone(), upload.call.clone());
    let requirement = Requirement::over(Check, Some(&upload.namespace));
    let deadline = call.deadline().long_call_step();
    let read = web.read_with_deadline(&call, deadline, requirement, |state, at| {
        Ok((Arc::new(state.clone_for_reads()), at))
    });
    let (state, at) = read.await?;
    let mut table = upload.blocking(move |form| form.open(Table::open, &mapping)).await?;
    let mut total = 0;
    loop {
        let (web, state, namespace) = (web.clone(), Arc::clone(&state), upload.namespace.clone());
        let batch = upload.blocking(move |_| {
            let (mut rows, mut found) = (0, 0);
            while rows < ROWS_PER_BATCH
                && let Some(line) = table.next().map_err(invalid_file)?
            {
                if let Line::Row(_, row, _) = line {
                    let key = &web.parts().token_key;
                    rows += 1;
                    // The count is an upper bound, so it includes rows that cannot be evaluated.
                    found +=
                        u64::from(could_revoke(&state, at, key, &namespace, &row).unwrap_or(true));
                }
            }
            Ok((table, rows, found))
        });
        let (rest, rows, found) = batch.await?;
        call.throttle_items(rows).await?;
        total += found;
        if rows < ROWS_PER_BATCH {
            return Ok(total);
        }
        table = rest;
    }
}

/// Returns whether one of the row's identifiers has a consent that overlaps the row's purposes and
/// is not newer than the row's date.
fn could_revoke(
    state: &State,
    at: Millis,
    key: &TokenKey,
    namespace: &Namespace,
    row: &ImportRow,
) -> Result<bool, Rejection> {
    let settings = state.read_settings(namespace);
    let tokens = settings.tokenizer(key).tokens(row.identifiers.as_slice())?;
    let query = DecisionQuery {
        namespace,
        tokens: &tokens,
        purpose: &PurposeName::root(),
        service: &ServiceName::none(),
        schema_version: state.registry().schema_version(),
        min_revision: 0,
        at,
        region: None,
    };
    let records = state.preferences_of(&tokens, &query)?.records;
    let date = row.expressed_at.as_ref().and_then(|date| convert::time(date).ok());
    Ok(records.iter().any(|(_, record)| {
        let mut purposes = row.purposes.iter().filter_map(|name| PurposeName::parse(name).ok());
        matches!(record.change, Change::OptIn)
            && !record.unconfirmed
            && record.valid_until.is_none_or(|until| until > at)
            && date.is_none_or(|date| record.stated_at <= date)
            && purposes.any(|purpose| state.registry().overlaps(&purpose, &record.purpose))
    }))
}
