#!/usr/bin/env bash
# Installed executables train, evaluate and export the bundled job in an empty folder, and reach the same weights as in
# the checkout.
# Usage: tests/install.sh executables [DIRECTORY]   copies of those in target/release
#        tests/install.sh archive FILE              from deploy/release/build.sh
#        tests/install.sh wheel FILE                from deploy/release/wheel.sh
#        tests/install.sh git [CARGO_OPTION...]     `cargo install` of HEAD, from a clone that is then removed
#        tests/install.sh pip | uv                  `pip install` or `uv tool install` of HEAD
set -euo pipefail
cd "$(dirname "$0")/.."
checkout=$PWD
scratch=$(mktemp -d)
clean_up() {
    [ ! -d "$checkout/assets.hidden" ] || mv -T "$checkout/assets.hidden" "$checkout/assets"
    rm -rf "$scratch"
}
trap clean_up EXIT
mkdir "$scratch/bin" "$scratch/empty"

commit_copy() {
    name=quorum-install-$$
    git init -q "$scratch/$name"
    # A commit of its own, because cargo cannot fetch from a shallow clone.
    git archive HEAD | tar -x -C "$scratch/$name"
    git -C "$scratch/$name" add --force .
    git -C "$scratch/$name" -c user.name=test -c user.email=test@example.com commit -qm test
}

case "${1:-}" in
    executables) cp "${2:-target/release}"/{quorum,coordinator,learner,rollout-worker} "$scratch/bin" ;;
    archive) tar -xzf "$2" -C "$scratch" --strip-components=1 --wildcards '*/bin/*' ;;
    wheel)
        python3 -m venv "$scratch"
        "$scratch/bin/pip" install -q --disable-pip-version-check "$2"
        ;;
    git)
        commit_copy
        cargo install --locked --git "file://$scratch/$name" quorum --features cpu --root "$scratch" "${@:2}"
        rm -rf "${scratch:?}/$name" "${CARGO_HOME:-$HOME/.cargo}"/git/{checkouts,db}/"$name"-*
        ;;
    pip)
        commit_copy
        python3 -m venv "$scratch"
        "$scratch/bin/pip" install -q --disable-pip-version-check --no-cache-dir "git+file://$scratch/$name"
        ;;
    uv)
        commit_copy
        python3 -m venv "$scratch/uv"
        "$scratch/uv/bin/pip" install -q --disable-pip-version-check uv
        UV_TOOL_DIR=$scratch/tools UV_TOOL_BIN_DIR=$scratch/bin "$scratch/uv/bin/uv" tool install --no-cache "git+file://$scratch/$name"
        ;;
    *) echo "usage: $0 executables [DIRECTORY] | archive FILE | wheel FILE | git [CARGO_OPTION...] | pip | uv" >&2; exit 2 ;;
esac

export PATH="$scratch/bin:$PATH" QUORUM_CACHE_DIR="$scratch/cache"
train() {
    timeout 600 coordinator --preset digits --workers 1 --progress plain --set run.dir="$1" --set run.steps=2 --set rollout.prompts_per_step=8 \
        --set teacher.every=1 --set eval.questions=8 --set cluster.listen=127.0.0.1:0 --set cluster.http=127.0.0.1:0 >&2 &&
        grep '"weights_sha256"' "$1/report.json"
}
expected=$(train "$scratch/reference")

# The executables may know where they were compiled.
mv -T assets assets.hidden
cd "$scratch/empty"
found=$(train run)
[ "$found" = "$expected" ] || { echo "$0: installed: $found in the checkout: $expected" >&2; exit 1; }
rm -r "$QUORUM_CACHE_DIR"
timeout 600 quorum export run --to model
timeout 600 coordinator eval --model model --preset digits --workers 1 --set eval.questions=8
# The whole preset takes a minute or two, so the quick check of copied executables leaves it out.
if [ "$1" != executables ]; then
    timeout 900 quorum train --preset digits-mm-upt --workers 2 --out mm-upt --progress plain \
        --set cluster.listen=127.0.0.1:0 --set cluster.http=127.0.0.1:0 2>&1 | tee mm-upt.log
    grep -q '^improved: ' mm-upt.log || { echo "$0: the preset digits-mm-upt did not improve its model" >&2; exit 1; }
    cp -r "$checkout"/assets.hidden/{model,data/unlabelled.parquet} "$scratch"
    timeout 900 quorum train "$scratch/unlabelled.parquet" --model "$scratch/model" --workers 2 --steps 4 --out plain \
        --set cluster.listen=127.0.0.1:0 --set cluster.http=127.0.0.1:0
    [ "$(wc -l <plain/metrics.jsonl)" = 4 ] || { echo "$0: the plain command did not train" >&2; exit 1; }
fi
echo "install ($1): ok"
