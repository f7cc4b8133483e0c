# `verify` checks the sources and `fix` edits them. `test` is the quick suite, and `test-all` has every test of the gate.
# See docs/internals/testing.md.
.DEFAULT_GOAL := verify
.PHONY: verify fmt clippy doc tidy policy advisories releasable lock fix test test-rest test-all test-build test-all-build interop fuzz chaos chaos-ci nightly collector-files collector-settings simulator field trouble soak hotpath hotpath-node run demo dist web-tools test-dashboard screenshots

TARGET := $(or $(CARGO_TARGET_DIR),target)
# .ci/setup links a newer Go here if the system's Go is too old.
export PATH := $(abspath $(TARGET))/tools/bin:$(PATH)
NPM := npm --prefix src/interfaces/dashboard/web
# Naming a test selects the features that tests use, so the programs share their build with the tests.
BUILD_PROGRAMS := cargo build --workspace --locked --bin ampora --bin ampora-supervisor --test tidy
DENY_VERSION := 0.20.2
DENY := $(TARGET)/tools/cargo-deny-$(DENY_VERSION)/bin/cargo-deny
FUZZ_VERSION := 0.13.2
FUZZER := $(TARGET)/tools/cargo-fuzz-$(FUZZ_VERSION)/bin/cargo-fuzz
FUZZ_SECONDS ?= 30
# Tests with real clients mostly wait, so more of them run at once than there are cores. Other tests keep a core busy.
INTEROP := --test-threads 6 --skip ::soak::
# The tests of real clients that `test` runs.
QUICK_INTEROP := interop::contact::a_supervisor_reports_its_state interop::configurations::a_connected_agent_receives
# The tests of real clients that `nightly` repeats with `ampora-supervisor`.
SUPERVISED_INTEROP := $(addprefix interop::,adoption canaries configurations contact credentials::a_sup data_gate::reporting \
	dispatches documented::a_sup enrollment failover mistakes::a_port mistakes::the_error older parts recoveries restarts \
	samples::taps secrets secure::a_sup secure::a_failed)
# Other tests that `test` leaves to `test-rest`. They start many Postgres servers, or need root to fill a disk.
HEAVY_TESTS := real_postgres:: history::outages:: crash::disk::
# System tests that `nightly` runs and `test-all` leaves out.
# docs/internals/testing.md lists the bugs that only these tests catch.
NIGHTLY_TESTS := nightly:: crash::power_cuts:: interop::schemathesis:: interop::all_at_once:: interop::bridge:: interop::git:: \
	::reconnects_after_a_shutdown_of_the_server and_started_over_http is_not_offered_again_over_http \
	a_supervisor_connects_by_https history::outages::frozen history::outages::locked

verify: lock fmt clippy doc tidy policy

fmt:
	cargo fmt --all --check
	cargo fmt --manifest-path tests/fuzz/Cargo.toml --check

clippy:
	cargo clippy --workspace --all-targets --locked -- -D warnings

doc:
	RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --document-private-items --locked

tidy:
	cargo test --locked --test tidy

# Advisories are a separate target, because they need network access to a database.
policy: $(DENY)
	$(DENY) check --hide-inclusion-graph bans licenses sources

# Checks dependencies for known vulnerabilities.
advisories: $(DENY)
	.ci/advisories $(DENY)

# Checks that this commit may be published under its version.
releasable: advisories
	.ci/releasable

# Tools run for seconds, so they are not worth the minutes of an optimized build.
$(DENY):
	CARGO_PROFILE_DEV_DEBUG=0 cargo install --debug --target-dir $(TARGET)/tools/build cargo-deny --version $(DENY_VERSION) --locked --root $(TARGET)/tools/cargo-deny-$(DENY_VERSION)

# Checks that the lock files match the manifests.
lock:
	cargo metadata --locked --format-version 1 > /dev/null
	cargo metadata --locked --format-version 1 --manifest-path tests/fuzz/Cargo.toml > /dev/null

fix: web-tools
	cargo fmt --all
	cargo fmt --manifest-path tests/fuzz/Cargo.toml
	AMPORA_REWRITE=1 cargo test --test tidy generated
	AMPORA_REWRITE=1 cargo test --test conformance
	$(NPM) run format
	$(NPM) run types

test-build: setup-test web-tools
	tests/interop/build.sh supervisor collector collector-common
	tests/kit/postgres/install.sh
	cargo test --workspace --locked --no-run

test-all-build: setup-test-all test-build
	tests/interop/build.sh

test: test-build
	cargo test --workspace --locked --no-fail-fast -- $(addprefix --skip ,interop:: deploy:: $(HEAVY_TESTS) $(NIGHTLY_TESTS))
	cargo test --workspace --locked --test system -- $(QUICK_INTEROP) $(INTEROP) $(addprefix --skip ,$(NIGHTLY_TESTS))
	$(NPM) test

# Adds the other real clients, the heavy tests, and the dashboard's lints.
test-rest: test-all-build
	cargo test --workspace --locked --no-fail-fast --test history --test system -- $(HEAVY_TESTS) $(addprefix --skip ,$(NIGHTLY_TESTS))
	cargo test --workspace --locked --test system -- interop:: $(INTEROP) $(addprefix --skip ,$(QUICK_INTEROP) $(NIGHTLY_TESTS))
	$(NPM) run check

test-all: test test-rest

web-tools:
	src/interfaces/dashboard/web/scripts/install.sh

test-dashboard: web-tools
	tests/interop/build.sh supervisor collector collector-common
	cargo build --locked --workspace --bins
	$(NPM) run check
	$(NPM) test

# Takes the screenshots for the documentation from `ampora demo`.
screenshots: web-tools
	cargo build --locked
	$(NPM) run screenshots -- $(CURDIR)/docs/images rollout-data flow-dark

interop: tests/interop/build.sh
	tests/interop/build.sh
	cargo test --locked --test system -- interop:: $(INTEROP)

# Fuzzes each target for FUZZ_SECONDS, starting from the stored corpus.
fuzz: $(FUZZER)
	FUZZER=$(FUZZER) tests/fuzz/run.sh $(FUZZ_SECONDS)

$(FUZZER):
	CARGO_PROFILE_DEV_DEBUG=0 cargo install --debug --target-dir $(TARGET)/tools/build cargo-fuzz --version $(FUZZ_VERSION) --locked --root $(TARGET)/tools/cargo-fuzz-$(FUZZ_VERSION)

# Simulates SEEDS clusters, starting at seed FIRST, and every mutant (a deliberate bug that the checks must detect).
# With SEED, simulates one cluster and prints its trace.
SEEDS ?= 200
FIRST ?= 1
SIMULATOR := $(TARGET)/sim/sim/ampora-chaos

# Tokio accepts a seed only with `tokio_unstable`, which needs a separate build.
simulator:
	CARGO_TARGET_DIR=$(TARGET)/sim RUSTFLAGS="--cfg tokio_unstable" \
		cargo build --locked --profile sim -p ampora-chaos --bin ampora-chaos --features mutants

chaos: simulator
ifdef SEED
	$(SIMULATOR) run $(SEED)
else
	$(SIMULATOR) sweep --seeds $(SEEDS) --first $(FIRST) --mutants
endif

# Runs for every change. Simulates ten seeds and every mutant, and checks that two seeds each give the same trace twice.
CI_SEEDS ?= 10
chaos-ci: simulator
	$(SIMULATOR) same 1 2
	$(SIMULATOR) sweep --seeds $(CI_SEEDS) --first 1 --mutants

# Checks that take too long for every change.
NIGHTLY_SEEDS ?= 300
NIGHTLY_MODEL_CASES ?= 5000
NIGHTLY_MODEL_SEED ?= $(shell date +%s)
NIGHTLY_FUZZ_SECONDS ?= 300
# Tests of real programs mostly wait. Simulations do not depend on real time, so they use the processor time that is left.
NIGHTLY_REAL := nightly-system nightly-supervisor nightly-replays nightly-dashboard $(if $(KUBELET_ELSEWHERE),,test-kubelet)
NIGHTLY_SIMULATED := nightly-rollouts nightly-chaos
.PHONY: nightly-tests $(NIGHTLY_REAL) $(NIGHTLY_SIMULATED)

nightly: setup-nightly test-all-build $(DENY) $(if $(COLLECTOR_FILES),collector-files)
	.ci/advisories $(DENY) --if-reachable
	$(MAKE) --keep-going nightly-tests hotpath-node fuzz FUZZ_SECONDS=$(NIGHTLY_FUZZ_SECONDS)

nightly-tests:
	printf '%s $(MAKE) --keep-going %s\n' 0 '$(strip $(NIGHTLY_REAL))' 19 '$(NIGHTLY_SIMULATED)' | xargs -P 2 -L 1 nice -n

nightly-system: setup-nightly test-all-build
	tests/interop/build.sh collector-pipelines collector-starters kafka
	old="$${AMPORA_OLD_BUILD:-$$(.ci/last-release)}" && AMPORA_OLD_BUILD="$$old" AMPORA_KILLS=100 \
		cargo test --workspace --locked --test system -- $(NIGHTLY_TESTS) crash::kills::

nightly-supervisor: test-all-build
	AMPORA_SUPERVISOR=ours cargo test --workspace --locked --test system -- $(SUPERVISED_INTEROP) $(INTEROP) --skip nightly

nightly-replays: test-build
	REPLAY_CASES=100 cargo test --workspace --locked --test system -- a_replay_equals

nightly-dashboard: test-build
	$(NPM) run nightly

nightly-rollouts:
	PROPTEST_CASES=$(NIGHTLY_MODEL_CASES) PROPTEST_RNG_SEED=$(NIGHTLY_MODEL_SEED) \
		cargo test -p ampora-rollouts --locked --profile sim --lib random_changes
	cargo test -p ampora-flow --locked --profile sim --lib -- gate::false_alarms::nightly::
	cargo test -p ampora-rollouts --locked --profile sim --lib -- study::nightly::
	cargo test -p ampora-rollouts --locked --profile sim --lib --features mutants every_mutant

nightly-chaos: simulator
	$(SIMULATOR) same 1 2 3 4 5 6 7 8
	$(SIMULATOR) sweep --seeds $(NIGHTLY_SEEDS) --first 1 --mutants

# Compares `ampora configs check` with `otelcol validate` on the YAML files below COLLECTOR_FILES.
collector-files:
	AMPORA_COLLECTOR_FILES="$(or $(COLLECTOR_FILES),$(error set COLLECTOR_FILES to a folder))" \
		cargo test --workspace --locked --test system -- interop::collector_files::errors --nocapture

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

# Runs the Postgres failures of tests/history one at a time, while ten thousand agents report.
TROUBLE_AGENTS ?= 10000
trouble: tests/kit/postgres/install.sh
	tests/kit/postgres/install.sh
	TROUBLE_AGENTS=$(TROUBLE_AGENTS) cargo test --locked --release --test system history::outages:: -- --test-threads 1

# Runs three nodes with real and simulated supervisors, while revisions change and nodes are killed. Prints a table.
# AMPORA_BUILD names a server that is already built.
SOAK_MINUTES ?= 60
SOAK_AGENTS ?= 5000
soak: test-build
	$(if $(AMPORA_BUILD),,cargo build --locked --release)
	AMPORA_BUILD=$(or $(AMPORA_BUILD),$(TARGET)/release/ampora) SOAK_MINUTES=$(SOAK_MINUTES) SOAK_AGENTS=$(SOAK_AGENTS) \
		cargo test --workspace --locked --test system -- ::soak:: --nocapture

# Compares the instructions for a heartbeat and for applying a report with the stored baseline.
hotpath:
	benches/hotpath/count.sh core

# Does the same for a supervisor's start and for a change in the released program, and prints the size of that program.
hotpath-node:
	benches/hotpath/count.sh node
	@wc -c $(or $(AMPORA_BUILD),$(TARGET)/release/ampora)

.PHONY: try images test-deploy test-kubelet test-s3

# Installs or lists the programs that a task needs: build, dist, test, test-all, nightly or deploy.
setup-%:
	@.ci/setup $*

# A demo needs neither jemalloc nor the state for incremental builds.
try: setup-build
	CARGO_INCREMENTAL=0 cargo run --locked --no-default-features -- demo

dist: setup-dist
	deploy/package/compile.sh
	deploy/package/build.sh $(TARGET)/release/ampora $(TARGET)/packages

# Builds IMAGE:VERSION and IMAGE-collector:VERSION with Docker, and lists them in images.txt beside the packages.
IMAGE ?= ampora
images: dist
	deploy/package/images.sh $(TARGET)/packages/$$(grep -o 'ampora-[0-9].*\.tar\.gz' $(TARGET)/packages/SHA256SUMS) $(IMAGE) \
		>$(TARGET)/packages/images.txt

# Runs the chart and the collectors' recipes under a real kubelet. tests/kubelet/test.sh says what it needs.
test-kubelet: setup-build
	tests/interop/build.sh supervisor collector-starters
	$(BUILD_PROGRAMS)
	tests/kubelet/test.sh $(TARGET)/debug/ampora $(TARGET)/interop/bin/opampsupervisor $(TARGET)/interop/bin/starters/otelcol

# Tests the Helm chart, the alerts, the packages and the setup of a bare machine. Takes a few minutes and needs root on Debian.
test-deploy: setup-deploy
	tests/deploy/helm/build.sh
	cargo test --workspace --locked --test system -- deploy:: --test-threads 1
	$(BUILD_PROGRAMS)
	tests/deploy/packages.sh $(TARGET)/debug/ampora
	tests/deploy/setup.sh

# Tests scheduled backups to a real S3 server. Needs rclone 1.65 or later.
test-s3:
	$(BUILD_PROGRAMS)
	tests/operations/s3.sh $(TARGET)/debug/ampora

run:
	cargo run --locked -- serve

demo: deploy/demo/run.sh
	deploy/demo/run.sh
