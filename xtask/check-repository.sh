#!/usr/bin/env bash
# Rules that a compiler does not check. Those that need Rust's syntax are in xtask/tests/lint/.
set -euo pipefail
cd "$(dirname "$0")/.."
fail=0
say() { echo "repository rule: $1"; fail=1; }

while IFS= read -r -d '' file; do
  [ -f "$file" ] || continue
  size=$(stat -c %s "$file")
  [ "$size" -le 10000000 ] || say "$file has $size bytes; the limit is 10 MB"
done < <(git ls-files -z)

assets=$(git ls-files -z assets | xargs -0 -r stat -c %s | awk '{s += $1} END {print s + 0}')
[ "$assets" -lt 10000000 ] || say "assets/ has $assets bytes; the limit is 10 MB"

hosts='crates\.io/|pypi\.org|registry\.npmjs|deb\.debian\.org|static\.rust-lang\.org'
if git grep -nIE "$hosts" -- . ':!Cargo.lock' ':!xtask/check-repository.sh'; then say "names a package registry's host"; fi
if git grep -nIE '/(root|home/[a-z]+|work)/[a-z.]' -- . ':!xtask/check-repository.sh' ':!deploy'; then say "holds an absolute path of a developer's machine"; fi
if git ls-files | grep -E '(^|/)(target|node_modules|__pycache__)/'; then say "build output is committed"; fi
# Generated code, fixtures and the scripts in .ci/lint-exempt stay as they are.
mapfile -t unwrapped < <(sed -n 's/^[^#]/:!&/p' .ci/lint-exempt)
unwrapped+=(':!*.md' ':!*.css' ':!*/generated/*' ':!tests/fixtures' ':!tests/frozen' ':!assets/model*')
wide_comment='^(?=.{121})(?!.*https?://)(\s*(//|/\*|# |""")|.*[;,{] +// )'
if LC_ALL=C.UTF-8 git grep -nIP "$wide_comment" -- . "${unwrapped[@]}"; then say "wrap comments at 120 columns"; fi
if git grep -nE '\bfn of[(<]' -- '*.rs'; then say "name a function with a verb, 'new' or 'from_…'"; fi
# Sources that documents and lists name must be there.
while IFS= read -r path; do
  [[ $path == */NAME.rs || -e $path ]] || say "$path is named somewhere and is not there"
done < <(git grep -hoE '\b(core|fabric|cluster|proto|data|model|engine|hub|cli|coordinator|learner|rollout-worker|bench|xtask)/(src|tests)/[A-Za-z0-9_/.-]*[A-Za-z0-9_]' -- '*.md' '*.txt' '*.sh' .ci | sort -u)
if cargo tree -q -p quorum-engine -e normal --prefix none | grep -E '^(tonic|prost|hyper|tokio) '; then say "the engine must not compile the network"; fi
[ "$fail" -eq 0 ] && echo "repository rules: ok"
exit "$fail"
