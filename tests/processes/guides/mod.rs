//! Runs the shell blocks of the guides in order.

mod cli;
mod lists;
mod operations;
mod privacy;
mod rules;
mod services;

/// Starts a node that has a `proposer` and an `approver`, and acts as the former.
const START_WITH_PRINCIPALS: &str = r#"for name in proposer approver; do
      hash=$(printf "$name-token" | sha256sum | cut -c1-64)
      echo "[[principal]]
        name = '$name'
        token_sha256 = '$hash'
        [[principal.grant]]
        permissions = ['check', 'cluster', 'import', 'opt_in', 'opt_out', 'registry']"
    done > refrain.toml
    export REFRAIN_TOKEN=proposer-token
    start --config refrain.toml
    after() { sed -n "s/.*$1 \([0-9a-f-]*\).*/\1/p" "$2"; }"#;
