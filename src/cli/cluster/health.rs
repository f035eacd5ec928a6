//! `refrain health`: queries one node's `grpc.health.v1` service. Intended for container health
//! checks.

use clap::Args;
use refrain_cli_client::{Bad, CommandError, CommandResult, Good, Session, exit};
use refrain_client::Client;
use serde_json::json;

#[derive(Debug, Args)]
pub struct HealthArgs {
    /// Health check to run [default: readiness]
    ///
    /// Use `live` to check liveness. Use `links` to check whether the node can accept opt-outs from
    /// unsubscribe links and browser signals. You can also pass the full name of a gRPC service.
    #[arg(long, value_name = "NAME", default_value = "")]
    service: String,
}

impl HealthArgs {
    /// Checks the first endpoint. Every failure exits with 1, as container health checks expect.
    pub async fn run(self, session: &Session) -> CommandResult {
        let Session { client, output, .. } = session;
        let serving = client.health(&self.service).await;
        let serving =
            serving.map_err(|error| CommandError::from(error).with_status(exit::FAILED))?;
        let reason = if serving { String::new() } else { reason(client).await.unwrap_or_default() };
        let text = match reason.as_str() {
            _ if serving => output.paint.text(Good, "serving"),
            "" => output.paint.text(Bad, "not serving"),
            detail => output.paint.text(Bad, format!("not serving: {detail}")),
        };
        let json = json!({ "service": self.service, "serving": serving, "reason": reason });
        output.show(text, json)?;
        Ok(if serving { exit::OK } else { exit::FAILED })
    }
}

/// Returns the reason why the node is not ready, as reported by the cluster status RPC. That RPC
/// works even on an unhealthy node.
async fn reason(client: &Client) -> Option<String> {
    let status = client.cluster_status().await.ok()?;
    let mut members = status.members.into_iter();
    let own = members.find(|member| member.node_id == status.answered_by)?;
    own.health.filter(|health| !health.ready).map(|health| health.reason)
}
