//! Reads the identifier types that a cluster has seen.

use refrain_client::{Client, Error};
use refrain_doctor::TypeReport;
use refrain_proto::v1::NamespaceSettings;

pub async fn report(client: &Client) -> Result<TypeReport, Error> {
    Ok(TypeReport {
        services: client.services().await?,
        namespaces: client.namespaces().await.unwrap_or_default(),
    })
}

/// Warns if `update` declares types that omit a written one, or if that cannot be determined.
pub async fn omitted(client: &Client, name: &str, update: &NamespaceSettings) -> Option<String> {
    if !TypeReport::declares_types(update) {
        return None;
    }
    match report(client).await {
        Ok(report) => report.omitted_types(name, update),
        Err(error) => Some(format!(
            "cannot compare the declared types of {name} with the written ones: {}",
            error.message()
        )),
    }
}
