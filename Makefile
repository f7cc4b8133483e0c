# `make help` lists the commands that most people need. docs/internals/testing.md describes the suites.
.DEFAULT_GOAL := help
# A failing part does not keep the other parts from running, so that one run reports all failures.
MAKEFLAGS += --keep-going --no-print-directory

TARGET := $(or $(CARGO_TARGET_DIR),target)
WEB := src/interfaces/dashboard/web
# .ci/setup links a newer Go here if the system's Go is too old.
export PATH := $(abspath $(TARGET))/tools/bin:$(PATH)

# The profile `dev` gives the quickest first build. `iterate` gives the quickest builds and tests after an edit, so all
# commands use it once `make check` has. Cargo.toml describes both.
PROFILE = $(if $(wildcard $(TARGET)/iterate),iterate,dev)
PROGRAMS = $(TARGET)/$(PROFILE:dev=debug)
NPM = AMPORA_BIN=$(abspath $(PROGRAMS))/ampora npm --prefix $(WEB)

# The state for incremental builds would make the first build half as long again.
BUILD_OPTIONS = --workspace --locked --profile $(PROFILE) $(if $(filter dev,$(PROFILE)),--config profile.dev.incremental=false)
# The programs share their build with the tests only if Cargo selects the same features of dependencies for both. It
# selects those of the tests when it is asked for examples, although there are none.
BUILD = cargo build $(BUILD_OPTIONS) --examples
TEST = cargo test $(BUILD_OPTIONS) --no-fail-fast
QUICK_TESTS = $(BUILD_OPTIONS) -- --skip slow:: --skip nightly::

# No target is a file, except for the installed tools.
.PHONY: $(shell sed -n 's/^\([a-z0-9-]*\):.*/\1/p' $(MAKEFILE_LIST))

help:
	@sed -n 's/^\([a-z0-9-]*\):.*## \(.*\)/\1|\2/p' $(MAKEFILE_LIST) | awk -F '|' '{ printf "make %-12s %s\n", $$1, $$2 }'

# Installs or lists the programs that a task needs: build, dist, test-all, nightly or deploy.
setup-%:
	@.ci/setup $*

# --- Everyday commands ---

# The demo leaves out jemalloc, which takes two minutes to compile. Only the root crate depends on it.
try: setup-build ## builds Ampora, and opens its dashboard with a simulated fleet
	@echo "Building Ampora. The first build takes about seven minutes on two cores."
	$(BUILD) --bin ampora --no-default-features
	$(PROGRAMS)/ampora demo

test: test-quick test-web ## runs the quick tests, which need no root, Go, Postgres or browser

check: PROFILE = iterate
check: format lint-clippy check-tests check-web ## formats, lints and tests what your edits can affect

fix: format format-web ## formats the sources, and updates the generated files
	cargo fmt --manifest-path tests/fuzz/Cargo.toml
	AMPORA_REWRITE=1 $(TEST) --test tidy -- generated::
	AMPORA_REWRITE=1 $(TEST) --test conformance
	$(NPM) run types

test-all: setup-test-all test test-slow test-system test-browser ## adds real collectors, Postgres and the browser to the quick tests; needs root

# --- The parts of `test` and `test-all` ---

test-quick: setup-build
	@echo "Building and running the quick tests. On two cores, that takes up to thirteen minutes after \`make try\`, and up to six if everything is built."
	.ci/run-tests $(QUICK_TESTS)

test-web: web-tools
	$(NPM) test -- --dir src

test-slow: setup-build
	.ci/run-tests $(BUILD_OPTIONS) -- slow::

web-tools: setup-build
	$(WEB)/scripts/install.sh

# Everything that the system tests and the browser tests start.
system-tools: setup-test-all web-tools
	@echo "Building the real clients. The first time, that takes about ten minutes on two cores."
	tests/interop/build.sh
	tests/kit/postgres/install.sh
	$(TEST) --test system --no-run

# System tests mostly wait, so more of them run at once than there are cores.
# ONLY selects the tests whose path contains a text, as in `make test-system ONLY=cluster::`.
SYSTEM_THREADS ?= 5
SYSTEM_TESTS = $(TEST) --test system -- --test-threads $(SYSTEM_THREADS) --skip nightly:: --skip deploy:: --skip soak::

test-system: system-tools
	$(SYSTEM_TESTS) $(ONLY)

test-browser: system-tools
	$(NPM) test -- --dir browser $(ONLY)

# --- The parts of `check` ---

format: setup-build
	cargo fmt --all

check-tests: setup-build
	@test -d $(TARGET)/iterate || echo "The first check compiles everything with optimization. On two cores, that takes half an hour."
	.ci/run-tests --changed $(QUICK_TESTS)

# The working directory tells `if-changed` which files to watch. The inner make inherits no options, because with -n or -i
# it would succeed without a check, and `if-changed` would remember that.
check-web: web-tools
	cd $(WEB) && MAKEFLAGS= $(CURDIR)/.ci/if-changed make -C $(CURDIR) format-web lint-web test-web

format-web: web-tools
	$(NPM) run format

# --- The gate's other checks ---

lint: lint-lock lint-format lint-clippy lint-doc lint-web lint-dependencies

# Checks that the lock files match the manifests.
lint-lock:
	cargo metadata --locked --format-version 1 > /dev/null
	cargo metadata --locked --format-version 1 --manifest-path tests/fuzz/Cargo.toml > /dev/null

lint-format:
	cargo fmt --all --check
	cargo fmt --manifest-path tests/fuzz/Cargo.toml --check

lint-clippy: setup-build
	.ci/clippy

lint-doc:
	RUSTDOCFLAGS="-D warnings" cargo doc --workspace --locked --keep-going --no-deps --document-private-items

lint-web: web-tools
	$(NPM) run check

DENY_VERSION := 0.20.2
DENY := $(TARGET)/tools/cargo-deny-$(DENY_VERSION)/bin/cargo-deny

# Advisories are checked elsewhere, because they need network access to a database.
lint-dependencies: $(DENY)
	$(DENY) check --hide-inclusion-graph bans licenses sources

# Tools run for seconds, so they are not worth the minutes of an optimized build.
INSTALL_TOOL := CARGO_PROFILE_DEV_DEBUG=0 cargo install --debug --locked --target-dir $(TARGET)/tools/build

$(DENY):
	$(INSTALL_TOOL) cargo-deny --version $(DENY_VERSION) --root $(TARGET)/tools/cargo-deny-$(DENY_VERSION)

# Compares the instructions for a heartbeat and for applying a report with the stored baseline.
hotpath:
	benches/hotpath/count.sh core

# --- Simulated clusters and fuzzing ---

# `chaos` simulates SEEDS clusters, starting at seed FIRST, and every mutant (a deliberate bug that the checks must
# detect). With SEED, it simulates one cluster and prints its trace.
SEEDS ?= 200
FIRST ?= 1
SIMULATOR := $(TARGET)/sim/sim/ampora-chaos

chaos: simulator ## simulates SEEDS clusters under faults, or the one of SEED
	$(SIMULATOR) $(if $(SEED),run $(SEED),sweep --seeds $(SEEDS) --first $(FIRST) --mutants)

# Checks that each of these seeds gives the same trace twice.
REPEATED_SEEDS ?= 1 2
chaos-repeats: simulator
	$(SIMULATOR) same $(REPEATED_SEEDS)

# Tokio accepts a seed only with `tokio_unstable`, which needs a separate build.
simulator:
	CARGO_TARGET_DIR=$(TARGET)/sim RUSTFLAGS="--cfg tokio_unstable" \
		cargo build --locked --profile sim -p ampora-chaos --bin ampora-chaos --features mutants

FUZZ_VERSION := 0.13.2
FUZZER := $(TARGET)/tools/cargo-fuzz-$(FUZZ_VERSION)/bin/cargo-fuzz
FUZZ_SECONDS ?= 30

fuzz: $(FUZZER) ## fuzzes each target for FUZZ_SECONDS, starting from the stored inputs
	FUZZER=$(FUZZER) tests/fuzz/run.sh $(FUZZ_SECONDS)

$(FUZZER):
	$(INSTALL_TOOL) cargo-fuzz --version $(FUZZ_VERSION) --root $(TARGET)/tools/cargo-fuzz-$(FUZZ_VERSION)

# --- The nightly run ---

NIGHTLY_SEEDS ?= 300
NIGHTLY_MODEL_CASES ?= 5000
NIGHTLY_MODEL_SEED ?= $(shell date +%s)
NIGHTLY_FUZZ_SECONDS ?= 300

nightly: setup-nightly system-tools $(DENY) ## runs the checks that take too long for every change; takes hours
	$(MAKE) $(if $(COLLECTOR_FILES),collector-files) nightly-advisories nightly-tests hotpath-node fuzz FUZZ_SECONDS=$(NIGHTLY_FUZZ_SECONDS)

nightly-advisories: $(DENY)
	.ci/advisories $(DENY) --if-reachable

# Tests of real programs mostly wait. Simulations do not depend on real time, so they use the processor time that is left.
nightly-tests:
	printf '%s $(MAKE) %s\n' 0 nightly-real 19 nightly-simulated | xargs -P 2 -L 1 nice -n

nightly-real: nightly-system nightly-repeats nightly-browser $(if $(KUBELET_ELSEWHERE),,test-kubelet)

nightly-simulated: nightly-models nightly-mutants nightly-chaos

nightly-system: setup-nightly system-tools
	tests/interop/build.sh collector-pipelines collector-starters collector-0.166 kafka
	old="$${AMPORA_OLD_BUILD:-$$(.ci/last-release)}" && AMPORA_OLD_BUILD="$$old" $(TEST) --test system -- nightly::

# Repeats the system tests of the gate with our supervisor in place of the stock one, and with more random cases.
nightly-repeats: system-tools
	AMPORA_SUPERVISOR=ours AMPORA_KILLS=100 REPLAY_CASES=100 $(SYSTEM_TESTS) $(ONLY)

nightly-browser: system-tools
	$(NPM) run nightly

# Runs all tests of rollouts and the data gate, also the nightly ones, with new random cases.
nightly-models:
	PROPTEST_CASES=$(NIGHTLY_MODEL_CASES) PROPTEST_RNG_SEED=$(NIGHTLY_MODEL_SEED) \
		cargo test --locked --no-fail-fast --profile study --lib -p ampora-rollouts -p ampora-flow

nightly-mutants:
	cargo test --locked --profile sim --lib -p ampora-rollouts --features mutants -- mutants::

nightly-chaos:
	$(MAKE) chaos-repeats chaos REPEATED_SEEDS="1 2 3 4 5 6 7 8" SEEDS=$(NIGHTLY_SEEDS)

# Does what `hotpath` does for a supervisor's start and for a change in the released program, and prints its size.
hotpath-node:
	benches/hotpath/count.sh node
	@wc -c $(or $(AMPORA_BUILD),$(TARGET)/dist/ampora)

# Runs the chart and the collectors' recipes under a real kubelet. tests/kubelet/common.sh says what it needs.
# cost.sh and starters.sh run their backend on the node, so they need the cluster of cluster.sh.
KUBELET_PROGRAMS = $(PROGRAMS)/ampora $(TARGET)/interop/bin/opampsupervisor $(TARGET)/interop/bin/starters/otelcol
test-kubelet: setup-build
	tests/interop/build.sh supervisor collector-starters
	$(BUILD) --bin ampora --bin ampora-supervisor
	tests/kubelet/test.sh $(KUBELET_PROGRAMS)
	$(if $(CLUSTER_KUBECONFIG),,tests/kubelet/cost.sh $(KUBELET_PROGRAMS))
	$(if $(CLUSTER_KUBECONFIG),,tests/kubelet/starters.sh $(KUBELET_PROGRAMS))

# --- Releases ---

# Runs three nodes with real and simulated supervisors, while revisions change and nodes are killed. Prints a table.
# AMPORA_BUILD names a server that is already built.
SOAK_MINUTES ?= 60
SOAK_AGENTS ?= 5000
soak: system-tools ## runs a cluster for an hour, with changes and killed nodes
	$(if $(AMPORA_BUILD),,cargo build --locked --release)
	AMPORA_BUILD=$(or $(AMPORA_BUILD),$(TARGET)/release/ampora) SOAK_MINUTES=$(SOAK_MINUTES) SOAK_AGENTS=$(SOAK_AGENTS) \
		$(TEST) --test system -- soak:: --nocapture

test-deploy: setup-deploy ## tests the Helm chart, the alerts and the packages; needs root on Debian
	tests/deploy/helm/build.sh
	$(TEST) --test system -- deploy:: --test-threads 1
	tests/deploy/packages.sh $(PROGRAMS)/ampora
	tests/deploy/setup.sh

# Tests scheduled backups to a real S3 server. Needs rclone 1.65 or later.
test-s3: setup-build
	$(BUILD) --bin ampora
	tests/deploy/s3.sh $(PROGRAMS)/ampora

# Checks that no dependency has a known vulnerability, and that this commit may be published under its version.
releasable: $(DENY)
	.ci/advisories $(DENY)
	.ci/releasable

dist: setup-dist ## builds the packages and archives, fully optimized
	deploy/package/compile.sh
	deploy/package/build.sh $(TARGET)/dist/ampora $(TARGET)/packages

# `images` builds IMAGE:VERSION and IMAGE-collector:VERSION, and lists them in images.txt beside the packages.
IMAGE ?= ampora
images: dist ## builds the container images with Docker
	deploy/package/images.sh $(TARGET)/packages/$$(grep -o 'ampora-[0-9].*\.tar\.gz' $(TARGET)/packages/SHA256SUMS) $(IMAGE) \
		>$(TARGET)/packages/images.txt

# --- Rare tasks, which the documents name where they are needed ---

# Takes the screenshots for the documentation from `ampora demo`.
screenshots: setup-test-all web-tools
	$(BUILD) --bin ampora
	$(NPM) run screenshots -- $(CURDIR)/docs/images rollout-data flow-dark

# Compares `ampora configs check` with `otelcol validate` on the YAML files below COLLECTOR_FILES.
collector-files:
	AMPORA_COLLECTOR_FILES="$(or $(COLLECTOR_FILES),$(error set COLLECTOR_FILES to a folder))" \
		$(TEST) --test system -- collector_files:: --nocapture

# Derives the table of the settings of components. For a new release, change the versions, and read the difference.
CORE_VERSION ?= v0.164.0
CONTRIB_VERSION ?= v0.164.1
CONTRIB_STABLE_VERSION ?= v1.3.1
collector-settings:
	cd src/domain/collector/settings/derive && GOWORK=off go run . $(CORE_VERSION) $(CONTRIB_VERSION) $(CONTRIB_STABLE_VERSION) ../table.json

# Runs real nodes in network namespaces with ten thousand agents, and partitions the network. Takes a few minutes and
# needs root on Linux with iproute2 and nftables. Prints a table of results.
# FIELD=regions and FIELD="paging --agents 100000" test several clusters; docs/internals/measurements.md keeps their results.
field:
	cargo build --locked --release -p ampora -p ampora-field --bin ampora --bin field
	$(TARGET)/release/field $(FIELD)

# Runs the outages of Postgres one at a time, while ten thousand agents report.
TROUBLE_AGENTS ?= 10000
trouble:
	tests/kit/postgres/install.sh
	TROUBLE_AGENTS=$(TROUBLE_AGENTS) cargo test --locked --release --test system history::outages:: -- --test-threads 1
