name: full

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      tier:
        description: The checks to run
        type: choice
        options: [release, nightly]

permissions:
  contents: read

jobs:
  # Each nightly check is a job of its own. The release check is one job, because it ends with one table for one commit.
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      checks: ${{ steps.list.outputs.checks }}
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version: 1.26.x
          cache: false
      - id: list
        run: |
          if [ "$TIER" = release ]; then checks='["release"]'; else checks=$(.ci/full -j); fi
          echo "checks=$checks" >>"$GITHUB_OUTPUT"
        env:
          TIER: ${{ inputs.tier }}

  full:
    name: ${{ matrix.check }}
    needs: list
    strategy:
      fail-fast: false
      matrix:
        check: ${{ fromJSON(needs.list.outputs.checks) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the compatibility checks build earlier releases
      - uses: actions/setup-go@v6
        with:
          go-version: 1.26.x
          cache-dependency-path: "**/go.sum"
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      # Several checks create network namespaces, which requires root. A check that could not run fails the job.
      - shell: bash
        run: |
          sudo git config --system --add safe.directory '*'
          sudo env "PATH=$PATH" .ci/full "$CHECK" | tee "$RUNNER_TEMP/output"
          tail -n 1 "$RUNNER_TEMP/output" | grep -q '^passed '
        env:
          CHECK: ${{ matrix.check }}
      - uses: actions/upload-artifact@v6
        if: always()
        with:
          name: logs-${{ matrix.check }}
          path: .ci/out
          include-hidden-files: true
