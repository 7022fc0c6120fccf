# Publishes the packages and the image of a tag. actionlint checks this file (`cargo xtask test workflows`), but it has not run on a hosted
# service. CONTRIBUTING.md names the variables and secrets that it needs.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/ci.yml
    with:
      arguments: all

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    container:
      image: rust:1.100.1-bookworm
      options: --init
    env:
      # The checkout belongs to another user than the container's root.
      GIT_CONFIG_COUNT: "1"
      GIT_CONFIG_KEY_0: safe.directory
      GIT_CONFIG_VALUE_0: "*"
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@f457c30a868e4760d3a6fcea5f25dc655b8edf39 # v3.2.1
        with:
          init-shell: none
      - run: packaging/version "$GITHUB_REF_NAME"
      - run: tests/install debian package-tools release-tools llvm arm64
      - run: packaging/advisories --required
      - run: packaging/binaries dist target/amd64
      - run: packaging/release target/amd64 target/packages
      - run: packaging/binaries dist target/arm64
        env:
          QUORATE_ARCH: arm64
      - run: packaging/release target/arm64 target/packages
        env:
          QUORATE_ARCH: arm64
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with:
          name: packages
          path: target/packages
          if-no-files-found: error

  # Only this job gets credentials, and it compiles nothing.
  publish:
    needs: [test, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with:
          name: packages
          path: target/packages
      - uses: docker/login-action@8aa5831fb8d48d8f76594c7ddde61ae58019f550 # v4.8.0
        with:
          registry: ${{ vars.REGISTRY }}
          username: ${{ secrets.REGISTRY_USER }}
          password: ${{ secrets.REGISTRY_PASSWORD }}
      - run: packaging/publish "$GITHUB_REF_NAME" target/packages "docker://$IMAGE"
        env:
          GH_TOKEN: ${{ github.token }}
          IMAGE: ${{ vars.REGISTRY }}/${{ vars.IMAGE }}
