# Runs one make target where the labs work: on Debian 12, as root.
name: Make
on:
  workflow_call:
    inputs:
      target: { type: string, required: true }
      shard: { type: string, default: "" }
      accelerator: { type: string, default: tcg }
permissions:
  contents: read
jobs:
  make:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: node:26-bookworm
      options: --privileged --init --cgroupns=host --shm-size=8g
      # The labs use loop devices, and overlay mounts, which do not work on the container's own overlay.
      volumes: ["/dev:/dev", "/lib/modules:/lib/modules:ro", "/tmp"]
    env:
      TWINRUN_ACCELERATOR: ${{ inputs.accelerator }}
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
      - run: make github-gcc
      # All jobs share the cache of `make setup`. One for each shard would exceed a repository's quota.
      - id: cache
        if: inputs.target != 'lint' && !startsWith(inputs.shard, 'model') && inputs.shard != 'scenarios'
        uses: actions/cache/restore@v5
        with:
          path: ${{ env.TWINRUN_CACHE }}
          key: setup-${{ hashFiles('config/tools/setup.sh', 'test/lab/**') }}
          lookup-only: ${{ inputs.target == 'setup' }}
        env:
          TAR_OPTIONS: --numeric-owner --xattrs --xattrs-include=*
      - run: make for-lint
        if: inputs.target == 'lint'
      - run: make "$TARGET" NAME="$SHARD"
        if: inputs.target != 'setup' || steps.cache.outputs.cache-hit != 'true'
        # Below the job's limit, so that the logs of a test that hangs are uploaded.
        timeout-minutes: 75
        env:
          TARGET: ${{ inputs.target }}
          SHARD: ${{ inputs.shard }}
      - if: inputs.target == 'setup' && steps.cache.outputs.cache-hit != 'true'
        uses: actions/cache/save@v5
        with:
          path: ${{ env.TWINRUN_CACHE }}
          key: ${{ steps.cache.outputs.cache-primary-key }}
        env:
          # The cache has sparse disk images and unpacked root file systems.
          TAR_OPTIONS: --numeric-owner --xattrs --sparse
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ inputs.shard || inputs.target }}
          path: |
            build
            ${{ env.TWINRUN_CACHE }}/logs
          retention-days: 14
          overwrite: true
