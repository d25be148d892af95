#!/usr/bin/env bash
# The live page in a real browser during a real run, after each way that a run ends or goes on, for several runs, and
# while one loses its learner.
# Needs target/release executables, Node.js with npm, and Debian's chromium.
# tests/page.sh [SHOTS_DIR]
set -euo pipefail
cd "$(dirname "$0")/.."
for tool in node npm; do command -v $tool >/dev/null || { echo "tests/page.sh needs $tool (Debian: nodejs npm)"; exit 1; }; done
[ -x "${CHROMIUM:-/usr/bin/chromium}" ] || { echo "tests/page.sh needs Debian's chromium (or CHROMIUM=PATH)"; exit 1; }
bin=${QUORUM_BIN:-target/release}
[ -x "$bin/coordinator" ] || { echo "build first: cargo build --release"; exit 1; }

dir=$(mktemp -d)
pids=()
stop() { [ ${#pids[@]} = 0 ] || kill "${pids[@]}" 2>/dev/null || true; wait 2>/dev/null; pids=(); }
trap 'stop; rm -rf "$dir"' EXIT

mkdir -p target/page && cp tests/page/{package.json,browser.mjs,contrast.mjs,dashboard.mjs,page.mjs,fleet.mjs,endings.mjs,states.mjs,several.mjs} target/page/
(cd target/page && npm install --no-audit --no-fund --silent)

# start NAME FLAG...: starts a coordinator with the run directory $dir/NAME, and waits until it listens.
start() {
  local run=$dir/$1
  shift
  "$bin/coordinator" "$@" --progress plain --set run.dir="$run" --set run.steps=400 \
    --set cluster.listen=127.0.0.1:0 --set cluster.http=127.0.0.1:0 >"$dir/out" 2>&1 &
  pids+=($!)
  for _ in $(seq 300); do [ -s "$run/endpoints.json" ] && break; kill -0 $! 2>/dev/null || { cat "$dir/out"; exit 1; }; sleep 0.1; done
}
# endpoint NAME KEY: an address of that run.
endpoint() { sed -E "s/.*\"$2\":\"([^\"]+)\".*/\1/" "$dir/$1/endpoints.json"; }

start run --preset digits-grpo --workers 2 --set rollout.prompts_per_step=16 --set eval.questions=32
node target/page/page.mjs "http://$(endpoint run http)/" "${1:-}" || { tail -20 "$dir/out"; exit 1; }
stop

for test in endings states several; do
  QUORUM_BIN=$bin timeout 1200 node "target/page/$test.mjs" "$dir" "${1:-}"
done

# The members are started here, because a coordinator would replace a silent process of its own.
start fleet --config tests/configs/small.toml --workers 0 --set sentinel.on_trip=note
for member in learner rollout-worker; do
  "$bin/$member" --coordinator "$(endpoint fleet url)" --id "$member-0" >"$dir/$member.log" 2>&1 &
  pids+=($!)
done
node target/page/fleet.mjs "http://$(endpoint fleet http)/" "${1:-}" || { tail -n 20 "$dir/out" "$dir"/*.log; exit 1; }
