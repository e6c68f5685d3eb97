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
  test:
    uses: ./.github/workflows/make.yml
    with: { target: test }
  shards:
    uses: ./.github/workflows/make.yml
    with: { target: shard, shard: ci }
  model:
    uses: ./.github/workflows/make.yml
    with: { target: shard, shard: model }
