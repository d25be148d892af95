#!/usr/bin/env bash
# Searches for inputs that end a process, overflow a number, take more than 20 s or ask for more than 2 GB: libFuzzer, by way of bolero, on the targets of cli/tests/suite/fuzz.
# usage: tests/fuzz.sh [TARGET…]    all by default, FUZZ_SECONDS (60) each. Needs a C++ compiler.
#
# Corpora grow in target/fuzzing. An input that is found belongs into tests/fixtures/fuzz/TARGET/, where the ordinary tests read it.
set -euo pipefail
cd "$(dirname "$0")/.."
export FUZZ_DIR=target/fuzzing FUZZ_SECONDS=${FUZZ_SECONDS:-60}

flags="--cfg fuzzing --cfg fuzzing_libfuzzer -Cpasses=sancov-module"
for option in level=4 inline-8bit-counters pc-table trace-compares; do flags+=" -Cllvm-args=-sanitizer-coverage-$option"; done
# Cargo also links the coordinator's executable, which has no libFuzzer and is not run. With --target build scripts get none of these flags.
flags+=" -Clink-arg=-Wl,--unresolved-symbols=ignore-all"
TESTS=$(RUSTFLAGS=$flags cargo test --profile fuzz --target host-tuple -p quorum-cli --test suite --no-run --message-format json-render-diagnostics |
  sed -nE 's/.*"executable":"([^"]*\/suite-[^"]*)".*/\1/p')
# libFuzzer ends its process without removing anything.
TMPDIR=$(mktemp -d)
export TESTS TMPDIR
trap 'rm -rf "$TMPDIR"' EXIT
rm -f "$FUZZ_DIR"/*/test
"$TESTS" --quiet fuzz::

fuzz() {
  local dir=$FUZZ_DIR/$1
  [ -f "$dir/test" ] || { echo "there is no target $1; the folders of $FUZZ_DIR name them"; return 1; }
  local options="$dir/corpus -dict=$dir/words -artifact_prefix=$dir/ -max_total_time=$FUZZ_SECONDS -timeout=20"
  # Without a limit of its own, an allocation fails only where it is used.
  ulimit -v 8000000
  FUZZ_TARGET=$1 BOLERO_LIBFUZZER_ARGS=$options "$TESTS" --exact --nocapture "$(cat "$dir/test")" >"$dir/log" 2>&1 &&
    awk -v target="$1" '$2 == "DONE" { printf "%-26s %9d inputs %6d edges\n", target, substr($1, 2), $4; done = 1 } END { exit !done }' "$dir/log" && return
  echo "$1 FAILED, see $dir/log: $(grep -ao 'Test unit written to.*' "$dir/log")"
  return 1
}
export -f fuzz
[ $# -gt 0 ] || for test in "$FUZZ_DIR"/*/test; do set -- "$@" "$(basename "$(dirname "$test")")"; done
printf '%s\n' "$@" | xargs -P "$(nproc)" -n 1 bash -c 'fuzz "$0"'
