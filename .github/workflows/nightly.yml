name: Nightly
on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
permissions:
  contents: read
concurrency: nightly
jobs:
  vulnerabilities:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with: {go-version: "1.27", check-latest: true}
      - run: make vulncheck
  soak:
    runs-on: [self-hosted, linux, x64, weir] # Debian with cgroup v1, as root; see docs/internals/releasing.md.
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
          clean: false # .tools keeps the installed programs and the soak results.
      - uses: actions/setup-go@v6
        with: {go-version: "1.27", check-latest: true, cache: false}
      # If the whole soak and its builds do not fit, the next night continues with the jobs that have waited longest.
      - run: make soak FOR=4h
        timeout-minutes: 340
      - run: make soak-trailers
        if: always()
      - uses: actions/upload-artifact@v6
        if: failure()
        with: {name: soak-logs, path: .tools/soak/*.log, include-hidden-files: true}
