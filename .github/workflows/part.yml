name: One part of .ci/run

on:
  workflow_call:
    inputs:
      part:
        type: string
        required: true
      exhaustive:
        description: Run the part as make release-check does
        type: boolean
        default: false

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04 # its image has Chromium, which Ubuntu's apt offers only as a snap
    timeout-minutes: ${{ inputs.exhaustive && 360 || 60 }}
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrade tests build the previous release from the history
          persist-credentials: false

      # Some modules in hack require a later patch release than the top go.mod, and setup-go disables toolchain downloads.
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache-dependency-path: "**/go.sum"

      # .ci/run installs the programs that apt lacks from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none

      # apt, network namespaces and mounts need root. sudo resets PATH even with --preserve-env, and
      # HOME locates the Go caches that setup-go restores.
      - name: Run the checks
        env:
          PART: ${{ inputs.part }}
          RELEASE: ${{ inputs.exhaustive && '1' || '' }}
        run: |
          sudo git config --system --add safe.directory "$GITHUB_WORKSPACE"
          sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run "$PART"

      - name: Return the caches to the runner, so that setup-go can save them
        run: sudo chown -R "$(id -u):$(id -g)" "$(go env GOCACHE)" "$(go env GOMODCACHE)"
