# Each step only calls the Makefile, so that you can repeat it on your own machine.
name: test

on:
  push:
    branches: [main]
    tags: ['v*']
  pull_request:
  schedule:
    - cron: '17 1 * * *'
  workflow_dispatch: # starts the night's jobs

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  quick:
    if: github.event_name == 'push' || github.event_name == 'pull_request'
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        target:
          - check
          - test
          - test-plain
          - test-newest
          - test-32
          - stories
    steps: &steps
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # make check compares with the commits of the releases
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: '1.26' # the newest patch; go.mod names the first one, whose known faults make vuln would report
          check-latest: true
      - run: sudo make packages ONLY=base
      # Tests need root for network namespaces and mounts. PATH has Go, and HOME has Go's caches.
      - run: sudo env "PATH=$PATH" "HOME=$HOME" make ${{ matrix.target }}

  night:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 330 # GitHub ends a job after 360
    strategy:
      fail-fast: false
      matrix:
        target:
          - fuzz MINUTES=180
          - sweep SEED=${{ github.run_number }}
          - sim-broken
          - damage-broken
          - chaos-broken
          - mutants SEED=${{ github.run_number }}
          - chaos MINUTES=120 SEED=${{ github.run_number }}000 # other seeds each night
          - vuln
    steps: *steps

  release:
    if: github.event_name == 'push' && github.ref_type == 'tag'
    needs: quick
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the version comes from the tag
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: '1.26'
          check-latest: true
          cache: false
      - run: make release
        env:
          MIRROR: ${{ vars.MIRROR }} # the address at which dist will be served
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: dist
