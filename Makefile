# One gate, two verbs: `verify` reads, `fix` edits. `test` installs what the tests need and runs all of them.
.DEFAULT_GOAL := verify
.PHONY: verify fmt clippy doc tidy policy advisories lock fix test interop fuzz chaos chaos-ci nightly simulator field trouble hotpath hotpath-accept run demo

TARGET := $(or $(CARGO_TARGET_DIR),target)
DENY_VERSION := 0.20.2
DENY := $(TARGET)/tools/cargo-deny-$(DENY_VERSION)/bin/cargo-deny
FUZZ_VERSION := 0.13.2
FUZZER := $(TARGET)/tools/cargo-fuzz-$(FUZZ_VERSION)/bin/cargo-fuzz
FUZZ_SECONDS ?= 30
# More than there are cores: most tests wait for other processes.
TEST_THREADS ?= --test-threads 6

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

# Advisories are a target of their own: they need a database that not every place can reach.
policy: $(DENY)
	$(DENY) check bans licenses sources

# Known vulnerabilities of dependencies. The last line says whether they were checked.
advisories: $(DENY)
	.ci/advisories $(DENY)

# Built once per checkout, beside everything else that is built.
$(DENY):
	cargo install cargo-deny --version $(DENY_VERSION) --locked --root $(TARGET)/tools/cargo-deny-$(DENY_VERSION)

# The lock file says what the manifests say.
lock:
	cargo metadata --locked --format-version 1 > /dev/null
	cargo metadata --locked --format-version 1 --manifest-path tests/fuzz/Cargo.toml > /dev/null

fix:
	cargo fmt --all
	cargo fmt --manifest-path tests/fuzz/Cargo.toml
	AMPORA_REWRITE=1 cargo test --test tidy generated
	AMPORA_REWRITE=1 cargo test --test conformance

test: tests/interop/build.sh tests/listeners/proxies.sh tests/postgres/servers.sh
	tests/interop/build.sh
	tests/listeners/proxies.sh
	tests/postgres/servers.sh
	cargo test --workspace --locked

interop: tests/interop/build.sh
	tests/interop/build.sh
	cargo test --locked --test system -- interop:: $(TEST_THREADS)

# Each target from the corpus that is kept; FUZZ_SECONDS=600 for a long look.
fuzz: $(FUZZER)
	FUZZER=$(FUZZER) tests/fuzz/run.sh $(FUZZ_SECONDS)

$(FUZZER):
	cargo install cargo-fuzz --version $(FUZZ_VERSION) --locked --root $(TARGET)/tools/cargo-fuzz-$(FUZZ_VERSION)

# Simulated clusters: SEEDS of them from FIRST on, and every mutant; or one, SEED, with its trace.
SEEDS ?= 200
FIRST ?= 1
SIMULATOR := $(TARGET)/sim/sim/ampora-chaos

# A runtime that can be seeded is a build of its own of everything.
simulator:
	CARGO_TARGET_DIR=$(TARGET)/sim RUSTFLAGS="--cfg tokio_unstable" \
		cargo build --locked --profile sim -p ampora-chaos --bin ampora-chaos --features mutants

chaos: simulator
ifdef SEED
	$(SIMULATOR) run $(SEED)
else
	$(SIMULATOR) sweep --seeds $(SEEDS) --first $(FIRST) --mutants
endif

# The part that checks each change: ten seeds, every mutant, and two seeds that have to repeat to the byte.
CI_SEEDS ?= 10
chaos-ci: simulator
	$(SIMULATOR) same 1 2
	$(SIMULATOR) sweep --seeds $(CI_SEEDS) --first 1 --mutants

# What takes too long for every change; docs/testing.md says what each part would catch.
NIGHTLY_SEEDS ?= 300
NIGHTLY_FUZZ_SECONDS ?= 300
nightly: simulator $(FUZZER) advisories
	$(SIMULATOR) same 1 2 3 4 5 6 7 8
	$(SIMULATOR) sweep --seeds $(NIGHTLY_SEEDS) --first 1 --mutants
	FUZZER=$(FUZZER) tests/fuzz/run.sh $(NIGHTLY_FUZZ_SECONDS)

# Real nodes in network namespaces, ten thousand agents, and a network that is cut: some minutes, as root, on Linux with
# iproute2 and nftables. Ends with a table; docs/capacity.md keeps one.
field:
	cargo build --locked --release -p ampora -p ampora-chaos --bin ampora --bin field
	$(TARGET)/release/field $(FIELD)

# What tests/history does to Postgres, while ten thousand agents report, one trouble after the other.
TROUBLE_AGENTS ?= 10000
trouble: tests/postgres/servers.sh
	tests/postgres/servers.sh
	TROUBLE_AGENTS=$(TROUBLE_AGENTS) cargo test --locked --release --test system history::trouble -- --test-threads 1

# Instructions of the hot path against the numbers that are kept.
hotpath:
	benches/hotpath/count.sh

hotpath-accept:
	benches/hotpath/count.sh accept

run:
	cargo run --locked -- serve

demo: deploy/demo/run.sh
	deploy/demo/run.sh
