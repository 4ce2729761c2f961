name: full

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      seed:
        description: The first random seed, or "new". A release is checked with 1.
        default: "1"

permissions:
  contents: read

jobs:
  make:
    strategy:
      fail-fast: false
      matrix:
        target: [lint, test, race, modules, compat, search, scale, processes, network, servers, browser, kubernetes, kit]
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the compatibility checks build the latest release
      - uses: actions/setup-go@v7
        with:
          go-version: 1.27.x
          cache-dependency-path: "**/go.sum"
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      # Several parts create network namespaces, which requires root. A part that could not run fails the job.
      - shell: bash
        run: |
          sudo git config --system --add safe.directory '*'
          sudo env "PATH=$PATH" make "$TARGET" SEED="$SEED" | tee "$RUNNER_TEMP/output"
          tail -n 1 "$RUNNER_TEMP/output" | grep -q '^passed '
        env:
          TARGET: ${{ matrix.target }}
          SEED: ${{ inputs.seed || 'new' }}
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: logs-${{ matrix.target }}
          path: .ci/out
          include-hidden-files: true
