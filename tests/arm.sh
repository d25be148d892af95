#!/usr/bin/env bash
# Checks the ARM ports from an x86-64 Debian machine. Emulation says nothing about speed.
#   tests/arm.sh check       type-checks the engine for aarch64 Linux
#   tests/arm.sh darwin      type-checks the workspace for Apple silicon; no C is compiled and nothing is linked
#   tests/arm.sh test        builds the workspace for aarch64 Linux, runs the engine's tests under qemu, then `job`
#   tests/arm.sh job         trains for two steps under qemu and natively, and compares the weights
#   tests/arm.sh cargo ARGS  any cargo command for aarch64 Linux; what it runs, runs under qemu
# Missing Debian packages are installed, which needs root.
# The standard library comes from rustup, or else from micromamba.
set -euo pipefail
cd "$(dirname "$0")/.."
native=$(realpath -m "${CARGO_TARGET_DIR:-target}")
work=$native/arm
linux=aarch64-unknown-linux-gnu
qemu="qemu-aarch64 -cpu neoverse-n1 -L /usr/aarch64-linux-gnu"
settings=("CARGO_TARGET_DIR=$work")

script() {
    { echo '#!/bin/sh'; cat; } > "$1"
    chmod +x "$1"
}

# Makes `cross` build for target $1.
toolchain() {
    mkdir -p "$work"
    settings+=("CARGO_BUILD_TARGET=$1")
    [ ! -d "$(rustc --print target-libdir --target "$1")" ] || return 0
    local prefix=$work/rust action=create
    if [ ! -d "$prefix/lib/rustlib/$1" ]; then
        if RUSTUP_MAX_RETRIES=0 timeout 120 rustup target add "$1" 2>/dev/null; then return; fi
        command -v micromamba >/dev/null || { echo "rustup cannot add $1, and micromamba is not on PATH" >&2; exit 1; }
        [ ! -d "$prefix/conda-meta" ] || action=install
        micromamba "$action" -q -y -p "$prefix" --override-channels -c conda-forge --no-deps \
            rust=1.94 rust-std-x86_64-unknown-linux-gnu=1.94 "rust-std-$1=1.94"
    fi
    # Dependencies use `cfg_select!`, which is still unstable in 1.94.
    script "$work/rustc" <<'END'
case ${CARGO_PKG_NAME:-} in
    sysinfo | libsqlite3-sys | rusqlite) RUSTC_BOOTSTRAP=1 exec "$@" '-Zcrate-attr=feature(cfg_select)' ;;
    *) exec "$@" ;;
esac
END
    settings+=("PATH=$prefix/bin:$PATH" "RUSTC_WRAPPER=$work/rustc")
}

# A type check needs no object code, so build scripts get a C compiler and an archiver that write empty files.
# Those go into a directory of their own, where no real build finds them.
without_c() {
    script "$work/no-cc" <<'END'
for word; do
    case $word in
        -E | '-?') exec cc "$@" ;;
        -*) ;;
        *.o | *.a) touch "$word" ;;
    esac
done
END
    settings+=("TARGET_CC=$work/no-cc" "TARGET_AR=$work/no-cc" "SDKROOT=$work" "CARGO_TARGET_DIR=$work/check")
}

with_qemu() {
    local packages=(gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user jq)
    if ! dpkg -s "${packages[@]}" >/dev/null 2>&1; then
        apt-get update -qq
        DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends "${packages[@]}" >/dev/null
    fi
    toolchain "$linux"
    settings+=(CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_{LINKER=aarch64-linux-gnu-gcc,"RUNNER=$qemu"})
}

# Only the engine is optimised, and gemm-f16, whose inline assembly does not build otherwise.
cross() {
    local profile=(debug=false debug-assertions=false package.{quorum-engine,gemm-f16}.opt-level=3)
    env "${settings[@]}" cargo "$1" --profile dev --locked --ignore-rust-version "${profile[@]/#/--config=profile.dev.}" "${@:2}"
}

# Trains in run directory $1 with the coordinator command that follows, and prints the digest of the weights.
train() {
    local sets=("run.dir=$1" run.steps=2 eval.enabled=false cluster.{listen,http}"=127.0.0.1:0")
    sets+=(rollout.prompts_per_step=2 view.count=1 cluster.heartbeat_seconds=10)
    timeout 1800 "${@:2}" --config tests/configs/small.toml --workers 1 --progress plain "${sets[@]/#/--set=}" >&2 || return
    jq -er .weights_sha256 "$1/report.json"
}

job() {
    local built=$work/$linux/debug dir=$work/job name arm x86
    rm -rf "$dir"
    mkdir "$dir"
    # The coordinator starts the programs beside it, and qemu does not follow an exec.
    cp "$built/coordinator" "$dir"
    for name in learner rollout-worker; do
        script "$dir/$name" <<< "exec $qemu ${built@Q}/$name \"\$@\""
    done
    cargo build --release --locked
    x86=$(train "$dir/x86" "$native/release/coordinator")
    jq -es 'any(.grad_norm > 0)' "$dir/x86/metrics.jsonl" >/dev/null || { echo "the job has no gradient, so it compares nothing" >&2; exit 1; }
    # shellcheck disable=SC2086 # a command with its options
    arm=$(train "$dir/arm" $qemu "$dir/coordinator")
    echo "weights on x86-64:  $x86"
    echo "weights on aarch64: $arm"
    [ "$arm" = "$x86" ] || { echo "the weights differ; both runs are in $dir" >&2; exit 1; }
}

case ${1:-} in
    check)
        toolchain "$linux"
        without_c
        cross check -p quorum-engine
        ;;
    darwin)
        toolchain aarch64-apple-darwin
        without_c
        cross check --workspace
        ;;
    test)
        with_qemu
        cross build --workspace --all-targets
        cross test --workspace --lib -- kernels:: cpu:: pixels:: keys_change_with_the_arithmetic
        cross test --workspace --test suite -- --skip candle_ parity:: invariance::
        job
        ;;
    job)
        with_qemu
        cross build --workspace --all-targets
        job
        ;;
    cargo)
        with_qemu
        cross "${@:2}"
        ;;
    *)
        echo "usage: tests/arm.sh check | darwin | test | job | cargo ARGS" >&2
        exit 2
        ;;
esac
