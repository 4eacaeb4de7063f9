# Runs the gate, every night the hunt, and for a tag the release check. All are scripts in .ci, so that they can be run anywhere.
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
    timeout-minutes: ${{ (github.event_name == 'schedule' || github.ref_type == 'tag') && 360 || 120 }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          # The hunt builds the previous release.
          fetch-depth: ${{ github.event_name == 'schedule' && '0' || '1' }}
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version: "1.26"
          cache: false
      - uses: Swatinem/rust-cache@6323deb102c322ba6fcbdcafc7e3dddab59af2b6 # v2.9.2
        with:
          cache-on-failure: true
      - uses: actions/cache@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
        with:
          path: ~/.cache/switchyard
          key: programs-${{ runner.os }}-${{ hashFiles('.ci/run', 'tests/sandbox/**', 'tests/src/sandbox/**', 'tests/clients/**', 'clients/**', 'k8s/helm/**') }}
          restore-keys: programs-${{ runner.os }}-
      - run: bash .ci/run ${{ (github.event_name == 'schedule' || github.ref_type == 'tag') && '--all' || '' }}
      # Not in .ci/run, since a new advisory would fail a change that has nothing to do with it.
      - name: Check the dependencies for advisories
        if: github.event_name == 'schedule' || github.ref_type == 'tag'
        run: ~/.cache/switchyard/cargo-deny/bin/cargo-deny --locked check advisories
      - name: Run the hunt
        if: github.event_name == 'schedule'
        run: bash .ci/hunt 60
      - name: Run the release check
        if: github.ref_type == 'tag'
        run: |
          sudo apt-get update -qq
          sudo apt-get install -y -qq buildah debootstrap debian-archive-keyring
          bash .ci/release
