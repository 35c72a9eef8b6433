# Test the newest Python and libraries, ignoring the caps in setup.py. If this passes, those caps can be raised.
name: Newest dependencies

on:
  schedule:
    - cron: "17 4 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # tests run earlier releases
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: 3.x
          check-latest: true
      - run: make test-tools .venv/installed-lint
      - name: Upgrade each library beyond its cap
        run: |
          sed -nE 's/^([a-z0-9-]+)==.*/\1/p' deploy/requirements.lock > "$RUNNER_TEMP/libraries.txt"
          .venv/bin/uv pip install --upgrade --requirement "$RUNNER_TEMP/libraries.txt"
      - name: Test, skipping what needs system programs
        run: env -u CI make test
      - run: .venv/bin/python tools/check_platforms.py
