#!/usr/bin/env bash
# overlay.sh DIRECTORY prints the name of a file for the -overlay flag of go. With TEN_STALL=N, a program built so stalls one time in N:
# before a goroutine runs, after it has woken another, and after a system call. A test that bets on an order then soon loses.
set -euo pipefail
mkdir -p "$1"
out=$(cd "$1" && pwd) here=$(cd "$(dirname "$0")" && pwd) runtime=$(go env GOROOT)/src/runtime
sed -E -e '/^func (execute|exitsyscall)\(/ s/$/ stall()/' -e '/^func goready\(/,/^}/ s/^}/stall() }/' "$runtime/proc.go" >"$out/proc.go.txt"
[ "$(grep -c '\bstall()' "$out/proc.go.txt")" = 3 ] || { echo "$0: this Go's runtime lacks execute, exitsyscall or goready" >&2; exit 1; }
printf '{"Replace": {"%s": "%s", "%s": "%s"}}\n' "$runtime/proc.go" "$out/proc.go.txt" "$runtime/stall.go" "$here/stall.go.txt" >"$out/overlay.json"
echo "$out/overlay.json"
