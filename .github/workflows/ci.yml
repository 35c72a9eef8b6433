# One job for each stage of .ci/run, which installs what the stage needs, and smoke tests of other platforms.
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
        stage: [lint, root, docs, test, e2e]
    container:
      image: python:3.14-bookworm # Debian 12's packages, and the oldest supported Python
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
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: .ci/run ${{ matrix.stage }}

  smoke:
    runs-on: ${{ matrix.system }}
    timeout-minutes: 15
    strategy:
      fail-fast: false
      matrix:
        system: [windows-2025, macos-15-intel, macos-15, ubuntu-24.04]
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - run: python -m pip install .
      - name: The command and the client
        run: |
          onevalue completion bash | bash -n
          onevalue init --dir "$RUNNER_TEMP/secrets"
          onevalue simulate --nodes 5
          python -I -c "import zoneinfo; zoneinfo.ZoneInfo('Europe/Berlin')"
          python -I -c "import onevalue; assert onevalue.FixedFlags({'on': True}).enabled('on')"
      - name: A node
        if: runner.os != 'Windows'
        run: |
          onevalue run --data-dir "$RUNNER_TEMP/data" &
          curl --fail --retry 30 --retry-delay 1 --retry-all-errors http://127.0.0.1:8080/readyz
          onevalue set 7
          test "$(onevalue get)" = 7
          kill $!
          wait $!
      - uses: mamba-org/setup-micromamba@v2
        if: runner.os == 'Linux'
        with:
          init-shell: none
      - name: The package for Ubuntu
        if: runner.os == 'Linux'
        run: |
          make deb
          sudo apt-get install --yes ./build/onevalue_*.deb
          /usr/bin/onevalue set 7

  current-node:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: current
      - run: npm ci && npm test
        working-directory: client/node
