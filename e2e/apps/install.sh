#!/bin/sh
# Installs the Debian packages that the tests need, such as the apps' runtimes: those of make test, or with
# "all" those of make test-apps. It needs root only if one is missing.
set -eu
packages="python3-flask php-cli prometheus prometheus-alertmanager iproute2 nftables"
command -v npm >/dev/null || packages="$packages npm"
if [ "${1:-}" = all ]; then
  packages="$packages python3-django python3-fastapi python3-uvicorn ruby-sinatra ruby-webrick"
  command -v javac >/dev/null || packages="$packages default-jdk-headless"
  ls /usr/lib/postgresql/*/bin/initdb >/dev/null 2>&1 || packages="$packages postgresql"
fi
missing=
for p in $packages; do
  dpkg-query -W -f '${Status}' "$p" 2>/dev/null | grep -q 'ok installed' || missing="$missing $p"
done
[ -n "$missing" ] || exit 0
if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
  echo "$0: install these packages of Debian first:$missing" >&2
  exit 1
fi
apt-get update -qq
DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends $missing >/dev/null
