# Runs the gate. Everything that it checks is in .ci/run, so that it can be run anywhere.
name: ci
on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  # A release begins with the gate.
  workflow_call:
permissions:
  contents: read
jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-go@v7
        with:
          go-version: "1.26"
          cache: false
      - uses: Swatinem/rust-cache@v2
        with:
          cache-on-failure: true
      - uses: actions/cache@v5
        with:
          path: ~/.cache/switchyard
          key: programs-${{ runner.os }}-${{ hashFiles('.ci/run', 'tests/sandbox/**', 'tests/src/sandbox/**', 'tests/clients/**', 'clients/**', 'k8s/helm/**') }}
          restore-keys: programs-${{ runner.os }}-
      - run: bash .ci/run ${{ (github.event_name == 'schedule' || github.ref_type == 'tag') && '--all' || '' }}
