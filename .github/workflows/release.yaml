name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  CARGO_INCREMENTAL: "0"
  RECORD: target/ci/release/record.txt

jobs:
  # A job may take six hours, so the parts are divided by the builds that they share.
  parts:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: test, parts: test upgrade }
          - { name: simulation, parts: scenarios swarm }
          - { name: processes, parts: chaos operator }
          - { name: clients, parts: package clients }
    steps:
      - uses: actions/checkout@v4
        with:
          # The last release is built from its commit.
          fetch-depth: 0
          persist-credentials: false
      - name: The tag names the version
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - name: Make room for the builds and for objects of 5 GiB
        run: sudo rm -rf /usr/share/dotnet /usr/local/lib/android /usr/local/.ghcup /opt/hostedtoolcache/CodeQL
      - run: sudo apt-get update && sudo apt-get install --yes --no-install-recommends nftables iproute2 nginx dpkg-dev python3-venv
      - run: rustup toolchain install
      - if: matrix.name == 'test'
        run: cargo install --locked cargo-deny
      - if: matrix.name == 'clients'
        uses: mamba-org/setup-micromamba@v2
      # A job that is run again goes on from its earlier attempts, and replays the seeds that failed in them.
      - uses: actions/download-artifact@v4
        with:
          pattern: record-${{ matrix.name }}-*
          path: target/records
      - run: mkdir -p target/records "$(dirname "$RECORD")" && find target/records -name record.txt | sort -V | xargs -r cat >"$RECORD"
      - name: cargo ci release, as root
        timeout-minutes: 335
        env:
          PARTS: ${{ matrix.parts }}
        run: |
          read -ra parts <<<"$PARTS"
          sudo --preserve-env env "PATH=$PATH:/usr/sbin" "HOME=$HOME" cargo ci release --minutes 270 "${parts[@]}"
      - if: always()
        run: sudo chown -R "$USER" target
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: record-${{ matrix.name }}-${{ github.run_attempt }}
          path: ${{ env.RECORD }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ matrix.name }}-${{ github.run_attempt }}
          path: |
            target/ci/**/*.log
            target/chaos
            target/simulation/failures
      - if: matrix.name == 'clients'
        uses: actions/upload-artifact@v4
        with:
          name: package
          path: target/package
          overwrite: true

  # Judges all records against the whole list, so that a part which no job names is missed here.
  verdict:
    needs: parts
    if: ${{ !cancelled() }}
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - uses: actions/download-artifact@v4
        with:
          pattern: record-*
          path: target/records
      - uses: actions/download-artifact@v4
        with:
          pattern: package
          path: target/package
          merge-multiple: true
      - run: mkdir -p "$(dirname "$RECORD")" && find target/records -name record.txt | sort -V | xargs -r cat >"$RECORD"
      - run: cargo ci release --list
