# Runs the tests of each change. actionlint checks this file (`cargo xtask test workflows`), but it has not run on a hosted service.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      arguments:
        description: The arguments of .ci/run
        type: string

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.arguments && 360 || 180 }}
    # The suites need Debian and root, and they make namespaces and mounts. With cgroups v2, a container's own cgroup can't have children
    # with memory limits, so it must see those of the host.
    container:
      image: rust:1.100.1-bookworm
      options: --privileged --cgroupns=host --init --shm-size 6g
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-node@a0853c24544627f65ddf259abe73b1d18a591444 # v5.0.0
        with:
          node-version: "26"
      - uses: mamba-org/setup-micromamba@add3a49764cedee8ee24e82dfde87f5bc2914462 # v2.0.7
        with:
          init-shell: none
      - run: .github/toolchains
      - run: .ci/run ${{ inputs.arguments }}
        env:
          # Only the long forms use it.
          QUORATE_SEED_ROUND: ${{ github.run_number }}
