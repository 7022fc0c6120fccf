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
    # with memory limits, so it must see those of the host. The suites keep their files in /run/memory (tests/environment).
    container:
      image: rust:1.100.1-bookworm
      options: --privileged --cgroupns=host --init --shm-size 1g --tmpfs /run/memory:exec,size=6g
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@d8cbb8045d7f43706b9177cceb36c1f91a6644d5 # v7.1.0
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with:
          node-version: "26"
      - uses: mamba-org/setup-micromamba@f457c30a868e4760d3a6fcea5f25dc655b8edf39 # v3.2.1
        with:
          init-shell: none
      - run: .github/toolchains
      - run: .ci/run ${{ inputs.arguments }}
        env:
          # Only the long forms use it.
          QUORATE_SEED_ROUND: ${{ github.run_number }}
