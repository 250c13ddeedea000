name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    # .ci/run may take 20 minutes.
    timeout-minutes: 25
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          cache: npm
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          cache: false
      - name: Cache the etcd binaries
        uses: actions/cache@v4
        with:
          path: ~/.cache/quorate/etcd
          key: etcd-${{ runner.os }}-${{ hashFiles('scripts/get-etcd') }}
      # .ci/run needs root, and installs the remaining programs with apt-get.
      - run: sudo env "PATH=$PATH" "HOME=$HOME" .ci/run

  # The README's commands on developers' machines. The other suites need Linux.
  development:
    name: ${{ matrix.os }}
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        os: [windows-2025, macos-15]
    defaults:
      run:
        working-directory: path with spaces
    steps:
      - uses: actions/checkout@v5
        with:
          path: path with spaces
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: npm start version
      - run: npm run pack:client
      - run: npm test
