//! The entry point of a demo node's process.
//!
//! Demo nodes let one console user act in two roles, which defeats two-person approval. They have
//! their own entry point so that no input to `refrain serve` can enable the roles.

use std::{net::SocketAddr, path::Path};

use anyhow::{Result, bail, ensure};
use refrain_auth::Principals;
use refrain_config::{Config, ServeArgs};

use super::node::{PAGES_FILE, RULES_FILE, TOKEN_KEY_FILE};
use crate::cluster::serve::end_with_parent;

/// The console's roles. The first is the default, and can review the sample history's proposal.
const ROLES: [&str; 2] = ["privacy-officer", "support"];

/// Runs a node with the arguments that `DemoNode::start` passes.
pub async fn run(arguments: &[String]) -> Result<()> {
    let [data, client, peer] = arguments else {
        bail!("--node requires a data directory, a client address and a peer address");
    };
    for address in [client, peer] {
        ensure!(
            address.parse::<SocketAddr>()?.ip().is_loopback(),
            "a demo node listens only on loopback; use `refrain serve` instead"
        );
    }
    end_with_parent()?;
    let sibling = |name: &str| Path::new(data).with_file_name(name).display().to_string();
    let args = ServeArgs {
        data: Some(data.clone()),
        listen: Some(client.clone()),
        peer_listen: Some(peer.clone()),
        join: Some("true".to_owned()),
        ready_file: Some(format!("{data}.ready")),
        token_key_file: Some(sibling(TOKEN_KEY_FILE)),
        pages: Some(sibling(PAGES_FILE)),
        proxies: Some(sibling(RULES_FILE)),
        ..ServeArgs::default()
    };
    let mut config = Config::load_without_env(&args)?;
    config.principals = Principals::for_demo(&ROLES)?;
    let _logging = refrain_server::install_logging(&config.log, false)?;
    refrain_base::always_use_blocking_pool();
    refrain_server::run(config, args).await
}
