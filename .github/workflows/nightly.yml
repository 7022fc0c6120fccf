# Runs the long form of all tests, with other seeds each time. actionlint checks this file (`cargo xtask test workflows`), but it has not run
# on a hosted service.
name: Nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    # In parts, because a hosted job ends after six hours.
    strategy:
      fail-fast: false
      matrix:
        part: [1/4, 2/4, 3/4, 4/4]
    uses: ./.github/workflows/ci.yml
    with:
      arguments: full ${{ matrix.part }}
