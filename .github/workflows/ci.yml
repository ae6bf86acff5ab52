# The README's commands, the lints, the clients and the API. `.ci/run` and `.ci/full` test much more: see docs/internals/contributing.md.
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
  RUSTUP_TOOLCHAIN: "1.95.0"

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
      - uses: actions/checkout@v5
        with:
          path: hustings
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - name: Demo
        working-directory: hustings
        run: cargo run -p demo
      - name: Install the command
        working-directory: hustings
        run: |
          cargo install --locked --path . --features cli,tls,otlp-tls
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
        run: cargo test --all-features

  lint:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-latest, macos-latest, windows-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    steps:
      - run: git config --global core.autocrlf false
      - uses: actions/checkout@v5
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      - run: cargo fmt --all --check
      - run: cargo clippy --locked --all-features --lib --bins --examples -- -D warnings
      # Some tests and packages are for Linux only.
      - if: runner.os == 'Linux'
        run: cargo clippy --locked --workspace --all-targets --features hustings/_test-deps,hustings/_sqlite -- -D warnings
      - if: runner.os == 'Linux'
        run: cargo doc --locked --no-deps --all-features
        env:
          RUSTDOCFLAGS: -D warnings

  clients-and-api:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      # The API checks compare with the last release.
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - name: Install the tools
        run: |
          sudo apt-get update
          sudo apt-get install --yes postgresql python3-venv
          .ci/install
          echo "$HOME/.cache/hustings-tools/bin" >>"$GITHUB_PATH"
      - run: cargo build --locked --all-features --bin hustings
      # The FastAPI example needs Jaeger.
      - name: Python package
        run: >-
          worker-python -m pytest --numprocesses 4 --dist loadgroup clients/python/tests
          --ignore clients/python/tests/test_fastapi_example.py
      - name: Node package and conformance
        run: .ci/clients test
      - name: API of the clients
        run: .ci/clients api
      - name: API of the crate
        run: .ci/semver
