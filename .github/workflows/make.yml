# Runs one make target where the labs work: on Debian 12, as root.
name: Make
on:
  workflow_call:
    inputs:
      target: { type: string, required: true }
      shard: { type: string, default: "" }
permissions:
  contents: read
jobs:
  make:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: node:24-bookworm
      options: --privileged --init --cgroupns=host --shm-size=8g
      # The labs use loop devices, and overlay mounts, which do not work on the container's own overlay.
      volumes: ["/dev:/dev", "/lib/modules:/lib/modules:ro", "/tmp"]
    env:
      TWINRUN_CACHE: /tmp/twinrun-cache
      # The checkout belongs to the runner's user.
      GIT_CONFIG_COUNT: 1
      GIT_CONFIG_KEY_0: safe.directory
      GIT_CONFIG_VALUE_0: "*"
    steps:
      # With history and tags, because tests compare with earlier releases.
      - uses: actions/checkout@v5
        with: { fetch-depth: 0, persist-credentials: false }
      - uses: mamba-org/setup-micromamba@v2
        with: { micromamba-binary-path: /usr/local/bin/micromamba, init-shell: none }
      - run: make for-lint
        if: inputs.target == 'lint'
      - run: make "$TARGET" NAME="$SHARD"
        env:
          TARGET: ${{ inputs.target }}
          SHARD: ${{ inputs.shard }}
