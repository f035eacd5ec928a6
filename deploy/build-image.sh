#!/usr/bin/env bash
# Builds the container image from a static binary with the NATS and RabbitMQ relays.
# Usage: deploy/build-image.sh [--tag NAME] [--dev] [--binary FILE | --no-image]
#   --tag NAME     image name (default: refrain:local)
#   --dev          use the dev profile: builds in a few minutes instead of 15, but runs slower
#   --binary FILE  use this static binary instead of building one
#   --no-image     build only the binary
#
# Respects CARGO_TARGET_DIR. Set DOCKER to use another client, such as podman, and CA_BUNDLE to
# choose the image's root certificates.
set -euo pipefail

root=$(cd "$(dirname "$0")/.." && pwd)
tag=refrain:local
profile=shipped
binary=
image=true

while (($#)); do
    case $1 in
        --tag) tag=${2:?--tag requires a name} && shift 2 ;;
        --binary) binary=${2:?--binary requires a file} && shift 2 ;;
        --dev) profile=dev && shift ;;
        --no-image) image=false && shift ;;
        -h | --help) sed -n '2,10s/^# \{0,1\}//p' "$0" && exit 0 ;;
        *) echo "build-image.sh: unknown argument '$1'; see --help" >&2 && exit 64 ;;
    esac
done

if [[ -z $binary ]]; then
    # Static and dynamic builds differ only in the link step. Sharing the build directory reuses the
    # artifacts of a normal build of this profile without overwriting its binary. Requires glibc's
    # libc.a (libc6-dev on Debian, glibc-static on Fedora).
    target=${CARGO_TARGET_DIR:-$root/target}
    CARGO_BUILD_BUILD_DIR=${CARGO_BUILD_BUILD_DIR:-$target} \
        cargo rustc --manifest-path "$root/Cargo.toml" --locked --profile "$profile" --package refrain --bin refrain \
        --features nats,rabbitmq --target-dir "$target/static" -- -C target-feature=+crt-static
    binary=$target/static/${profile/dev/debug}/refrain
fi

# A dynamically linked binary cannot start in an empty image.
if command -v readelf >/dev/null && readelf -lW "$binary" | grep -q INTERP; then
    echo "build-image.sh: $binary is not static; build it with RUSTFLAGS='-C target-feature=+crt-static' and --target" >&2
    exit 65
fi
if ! $image; then
    echo "built $binary"
    exit 0
fi

context=$(mktemp -d)
trap 'rm -rf "$context"' EXIT
mkdir "$context/data"
cp "$root/deploy/Dockerfile" "$context/Dockerfile"
cp "$binary" "$context/refrain"
# Prefer Mozilla's roots, because the system's bundle can contain the build machine's private CAs.
for source in /usr/share/ca-certificates/mozilla /etc/ssl/certs/ca-certificates.crt /etc/ssl/cert.pem /etc/pki/tls/certs/ca-bundle.crt; do
    [[ -n ${CA_BUNDLE:-} || ! -e $source ]] || CA_BUNDLE=$source
done
find -L "${CA_BUNDLE:?no root certificates found; set it to a PEM file}" -type f -print0 | sort -z |
    xargs -0r awk 1 >"$context/ca-certificates.crt"
if ! grep -q 'BEGIN CERTIFICATE' "$context/ca-certificates.crt"; then
    echo "build-image.sh: $CA_BUNDLE contains no certificates; set CA_BUNDLE to a PEM file" >&2
    exit 65
fi
chmod 0644 "$context/ca-certificates.crt"
# Strip only the image's copy, so that the original keeps its debug symbols.
if command -v strip >/dev/null; then strip "$context/refrain"; fi
chmod 0755 "$context/refrain"
"${DOCKER:-docker}" build --tag "$tag" "$context"
echo "built $tag"
