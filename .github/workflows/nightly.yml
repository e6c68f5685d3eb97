name: Nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  lint:
    uses: ./.github/workflows/make.yml
    with: { target: lint }
  # Fills the cache for later runs. No job waits for it, because each installs what it misses.
  cache:
    uses: ./.github/workflows/make.yml
    with: { target: setup }
  # make test is one of the shards.
  list:
    runs-on: ubuntu-24.04
    outputs:
      shards: ${{ steps.list.outputs.shards }}
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - id: list
        run: make github-shards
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
