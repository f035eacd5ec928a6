name: Full tier

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      sections: ${{ steps.list.outputs.sections }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - id: list
        run: |
          sections=$(sed -n 's/^sections=(\(.*\))$/\1/p' .ci/full.sh | jq -Rc 'split(" ")')
          echo "sections=$sections" >> "$GITHUB_OUTPUT"

  full:
    needs: list
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        section: ${{ fromJSON(needs.list.outputs.sections) }}
    steps:
      - uses: actions/checkout@v6
        with:
          # The upgrade tests build earlier commits.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/setup
      - run: as-root .ci/run full "$SECTION"
        env:
          SECTION: ${{ matrix.section }}
          # A scan that did not run must not appear as a successful job.
          TEST_REQUIRE: advisories,taskset
      - if: failure() && matrix.section == 'fuzz'
        uses: actions/upload-artifact@v7
        with:
          name: fuzz-findings
          path: |
            target/fuzz/found
            target/fuzz/logs
