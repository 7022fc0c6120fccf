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
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@add3a49764cedee8ee24e82dfde87f5bc2914462 # v2.0.7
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
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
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
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - uses: actions/download-artifact@634f93cb2916e3fdff6788551b99b062d0335ce0 # v5.0.0
        with:
          name: packages
          path: target/packages
      - uses: docker/login-action@c94ce9fb468520275223c153574b00df6fe4bcc9 # v3.7.0
        with:
          registry: ${{ vars.REGISTRY }}
          username: ${{ secrets.REGISTRY_USER }}
          password: ${{ secrets.REGISTRY_PASSWORD }}
      - run: packaging/publish "$GITHUB_REF_NAME" target/packages "docker://$IMAGE"
        env:
          GH_TOKEN: ${{ github.token }}
          IMAGE: ${{ vars.REGISTRY }}/${{ vars.IMAGE }}
