# The weekly checks that a release does not wait for. A maintainer reads their latest results.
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
        command:
          - make test-cluster
          - make test-recovery
          - make mutants
          - make soak
          - make lint MODULES=bench
          - tools/test-newest # a user's program can select newer dependencies than go.mod names
    uses: ./.github/workflows/debian.yml
    with:
      command: ${{ matrix.command }}
      timeout-minutes: 180
