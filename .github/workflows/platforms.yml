# Tests on what the lab only imitates: KubeVirt's published images, and KVM on a physical CPU.
# This is separate from nightly.yml, so that no merge or release depends on it before it has proved reliable.
name: Platforms
on:
  schedule:
    - cron: "47 1 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  # Outside a container, because kind needs the runner's Docker. The runner's image also has kind, kubectl and Helm.
  kind:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        kubevirt: [oldest, newest]
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - run: make kind KUBEVIRT="$KUBEVIRT"
        timeout-minutes: 75
        env:
          KUBEVIRT: ${{ matrix.kubevirt }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs-kind-${{ matrix.kubevirt }}
          path: build/logs
          retention-days: 14
          overwrite: true
  kvm:
    strategy:
      fail-fast: false
      matrix:
        shard: [safety, hosts, hosts-setups, contracts, hosts-extended]
    uses: ./.github/workflows/make.yml
    with:
      target: shard
      shard: ${{ matrix.shard }}
      accelerator: kvm
