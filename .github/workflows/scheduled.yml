# The checks that take too long for each commit, or whose result changes without one.
# This workflow has passed actionlint, but it has not run on GitHub yet.
name: Scheduled

on:
  schedule:
    - cron: "17 3 * * 1" # on Mondays
  workflow_dispatch:

permissions:
  contents: read

jobs:
  long:
    strategy:
      fail-fast: false
      matrix:
        target: [test-full, test-compat, test-cluster, test-recovery, mutants, soak, vulncheck]
    uses: ./.github/workflows/debian.yml
    with:
      command: make ${{ matrix.target }}
      timeout-minutes: 180

  # A user's program can select newer dependencies than go.mod names. They may need a newer Go.
  newest-dependencies:
    uses: ./.github/workflows/debian.yml
    with:
      command: make test-newest
      timeout-minutes: 180
