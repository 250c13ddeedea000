name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build an earlier commit.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          cache: npm
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          cache: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
          micromamba-binary-path: ${{ runner.temp }}/bin/micromamba
      - name: Cache the etcd binaries
        uses: actions/cache@v4
        with:
          path: ~/.cache/quorate/etcd
          key: etcd-all-${{ runner.os }}-${{ hashFiles('scripts/get-etcd') }}
      # .ci/nightly needs root, and installs the remaining programs with apt-get.
      - run: sudo env "PATH=$RUNNER_TEMP/bin:$PATH" "HOME=$HOME" .ci/nightly
