//! Records a browser's signal and its earlier opt-outs for the holder of a site link.

use axum::{
    http::StatusCode,
    response::{IntoResponse as _, Response},
};
use refrain_api::status::{Failure, Input};
use refrain_base::limits;
use refrain_domain::{Millis, PurposeName, Rejection};
use refrain_proto::v1::{ReportSignalRequest, Signal};
use serde_json::json;

use super::{super::holder::LinkHolder, PageContext, json_response};

/// A smaller difference between the clocks is attributed to the request's latency.
const MAX_IGNORED_SKEW_MS: u64 = 1_000;

/// Records a Global Privacy Control signal. Responds with 202 if it was spooled.
pub async fn signal(ctx: &PageContext, holder: &LinkHolder) -> Result<Response, Failure> {
    let request = ReportSignalRequest {
        namespace: holder.link.subject.namespace.clone(),
        identifiers: holder.link.subject.identifiers.clone(),
        signal: Signal::Gpc.into(),
        ..Default::default()
    };
    let reported = ctx.web.report_or_spool_signal(holder.call.clone(), request);
    let status = Box::pin(reported).await?;
    Ok(status.map_or(StatusCode::ACCEPTED, |_| StatusCode::OK).into_response())
}

/// Records each `opted_out=PURPOSE-TIME` field. The field `now` contains the device's time.
pub async fn opt_outs(ctx: &PageContext, holder: &LinkHolder) -> Result<Response, Failure> {
    let fields = ctx.form.all("opted_out");
    if fields.len() > limits::MAX_PURPOSES_PER_REQUEST {
        return Err(Rejection::TooManyPurposes.into());
    }
    let parse_time = |text: &str| text.parse::<u64>().map_err(|_| Input::NumberInvalid);
    let device_now = parse_time(ctx.form.get("now"))?;
    let Millis(node_now) = ctx.web.authority().time_for_ids();
    let is_skewed = node_now.abs_diff(device_now) > MAX_IGNORED_SKEW_MS;
    let now = if is_skewed { node_now } else { device_now };
    let (mut opt_outs, mut ignored) = (Vec::new(), Vec::new());
    for field in &fields {
        let (name, time) = field.split_once('-').ok_or(Input::NumberInvalid)?;
        let age = device_now.saturating_sub(parse_time(time)?);
        match PurposeName::parse(name) {
            Ok(purpose) => opt_outs.push((purpose, Millis(now.saturating_sub(age).max(1)))),
            Err(_) => ignored.push(name.to_owned()),
        }
    }
    let (tokens, deadline) = (holder.writable_tokens(), ctx.deadline.step());
    let recorded = ctx.web.record_browser_opt_outs(&holder.namespace, tokens, opt_outs, deadline);
    ignored.extend(Box::pin(recorded).await?.iter().map(ToString::to_string));
    Ok(json_response(&json!({ "ignored": ignored })))
}
