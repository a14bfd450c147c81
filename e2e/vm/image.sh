#!/usr/bin/env bash
# Prints the directory of what the virtual machine boots: Debian's kernel, a root file
# system of Debian's packages, and an empty ext4 and xfs with project quotas. All of it is
# made once, and anew when this file has changed.
set -euo pipefail

packages=linux-image-cloud-amd64,systemd-sysv,dbus,kmod,procps,iproute2,nftables,e2fsprogs,xfsprogs,python3,sudo,curl,caddy

cache=${XDG_CACHE_HOME:-$HOME/.cache}/tenement-vm
image=$cache/$(sha256sum <"$0" | cut -c1-16)
mkdir -p "$cache"
exec 9>"$cache/lock"
flock 9 # whoever comes second finds it made
if [ -d "$image" ]; then
	echo "$image"
	exit
fi
[ "$(id -u)" = 0 ] || { echo "the image of the virtual machine is not made yet, and only root can make it" >&2; exit 1; }

echo "making $image, once" >&2
new=$cache/new # gets its name when it is complete
rm -rf "$new"
mkdir "$new"
# Without an initrd: the kernel has what it needs to find its root. Nobody reads manuals here.
INITRD=No mmdebstrap --quiet --mode=root --variant=minbase --include="$packages" --dpkgopt=force-unsafe-io \
	--dpkgopt='path-exclude=/usr/share/man/*' --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/locale/*' \
	bookworm "$new/root" >&2
cp "$new"/root/boot/vmlinuz-* "$new/vmlinuz"
truncate -s 2G "$new/root.img"
truncate -s 512M "$new/ext4.img" "$new/xfs.img"
mke2fs -q -t ext4 -O ^has_journal -d "$new/root" "$new/root.img"
rm -rf "$new/root"
mke2fs -q -t ext4 -O quota,project -E quotatype=prjquota "$new/ext4.img"
mkfs.xfs -q "$new/xfs.img"
find "$cache" -mindepth 1 -maxdepth 1 -type d ! -name new -mtime +7 -exec rm -rf {} +
mv "$new" "$image"
echo "$image"
