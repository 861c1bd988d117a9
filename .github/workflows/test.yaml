name: test

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    env:
      CARGO_INCREMENTAL: "0"
      FULL: ${{ github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Make room for the builds
        run: sudo rm -rf /usr/share/dotnet /usr/local/lib/android /usr/local/.ghcup /opt/hostedtoolcache/CodeQL
      - run: rustup toolchain install
      - uses: actions/cache@v5
        with:
          key: cargo-${{ hashFiles('Cargo.lock', 'rust-toolchain.toml', '.github/workflows/test.yaml') }}
          path: |
            ~/.cargo/bin/cargo-deny
            ~/.cargo/registry
            target/debug
            target/simulation
      # A later version may need a later Rust than rust-toolchain.toml names.
      - run: command -v cargo-deny || cargo install --locked cargo-deny@0.22.3
      - if: env.FULL == 'false'
        run: cargo ci test --lints
      - if: env.FULL == 'true'
        run: cargo ci test --full
      - if: env.FULL == 'true'
        run: cargo ci package
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs
          path: target/ci/*.log
