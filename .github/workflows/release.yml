# See docs/development/releasing.md.
name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  # All shards have passed before the tag is pushed, so this only catches a broken last commit.
  test:
    uses: ./.github/workflows/make.yml
    with: { target: test }
  registry:
    needs: test
    runs-on: ubuntu-24.04
    permissions: { contents: read, packages: write }
    steps:
      - uses: actions/checkout@v5
        with: { fetch-depth: 0, persist-credentials: false }
      # buildah and Helm both read Docker's credentials.
      - uses: docker/login-action@v3
        with:
          registry: ${{ vars.REGISTRY_HOST }}
          username: ${{ vars.REGISTRY_USER || github.actor }}
          password: ${{ secrets.REGISTRY_PASSWORD || github.token }}
      - run: make release REGISTRY="$REGISTRY_HOST/${GITHUB_REPOSITORY_OWNER,,}" TAG="$GITHUB_REF_NAME"
        env:
          REGISTRY_HOST: ${{ vars.REGISTRY_HOST }}
          BASE_IMAGE: ${{ vars.BASE_IMAGE }}
          RELEASE_URL: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ github.ref_name }}
      - uses: actions/upload-artifact@v4
        with: { name: release, path: build/release }
  # A separate job, so that it can be retried: make release refuses a version that is published.
  files:
    needs: registry
    runs-on: ubuntu-24.04
    permissions: { contents: write }
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - uses: actions/download-artifact@v5
        with: { name: release, path: build/release }
      - run: make github-release TAG="$GITHUB_REF_NAME"
        env:
          GH_TOKEN: ${{ github.token }}
