# shellcheck shell=bash
# Functions that install tools, for the scripts that source this file.

# Installs the missing commands with apt-get. An argument is a package with a command of its name, or COMMAND:PACKAGE.
install_commands() {
  local tool packages=()
  for tool; do
    command -v "${tool%:*}" >/dev/null || packages+=("${tool#*:}")
  done
  if [ ${#packages[@]} -gt 0 ]; then
    apt-get update
    DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends "${packages[@]}"
  fi
}

# Prints the path of a client of conda-forge, or fails.
find_conda() {
  command -v micromamba || command -v mamba || command -v conda
}

# install_release NAME VERSION COMMAND...: installs a program as target/NAME-VERSION/bin/NAME, unless it is there. It comes from
# conda-forge if a client is there. Otherwise the command builds it. If the package has another name, write NAME:PACKAGE.
install_release() {
  local prefix=$PWD/target/${1%:*}-$2 conda
  if [ -x "$prefix/bin/${1%:*}" ]; then
    return
  elif conda=$(find_conda); then
    "$conda" create --yes --quiet --prefix "$prefix" --override-channels --channel conda-forge "${1#*:}=$2"
  else
    "${@:3}"
  fi
}

# Runs checks of cargo-deny, with the rules in .ci/deny.toml.
cargo_deny() {
  local version=0.19.0
  local prefix=$PWD/target/cargo-deny-$version
  install_release cargo-deny $version cargo install --locked --root "$prefix" "cargo-deny@$version"
  "$prefix/bin/cargo-deny" --workspace --all-features --locked check --config .ci/deny.toml "$@"
}
