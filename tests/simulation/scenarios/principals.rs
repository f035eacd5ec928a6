//! Operator helpers for scenarios that require authentication.

use refrain::node::auth::{Grant, Permission, Permissions, PrincipalEntry, TokenHash};
use refrain::node::config::Config;
use refrain::node::domain::Principal;
use refrain::proto::v1::{
    AddRequest, InitRequest, StatusRequest, cluster_service_client::ClusterServiceClient,
};
use test_support::builders::with_token;

use super::harness::TIMEOUT;
use crate::operator::{leader_host, wait_until};
use crate::world::{PEER_PORT, channel, name};

pub const ADA: &str = "ada";
pub const BOB: &str = "bob";

/// Configures two principals with all permissions. Their names are also their access tokens.
pub fn add_principals(config: &mut Config) {
    for name in [ADA, BOB] {
        let all = Grant::unlimited(Permissions::of(&Permission::ALL));
        let tokens = vec![TokenHash::of(name.as_bytes())];
        let entry = PrincipalEntry::new(Principal::parse(name).unwrap(), tokens, vec![all]);
        config.principals.add(entry).unwrap();
    }
}

/// Forms a cluster of three nodes.
pub async fn form(token: &str) {
    let mut cluster = ClusterServiceClient::new(channel(0));
    wait_until("a cluster is formed", TIMEOUT, || {
        let mut cluster = cluster.clone();
        async move { cluster.init(with_token(token, InitRequest {})).await.ok() }
    })
    .await;
    for node in 1..3 {
        let request =
            AddRequest { peer_address: format!("{}:{PEER_PORT}", name(node)), learner: false };
        let mut progress = cluster.add(with_token(token, request)).await.unwrap().into_inner();
        while progress.message().await.unwrap().is_some() {}
    }
}

/// Queries the node `through` and returns the leader that it reports.
pub async fn find_leader(through: usize, token: &str) -> usize {
    wait_until("a leader is known", TIMEOUT, || async {
        let mut cluster = ClusterServiceClient::new(channel(through));
        let status = cluster.status(with_token(token, StatusRequest {})).await.ok()?;
        leader_host(&status.into_inner())
    })
    .await
}
