# Two commands do everything on a machine with Go, git and make: `make run` and `make test`.

# A release is called as its tag. What is between releases has the tree's MAJOR.MINOR and a time in minutes: that of
# its commit, or of the build where the tree is not as committed, so that no two builds share a version.
VERSION ?= $(shell if [ -n "$$(git status --porcelain 2>&1)" ]; then at=$$(date +%s); \
  else git describe --tags --exact-match 2>/dev/null && exit; at=$$(git log -1 --format=%ct); fi; \
  echo "$$(cat internal/build/VERSION).$$((at / 60))")
LDFLAGS := -s -w -X main.version=$(VERSION)
GO      ?= go
LINT    := $(GO) tool -modfile=tools/go.mod golangci-lint
export CGO_ENABLED ?= 0
# For everything, the programs that tests build included: what is compiled without it is compiled again.
export GOFLAGS := $(strip $(shell $(GO) env GOFLAGS) -trimpath)

PORT     ?= 8080
DATA_DIR ?= .cache/run
FUZZTIME ?= 30s
HOURS    ?= 200
SEED     ?= 1
# Most tests wait for servers and timers, so more packages than processors run at once.
PACKAGES ?= $(shell echo $$(( $$(getconf _NPROCESSORS_ONLN) + 2 )))
TARGETS  ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64
SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct)

.PHONY: help run build browser dashboard test-dashboard release release-check examples test nightly race stall test-vm test-vm-ci test-install test-deb test-apps test-images testacc testacc-faults chaos chaos-short soak sim sim-short docs lint fmt fuzz bench e2e cross clean

help: ## show this list
	@sed -n 's/^\([a-z0-9-]*\):.*## /\1\t/p' $(MAKEFILE_LIST) | expand -t 12

build: ## build bin/ten
	$(GO) build -ldflags '$(LDFLAGS)' -o bin/ten ./cmd/ten

dashboard: dashboard/node_modules ## build the dashboard into server/dashboard/dist, which is committed (needs Node.js 20.19)
	cd dashboard && npm run --silent check && npm run --silent build

dashboard/node_modules: dashboard/package-lock.json
	@command -v npm >/dev/null || { echo "make: the dashboard is built with Node.js 20.19 or later, and npm is not on PATH" >&2; exit 1; }
	cd dashboard && npm ci && touch node_modules

test-dashboard: dashboard browser ## the dashboard in Chromium against three servers; SCREENSHOTS=1 renews those of the manual
	@[ -z "$$CI" ] || [ -z "$$(git status --porcelain server/dashboard/dist)" ] || \
	  { echo "make $@: server/dashboard/dist is stale: run make dashboard, and commit it" >&2; exit 1; }
	$(MAKE) build
	cd dashboard && npm --silent test

browser:
	@$(browser-needs)

release: ## archives, .deb, .rpm, SBOMs and checksums in dist/; TARGETS=linux/amd64 chooses
	rm -rf dist
	$(GO) -C tools/release run . -version '$(VERSION)' -time '$(SOURCE_DATE_EPOCH)' -out ../../dist $(TARGETS)

release-check: ## make release of HEAD in two clones, and compare the checksums
	@tools/release/check.sh TARGETS='$(TARGETS)'

examples: ## build the example programs that are written in Go
	$(GO) build -o examples/hello/hello ./examples/hello
	$(GO) build -o examples/chat/chat ./examples/chat

run: build examples ## build everything and serve examples/hello on PORT (default 8080)
	@[ -t 1 ] || printf 'http://%s.localhost:$(PORT)/\n' alice.hello bob.hello hello # ten itself tells a terminal
	@exec bin/ten serve --config examples/hello/tenement.toml --data-dir $(DATA_DIR) --port $(PORT)

test: ## the tests, shuffled, the end-to-end tests included
	$(GO) test -vet=off -shuffle=on -p $(PACKAGES) -timeout 20m ./... # make lint runs vet
	TENEMENT_FAST_LANE=false $(GO) test -vet=off -shuffle=on -p $(PACKAGES) ./proxy ./proxy/front ./consensus/transport

nightly: ## what takes too long for every change: about three hours (root)
	@set -e; for part in race stall e2e test-vm-ci test-install test-deb test-apps test-images testacc-faults chaos soak sim fuzz release-check; do \
	  begin=$$(date +%s); $(MAKE) $$part; echo "== $$(( $$(date +%s) - begin )) s  make $$part"; done

race: ## the tests, and the servers that they start, under the race detector (needs a C compiler)
	@command -v $${CC:-cc} >/dev/null 2>&1 || { [ "$$(id -u)" = 0 ] && command -v apt-get >/dev/null && apt-get install -y -qq gcc libc6-dev; } || \
	  { echo "make race: Go's race detector needs a C compiler: apt-get install gcc libc6-dev" >&2; exit 1; }
	CGO_ENABLED=1 TEN_E2E_RACE=1 GORACE=atexit_sleep_ms=0 $(GO) test -race -shuffle=on -timeout 60m ./...

stall: ## the tests while threads stall at random, which finds flaky ones; STALL='-count=50 ./proxy' chooses
	overlay=$$(tools/stall/overlay.sh .cache/stall) && GOFLAGS="$$GOFLAGS -overlay=$$overlay" TEN_STALL=$${TEN_STALL:-200} GOMAXPROCS=6 \
	  $(GO) test -vet=off -count=1 -shuffle=on -p $(PACKAGES) -timeout 60m $(or $(STALL),./...)

test-vm: ## the tests that need cgroup v2, quotas or systemd, in a virtual machine; VM='-run Quota ./e2e/vm'
	@e2e/vm/run.sh $(VM)

test-vm-ci: ## the same, but where there can be no such machine it says why and passes
	@e2e/vm/run.sh $(VM) || [ $$? = 77 ]

test-install: ## ten install, upgrade and uninstall, with systemd in a virtual machine; ten minutes
	@e2e/vm/run.sh ./e2e/install

test-deb: ## apt installs, upgrades and removes the .deb in a virtual machine
	@e2e/vm/run.sh ./e2e/deb

test-apps: ## ten apps from their quick-starts, by ten init and ten serve; installs their runtimes (Debian, root)
	e2e/apps/install.sh all
	TEN_APPS=all $(GO) test -count=1 -v -timeout 30m ./e2e/apps

test-images: ## twenty container images, built here and run by ten (Debian, root, micromamba); IMAGES='-run Images/redis'
	e2e/apps/install.sh
	TEN_IMAGES=all $(GO) test -count=1 -v -parallel 1 -timeout 60m ./e2e/images $(IMAGES)

e2e: build examples ## the black-box tests against the real binary, the long ones too
	TEN_E2E_LONG=1 $(GO) test -count=1 -v -timeout 30m ./e2e/... ./server/install

testacc: ## the provider's acceptance tests: the terraform command against real clusters; TESTACC='-run Fleet'
	@command -v terraform >/dev/null || { echo "make $@: terraform (1.11 or later) is not on PATH" >&2; exit 1; }
	$(GO) test -count=1 -v -timeout 20m ./provider/... $(TESTACC)

testacc-faults: ## the same while the leader is killed in each apply
	@command -v terraform >/dev/null || { echo "make $@: terraform (1.11 or later) is not on PATH" >&2; exit 1; }
	TEN_LEADER_DIES=1 $(GO) test -count=1 -v -timeout 60m ./provider/... $(TESTACC)

chaos: ## break three real servers in every way, about an hour; CHAOS='-chaos.kills=1000 -run Kills' (root)
	@$(chaos-needs)
	TEN_CHAOS=1 $(GO) test -count=1 -v -timeout 12h ./e2e/chaos $(CHAOS)

chaos-short: ## the same in three minutes, a few faults of each kind
	@$(chaos-needs)
	TEN_CHAOS=1 $(GO) test -count=1 -v -timeout 15m -parallel 3 ./e2e/chaos -chaos.short $(CHAOS)

# The tests themselves would skip, and say so. Only one of them needs the browser, so the others run without it.
define chaos-needs
[ "$$(id -u)" = 0 ] || { echo "make $@: needs root, for network namespaces" >&2; exit 1; }; \
for p in ip:iproute2 nft:nftables nsenter:util-linux strace:strace; do \
  command -v $${p%%:*} >/dev/null || missing="$$missing $${p##*:}"; done; \
[ -z "$$missing" ] || { command -v apt-get >/dev/null && apt-get update -qq && apt-get install -y -qq $$missing >/dev/null; } || \
  { echo "make $@: install$$missing first" >&2; exit 1; }; \
$(browser-needs)
endef

define browser-needs
{ command -v chromium && command -v certutil; } >/dev/null || { command -v apt-get && apt-get update -qq && \
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends chromium libnss3-tools; } >/dev/null || \
  echo "make $@: the browser's test needs chromium and libnss3-tools" >&2
endef

soak: ## 100,000 sleep/wake cycles of a whole server with the fake driver
	TEN_LONG=1 $(GO) test -count=1 -v -timeout 30m -run TestCycles ./server/servertest

# Two processes with one processor each are faster than one with two: a simulation runs
# one goroutine at a time for most of it.
sim: ## HOURS (default 200) simulated cluster-hours of faults from SEED on, and the mutants
	@mkdir -p .cache
	$(GO) test -c -o .cache/sim.test ./consensus/sim
	@cd consensus/sim && export GOMAXPROCS=1 GOGC=400 && half=$$(( ($(HOURS) + 1) / 2 )); \
	  ../../.cache/sim.test -test.run TestSim -test.timeout 6h -seed $(SEED) -hours $$half & first=$$!; \
	  ../../.cache/sim.test -test.run TestSim -test.timeout 6h -seed $$(( $(SEED) + 1000000 )) -hours $$half; second=$$?; \
	  wait $$first && exit $$second
	$(GO) test -count=1 -timeout 30m -run TestMutants -v ./consensus/sim -mutants

sim-short: ## a third of a simulated cluster-hour, as in make test
	$(GO) test -count=1 -timeout 10m -v ./consensus/sim

docs: ## write docs/terraform anew, from the provider's schemas and terraform/docs; make test fails when it is stale
	$(GO) test -count=1 -run '^TestDocs$$' ./provider -update

lint: ## golangci-lint, pinned in tools/go.mod
	$(LINT) run ./...

fmt: ## format as gofumpt does
	$(LINT) fmt ./...

fuzz: ## every fuzz target for FUZZTIME each (default 30s)
	@set -e; for pkg in $$($(GO) list ./...); do \
	  for f in $$($(GO) test -list '^Fuzz' $$pkg 2>/dev/null | grep '^Fuzz' || true); do \
	    echo "== $$pkg $$f"; $(GO) test -run '^$$' -fuzz "^$$f\$$" -fuzztime $(FUZZTIME) $$pkg; done; done

bench: build examples ## the comparisons of docs/benchmarks.md, as ratios measured in one run; BENCH="-scale 0.1 fleet" chooses
	$(GO) run ./bench $(BENCH)

cross: ## the client commands build for other systems
	GOOS=darwin $(GO) build -o /dev/null ./cmd/ten
	GOOS=windows $(GO) build -o /dev/null ./cmd/ten
	GOOS=darwin $(GO) build -o /dev/null ./cmd/terraform-provider-ten
	GOOS=windows $(GO) build -o /dev/null ./cmd/terraform-provider-ten

clean: ## remove what the targets above made
	rm -rf bin dist .cache examples/hello/hello examples/chat/chat
