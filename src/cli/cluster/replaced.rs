//! `refrain cluster replaced`: lists opt-outs that were committed on a node and later overwritten
//! in that node's Raft log.

use refrain_cli_client::{CommandResult, Session, exit, json, pluralize, with, without};
use refrain_proto::v1::{ReplacedOptOut, ReplacedResponse, identifier::Form};
use serde_json::{Value, json};

/// Lists the committed opt-outs that were later overwritten in the node's Raft log. If `send` is
/// set, resubmits those opt-outs to the cluster.
pub async fn run(send: bool, session: &Session) -> CommandResult {
    let response = session.client.replaced(send).await?;
    let (count, resent) = (response.count, response.sent);
    let mut lines: Vec<String> = response.opt_outs.iter().map(as_text).collect();
    let rejected = send && count > 0;
    lines.push(if rejected {
        format!(
            "the cluster accepted only {resent} of {}, so the node has kept its entire list of \
             overwritten opt-outs. See the node's log for the reason for each rejection. Register \
             any missing purposes or namespaces, then run this command again. To discard the \
             rejected opt-outs instead, stop the node and delete the `replaced` subdirectory of \
             the data directory",
            pluralize(count, "opt-out")
        )
    } else if send {
        format!("resent and applied {}", pluralize(resent, "opt-out"))
    } else if count == 0 {
        "no opt-outs were overwritten in this node's log".to_owned()
    } else {
        let others = response.others;
        format!(
            "{count} opt-outs and {others} other changes were committed on this node but later \
             overwritten by the cluster; use --send to resend the opt-outs (the other changes \
             will not be resent)"
        )
    });
    session.output.show(lines.join("\n"), as_json(&response))?;
    Ok(if rejected { exit::DATA } else { exit::OK })
}

fn tokens(opt_out: &ReplacedOptOut) -> Vec<String> {
    let tokens = opt_out.identifiers.iter().filter_map(|identifier| match &identifier.form {
        Some(Form::Token(token)) => Some(format!("{}:{token}", identifier.r#type)),
        _ => None,
    });
    tokens.collect()
}

fn as_text(opt_out: &ReplacedOptOut) -> String {
    let purposes = if opt_out.purposes.is_empty() {
        "(signal)".to_owned()
    } else {
        opt_out.purposes.join(", ")
    };
    let subject = tokens(opt_out).join(", ");
    format!("{}  {purposes}  {subject}", opt_out.namespace)
}

/// Converts the response to JSON, replacing each opt-out's `identifiers` with `tokens`.
fn as_json(response: &ReplacedResponse) -> Value {
    let opt_outs = response.opt_outs.iter().map(|opt_out| {
        let fields = without(json(opt_out), &["identifiers"]);
        with(fields, json!({ "tokens": tokens(opt_out) }))
    });
    let opt_outs: Vec<Value> = opt_outs.collect();
    with(json(response), json!({ "opt_outs": opt_outs }))
}

#[cfg(test)]
mod tests {
    use refrain_client::identifier;

    use super::*;

    #[test]
    fn json_shows_tokens_instead_of_identifiers() {
        let response = ReplacedResponse {
            opt_outs: vec![ReplacedOptOut {
                namespace: "acme".to_owned(),
                identifiers: vec![identifier::token("email", "1:ab")],
                purposes: vec!["sale".to_owned()],
                received_at: None,
                principal: "ada".to_owned(),
            }],
            count: 1,
            others: 2,
            sent: 0,
        };
        let expected = json!({
            "opt_outs": [{
                "namespace": "acme",
                "tokens": ["email:1:ab"],
                "purposes": ["sale"],
                "principal": "ada",
                "received_at": "",
            }],
            "count": 1,
            "others": 2,
            "sent": 0,
        });
        assert_eq!(as_json(&response), expected);
    }
}
