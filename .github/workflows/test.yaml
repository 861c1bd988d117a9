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
      - uses: actions/setup-node@v6
        with:
          node-version: 26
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
      # The job `fuzz` sweeps under new seeds, and keeps what it finds.
      - if: env.FULL == 'true'
        run: cargo ci test --full --wall 0
      - if: env.FULL == 'true'
        run: cargo ci package
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs
          path: target/ci/*.log

  # The nightly search for bugs. The parts on real processes need an idle machine, so they get one of their own.
  fuzz:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: simulation, parts: scenarios swarm }
          - { name: processes, parts: chaos operator accidents soak }
    env:
      CARGO_INCREMENTAL: "0"
    steps:
      - uses: actions/checkout@v6
        with:
          # The last release is built from its commit.
          fetch-depth: 0
          persist-credentials: false
      - name: Make room for the builds
        run: sudo rm -rf /usr/share/dotnet /usr/local/lib/android /usr/local/.ghcup /opt/hostedtoolcache/CodeQL
      - if: matrix.name == 'processes'
        run: sudo apt-get update && sudo apt-get install --yes --no-install-recommends nftables iproute2
      - run: rustup toolchain install
      # It ends before the job does, so that its findings are uploaded in any case.
      - name: Four hours of cargo ci fuzz, as root
        timeout-minutes: 340
        env:
          PARTS: ${{ matrix.parts }}
        run: |
          read -ra parts <<<"$PARTS"
          sudo --preserve-env env "PATH=$PATH:/usr/sbin" "HOME=$HOME" cargo ci fuzz --minutes 240 "${parts[@]}"
      - if: always()
        run: sudo chown -R "$USER" .
      - if: always()
        uses: actions/upload-artifact@v7
        with:
          name: findings-${{ matrix.name }}-${{ github.run_attempt }}
          if-no-files-found: ignore
          path: |
            chaos-scenarios/open
            !chaos-scenarios/open/README.md
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs-fuzz-${{ matrix.name }}-${{ github.run_attempt }}
          path: target/ci/fuzz
