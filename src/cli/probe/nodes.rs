//! The nodes of the cluster, each asked for itself: one that fails is not replaced by another.

use std::{sync::Arc, time::Instant};

use futures::future::join_all;
use refrain::{
    client::{Client, identifier},
    net::tls::Trust,
    proto::v1::{CheckRequest, Identifier},
};
use refrain_domain::Namespace;
use zeroize::Zeroizing;

use super::record::Trial;
use crate::cli::program::{ClientArgs, Failure, Session};

#[derive(Clone)]
pub struct Node {
    pub address: String,
    /// Asks it and no other.
    pub client: Client,
    /// The token that it is asked with.
    pub bearer: Option<Arc<Zeroizing<String>>>,
    pub trust: Trust,
}

/// The person that is opted out and in again: the same for all passes, so that nothing grows but the journal.
pub fn subject() -> Vec<Identifier> {
    vec![identifier::value("account", "refrain-probe")]
}

/// Whether that person's data may be used.
pub fn question(purpose: &str) -> CheckRequest {
    CheckRequest {
        namespace: Namespace::probe().to_string(),
        identifiers: subject(),
        purpose: purpose.to_owned(),
        ..Default::default()
    }
}

/// The nodes that the flags name, if they name several; else all members that the one lists.
pub async fn find(session: &Session) -> Result<Vec<Node>, Failure> {
    let args = &session.flags;
    let mut addresses = args.endpoint.clone();
    if let [one] = &addresses[..] {
        // Members have hosts and ports alone; they are reached as this one is.
        let scheme = one.find("://").map_or("", |at| &one[..at + 3]).to_owned();
        let status = session.client.cluster_status().await?;
        let members = status.members.into_iter().map(|it| it.client_address);
        let members = members.filter(|it| !it.is_empty());
        addresses = members.map(|it| format!("{scheme}{it}")).collect();
        addresses.sort_unstable();
    }
    // As a service that is built for today's purposes: a floor that rises refuses those that aren't.
    let purposes = session.client.purposes().await;
    let schema_version = purposes.map_or(0, |it| it.schema_version);
    let (bearer, trust) = (args.token()?.map(Arc::new), args.trust()?);
    let nodes = addresses.into_iter().map(|address| {
        let only = ClientArgs {
            endpoint: vec![address.clone()],
            namespace: Some(Namespace::probe().to_string()),
            ..args.clone()
        };
        Ok(Node {
            address,
            client: (only.builder()?)
                .service("refrain-probe")
                .schema_version(schema_version)
                .build()?,
            bearer: bearer.clone(),
            trust: trust.clone(),
        })
    });
    nodes.collect()
}

/// Asks all nodes at once, and notes how long each took.
pub async fn ask<'a, T>(
    trial: &mut Trial,
    nodes: &'a [Node],
    question: impl AsyncFn(&'a Node) -> T,
) -> Vec<(&'a Node, T)> {
    let question = &question;
    let asked = nodes.iter().map(|node| async move {
        let begun = Instant::now();
        (node, question(node).await, begun.elapsed())
    });
    let answers = join_all(asked).await.into_iter();
    let answers = answers.map(|(node, answer, took)| {
        trial.times.push(took);
        (node, answer)
    });
    answers.collect()
}
