# Everything a person or a CI does with this repository. `make help` lists it.
SHELL := /bin/bash
.DEFAULT_GOAL := help
.PHONY: help build packages macos demo tour images test test-lab test-apps compare test-long test-vm test-vm-cluster test-machines test-arm64 release-check fresh-seeds soak failovers operate sim edits releases blackbox fuzz crashes large bench lint fmt clean

CARGO ?= $(shell command -v cargo || echo $(HOME)/.cargo/bin/cargo)
OUT := $(or $(CARGO_TARGET_DIR),target)
PROFILE ?= release
HOST_ARCH := $(patsubst x86_64,amd64,$(patsubst aarch64,arm64,$(shell uname -m)))
ARCH ?= $(HOST_ARCH)
TRIPLE := $(patsubst amd64,x86_64,$(patsubst arm64,aarch64,$(ARCH)))-unknown-linux-gnu
RELEASE := $(shell sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
# One step of the release build needs up to 2.5 GiB, so a machine with little memory runs fewer at a time.
JOBS ?= $(shell awk -v most=$$(nproc) '/^MemTotal/ { n = int($$2 / 2500000); print (n < 1 ? 1 : n > most ? most : n) }' /proc/meminfo)
build packages macos test-apps bench: export CARGO_BUILD_JOBS ?= $(or $(JOBS),default)
# Incremental compilation makes a first build slower, so those who only look get none.
demo tour: export CARGO_INCREMENTAL ?= 0
# The images are made while the compiler runs. `--workspace` gives the libraries the same features as in the other targets.
DEMO_BINS := $(addprefix --bin=,clusterd clusterctl lab mkimage)
demo_build = TARGETS='$(DEMO_BINS)' tests/images/build $1 && $(CARGO) build --workspace $(DEMO_BINS)
# One build serves all runs. The old bugs of `sabotage` stay off without --bugs.
SIM = $(CARGO) run --release -p sim --features sabotage

help: ## Show this
	@sed -n 's/^\([a-z0-9-]*\):.*## \(.*\)/\1\t\2/p' $(MAKEFILE_LIST) | expand -t 15

build: ## Build target/release/clusterd and clusterctl
	@tests/setup/deps build
	$(CARGO) build --profile $(PROFILE) -p clusterd -p clusterctl

packages: ## Write a .deb, an .rpm and a .tar.gz to target/packages; ARCH=arm64 or amd64 for the other architecture
	@ARCH=$(ARCH) tests/setup/deps packages
ifeq ($(ARCH),$(HOST_ARCH))
	$(CARGO) build --locked --release -p clusterd -p clusterctl
	clusterd/packaging/build $(OUT)/release
else
	CARGO=$(CARGO) clusterd/packaging/compile $(ARCH)
# A build for this machine prints the man pages and completions. NATIVE=DIR names one that exists.
	$(if $(NATIVE),,$(CARGO) build --locked -p clusterd -p clusterctl)
	NATIVE=$(or $(NATIVE),$(OUT)/debug) clusterd/packaging/build $(OUT)/$(TRIPLE)/release
endif

macos: ## Write clusterctl for macOS on Apple silicon to target/packages
	@tests/setup/deps macos
	PROFILE=$(PROFILE) clusterd/packaging/macos

demo: ## Show a cluster of three hosts on this machine: HTTPS, a bad release and a lost node (root); KEEP=1 leaves it running
	@tests/setup/deps demo
	@$(call demo_build,demo)
	@tests/demo.sh

tour: ## Show more, with Docker's tutorials for Flask and WordPress, on two hosts (root); KEEP=1 leaves them running
	@tests/setup/deps demo
	@$(call demo_build,all)
	@tests/tour.sh

images: ## Build the test images from Debian packages: target/images (root)
	@tests/setup/deps images
	@tests/images/build

test: ## Run the tests of all crates, and lab tests of the main features (root)
	@tests/setup/deps test
	@tests/run quick

test-lab: ## Run the other lab tests (root); FILTER=text chooses among all lab tests, and builds only what they need
	@tests/setup/deps test-lab
	@tests/run $(if $(FILTER),-- $(FILTER),rest)

test-apps: ## Take the applications in docs/examples through good and bad releases (root); FILTER=text chooses, PROGRAMS=DIR tests another build
	@tests/setup/deps demo
	@tests/images/build
	@tests/images/build-apps
# This test limits response times, so the programs and the test's HTTP client use the release build.
	$(CARGO) build --release -p clusterd -p clusterctl -p cluster-lab -p cluster-apps $(addprefix --bin ,clusterd clusterctl lab apps)
	$(OUT)/release/apps $(if $(PROGRAMS),--bin-dir $(PROGRAMS)) $(FILTER)

compare: ## Run Compose projects under Docker and here, and record Docker's answers (root); FILTER=text chooses, PROGRAMS=DIR tests another build, RECORDED=1 skips Docker
	@tests/setup/deps compare
	@tests/setup/programs --bin=compare
	@$(if $(RECORDED),,tests/setup/newest-docker && tests/setup/docker-plugins)
	@images=$$($(OUT)/debug/compare --images $(FILTER)) && tests/images/build-apps $$images
	$(OUT)/debug/compare $(if $(RECORDED),--recorded) $(if $(PROGRAMS),--bin-dir $(PROGRAMS)) $(FILTER)

test-long: ## Run the lab tests that take minutes each: faults during moves, earlier releases (root); FILTER=text chooses
	@tests/setup/deps test-lab
	@tests/setup/programs --test=e2e
	@tests/setup/backup-tools minio
	@tests/images/build-apps
	@tests/images/build-hosted
	@tests/setup/acme-tools
	$(CARGO) test --workspace --test e2e -- --ignored --test-threads=2 --skip ::record_ --skip ::vm:: --skip container_driver $(FILTER)
	$(if $(FILTER),,$(CARGO) test -p cluster-bench --lib)

test-vm: ## Test containers, limits, networks and a cluster in guests with Debian's newest kernel (root); FILTER=regex chooses
	@tests/setup/deps test-vm
	@tests/vm/run "$$FILTER"
	$(if $(FILTER),,$(MAKE) test-vm-cluster)

test-vm-cluster: ## Only the last part of test-vm: two guests install the .deb and form a cluster (root); DEB=FILE takes one that exists
	@tests/setup/deps test-vm
	@tests/images/build
	$(if $(DEB),,$(MAKE) packages)
	@tests/vm/cluster/run $(or $(DEB),$(OUT)/packages/clusterd_$(RELEASE)_amd64.deb)

test-machines: ## Test packages, `clusterd install` and `clusterctl machine` on machines with systemd (root); FILTER=text chooses
	@tests/setup/deps test-machines
	@tests/setup/programs --test=machines
	@tests/setup/backup-tools
	@tests/setup/acme-tools
	$(CARGO) test --workspace --test machines -- --test-threads=1 $(FILTER)

test-arm64: ## Install the arm64 .deb in an emulated guest, and run redis there (root); DEB=FILE takes one that exists
	@tests/setup/deps test-arm64
	$(if $(DEB),,$(MAKE) packages ARCH=arm64)
	@tests/vm/arm64/run $(or $(DEB),$(OUT)/packages/clusterd_$(RELEASE)_arm64.deb)

release-check: ## Run all that a release needs, for several hours; skips the stages that this commit has passed (root)
	@CARGO_INCREMENTAL=0 tests/release-check lint test test-lab demo tour test-apps test-long test-machines test-vm 'sim BUGS=1' fresh-seeds compare

fresh-seeds: ## Run the simulator, the generated edits and releases, and the operator with seeds that no earlier run had (root)
	$(MAKE) sim FROM=$$(date +%s)
	$(MAKE) edits FROM=$$(date +%s)
	$(MAKE) releases FROM=$$(date +%s)
	for version in 15 17 18; do $(MAKE) operate POSTGRES=$$version || exit; done

soak: ## Run the long tests for about two hours: simulator, black box, crashes, large state, failovers (root)
	$(MAKE) sim SEEDS=20000
	$(MAKE) sim BUGS=1
	$(MAKE) edits HISTORIES=10000
	$(MAKE) edits BUGS=1
	$(MAKE) releases HISTORIES=10000
	PROPTEST_RNG_SEED=$$(date +%s) $(MAKE) test test-lab
	$(MAKE) test-long
	$(MAKE) crashes
	$(MAKE) large
	$(MAKE) blackbox SECONDS=600
	$(MAKE) failovers

failovers: ## Lose the node of PostgreSQL under pgbench, with a standby and with Patroni, and check the data each time (root): LOSSES=n SEED=n
	@tests/setup/deps test-machines
	@tests/setup/programs --bin=failovers
	@tests/setup/backup-tools
	@tests/images/build-patroni
	$(OUT)/debug/failovers $(if $(LOSSES),--losses $(LOSSES)) $(if $(SEED),--seed $(SEED))
	$(OUT)/debug/failovers --patroni $(if $(LOSSES),--losses $(LOSSES)) $(if $(SEED),--seed $(SEED))
	$(OUT)/debug/failovers --replace

operate: ## Apply random actions and faults to a cluster with data, and check it after each (root): SEED=n STEPS=20 REPLAY=steps COMMIT=id POSTGRES=15|17|18
	@tests/setup/deps test
	@tests/setup/programs --bin=operate
	@tests/setup/backup-tools
	$(if $(filter 17 18,$(POSTGRES)),@tests/images/build-postgres $(POSTGRES))
	$(OUT)/debug/operate $(if $(POSTGRES),--postgres $(POSTGRES)) $(if $(SEED),--seed $(SEED)) $(if $(STEPS),--steps $(STEPS)) $(if $(REPLAY),--replay '$(REPLAY)') $(if $(COMMIT),--commit $(COMMIT))

sim: ## Run seeds of the simulator: SEEDS=n of them (FROM=n the first), or one with SEED=n; BUGS=1 brings historic ones back
	$(SIM) -- $(if $(BUGS),--bugs) $(if $(SEED),--seed $(SEED) --without "$(WITHOUT)",--seeds $(or $(SEEDS),1000) --from $(or $(FROM),1))

edits: ## Run random histories of edits to two stacks: HISTORIES=n of them (FROM=n the first), or one with SEED=n; BUGS=1 brings old guards back
	$(SIM) --bin edits -- $(if $(BUGS),--bugs) $(if $(SEED),--seed $(SEED),--histories $(or $(HISTORIES),1000) --from $(or $(FROM),1))

releases: ## Run random histories of good and bad releases with interruptions: HISTORIES=n of them (FROM=n the first), or one with SEED=n
	$(SIM) --bin edits -- --releases $(if $(SEED),--seed $(SEED),--histories $(or $(HISTORIES),1000) --from $(or $(FROM),1))

blackbox: ## Cut, kill and stop a cluster's daemons and set their clocks while clients use it, and judge what they saw (root): SECONDS=60 SEED=n
	@tests/setup/deps test
	@tests/setup/programs --bin=blackbox
	$(OUT)/debug/blackbox --seconds $(or $(SECONDS),60) $(if $(SEED),--seed $(SEED))

fuzz: ## Search for bytes of others that do harm, SECONDS=60 for each reader; TARGET=token chooses one
	@tests/fuzz/run $(or $(SECONDS),60) $(TARGET)

crashes: ## Many losses of power, kills, damages and failing calls under the store; SEEDS=20
	SEEDS=$(or $(SEEDS),20) $(CARGO) test -p raft-store --lib disk:: -- --ignored --skip child

large: ## Let a manager join a state of 500 MB while others write, and say how long a write waited
	$(CARGO) test --release -p raft-store --lib joins_500_mb -- --ignored --nocapture

bench: ## Measure this and a Docker Swarm side by side (root); ROWS="deploy memory" chooses, EARLIER=commit adds a release
	@tests/setup/deps bench
	@tests/setup/newest-docker
	@tests/setup/proxy-peers
	@tests/setup/wireguard-peer
	@tests/setup/docker-plugins
	@tests/setup/backup-tools
	@tests/images/build
	@tests/images/build-postgres 17
	@tests/images/build-apps
	$(CARGO) build --profile $(PROFILE) -p clusterd -p clusterctl -p cluster-lab -p cluster-bench -p bare-proxy $(addprefix --bin ,clusterd clusterctl bench lab scale bare-proxy)
	$(OUT)/$(PROFILE)/bench $(if $(EARLIER),--earlier $(EARLIER)) $(ROWS)

lint: ## Check formatting, clippy's and the shell scripts' warnings, licences and advisories
	$(CARGO) fmt --all --check
	$(CARGO) clippy --workspace --all-targets -- -D warnings
# Beside --all-targets, cargo ignores --test.
	$(CARGO) clippy --workspace --test machines -- -D warnings
	@if command -v shellcheck >/dev/null; then \
	    shellcheck tests/deny tests/setup/* tests/run tests/record-release tests/release-check tests/demo.sh tests/tour.sh tests/images/{build*,functions.sh} tests/fuzz/run tests/vm/run \
	        tests/vm/boot tests/vm/build-guest tests/vm/in-guest tests/vm/cluster/{run,in-guest,set-up} tests/vm/arm64/* tests/machines/* clusterctl/src/commands/machine/probe.sh tests/tests/guides/migrate/steps.sh vagrant/provision.sh .ci/run && \
	    shellcheck tests/compare/shell/{run,*.sh} tests/compare/{cases,programs}/*/*.sh && \
	    shellcheck -x -P SCRIPTDIR clusterd/packaging/{build,compile,macos,sums,functions.sh,deb/p*}; \
	else echo "shellcheck is not installed: the scripts were not checked"; fi
	tests/deny

fmt: ## Format the code
	$(CARGO) fmt --all

clean: ## Remove all labs and all that was built
	@if [ -x $(OUT)/debug/lab ]; then $(OUT)/debug/lab down --all; fi
	$(CARGO) clean
