# One job for each stage of .ci/run, which installs what the stage needs.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  stage:
    name: ${{ matrix.stage }}
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    strategy:
      fail-fast: false
      matrix:
        stage: [lint, docs, oldest, package, test, conformance, rollouts, slow]
    container:
      image: python:3.11-bookworm # Debian 12's packages, and the oldest supported Python
      options: --init --privileged # tests create network namespaces, and mount disk images
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # tests run earlier releases
          persist-credentials: false
      - name: Let root read the runner's clone
        run: git config --system --add safe.directory '*'
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - uses: actions/setup-go@v6
        with:
          go-version-file: tests/conformance/drivers/go/go.mod
          cache-dependency-path: tests/conformance/drivers/go/go.sum
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: .ci/run ${{ matrix.stage }}
