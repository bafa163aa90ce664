# `make` without a target lists the targets.
# Only Go is needed, except for `race` (a C compiler), `root` (root), `windows` and `wine` (see node/nodetest/wine),
# `arm` (root, qemu-user and faketime), `benchmarks` (see .ci/benchmarks), `debian13` (root and debootstrap),
# `release-check` (all of these), `shares` (root on Debian 12), and `demo-compose` and `containers`
# (docker and docker-compose).

SHELL   := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

# The program embeds this file, so the version cannot be set on the command line.
override VERSION := $(shell cat cmd/bucket-relay/VERSION)
LDFLAGS  := -s -w
# GOARM applies only to 32-bit ARM. ARMv6 binaries also run on ARMv7 and on the Raspberry Pi Zero.
GOBUILD  := CGO_ENABLED=0 GOARM=6 go build -trimpath -ldflags '$(LDFLAGS)'
FUZZRUNS ?= 100000x
TESTFLAGS ?=
# The tests are built like the program, so that both share the build cache.
TESTENV  := CGO_ENABLED=0 GOFLAGS="$$(go env GOFLAGS) -trimpath"
TESTS    := go run ./.ci/tests
BIN      := bin/
export BENCHFLAGS ?=
TARGETS  := linux/amd64 linux/arm64 linux/arm darwin/arm64 windows/amd64

.PHONY: help
help: ## list these targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## /{printf "  make %-14s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

.PHONY: build
build: ## build the static binaries bin/bucket-relay and bin/bucket-demo
	$(GOBUILD) -o $(BIN) ./cmd/bucket-relay ./cmd/bucket-demo

.PHONY: test
test: ## run the quick tier of the tests; an ordinary user and Go are enough
	@$(TESTENV) $(TESTS) quick summary -- $(TESTFLAGS)

.PHONY: test-standard
test-standard: ## run the standard tier, which includes the quick tier; an ordinary user and Go are enough
	@$(TESTENV) $(TESTS) standard summary -- $(TESTFLAGS)

.PHONY: test-all
test-all: ## run every test that an ordinary user can, in its full form; needs an idle machine
	@$(TESTENV) .ci/with-programs $(TESTS) standard measured full $(if $(shell type -P $${CC:-gcc}),race) summary -- $(TESTFLAGS)

.PHONY: race
race: ## run the standard and full tiers under the race detector, in random order (needs a C compiler)
	@$(TESTENV) $(TESTS) race -- $(TESTFLAGS)

.PHONY: lint
lint: ## run vet, staticcheck, errcheck, errorlint, sloglint, actionlint, gofmt, house rules
	.ci/lint

.PHONY: api
api: ## compare the stable Go API with the previous release (needs the git history)
	@$(TESTENV) go run ./.ci/api $$(.ci/released --commit)

.PHONY: fuzz
fuzz: ## run every fuzz target for FUZZRUNS inputs (100000x)
	.ci/fuzz $(FUZZRUNS)

.PHONY: bench
bench: build ## measure a relay against the disk's own speed (BENCHFLAGS: see bin/bucket-relay bench --help)
	bin/bucket-relay bench $(BENCHFLAGS)

.PHONY: benchmarks
benchmarks: build ## compare with NSQ, NATS, rsync, Syncthing and GNU parallel, and update deploy/manual/reference/benchmarks.md (see that page)
	.ci/benchmarks

.PHONY: microbench
microbench: ## time publishing and claiming on this disk, beside a plain durable copy
	go test -run '^$$' -bench . -benchtime 2000x ./spool/inbox ./spool/outbox

.PHONY: root
root: ## run the root tier: power cuts, full disks and emulated links (needs root)
	@$(TESTENV) .ci/with-programs $(TESTS) root -- $(TESTFLAGS)

.PHONY: windows
windows: ## run the wine tier: a Windows site under Wine, against a Linux hub (needs Wine, and root or user namespaces)
	@$(TESTENV) BUCKET_RELAY_RELEASED=$$(.ci/released) $(TESTS) wine -- $(TESTFLAGS)

.PHONY: shares
shares: ## run the shares tier: Samba, NFS, FAT, btrfs and casefold in a virtual machine (needs root on Debian 12; installs QEMU)
	@.ci/guest/image >/dev/null
	@$(TESTENV) $(TESTS) shares -- $(TESTFLAGS)

.PHONY: release-check
release-check: cross arm wine debian13 ## test what CI leaves to a release: other platforms, and the comparisons with other tools (needs root)
	$(MAKE) benchmarks BENCHPARTS=local BENCHMARKS= BENCHFLAGS="--scale 0.01 --runs 1"
	$(MAKE) benchmarks BENCHPARTS=links BENCHMARKS= LINKFLAGS="--scale 0.01 --profiles lte --workloads readings,large,second,idle"
	$(MAKE) benchmarks BENCHPARTS=pool BENCHMARKS= POOLFLAGS="--scale 0.1"
	$(MAKE) benchmarks BENCHPARTS=chain BENCHMARKS= CHAINFLAGS="--runs 1 --scale 0.1"
	go -C cmd/bucket-compare test ./...
	$(MAKE) benchmarks BENCHPARTS=farm BENCHMARKS= FARMFLAGS="--runs 1 --scale 0.1 --workers 10 --replacements 2"

.PHONY: cross
cross: ## build for every platform into dist/
	@for target in $(TARGETS); do \
	  export GOOS=$${target%/*} GOARCH=$${target#*/}; \
	  suffix=; [[ $$GOOS != windows ]] || suffix=.exe; \
	  echo "building for $$target"; \
	  for cmd in bucket-relay bucket-demo; do \
	    $(GOBUILD) -o dist/$$cmd-$$GOOS-$$GOARCH$$suffix ./cmd/$$cmd; \
	  done; \
	done

.PHONY: arm
arm: ## test the 32-bit ARM build under qemu-arm: dates after 2038 and a file above 4 GiB (needs root)
	GOOS=linux GOARCH=arm $(GOBUILD) -o dist/bucket-relay-linux-arm ./cmd/bucket-relay
	.ci/arm

.PHONY: wine
wine: ## run the unit tests of the disk, the inbox and the outbox for Windows, under Wine (needs what `windows` needs)
	@$(TESTENV) go run ./.ci/wine test ./spool/disk ./spool/inbox ./spool/outbox ./spool/outbox/intake $(TESTFLAGS)

.PHONY: debian13
debian13: ## test the package and the service on Debian 13 (needs root and debootstrap)
	.ci/debian13

.PHONY: packages
packages: export ARCHS ?= amd64 arm64 arm
packages: export DIST ?= dist
packages: ## build deb, rpm and tarballs for Linux, and a zip for Windows, into dist/, with checksums
	@for arch in $$(printf '%s\n' $$(go env GOHOSTARCH) $$ARCHS | sort -u); do \
	  echo "building for linux/$$arch"; \
	  GOOS=linux GOARCH=$$arch $(GOBUILD) -o dist/packages/$$arch/ ./cmd/bucket-relay; \
	done
	@echo "building for windows/amd64"
	@GOOS=windows GOARCH=amd64 $(GOBUILD) -o dist/packages/ ./cmd/bucket-relay
	deploy/packages/build

.PHONY: image
image: ## build the image bucket-relay, tagged with the version and as latest (needs docker)
	rm -rf dist/daemon && mkdir -p dist/daemon/root/{data,inbox,outbox,etc/bucket-relay}
	GOOS=linux GOARCH=$$(docker version --format '{{.Server.Arch}}') $(GOBUILD) -o dist/daemon/root/ ./cmd/bucket-relay
	deploy/licenses.sh dist/daemon/root/usr/share/doc/bucket-relay dist/daemon/root/bucket-relay
	deploy/zones.sh image dist/daemon/root
	docker build --quiet --tag bucket-relay --tag bucket-relay:$(VERSION) \
	  --label org.opencontainers.image.version=$(VERSION) --file deploy/Dockerfile dist/daemon

.PHONY: demo
demo: build ## run three nodes, four services and a web page on this machine; DEMO=--static for a static network
	@exec bin/bucket-demo up $(DEMO)

.PHONY: demo-compose
demo-compose: ## run the demo in containers; DETACH=1 returns when it is ready
	@exec deploy/demo-compose.sh

.PHONY: demo-down
demo-down: ## remove the demo's containers and volumes
	@exec deploy/demo-compose.sh down

.PHONY: containers
containers: ## test the demo in containers: kills, partitions, address changes and authentication
	BUCKET_RELAY_FULL=1 BUCKET_DEMO_CONTAINERS=1 go test -count=1 -timeout 15m -v -run '^TestContainers' ./cmd/bucket-demo

.PHONY: tidy
tidy: ## format the code and tidy go.mod
	gofmt -w $$(go list -f '{{.Dir}}' ./...) .ci
	go mod tidy
	go -C cmd/bucket-compare mod tidy

.PHONY: clean
clean: ## remove the build output
	rm -rf bin dist
