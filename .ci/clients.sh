# shellcheck shell=bash
# Lints and tests the browser script and the TypeScript and Go clients. Sourced by `.ci/run`.

lint_browser_script() (
    cd src/web/preference_center
    biome ci --error-on-warnings .
    tsc
    script/build --check
    cd ../../site-audit/browser
    biome ci --error-on-warnings .
    tsc
)

test_typescript() (
    cd clients/typescript
    biome ci --error-on-warnings . ../../tests/conformance/drivers/driver.mjs
    npm test
)

test_go() (
    cd clients/go
    gofmt -d . ../../tests/conformance/drivers | (! grep .)
    go vet ./...
    go vet ../../tests/conformance/drivers/driver.go
    staticcheck -checks all ./...
    staticcheck ../../tests/conformance/drivers/driver.go
    go test ./...
)

# Uses the environment in which `clients/python/check` has installed the Python client.
conformance() {
    REFRAIN_BIN=$target/debug/refrain "$target/python-client/bin/pytest" -q -p no:cacheprovider "$@"
}

test_clients() {
    step "browser script" lint_browser_script
    step "TypeScript client" test_typescript
    step "Go client" test_go
}
