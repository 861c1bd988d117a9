name: release

on:
  push:
    tags: ["v*"]
  # A rehearsal: every job but `publish`.
  workflow_dispatch:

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
          - { name: test, parts: test }
          - { name: operator, parts: operator }
          - { name: clients, parts: package clients }
          - { name: platforms, parts: platforms }
    steps:
      - uses: actions/checkout@v6
        with:
          # The last release is built from its commit.
          fetch-depth: 0
          persist-credentials: false
      - name: The tag names the version
        if: github.ref_type == 'tag'
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - name: Make room for the builds and for objects of 5 GiB
        run: |
          sudo rm -rf /usr/share/{dotnet,swift} /usr/local/{lib/android,.ghcup,share/powershell,julia*} /opt/{az,hostedtoolcache/*}
          df -h .
      # A runner is promised only 14 GB. boto3 needs 27 GiB, and would say so only after the builds, for which 8 are allowed here.
      - name: 35 GiB are free; otherwise this job needs a larger runner
        if: matrix.name == 'clients'
        run: test "$(df --output=avail --block-size=1G . | tail -n 1)" -ge 35
      - run: sudo apt-get update && sudo apt-get install --yes --no-install-recommends nftables iproute2 bindfs nginx dpkg-dev python3-venv
      - run: rustup toolchain install
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - if: matrix.name == 'test'
        run: cargo install --locked cargo-deny@0.22.3
      - if: matrix.name == 'clients' || matrix.name == 'platforms'
        uses: mamba-org/setup-micromamba@v3
      # A job that is run again goes on from its earlier attempts.
      - uses: actions/download-artifact@v8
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
        uses: actions/upload-artifact@v7
        with:
          name: record-${{ matrix.name }}-${{ github.run_attempt }}
          path: ${{ env.RECORD }}
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs-${{ matrix.name }}-${{ github.run_attempt }}
          path: |
            target/ci/**/*.log
            target/platforms/work/*/commands.log
            target/chaos
            target/simulation/failures
      - if: matrix.name == 'clients'
        uses: actions/upload-artifact@v7
        with:
          name: package
          path: target/package
          overwrite: true

  # Judges all records against the whole list, so that a part which no job names is missed here. It also fails if a
  # finding is open.
  verdict:
    needs: parts
    if: ${{ !cancelled() }}
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - uses: actions/download-artifact@v8
        with:
          pattern: record-*
          path: target/records
      - uses: actions/download-artifact@v8
        with:
          pattern: package
          path: target/package
          merge-multiple: true
      - run: mkdir -p "$(dirname "$RECORD")" && find target/records -name record.txt | sort -V | xargs -r cat >"$RECORD"
      - run: cargo ci release --list

  # What is published. This job runs the dependencies' build scripts, so it may write nothing.
  build:
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    strategy:
      matrix:
        include:
          - { arch: amd64, runner: ubuntu-24.04 }
          - { arch: arm64, runner: ubuntu-24.04-arm }
    env:
      ARCH: ${{ matrix.arch }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Make room for the builds
        run: sudo rm -rf /usr/share/dotnet /usr/local/lib/android /usr/local/.ghcup /opt/hostedtoolcache/CodeQL
      - run: rustup toolchain install
      - name: Build against the oldest C library that is supported
        run: |
          docker run --rm --interactive --volume "$PWD:/source" --volume "$(rustc --print sysroot):/rust:ro" --workdir /source ubuntu:22.04 sh -e <<'END'
            apt-get update
            apt-get install --yes --no-install-recommends build-essential ca-certificates git </dev/null
            git config --global safe.directory /source
            PATH=/rust/bin:$PATH cargo ci package
          END
          sudo chown -R "$USER" target
          mkdir -p target/given target/publish/files
          cp target/package/*.deb target/package/*.tar.gz target/publish/files
          tar -xzf target/package/*.tar.gz --directory target/given --strip-components 1
          target/given/keepstone --version | grep -F "(commit ${GITHUB_SHA::12},"
      - name: The package installs and serves on Debian 12 and 13, and on Ubuntu 22.04
        run: |
          for system in debian:12 debian:13 ubuntu:22.04; do
            docker run --rm --volume "$PWD/target/package:/package:ro" "$system" timeout 600 sh -ec '
              apt-get update
              apt-get install --yes /package/*.deb
              KEEPSTONE_HIDE_SECRET_KEY=1 keepstone up &
              until keepstone bucket create trial; do sleep 1; done'
          done
      - name: The images build and serve
        run: |
          for target in node server test; do
            docker build --file node/packaging/Containerfile --build-arg BINARY=given --target "$target" --tag "keepstone:$target-$ARCH" \
              --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" \
              --label "org.opencontainers.image.revision=$GITHUB_SHA" target/given
          done
          for file in compose.yaml compose.single.yaml; do
            KEEPSTONE_IMAGE="keepstone:node-$ARCH" KEEPSTONE_SERVER_IMAGE="keepstone:server-$ARCH" \
              docker compose --file "node/packaging/$file" up --wait --wait-timeout 300
            docker compose --file "node/packaging/$file" down --volumes
          done
          docker save --output "target/publish/images-$ARCH.tar" "keepstone:node-$ARCH" "keepstone:server-$ARCH" "keepstone:test-$ARCH"
      - name: Kills and released data, on the processor that no part runs on
        if: matrix.arch == 'arm64'
        run: cargo ci test --quick
      - uses: actions/upload-artifact@v7
        with:
          name: publish-${{ matrix.arch }}
          path: target/publish
          overwrite: true

  # Published too, so that a reader can replay a run without a build.
  simulator:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: rustup toolchain install
      # The simulator pins its addresses, which Docker's filter of system calls forbids.
      - name: Build against the oldest C library that is supported, and repeat a drill
        run: |
          docker run --rm --interactive --security-opt seccomp=unconfined --workdir /source \
            --volume "$PWD:/source" --volume "$(rustc --print sysroot):/rust:ro" ubuntu:22.04 sh -e <<'END'
            apt-get update
            apt-get install --yes --no-install-recommends build-essential ca-certificates </dev/null
            PATH=/rust/bin:$PATH CARGO_INCREMENTAL=0 CARGO_PROFILE_SIM_CODEGEN_UNITS=1 cargo sim diff --drill slot --seed 1
          END
          sudo chown -R "$USER" target
          mkdir -p target/publish/files
          sim/package.sh target/simulation/sim target/publish/files
      # The folder in which it was built exists only in the container.
      - name: It works without a checkout
        run: |
          tar -xzf target/publish/files/*.tar.gz --directory "$RUNNER_TEMP"
          cd "$RUNNER_TEMP"/keepstone-simulator-*
          bin/sim run smoke --seed 1
          bin/sim diff --drill slot --seed 1
          bin/sim report smoke --seed 1 --canary lying-drive | grep -v '^0 violations'
      - uses: actions/upload-artifact@v7
        with:
          name: publish-simulator
          path: target/publish
          overwrite: true

  # The gate draws no seeds, so this job does. Its real processes are the binary that is published.
  fuzz:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v6
        with:
          # The last release is built from its commit.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          pattern: findings-*
          path: target/earlier
      - name: No earlier attempt had a finding, which other seeds would hide
        run: mkdir -p target/earlier && test -z "$(find target/earlier -type f -print | tee /dev/stderr)"
      - name: Make room for the builds
        run: sudo rm -rf /usr/share/dotnet /usr/local/lib/android /usr/local/.ghcup /opt/hostedtoolcache/CodeQL
      - run: sudo apt-get update && sudo apt-get install --yes --no-install-recommends nftables iproute2
      - run: rustup toolchain install
      - uses: actions/download-artifact@v8
        with:
          name: publish-amd64
          path: target/publish
      - run: mkdir target/given && tar -xzf target/publish/files/*.tar.gz --directory target/given --strip-components 1
      - name: An hour of cargo ci fuzz, as root
        timeout-minutes: 270
        run: >-
          sudo --preserve-env env "PATH=$PATH:/usr/sbin" "HOME=$HOME"
          cargo ci fuzz --minutes 60 --binary target/given/keepstone scenarios swarm chaos operator accidents
      - if: always()
        run: sudo chown -R "$USER" .
      - if: always()
        uses: actions/upload-artifact@v7
        with:
          name: findings-${{ github.run_attempt }}
          if-no-files-found: ignore
          path: |
            chaos-scenarios/open
            !chaos-scenarios/open/README.md
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs-fuzz-${{ github.run_attempt }}
          path: target/ci/fuzz

  # Runs no code of the repository. The release becomes visible last, so a failed attempt can be repeated.
  publish:
    needs: [verdict, build, simulator, fuzz]
    if: github.event_name == 'push'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      attestations: write
      contents: write
      id-token: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
      # GitHub attests for a private repository only with Enterprise Cloud.
      ATTEST: ${{ !github.event.repository.private || vars.ATTEST == 'true' }}
    steps:
      - uses: actions/download-artifact@v8
        with:
          pattern: publish-*
          merge-multiple: true
      - name: Draft the release, and never change a published one
        working-directory: files
        run: |
          sha256sum -- *.deb *.tar.gz >SHA256SUMS
          gh release view "$GITHUB_REF_NAME" || gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "Keepstone ${GITHUB_REF_NAME#v}" \
            --notes "Before an upgrade, read $GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/docs/operating/upgrade.md"
          gh release view "$GITHUB_REF_NAME" --json isDraft --jq .isDraft | grep -Fx true
          gh release upload "$GITHUB_REF_NAME" --clobber ./*
      # Before the images, so that a refusal leaves nothing public.
      - if: env.ATTEST == 'true'
        uses: actions/attest-build-provenance@v3
        with:
          subject-path: files/*
      # There is no tag `latest`: an upgrade has no way back, so no pull may begin one.
      - name: Push the images
        id: images
        run: |
          name=ghcr.io/${GITHUB_REPOSITORY,,}
          echo "name=$name" >>"$GITHUB_OUTPUT"
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          for file in images-*.tar; do docker load --input "$file"; done
          for target in node server test; do
            image=$name:${GITHUB_REF_NAME#v}-$target
            image=${image%-node}
            for arch in amd64 arm64; do
              docker tag "keepstone:$target-$arch" "$image-$arch"
              docker push "$image-$arch"
            done
            docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
            digest=$(docker buildx imagetools inspect "$image" --format '{{json .Manifest}}' | jq --exit-status --raw-output .digest)
            echo "$target=$digest" >>"$GITHUB_OUTPUT"
          done
      - if: env.ATTEST == 'true'
        uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ steps.images.outputs.name }}
          subject-digest: ${{ steps.images.outputs.node }}
          push-to-registry: true
      - if: env.ATTEST == 'true'
        uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ steps.images.outputs.name }}
          subject-digest: ${{ steps.images.outputs.server }}
          push-to-registry: true
      - if: env.ATTEST == 'true'
        uses: actions/attest-build-provenance@v3
        with:
          subject-name: ${{ steps.images.outputs.name }}
          subject-digest: ${{ steps.images.outputs.test }}
          push-to-registry: true
      - name: Publish the release
        run: gh release edit "$GITHUB_REF_NAME" --draft=false --prerelease=${{ contains(github.ref_name, '-') }}
