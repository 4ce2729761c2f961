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
  full:
    name: ${{ inputs.tier || 'nightly' }}
    runs-on: ubuntu-latest
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the compatibility checks build earlier releases
      - uses: actions/setup-go@v6
        with:
          go-version: 1.26.x
          cache-dependency-path: "**/go.sum"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # Several checks create network namespaces, which requires root.
      - run: |
          sudo git config --system --add safe.directory '*'
          sudo env "PATH=$PATH" .ci/full "$TIER"
        env:
          TIER: ${{ inputs.tier || 'nightly' }}
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: logs
          path: .ci/out
          include-hidden-files: true
