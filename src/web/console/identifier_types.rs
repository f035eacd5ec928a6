//! Findings about identifier types, which several pages show.

use maud::{Markup, html};
use refrain_api::status::Failure;
use refrain_doctor::{Severity, TypeReport};
use refrain_proto::v1::{ListNamespacesRequest, ListServicesRequest, NamespaceSettings};

use super::{
    components::{capitalize, with_code_spans},
    visitor::Visitor,
};

pub async fn type_report(visitor: &Visitor) -> Result<TypeReport, Failure> {
    let services = visitor.send(ListServicesRequest {}).await?;
    let namespaces = visitor.send(ListNamespacesRequest {}).await.unwrap_or_default();
    Ok(TypeReport { services, namespaces })
}

/// Renders a warning if the types that `update` declares omit one that has been written.
pub async fn omitted_types(
    visitor: &Visitor,
    namespace: &str,
    update: Option<&NamespaceSettings>,
) -> Markup {
    let Some(update) = update.filter(|update| TypeReport::declares_types(update)) else {
        return html! {};
    };
    let warning = match type_report(visitor).await {
        Ok(report) => report.omitted_types(namespace, update),
        Err(failure) => {
            Some(format!("cannot compare the declared types with the written ones: {failure}"))
        }
    };
    html! { @if let Some(warning) = warning { strong { (capitalize(&warning)) "." } " " } }
}

pub fn mistakes(report: &TypeReport) -> Markup {
    let findings = report.findings();
    html! {
        @if !findings.is_empty() {
            section aria-labelledby="mistakes" {
                h2 #mistakes { "Identifier mistakes" }
                @for (severity, finding) in &findings {
                    p {
                        @if *severity == Severity::Fix { span.no { "Action required" } " " }
                        (with_code_spans(&capitalize(finding))) "."
                    }
                }
            }
        }
    }
}
