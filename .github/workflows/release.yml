# Builds the packages for a tag such as v0.12.0, and attaches them to a draft of the release.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # A build on a newer system would not run with the C library of RHEL 9.
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          # A package's version counts the commits.
          fetch-depth: 0
      # The checkout belongs to the runner's user, and the container runs as root.
      - run: git config --global --add safe.directory "$PWD"
      # A tag names one commit, so no two releases can have the same version.
      - name: Check that the tag is the version in Cargo.toml
        run: |
          version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
          [ "$GITHUB_REF_NAME" = "v$version" ] || { echo "The tag is $GITHUB_REF_NAME, but the version is $version."; exit 1; }
      - run: cargo xtask package
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: |
            target/packages/*.deb
            target/packages/*.rpm
            target/packages/*.tar.*
          if-no-files-found: error

  draft:
    needs: packages
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: packages
      - run: sha256sum chronik* > SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --draft --verify-tag --notes "" chronik* SHA256SUMS
        env:
          GH_TOKEN: ${{ github.token }}
