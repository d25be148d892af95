#!/usr/bin/env bash
# The MM-UPT paper's run on this machine's GPUs (docs/clusters/gpus.md): installs, checks, downloads, trains, evaluates
# and writes OUT/table.md.
#
# usage: bench/paper/run.sh [--small] [--out OUT] [--set KEY=VALUE]...
#   --small   the same steps on the CPU, with a tiny model and a few questions, from a local hub and with a
#             stand-in for vLLM
#   --out     where everything goes (default: runs/paper, or runs/paper-small); the same command resumes
#   --set     overrides a setting of the training and of the evaluations
# QUORUM_BIN names built executables, PYTHON a Python of 3.11 to 3.14, and CUDA_VISIBLE_DEVICES the GPUs.
set -euo pipefail
fail() { echo "error: $*" >&2; exit 1; }
say() { printf '\n== %s (at %d min)\n' "$1" $((SECONDS / 60)); }

small='' out='' settings=()
while [ $# -gt 0 ]; do
    case $1 in
        --small) small=yes ;;
        --out) out=${2:?--out needs a directory} && shift ;;
        --set) settings+=("--set=${2:?--set needs KEY=VALUE}") && shift ;;
        --out=*) out=${1#*=} ;;
        --set=*) settings+=("$1") ;;
        -h | --help) sed -n '2,/^set /s/^# \?//p' "$0" && exit ;;
        *) fail "unknown option $1; see $0 --help" ;;
    esac
    shift
done
out=$(realpath -m "${out:-runs/paper${small:+-small}}")
[ -z "${QUORUM_BIN:-}" ] || QUORUM_BIN=$(realpath "$QUORUM_BIN")
cd "$(dirname "$0")/../.."

if [ -z "$small" ]; then
    visible=${CUDA_VISIBLE_DEVICES:-$(nvidia-smi --query-gpu=index --format=csv,noheader 2>/dev/null | paste -sd,)} || true
    [[ $visible =~ ^[[:alnum:],-]+$ ]] || fail "nvidia-smi lists no GPU; install NVIDIA's driver, or try the script with --small"
    IFS=, read -ra gpus <<< "$visible"
    # The wheels of PyTorch and vLLM are built for CUDA 13. NVIDIA's compatibility package brings it to older drivers.
    driver=$(nvidia-smi --query-gpu=driver_version --format=csv,noheader 2>/dev/null | sed -n '1s/^\([0-9]\+\).*/\1/p') || true
    cuda=$(nvidia-smi 2>/dev/null | sed -n 's/.*CUDA Version: \([0-9]\+\).*/\1/p') || true
    if [ -n "$driver" ] && [ "$driver" -lt 580 ] && [ "${cuda:-0}" -lt 13 ]; then
        fail "NVIDIA's driver $driver is too old for the CUDA 13 of PyTorch and vLLM; install driver 580 or newer"
    fi
fi
# vLLM would put its sockets into TMPDIR. A socket's path has at most 107 bytes, of which vLLM adds 37.
export VLLM_RPC_BASE_PATH=${VLLM_RPC_BASE_PATH:-/tmp}
[ "$(printf %s "$VLLM_RPC_BASE_PATH" | wc -c)" -le 70 ] || fail "VLLM_RPC_BASE_PATH is too long for a socket; unset it"
# Stored evaluations belong to these options.
options="${small:+--small }${settings[*]}"
if [ -e "$out/options" ]; then
    [ "$(cat "$out/options")" = "$options" ] || fail "$out was begun with other options ($(cat "$out/options")); choose another --out"
else
    [ -z "$(ls -A "$out" 2>/dev/null)" ] || fail "$out holds other files; choose another --out"
fi
mkdir -p "$out"/{eval,tmp}
echo "$options" > "$out/options"
exec 9> "$out/lock"
# The servers of an earlier call take some seconds to end.
flock -w 30 9 || fail "another $0 is using $out"
exec > >(tee -a "$out/log" 9>&-) 2>&1
# Servers read each version of the weights from there.
export TMPDIR=$out/tmp
trap '[ $? = 0 ] || echo "stopped; the same command resumes, and $out/log has all output"; jobs -p | xargs -r kill' EXIT

# `once NAME COMMAND…` skips a step that has finished before.
once() {
    [ ! -e "$out/.$1" ] || return 0
    "${@:2}"
    touch "$out/.$1"
}

say "install"
python=${PYTHON:-python3}
check_python_version() {
    "$python" -c 'import sys; sys.exit(sys.version_info < (3, 11))' ||
        fail "$("$python" -V) is too old; set PYTHON to a Python of 3.11 to 3.14"
    [ -n "$small" ] || "$python" -c 'import sys; sys.exit(sys.version_info >= (3, 15))' ||
        fail "$("$python" -V) is too new for vLLM; set PYTHON to a Python of 3.11 to 3.14"
}
# Prints the first tool that is missing.
find_missing_tool() {
    if ! command -v cc > /dev/null; then
        echo "a C compiler"
    elif ! command -v curl > /dev/null; then
        echo curl
    elif ! "$python" -c 'import ensurepip' 2> /dev/null; then
        echo "$python with its venv module"
    # On a GPU, Triton compiles a module against Python's headers.
    elif [ -z "$small" ] && [ ! -e "$("$python" -c 'import sysconfig; print(sysconfig.get_path("include"))')/Python.h" ]; then
        echo "Python.h for $python (its -dev or -devel package)"
    fi
}
if command -v "$python" > /dev/null; then check_python_version; fi
if [ -n "$(find_missing_tool)" ] && command -v apt-get > /dev/null; then
    as_root=()
    [ "$(id -u)" = 0 ] || as_root=(sudo)
    "${as_root[@]}" sh -c 'apt-get update -q && apt-get install -qy build-essential ca-certificates curl python3-dev python3-venv'
fi
# Those packages serve only the system's own Python.
missing=$(find_missing_tool)
[ -z "$missing" ] || fail "install $missing, and run this again"
check_python_version
if [ -z "${QUORUM_BIN:-}" ]; then
    if ! command -v cargo > /dev/null; then
        export RUSTUP_HOME=$out/rustup CARGO_HOME=$out/cargo PATH=$out/cargo/bin:$PATH
        rustup() { curl -sSf https://sh.rustup.rs | sh -s -- -y --no-modify-path --profile minimal --default-toolchain 1.95; }
        once rust rustup
    fi
    cargo build --release --locked
fi
PATH=${QUORUM_BIN:-${CARGO_TARGET_DIR:-$PWD/target}/release}:$PATH
environment() {
    "$python" -m venv "$out/$1"
    "$out/$1/bin/pip" install -q --disable-pip-version-check "$2"
}
if [ -e "$out/torch-env" ] || ! python3 -c 'import importlib.metadata as m; m.version("quorum-torch")' 2> /dev/null; then
    once torch-env environment torch-env ./learner/python
    PATH=$out/torch-env/bin:$PATH
fi

# All that differs between the two sizes.
if [ -z "$small" ]; then
    # vLLM pins its own PyTorch. The range is the one that docs/clusters/gpus.md names.
    once vllm-env environment vllm-env 'vllm>=0.32,<0.37'
    vllm="CUDA_VISIBLE_DEVICES=\$(echo $visible | cut -d, -f\$(({n} + 1))) $(printf %q "$out/vllm-env/bin/vllm") serve"
    ranks=${#gpus[@]} servers=${#gpus[@]}
    devices=$(seq -s, -f 'cuda:%g' 0 $((ranks - 1)))
else
    hub=$(python3 tests/ports.py $$)
    python3 tests/torch/hub.py "$hub" 9>&- &
    # The fixtures go by the names of the real repositories, so they must stay out of the user's cache.
    export HF_ENDPOINT=http://127.0.0.1:$hub HF_HOME=$out/hub HF_HUB_CACHE=$out/hub/hub HF_HUB_OFFLINE=0 TRANSFORMERS_OFFLINE=0 HF_TOKEN=''
    vllm="python3 tests/torch/server.py --events $(printf %q "$out/events") serve"
    ranks=2 servers=1 devices=cpu
    tiny=(run.epochs=3 rollout.{prompts_per_step=2,group_size=4,max_new_tokens=8} optim.{gradient_batches=1,learning_rate=1e-3}
        eval.{max_new_tokens=8,samples=2} data.{min,max}_pixels=0 vote.extract.whole=true cluster.{listen,http}"=127.0.0.1:0")
    settings=("${tiny[@]/#/--set=}" "${settings[@]}")
fi

model=$out/model config=(--config configs/qwen2.5-vl-7b-geometry3k.toml)
geometry=hf://datasets/hiyouga/geometry3k
benchmarks=(mathvision mathverse mathvista wemath)
declare -A tests=([mathvision]=MathLLMs/MathVision#test [mathverse]=AI4Math/MathVerse/testmini#testmini
    [mathvista]=AI4Math/MathVista#testmini [wemath]=We-Math/We-Math#testmini)
# Below the ports that the kernel hands out, since a server binds its own only minutes after it starts.
port=$((20000 + $$ % 1000 * 8))
urls=$(seq -s, -f 'http://127.0.0.1:%g' $port $((port + servers - 1)))
learner=(--set learner.backend=torch --ranks "$ranks" --learner-device "$devices")
# A prompt of 4,096 tokens and an evaluation's response of 16,384.
serve() { echo "$vllm $(printf %q "$1") --max-model-len 20480"; }
training=("${config[@]}" --model "$model" --data "$geometry#train" --test "$geometry#test" "${learner[@]}" --colocate --workers 1
    --engine-url "$urls" "${settings[@]}")
# Random weights never end a response, so only a reward for its text gives a gradient.
by_text=(rollout.reward=function "rollout.reward_functions=['tests/torch/by_text.py:score']" eval.rewards=false)
[ -z "$small" ] || training+=("${by_text[@]/#/--set=}")

say "doctor"
once doctor coordinator doctor --seconds 1200 "${learner[@]}" --engine-url "${urls%%,*}" \
    --engine-launch "$vllm assets/model --enforce-eager --gpu-memory-utilization 0.1"

say "download"
once model python3 -c 'import sys, huggingface_hub as hub; hub.snapshot_download(sys.argv[1], local_dir=sys.argv[2])' Qwen/Qwen2.5-VL-7B-Instruct "$model"
for name in "${benchmarks[@]}"; do
    # Reading them now finds a changed layout before the training.
    once "$name" coordinator data show "${config[@]}" --model "$model" --set "data.preset=$name" --data "hf://datasets/${tests[$name]}" \
        --limit 1 "${settings[@]}"
done

say "train"
coordinator plan "${training[@]}"
once trained coordinator train "${training[@]}" --out "$out/run" --continue --engine-launch "$(serve "$model")"
[ -e "$out/trained" ] || coordinator export "$out/run" --to "$out/trained" --step last --dtype bf16

# `evaluate NAME MODEL WHEN OPTION…` writes eval/NAME-WHEN.json, and each question's result beside it.
evaluate() {
    coordinator eval "${config[@]}" --model "$2" --test "hf://datasets/${tests[$1]}" --set "data.preset=$1" --set rollout.max_prompt_tokens=4096 \
        --workers 1 --engine-url "$urls" --engine-launch "$(serve "$2")" --json --to "$out/eval/$1-$3.jsonl" "${@:4}" "${settings[@]}" > "$out/eval/$1-$3.json"
}
for name in "${benchmarks[@]}"; do
    say "evaluate on $name"
    once "$name-before" evaluate "$name" "$model" before
    once "$name-after" evaluate "$name" "$out/trained" after --against "$out/eval/$name-before.jsonl"
done

say "$out/table.md"
python3 bench/paper/table.py "$out" > "$out/table.md"
cat "$out/table.md"
