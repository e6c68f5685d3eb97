name: Pull request
on:
  pull_request:
  push:
    branches: [main]
permissions:
  contents: read
concurrency:
  # A push to main cancels no run, because the next one tests only its own changes.
  group: ${{ github.workflow }}-${{ github.event.pull_request.number || github.sha }}
  cancel-in-progress: true
jobs:
  lint:
    uses: ./.github/workflows/make.yml
    with: { target: lint }
  list:
    runs-on: ubuntu-24.04
    outputs:
      shards: ${{ steps.list.outputs.shards }}
    steps:
      - uses: actions/checkout@v5
        with: { fetch-depth: 0, persist-credentials: false }
      - id: list
        run: make github-shards FOR="ci"
        env:
          CI_BASE: ${{ github.event.pull_request.base.sha || github.event.before }}
  shard:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        shard: ${{ fromJSON(needs.list.outputs.shards) }}
    uses: ./.github/workflows/make.yml
    with:
      target: shard
      shard: ${{ matrix.shard }}
