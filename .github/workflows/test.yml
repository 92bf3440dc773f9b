# Each step only calls .ci/run or the Makefile, so that you can repeat it on your own machine.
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
  first:
    if: github.event_name == 'push' || github.event_name == 'pull_request'
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The tests need Debian's packages, and root for namespaces, mounts and loop devices.
    container: &debian
      image: golang:1.26-bookworm
      options: --privileged --init --cgroupns=host --volume /dev:/dev --volume /tmp --volume /var/tmp
      env: # the checkout belongs to another user
        GIT_CONFIG_COUNT: '1'
        GIT_CONFIG_KEY_0: safe.directory
        GIT_CONFIG_VALUE_0: '*'
    steps:
      - &checkout
        uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the checks compare with the commits of the releases
          persist-credentials: false
      - &node
        uses: actions/setup-node@v4
        with:
          node-version: '20'
      - &micromamba
        uses: mamba-org/setup-micromamba@v2
      - run: .ci/run

  full:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' || github.ref_type == 'tag'
    runs-on: ubuntu-24.04
    timeout-minutes: 150 # each job begins with empty caches
    container: *debian
    strategy:
      fail-fast: false
      matrix:
        part: [aged, ansible, backup, board, board-three, board-witness, broken, broken-chaos, chaos, console, disaster,
          etcd-common, etcd-ctl, etcd-e2e, etcd-move, fuzz, hosts, install, k3s, kube, measurements, memory-128,
          memory-256, memory-64, memory-keys, mutants, network, node, pairs-five, pairs-three, pairs-witness, platforms,
          pods, race, release, released, reproducible-32, reproducible-64, rotations, scenarios, scripts, search, side,
          sites, stories, unit]
    steps:
      - *checkout
      - *node
      - *micromamba
      - run: .ci/run full ${{ matrix.part }}

  # Longer searches than the full tier has, with other seeds each night.
  night:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 330 # GitHub ends a job after 360
    strategy:
      fail-fast: false
      matrix:
        target:
          - fuzz MINUTES=180
          - search SEEDS=10000
          - sweep SEED=${{ github.run_number }}
          - pairs SEED=${{ github.run_number }}
          - mutants SEED=${{ github.run_number }}
          - chaos MINUTES=120 SEED=${{ github.run_number }}000
          - vuln
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: '1.26' # the newest patch; go.mod names the first one, whose known faults make vuln would report
          check-latest: true
      - run: sudo make packages ONLY=base
      # Tests need root for network namespaces and mounts. PATH has Go, and HOME has Go's caches.
      - run: sudo env "PATH=$PATH" "HOME=$HOME" make ${{ matrix.target }}

  release:
    if: github.event_name == 'push' && github.ref_type == 'tag'
    needs: [first, full]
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
