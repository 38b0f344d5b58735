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
  ci:
    runs-on: ubuntu-24.04 # its image has Chromium, which Ubuntu's apt offers only as a snap
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the compatibility checks build earlier releases from the history
          persist-credentials: false

      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache-dependency-path: "**/go.sum"

      # .ci/run installs the programs that apt lacks from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none

      # apt, network namespaces and mounts need root. sudo resets PATH even with --preserve-env, and
      # HOME locates the Go caches that setup-go restores.
      - name: Run the checks
        run: |
          sudo git config --system --add safe.directory "$GITHUB_WORKSPACE"
          sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run

      - name: Return the caches to the runner, so that setup-go can save them
        run: sudo chown -R "$(id -u):$(id -g)" "$(go env GOCACHE)" "$(go env GOMODCACHE)"
