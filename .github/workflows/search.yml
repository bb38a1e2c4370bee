# Not a part of the gate, which always tries the same seeds: a fault that a new seed finds has nothing to do with the
# latest change.
name: search

on:
  schedule:
    - cron: "41 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

env:
  # No two runs have the same id.
  SEED: ${{ github.run_id }}

jobs:
  simulator:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup default 1.100
      - run: cargo xtask sim --long --seeds "${SEED}0000..${SEED}5000"
      - if: failure()
        run: echo "Check out $GITHUB_SHA, and run the command after 'repeat it:' in the log." | tee -a "$GITHUB_STEP_SUMMARY"

  properties:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    env:
      # The root package has the tests with real brokers, and no property test.
      TESTS: cargo test --workspace --exclude chronik --no-fail-fast
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup default 1.100
      # The tests of chronik-bench start it.
      - run: cargo build --bin chronik-server
      - run: PROPTEST_RNG_SEED="$SEED" $TESTS
      - if: failure()
        run: echo "Check out $GITHUB_SHA, and run PROPTEST_RNG_SEED=$SEED $TESTS" | tee -a "$GITHUB_STEP_SUMMARY"
