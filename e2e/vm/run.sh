#!/usr/bin/env bash
# Runs tests as root in a virtual machine, on a kernel that has what the one here may lack:
# cgroup v2, project quotas, Landlock, and systemd.
#
#	e2e/vm/run.sh [-long] [-run REGEXP] [PACKAGE…]
#
# Programs start 20 to 40 times slower in it, so the tests run with -short, unless -long is
# given. Exits with 1 when one fails, and with 77 when there can be no such machine here.
set -euo pipefail
cd "$(dirname "$0")/../.."

# The packages whose tests run in it, each in its own directory with its testdata.
packages=(
	./e2e/vm
	./runtime/namespace
	./runtime/process
	./runtime/limits
	./runtime/storage
	./e2e/hostile
)
# Those that run with systemd as process 1.
systemd_packages=(
	./e2e/vm
)
# Those that take so long that they run only when they are named, with systemd too.
long_packages=(
	./e2e/deb
	./e2e/install
)
# What the tests find on their PATH.
programs=(./cmd/ten ./e2e/app)

unavailable() {
	echo "no virtual machine here: $*" >&2
	exit 77
}

tools() {
	[ "$(uname -sm)" = "Linux x86_64" ] || unavailable "it needs Linux on x86_64, this is $(uname -sm)"
	local tool missing=()
	for tool in qemu-system-x86_64:qemu-system-x86 mmdebstrap:mmdebstrap mke2fs:e2fsprogs mkfs.xfs:xfsprogs; do
		command -v "${tool%:*}" >/dev/null || missing+=("${tool#*:}")
	done
	[ ${#missing[@]} = 0 ] && return
	if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
		unavailable "install ${missing[*]} first"
	fi
	echo "installing ${missing[*]}" >&2
	{ apt-get update -qq && apt-get install -y -qq --no-install-recommends -o DPkg::Lock::Timeout=300 "${missing[@]}"; } >/dev/null ||
		unavailable "apt-get can't install ${missing[*]}"
}

# chosen prints those of a list that the command line asks for.
chosen() {
	local package
	for package in "$@"; do
		if [ -z "$only" ] || [[ " $only " == *" $package "* ]]; then echo "$package"; fi
	done
}

# payload makes the disk with everything that the machine does not get from Debian.
payload() {
	local vm=$work/vm package version
	mkdir -p "$vm/bin"
	cp e2e/vm/init "$vm/"
	echo "$run" >"$vm/run"
	echo "$short" >"$vm/short"
	chosen "${packages[@]}" >"$vm/packages.1"
	{ chosen "${systemd_packages[@]}"; [ -z "$only" ] || chosen "${long_packages[@]}"; } >"$vm/packages.systemd"
	go build -ldflags '-s -w' -o "$vm/bin/" "${programs[@]}"
	go build -ldflags '-s -w -X main.version=99.0.0' -o "$vm/bin/ten-next" ./cmd/ten
	sort -u "$vm"/packages.* | while read -r package; do
		mkdir -p "$vm/src/$package"
		go test -c -ldflags '-s -w' -o "$vm/src/$package/package.test" "$package"
		[ ! -d "$package/testdata" ] || cp -r "$package/testdata" "$vm/src/$package/"
	done
	if grep -qx ./e2e/deb "$vm/packages.systemd"; then
		cp docs/deploy.md "$vm/src/e2e/deb/"
		for version in 1.0.0 1.0.1; do
			go -C tools/release run . -version $version -time "$(date +%s)" -formats deb -out "$vm/src/e2e/deb" linux/amd64 >/dev/null
		done
	fi
	truncate -s "$(($(du -sm "$vm" | cut -f1) * 5 / 4 + 64))M" "$work/vm.img"
	mke2fs -q -t ext4 -O ^has_journal -d "$vm" "$work/vm.img"
}

# boot runs the packages of one list. What the machine writes to its disks is forgotten.
boot() {
	local disks=() disk n=0
	for disk in "$image/root.img" "$work/vm.img" "$image/ext4.img" "$image/xfs.img"; do
		n=$((n + 1))
		disks+=(-drive "file=$disk,format=raw,if=none,id=d$n,snapshot=on,cache=unsafe" -device "nvme-ns,drive=d$n,bus=nvme,nsid=$n")
	done
	touch "$work/console" "$work/results.$1"
	timeout --foreground 20m qemu-system-x86_64 -accel tcg,thread=multi -cpu Nehalem -smp 2 -m 3072 -nodefaults -display none -no-reboot \
		-device nvme,id=nvme,serial=vm "${disks[@]}" \
		-serial "file:$work/console" -chardev stdio,id=out -serial chardev:out -serial "file:$work/results.$1" \
		-kernel "$image/vmlinuz" -append "root=/dev/nvme0n1 rw devtmpfs.mount=1 console=ttyS0 quiet panic=-1 mitigations=off TEN_VM=$1 \
			init=/bin/sh -- -c \"mkdir /vm && mount -t ext4 /dev/nvme0n2 /vm && exec /vm/init\"" </dev/null ||
		echo "the virtual machine ended with $?" >&2
	[ "$(wc -l <"$work/results.$1")" = "$(wc -l <"$work/vm/packages.$1")" ] || sed '/Call Trace/,$d' "$work/console" | tail -n 20 >&2
}

# report prints a line for each package of a list, and counts.
report() {
	local package code seconds where=
	[ "$1" = 1 ] || where=" ($1)"
	while read -r package; do
		read -r code seconds < <(tr -d '\r' <"$work/results.$1" | sed -n "s|^$package ||p") || code=none
		case $code in
		0) passed=$((passed + 1)) && echo "ok    $package$where ${seconds}s" ;;
		none) failed=$((failed + 1)) && echo "FAIL  $package$where: the machine ended first" ;;
		*) failed=$((failed + 1)) && echo "FAIL  $package$where ${seconds}s" ;;
		esac
	done <"$work/vm/packages.$1"
}

short=true run=.
if [ "${1-}" = -long ]; then
	short=false
	shift
fi
if [ "${1-}" = -run ]; then
	run=$2
	shift 2
fi
only=$*
for package in "$@"; do
	[[ " ${packages[*]} ${systemd_packages[*]} ${long_packages[*]} " == *" $package "* ]] || { echo "e2e/vm/run.sh lists no $package" >&2; exit 2; }
done
umask 022 # for the tests that run as an ordinary user
PATH=$PATH:/usr/sbin:/sbin
tools
image=$(e2e/vm/image.sh) || unavailable "its image can't be made"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export TMPDIR=$work CGO_ENABLED=0
payload
passed=0 failed=0
for list in 1 systemd; do
	[ ! -s "$work/vm/packages.$list" ] || boot "$list"
done
for list in 1 systemd; do
	report "$list"
done
echo "$passed passed, $failed failed"
[ "$failed" = 0 ]
