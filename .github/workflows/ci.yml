# The README's commands on each system, and the gates that need neither root nor the telemetry backends.
# See docs/internals/contributing.md.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

env:
  CARGO_INCREMENTAL: "0"
  CARGO_PROFILE_DEV_DEBUG: "0"
  # Pinned, because a new Clippy brings new warnings.
  RUSTUP_TOOLCHAIN: "1.100.1"

jobs:
  readme:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-latest, macos-latest, windows-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 90
    steps:
      # Tests compare files byte for byte.
      - run: git config --global core.autocrlf false
      - uses: actions/checkout@v7
        with:
          path: hustings
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - name: Demo
        working-directory: hustings
        run: cargo run -p demo
      - name: Install the command
        working-directory: hustings
        run: |
          cargo install --locked --path crates/cli
          hustings --version
      - name: Build the service in a new project
        run: |
          cargo new planner
          cd planner
          cargo add hustings --path ../hustings --features service
          cargo add tokio --features macros,rt-multi-thread
          cp ../hustings/examples/service.rs src/main.rs
          cargo build
      - name: Tests
        working-directory: hustings
        run: cargo test --all-features -p hustings -p hustings-trace -p hustings-cli -p hustings-integration

  lint:
    strategy:
      fail-fast: false
      matrix:
        # `.ci/run` lints on Linux.
        os: [macos-latest, windows-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    steps:
      - run: git config --global core.autocrlf false
      - uses: actions/checkout@v7
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy
      - run: cargo clippy --locked --all-features -p hustings -p hustings-trace -p hustings-cli --lib --bins --examples -- -D warnings

  gate:
    strategy:
      fail-fast: false
      matrix:
        gate: [run, simulate, fence, compatibility, package]
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      # Some gates compare with the last release.
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - run: >-
          rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
          --target x86_64-pc-windows-msvc,aarch64-apple-darwin
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - uses: actions/setup-node@v7
        with:
          node-version: "26"
      - run: |
          sudo apt-get update
          sudo apt-get install --yes pgbouncer postgresql shellcheck
      - run: .ci/${{ matrix.gate }}
