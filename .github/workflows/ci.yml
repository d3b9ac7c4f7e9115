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
      # The script installs Debian packages as root. Node 20 is the oldest version that can set up a clone.
      image: node:20-bookworm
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
