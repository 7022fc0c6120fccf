# Runs the short form of all tests. actionlint checks this file (`cargo xtask test workflows`), but it has not run on a hosted service.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    # The suites need Debian and root, and they make namespaces and mounts.
    container:
      image: rust:1.95.0-bookworm
      options: --privileged --init --shm-size 6g
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          cache: false
      - uses: actions/setup-node@v5
        with:
          node-version: "20"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: .ci/run
