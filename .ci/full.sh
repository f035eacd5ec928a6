# shellcheck shell=bash
# The sections of `.ci/run full`, one function each. Sourced by `.ci/run`.

sections=(rules cluster connectors browser site-audit upgrade image clients migration services kubernetes release relay alerts valgrind faults seeds fuzz mutations-model mutations-gates mutations-scenarios mutations-seeds mutations-processes install features msrv advisories rustdoc)

# Selects the ignored tests, except measurements and tools.
slow=(--ignored --skip speed:: --skip seeds::one_seed)

# The modules of the `processes` suite that run in the `cluster` section.
cluster_tests=(backup:: damage:: encryption:: power_cuts:: restarts::)

# The tests of the `processes` suite that only the full tier runs.
full_tier_tests=("${cluster_tests[@]}" sync:: console:: site_audit:: rest_api_conforms_to_openapi_document)

# The earliest release from which a rolling upgrade works.
baseline=854bb6ff

# Builds the binary of an earlier commit, unless it is cached, and exports its path as TEST_PREVIOUS_BIN.
use_previous() {
    local cache=$target/previous
    export TEST_PREVIOUS_BIN=$cache/refrain-$1
    [[ ! -x $TEST_PREVIOUS_BIN ]] || return 0
    git cat-file -e "$1^{commit}" || { echo "commit $1 is missing; run git fetch --unshallow" && return 1; }
    # Outside the checkout, or cargo would treat the old package as a part of this workspace.
    local tree=$scratch/$1
    mkdir -p "$tree" "$cache"
    git archive "$1" | tar --extract --touch --directory "$tree"
    # The current debug profile replaces the old one, which optimizes every dependency and is slow to build.
    awk '/^\[/ { dev = /^\[profile\.dev/ } dev' Cargo.toml >"$scratch/profile.toml"
    (cd "$tree" && CARGO_INCREMENTAL=0 cargo build --locked --target-dir "$cache/build" \
        --config "$scratch/profile.toml" --config 'profile.dev.package."*".opt-level=0')
    cp "$cache/build/debug/refrain" "$TEST_PREVIOUS_BIN"
}

# Runs tests of this tier one at a time, because each loads a cluster of its own. Fails if a name matches no test.
ignored() {
    local binary=$1
    shift
    cargo test --locked --test "$binary" -- --ignored --test-threads 1 --exact "$@" | tee "$scratch/tests.txt"
    grep -q "^test result: ok\. $# passed" "$scratch/tests.txt"
}

new_seed() { echo $((RANDOM << 15 | RANDOM)); }

# The decision rules and the list parsers.
full_rules() {
    export PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-$(new_seed)}
    echo "to replay: PROPTEST_RNG_SEED=$PROPTEST_RNG_SEED .ci/run full rules"
    # Optimizing takes less time than it saves on the random histories.
    step "all property cases" env TEST_ALL_CASES=1 cargo test --locked --tests -p refrain-domain -p refrain-lists \
        --config profile.dev.package.refrain-domain.opt-level=2
}

# Consensus and storage, simulated and in real time.
full_cluster() {
    need python cc disk strace balancers "power cuts"
    step "slow tests" cargo test --locked --tests --workspace --exclude refrain-domain -- "${slow[@]}" --test-threads 2
    step "faults" cargo test --locked --test faults -- --test-threads 2
    step "process tests" cargo test --locked --test processes -- "${cluster_tests[@]}" --test-threads 2
}

full_connectors() {
    local tool
    for tool in python postgres postfix; do require "$tool"; done
    # The test of mistakes in identifiers runs the Python client from its source.
    pip_install googleapis-common-protos 'grpclib<0.5' pandas
    step "process tests" cargo test --locked --test processes -- sync:: --test-threads 2
    # The providers' packages pin other versions than the interop tests, so they get their own venv.
    local venv=$target/python-providers
    pip_install -r tests/providers/requirements.txt
    step "providers" env REFRAIN_BIN="$target/debug/refrain" "$venv/bin/pytest" -q -rs -p no:cacheprovider tests/providers
}

full_browser() {
    require python
    require browser
    step "browser tests" cargo test --locked --test processes -- console:: --test-threads 2
}

full_site-audit() {
    require browser
    step "site audits" cargo test --locked --test processes -- site_audit:: --include-ignored --test-threads 2
}

# Mixed clusters with the baseline and with the latest release.
full_upgrade() {
    local commit release
    release=$(git tag --merged HEAD --no-contains HEAD --list 'v[0-9]*' --sort=-version:refname | grep -v -m 1 -- -) || true
    for commit in "$baseline" ${release:+"$release"}; do
        step "build $commit" use_previous "$commit"
        step "upgrade from $commit" ignored processes \
            upgrade::rolling_upgrade_and_downgrade_lose_no_writes \
            upgrade::transfer::transfers_between_versions_fail_no_call \
            upgrade::writes::previous_release_applies_every_kind_of_write \
            restarts::client_survives_rolling_upgrade_and_downgrade
    done
}

full_image() {
    require docker
    # Built first, because a compiler running beside the containers would disturb their elections.
    step "static binary" deploy/build-image.sh --dev --no-image
    export TEST_STATIC_BIN=$target/static/debug/refrain
    step "compose cluster" ignored processes \
        docker::compose_cluster_denies_with_one_node_stopped docker::compose_guides_work \
        docker::compose_forms_no_cluster_after_lost_volume_or_with_one_key
}

full_clients() {
    local tool
    for tool in python node go openapi; do require "$tool"; done
    step "build" cargo build --locked --bin refrain --example conformance
    apt_install rabbitmq-server redis-server
    step "Python client" env REFRAIN_BIN="$target/debug/refrain" clients/python/check "$target/python-client" -m ""
    test_clients
    step "conformance" conformance tests/conformance/test_cases.py tests/conformance/test_readmes.py
    step "OpenAPI document" cargo test --locked --test processes rest_api_conforms_to_openapi_document
    step "generated client" conformance tests/conformance/test_generated.py
}

full_migration() {
    local tool venv=$target/python-migration
    for tool in postgres java grpcurl; do require "$tool"; done
    pip_install -r tests/migration/requirements.txt "$(grep ^mypy== clients/python/requirements-test.txt)" ./clients/python
    step "types" "$venv/bin/mypy" --strict --ignore-missing-imports --cache-dir /dev/null examples/export
    step "Java style" java_style
    step "build" cargo build --locked --bin refrain
    step "migration" env REFRAIN_BIN="$target/debug/refrain" PATH="$venv/bin:$PATH" \
        pytest -q -rs -p no:cacheprovider tests/migration
    apt_install time tzdata
    step "log audit" python3 -B tests/migration/audit_log.py "$target/debug/refrain" 5000 50000
}

# Google's rules are warnings, which do not affect Checkstyle's exit status.
java_style() {
    checkstyle -c /google_checks.xml examples/java | tee "$scratch/style.txt"
    ! grep -q WARN "$scratch/style.txt"
}

# Backups with MinIO, and SSO with Canaille.
full_services() {
    local tool venv=$target/python-services
    for tool in minio browser; do require "$tool"; done
    pip_install -r tests/services/requirements.txt
    step "build" cargo build --locked --bin refrain
    step "services" env REFRAIN_BIN="$target/debug/refrain" PATH="$venv/bin:$PATH" \
        pytest -q -rs -p no:cacheprovider tests/services
}

deployment() {
    pip_install -r tests/deployment/requirements.txt
    "$venv/bin/pytest" -q -p no:cacheprovider "tests/deployment/$1"
}

full_kubernetes() {
    local tool
    for tool in docker helm kubernetes; do require "$tool"; done
    export TEST_IMAGE=refrain:test REFRAIN_BIN=$target/static/debug/refrain
    step "chart values" deployment test_chart.py
    step "Kustomize manifests" deployment test_kustomize.py
    step "image" deploy/build-image.sh --dev --tag "$TEST_IMAGE"
    step "chart and Kustomize" deployment test_kubernetes.py
}

full_release() {
    local tool
    for tool in docker helm node; do require "$tool"; done
    apt_install iproute2
    export TEST_RELEASE=$scratch/release
    step "artifacts" deploy/release/build --dev "$TEST_RELEASE"
    step "installation" deployment test_release.py
}

# The relay with each broker, and the examples of its guide. librdkafka is built from source.
full_relay() {
    apt_install make g++ pkg-config libssl-dev zlib1g-dev netcat-openbsd amqp-tools kcat
    require python
    require brokers
    local relay=(cargo test --locked --features nats,rabbitmq,kafka --test relay)
    step "relay" "${relay[@]}" -- --test-threads 2
    step "relay guide" "${relay[@]}" -- --ignored guide::
    step "long delivery timeout" "${relay[@]}" -- --ignored \
        long_delivery_timeout_does_not_forward_on_stale_decision | tee "$scratch/tests.txt"
    grep -q '^test result: ok\. [1-9]' "$scratch/tests.txt"
}

full_alerts() {
    require prometheus
    need disk
    ignored faults alerts::each_fault_raises_only_its_own_alert alerts::alert_rules_pass_promtool_tests
    export REFRAIN_BIN=$target/debug/refrain
    step "scrape configuration and silent services" deployment test_prometheus.py
}

full_valgrind() {
    require valgrind
    ignored processes instructions::check_instruction_count_is_stable
}

# The fault runs with a new seed, including those with five nodes and with network namespaces.
full_faults() {
    need cc disk namespaces "power cuts"
    export NEMESIS_SEED=${NEMESIS_SEED:-$RANDOM} POWER_SEED=${POWER_SEED:-$RANDOM}
    echo "NEMESIS_SEED=$NEMESIS_SEED POWER_SEED=$POWER_SEED"
    step "nemesis" cargo test --locked --test faults -- --include-ignored hold_invariants gates::
    step "power cuts" cargo test --locked --test processes power_cuts::
}

full_seeds() {
    export FROM=${FROM:-$(new_seed)} SEEDS=${SEEDS:-200}
    echo "to replay: FROM=$FROM SEEDS=$SEEDS .ci/run full seeds"
    cargo test --locked --test simulation -- --exact seeds::many_seeds_hold_every_invariant --nocapture
}

full_fuzz() {
    require fuzzer
    tests/fuzz/run "${FUZZ_SECONDS:-30}"
}

# Runs one group of mutations. Every patch is in exactly one group, by its name or by the slowest test that detects it.
mutations() {
    local patch group names=()
    for patch in tests/mutations/*.patch; do
        if [[ $patch == */gate-* ]]; then
            group=gates
        elif [[ $patch == */model-* ]]; then
            group=model
        elif grep '^Noticed by' "$patch" | grep -qv -- '--test simulation'; then
            group=processes
        elif grep -q '^Noticed by.* seeds::' "$patch"; then
            group=seeds
        else
            group=scenarios
        fi
        [[ $group != "$1" ]] || names+=("$(basename "$patch" .patch)")
    done
    # Without names, the script would run every mutation.
    ((${#names[@]})) || { echo "no patch belongs to the group '$1'" && return 1; }
    tests/mutations/run "${names[@]}"
}

full_mutations-model() { mutations model; }

full_mutations-gates() { mutations gates; }

full_mutations-scenarios() { mutations scenarios; }

full_mutations-seeds() { mutations seeds; }

full_mutations-processes() {
    require strace
    mutations processes
}

# `--git` installs the last commit and ignores `.cargo/config.toml`, so it shares no dependency with `--path`. A debug build
# keeps the section within its time limit.
full_install() {
    local source=$PWD
    export CARGO_TARGET_DIR=$target/install
    cd "$scratch"
    step "cargo install --path" cargo install --locked --path "$source" --root path
    path/bin/refrain --version
    step "cargo install --git" cargo install --debug --locked --git "file://$source" --root git
    git/bin/refrain --version
}

# Each feature set of the library, and a program outside the checkout with a git dependency on the client.
full_features() {
    local source=$PWD features
    local library=(--locked --manifest-path "$source/Cargo.toml" --package refrain --lib --no-default-features)
    export CARGO_TARGET_DIR=$target/features
    cd "$scratch"
    for features in '' client client,opentelemetry gate; do
        step "clippy with features [$features]" cargo clippy "${library[@]}" --features "$features" -- -D warnings
    done
    step "client documentation" env RUSTDOCFLAGS='-D warnings' cargo doc --no-deps "${library[@]}" --features client

    cargo new --quiet --vcs none program
    cd program
    cp "$source/Cargo.lock" .
    cargo add refrain --git "file://$source" --no-default-features --features client
    cargo add tokio --features macros,rt-multi-thread
    sed -n '/^```rust/,/^```$/{/^```/!p}' "$source/docs/guides/integrate.md" >src/main.rs
    step "git dependency" cargo check
    mkdir .cargo
    cargo vendor --quiet >/dev/null
    printf '[source.checkout]\ngit = "file://%s"\nreplace-with = "vendor"\n[source.crates-io]\nreplace-with = "vendor"\n[source.vendor]\ndirectory = "vendor"\n' \
        "$source" >.cargo/config.toml
    step "vendored git dependency" cargo check --offline
}

full_msrv() {
    apt_install pkg-config libssl-dev zlib1g-dev
    require msrv
    export CARGO_TARGET_DIR=$target/msrv CARGO_INCREMENTAL=0
    step "check all features" cargo check "${lint_flags[@]}" --package refrain
    step "build and run" cargo run --locked --package refrain -- --version
}

# A cached database may be outdated, so the scan runs only after a successful fetch.
full_advisories() {
    require linters
    if cargo deny fetch db; then
        cargo deny --locked check advisories
    else
        not_run advisories "cannot fetch the RustSec database"
    fi
}

full_rustdoc() {
    apt_install pkg-config libssl-dev zlib1g-dev
    RUSTDOCFLAGS='-D warnings' cargo doc "${lint_flags[@]}" --no-deps
}
