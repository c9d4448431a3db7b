# shellcheck shell=bash
# The first part of .ci/run and .ci/release, which source this file. It installs missing tools by the ordinary clients of the
# registries, or says in one line what is missing. It also has the functions that run the steps.
# No check depends on how full the disk of this machine is.
export LEVADA_DISK_WARN_FREE_BYTES=0 LEVADA_DISK_MIN_FREE_BYTES=0
# Go's compiler needs less CPU time if it collects garbage less often.
export GOGC=400
cd "$(dirname "$0")/.." || exit

missing() {
  echo "ci: $*" >&2
  exit 1
}

channel=$(sed -n 's/^channel = "\(.*\)"/\1/p' rust-toolchain.toml)
# For the scripts that build modules. The README's commands add their targets themselves, which .ci/first-use checks.
targets=(wasm32-unknown-unknown wasm32-wasip1 wasm32-wasip2)
if command -v rustup >/dev/null; then
  # Machines that forbid rustup to install by itself still get what rust-toolchain.toml asks for, or one clear line.
  if ! rustup run "$channel" cargo clippy --version >/dev/null 2>&1 || ! rustup run "$channel" cargo fmt --version >/dev/null 2>&1; then
    rustup toolchain install "$channel" --profile minimal --component clippy,rustfmt ||
      missing "Rust $channel with clippy and rustfmt is needed and could not be installed"
  fi
  rustup target add --toolchain "$channel" "${targets[@]}" ||
    missing "the targets ${targets[*]} of Rust $channel are needed and could not be added by rustup"
else
  for name in "${targets[@]}"; do
    [ -d "$(rustc --print target-libdir --target "$name")" ] ||
      missing "the target $name of Rust is needed, and there is no rustup to add it"
  done
fi

# require NAME VERSION COMMAND...: fails unless the first version that the command prints is this one or a later one.
require() {
  local found
  if ! found=$("${@:3}" 2>&1) || [[ ! $found =~ [0-9]+(\.[0-9]+)* ]]; then
    missing "$1 $2 or newer is needed, but \`${*:3}\` failed"
  fi
  found=${BASH_REMATCH[0]}
  printf '%s\n' "$2" "$found" | sort --version-sort --check=quiet || missing "$1 $2 or newer is needed, but this system has $found"
}
# Debian's packages of these are too old, so the script cannot install them.
require Node.js 26 node --version
require npm 11 npm --version
require Python "$(<.python-version)" python3 --version
require Go 1.27 go version
require JDK 25 env -u JAVA_TOOL_OPTIONS javac --version
require Maven 3.10 env -u JAVA_TOOL_OPTIONS mvn --batch-mode --quiet --version
require GCC 16 cc -dumpversion
# For libFuzzer.
require G++ 16 c++ -dumpversion
python3 -c 'import ensurepip' || missing "Python's module venv is needed"

install() {
  { apt-get update && apt-get install -y --no-install-recommends "$@"; } || missing "$* could not be installed by apt-get"
}
# For jemalloc.
command -v make >/dev/null || install make

# Runs a command, and prints its time. `print_times` repeats that line.
step() {
  echo "== $*"
  local TIMEFORMAT="%0R s, with %0U + %0S s of CPU time: $*" status=0 line output
  exec {output}>&1
  line=$({ time "$@" >&"$output" 2>&1 {output}>&-; } 2>&1) || status=$?
  exec {output}>&-
  echo "== $line" | tee --append "$times"
  return "$status"
}

# Runs a command whose cargo lints the crates of the workspace as it compiles them. Builds with and without this share only libraries.
with_clippy() {
  RUSTC_WORKSPACE_WRAPPER=$PWD/.ci/clippy "$@"
}

# Runs cargo with huge pages for the allocator of rustc, which then has fewer page faults. Levada would read the variable too.
compile() {
  MALLOC_CONF=thp:always,metadata_thp:always "$@"
}

target=$(cargo metadata --no-deps --format-version 1 | python3 -c 'import json, sys; print(json.load(sys.stdin)["target_directory"])')
folder=$target/ci
mkdir -p "$folder"
# The caller copies the program here. The next build would replace the file that cargo has written.
program=$folder/levada
# What has failed. It is printed last, because a long output is often cut to its end.
failures=$folder/failures.log
: >"$failures"
times=$folder/times.log
: >"$times"

# Runs cargo test with only the README's tools, and notes its errors and the output of the tests that fail.
cargo_test() {
  local status=0
  step .ci/readme-tools cargo test --config "target.'cfg(all())'.runner = '.ci/timed'" "$@" | tee "$folder/tests.log" || status=$?
  if [ "$status" -ne 0 ]; then
    sed -n -e '/^failures:$/,/^test result:/p' -e '/^error: /p' "$folder/tests.log" >>"$failures"
  fi
  return "$status"
}

# Runs scripts of this folder one after the other in the background, with the program, also after a failure. `finish` prints their
# output in one piece. The last lines of a script that has failed are repeated at the end of the run.
lanes=()
start() {
  local log=$folder/$1.log
  # shellcheck disable=SC2094 # The log is read only after the script has ended.
  (
    failure=0
    for script; do
      step ".ci/$script" "$program" || {
        failure=$?
        { tail -n 30 "$log" | cut -b -300; echo "failed: .ci/$script"; } >>"$failures"
      }
    done
    exit "$failure"
  ) >"$log" &
  lanes+=("$!:$log")
}

# Waits for all of them, and fails if one has failed, or if the caller's own step has.
finish() {
  local status=$1 lane
  for lane in "${lanes[@]}"; do
    wait "${lane%%:*}" || status=$?
    cat "${lane#*:}"
  done
  lanes=()
  return "$status"
}

# Prints the time of each step, and the slowest tests of the last `cargo_test`. Their times include waits, also for other tests.
print_times() {
  echo "== the steps"
  cat "$times"
  echo "== the 30 slowest tests"
  sed -n 's/^test \(.*\) \.\.\. ok <\([0-9.]*\)s>$/\2 s  \1/p' "$folder/tests.log" | LC_ALL=C sort --numeric-sort --reverse | sed -n 1,30p
  echo "== in all: $SECONDS s; CPU time of this shell, and of all steps:"
  times
}
: >"$folder/tests.log"
trap 'print_times; cat "$failures"' EXIT
