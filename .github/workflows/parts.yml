# Runs make test-all or make test-full in parts that fit the time limit.
name: Parts

on:
  workflow_call:
    inputs:
      target:
        type: string
        required: true
      timeout-minutes:
        type: number
        required: true

permissions:
  contents: read

jobs:
  part:
    strategy:
      fail-fast: false
      matrix:
        # A test of internal/dev/cmd/suite checks that the patterns select each package once.
        packages:
          - '^(bench|brokers)'
          - '^(cmd|command|consumer|examples|failures)'
          - '^(idempotency|inbox|internal|migrations)'
          - '^([.]|operation|otel|outbox|retention|steps|ui|webhook|workers)'
          - '^test/[a-h]'
          - '^test/[i-z]'
    uses: ./.github/workflows/debian.yml
    with:
      command: make ${{ inputs.target }} PACKAGES='${{ matrix.packages }}'
      timeout-minutes: ${{ inputs.timeout-minutes }}
