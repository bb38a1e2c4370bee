name: gate

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: gate-${{ github.ref }}
  cancel-in-progress: true

jobs:
  # The README's test command, as a newcomer runs it: as an ordinary user, with nothing installed for it.
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup default 1.100
      - run: cargo xtask test

  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    container:
      # The gate installs Debian's packages. The compiler is pinned, because a new lint of clippy fails the gate.
      # Debian's GCC is older than 16, but has all of C23 that the tests use.
      image: rust:1.100-trixie
      # The gate fails if it must skip a test, and the tests use io_uring, mounts, network namespaces, cgroups and IPv6.
      # In a cgroup namespace of its own, the container could not limit the memory of a new cgroup.
      options: >-
        --privileged --init --ulimit memlock=-1 --cgroupns=host --sysctl net.ipv6.conf.all.disable_ipv6=0
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          # The gate builds the previous release, and upgrades a cluster from it.
          fetch-depth: 0
      # Debian's releases of these languages are too old for the test clients.
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-java@v6
        with:
          distribution: temurin
          java-version: "25"
      - uses: stCarolas/setup-maven@v5
        with:
          maven-version: 3.10.3
      - uses: actions/setup-node@v7
        with:
          node-version: "26"
      # The gate installs cargo-deny, actionlint and SeaweedFS with micromamba.
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      # actions/setup-python has no builds for Debian.
      - run: |
          micromamba create --yes --prefix "$RUNNER_TEMP/python" --channel conda-forge "python=$(cat .python-version)"
          mkdir "$RUNNER_TEMP/bin"
          ln -s "$RUNNER_TEMP/python/bin/python3" "$RUNNER_TEMP/bin/"
          echo "$RUNNER_TEMP/bin" >> "$GITHUB_PATH"
      - run: rustup component add clippy rustfmt
      # The checkout belongs to the runner's user, and the container runs as root.
      - run: git config --global --add safe.directory "$PWD"
      # The container sees only the loop devices that existed at its start, and the tests need more at once.
      - run: for n in $(seq 0 31); do [ -e "/dev/loop$n" ] || mknod -m 660 "/dev/loop$n" b 7 "$n"; done
      # The container's own /tmp is an overlay, on which the tests have not been tried.
      - run: TMPDIR="$RUNNER_TEMP" cargo xtask gate --strict
