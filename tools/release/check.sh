#!/bin/sh
# Builds the release of HEAD twice, with different paths, umasks and time zones, and compares the
# checksums. The arguments go to make. Both builds use Go's cache of compiled packages.
set -eu
cd "$(dirname "$0")/../.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

(umask 022 && git clone -q . "$work/a" && TZ=UTC make -s -C "$work/a" release "$@" >/dev/null)
(umask 077 && git clone -q "$work/a" "$work/other" && TZ=Asia/Tokyo make -s -C "$work/other" release "$@" >/dev/null)
diff "$work/a/dist/SHA256SUMS" "$work/other/dist/SHA256SUMS"
(cd "$work/other/dist" && sha256sum -c SHA256SUMS)
echo "both builds have the same checksums"
