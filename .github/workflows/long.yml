name: Long tests

on:
  schedule:
    - cron: '17 2 * * 6'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # .ci/long reads the same file, so the jobs are always its shards.
  shards:
    runs-on: ubuntu-24.04
    outputs:
      names: ${{ steps.read.outputs.names }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: read
        run: echo "names=$(jq --compact-output keys_unsorted .ci/shards.json)" >> "$GITHUB_OUTPUT"

  long:
    needs: shards
    strategy:
      fail-fast: false
      matrix:
        shard: ${{ fromJSON(needs.shards.outputs.names) }}
    runs-on: ubuntu-24.04
    # The script stops itself after CI_MINUTES, and then prints its report.
    timeout-minutes: 90
    env:
      CI_MINUTES: 85
      SHARD: ${{ matrix.shard }}
    # ci.yml explains this container.
    container:
      image: node:26-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # One test builds the last release from the history.
          fetch-depth: 0
      - name: Install micromamba for Docker Compose and .ci/fetch-software
        uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Give the clone to the container's user
        run: chown -R root:root .
      - run: .ci/long --full "$SHARD"
