#!/usr/bin/env bash
# Makes an archive that runs anywhere: the executables, what the bundled run reads, configurations and documents, with checksums.
# Usage: [BASE=IMAGE] deploy/release/build.sh [BUILD_DIRECTORY]    target/release by default, which is built before
# Writes target/dist/quorum-VERSION-PLATFORM.tar.gz and SHA256SUMS, then unpacks the archive elsewhere and runs a step from it.
# With BASE, e.g. debian:bookworm-slim, also the image quorum:VERSION-cpu on it, as …-image.tar.gz (`gunzip < FILE | docker load`); that takes buildah or docker.
set -euo pipefail
cd "$(dirname "$0")/../.."
from=${1:-target/release}
[ -n "${1:-}" ] || cargo build --release --locked --features quorum-coordinator/hub
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)
[ "$("$from/coordinator" --version)" = "coordinator $version" ] || { echo "$from/coordinator is not version $version: build it first" >&2; exit 1; }
name=quorum-$version-$(rustc -vV | sed -n 's/^host: //p')
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT

mkdir -p "$stage/$name/bin" target/dist
for program in quorum coordinator learner rollout-worker; do
    install -m 755 "$from/$program" "$stage/$name/bin/"
    strip --strip-unneeded "$stage/$name/bin/$program" 2>/dev/null || true
done
git archive HEAD README.md ARCHITECTURE.md CONTRIBUTING.md LICENSE NOTICE CHANGELOG.md docs configs assets deploy learner/python | tar -x -C "$stage/$name"
# The same commit gives the same archive.
tar --sort=name --mtime="@$(git log -1 --format=%ct)" --owner=0 --group=0 --numeric-owner -C "$stage" -c "$name" | gzip -n9 > "target/dist/$name.tar.gz"
if [ -n "${BASE:-}" ]; then
    image=quorum:$version-cpu
    deploy/docker/pack.sh "$from" "$image" "$BASE"
    if command -v buildah >/dev/null; then buildah push -q "$image" "docker-archive:$stage/image.tar:$image"; else docker save -o "$stage/image.tar" "$image"; fi
    gzip -n < "$stage/image.tar" > "target/dist/$name-image.tar.gz"
fi
(cd target/dist && sha256sum quorum-*.tar.gz > SHA256SUMS)

mkdir "$stage/elsewhere"
tar -xzf "target/dist/$name.tar.gz" -C "$stage/elsewhere"
(cd "$stage/elsewhere" && QUORUM_CACHE_DIR="$stage/cache" "$name/bin/coordinator" --preset digits-grpo --workers 1 --progress plain --set run.steps=1 --set rollout.prompts_per_step=4 --set eval.enabled=false \
    --set cluster.listen=127.0.0.1:0 --set cluster.http=127.0.0.1:0 --set run.dir=run > "$stage/log" 2>&1) || { cat "$stage/log" >&2; exit 1; }
du -h "target/dist/$name"*
