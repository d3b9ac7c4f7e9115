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
  run:
    runs-on: ubuntu-24.04
    # The script stops itself after 85 minutes, and then prints its report.
    timeout-minutes: 90
    container:
      # The script installs Debian packages as root.
      image: node:26-bookworm
      # Tests create network namespaces and mounts, and need an init process that reaps orphans.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install micromamba for Docker Compose
        uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Give the clone to the container's user
        run: chown -R root:root .
      - run: .ci/run

  # A Mac has no sandbox, so this job runs only what an author needs there. The tests that need Linux are skipped.
  mac:
    runs-on: macos-15
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          package-manager-cache: false
      - run: npm run demo
      - run: npm test
      - run: npm run test:slow -- test/docs/readme
