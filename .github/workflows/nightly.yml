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
    # In parts, which run side by side.
    strategy:
      fail-fast: false
      matrix:
        part: [1/6, 2/6, 3/6, 4/6, 5/6, 6/6]
    uses: ./.github/workflows/ci.yml
    with:
      arguments: full ${{ matrix.part }}
