name: Pull request
on:
  pull_request:
  push:
    branches: [main]
permissions:
  contents: read
concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true
jobs:
  lint:
    uses: ./.github/workflows/make.yml
    with: { target: lint }
  shard:
    strategy:
      fail-fast: false
      matrix:
        shard: [test, model, system, hosts, api, clients]
    uses: ./.github/workflows/make.yml
    with:
      target: shard
      shard: ${{ matrix.shard }}
