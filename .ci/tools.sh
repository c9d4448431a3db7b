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

# install_release NAME VERSION COMMAND...: installs a program as target/NAME-VERSION/bin/NAME, unless it is there. It comes from
# conda-forge if micromamba is there. Otherwise the command builds it.
install_release() {
  local prefix=$PWD/target/$1-$2
  if [ -x "$prefix/bin/$1" ]; then
    return
  elif command -v micromamba >/dev/null; then
    micromamba create --yes --quiet --prefix "$prefix" --channel conda-forge "$1=$2"
  else
    "${@:3}"
  fi
}
