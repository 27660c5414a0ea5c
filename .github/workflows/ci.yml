name: CI
on:
  pull_request:
  push:
    branches: [main]
permissions:
  contents: read
jobs:
  quick:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with: {go-version: "1.27", check-latest: true}
      - run: make test lint check-generated
  race:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with: {go-version: "1.27", check-latest: true}
      - run: make test-race
  pytest:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with: {python-version-file: .python-version}
      - run: make test-pytest
  full:
    if: github.event_name == 'push' # Code that has not been reviewed must not run as root on a lasting machine.
    runs-on: [self-hosted, linux, x64, weir] # Debian with cgroup v1, as root; see docs/internals/releasing.md.
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
          clean: false # .tools keeps the installed programs and the soak results.
      - uses: actions/setup-go@v6
        with: {go-version: "1.27", check-latest: true, cache: false}
      - run: make ci
