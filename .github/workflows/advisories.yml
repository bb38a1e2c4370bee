# Not a part of the gate: a new advisory must not fail a change that has nothing to do with it.
name: advisories

on:
  schedule:
    - cron: "23 5 * * 1"
  pull_request:
    paths: [Cargo.lock, deny.toml]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup default 1.100
      - run: cargo install --locked cargo-deny
      - run: cargo deny --workspace --locked check advisories
