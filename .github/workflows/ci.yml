# Each step is a script of .ci/, so that it also runs without GitHub. broker/docs/internals/contributing.md describes them.
name: CI

on:
  push:
    branches: [main]
    tags: ['*']
  pull_request:
  schedule:
    - cron: '17 5 * * 1'

permissions:
  contents: read

jobs:
  check:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-go@v7
        with:
          go-version: '1.27'
          cache: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          environment-name: languages
          create-args: gcc=16 gxx=16 nodejs=26 openjdk=25 python=3.14
      # The runner's Maven is older, and downloads this one.
      - run: |
          mvn --batch-mode --quiet org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy \
            -Dartifact=org.apache.maven:apache-maven:3.10.3:tar.gz:bin -DoutputDirectory="$RUNNER_TEMP"
          tar --extract --file "$RUNNER_TEMP/apache-maven-3.10.3-bin.tar.gz" --directory "$RUNNER_TEMP"
          echo "$RUNNER_TEMP/apache-maven-3.10.3/bin" >>"$GITHUB_PATH"
      - uses: Swatinem/rust-cache@v2
        with:
          # Pull requests read the cache of the main branch.
          save-if: ${{ github.ref == 'refs/heads/main' }}
      # As root, because the script installs its tools with apt-get.
      - run: sudo --preserve-env env "PATH=$PATH" .ci/run
        shell: micromamba-shell {0}
      # The cache runs as the runner's user. It would keep only parts of the tools that the scripts install, so it gets none.
      - run: |
          sudo chown --recursive "$USER" . ~/.cargo
          find target -mindepth 1 -maxdepth 1 -type d ! -name debug -exec rm -rf {} +

  advisories:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: .ci/advisories

  publish:
    if: github.ref_type == 'tag'
    needs: check
    strategy:
      # A failure for one architecture leaves the packages of the other.
      fail-fast: false
      matrix:
        machine: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.machine }}
    # The program needs the C library of this system, or a newer one.
    container: rust:1.100.1-bookworm
    timeout-minutes: 120
    permissions:
      contents: write
    env:
      GH_TOKEN: ${{ github.token }}
      # In a container, another user owns the clone. Otherwise git would refuse to read it.
      GIT_CONFIG_COUNT: 1
      GIT_CONFIG_KEY_0: safe.directory
      GIT_CONFIG_VALUE_0: '*'
    steps:
      - uses: actions/checkout@v7
      # Debian's packages of these are too old, and actions/setup-python has no builds for Debian.
      - uses: mamba-org/setup-micromamba@v3
        with:
          environment-name: languages
          create-args: nodejs=26 python=3.14
      - run: .ci/publish "$GITHUB_REF_NAME"
        shell: micromamba-shell {0}
