# 'make release' has checked the commit and created the tag. This workflow builds its packages for a draft release.
name: Release
on:
  push:
    tags: ["v*"]
permissions: {}
jobs:
  draft:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with: {go-version: "1.27", check-latest: true, cache: false}
      - run: make vulncheck package
      - run: make publish
        env:
          GH_TOKEN: ${{ github.token }}
