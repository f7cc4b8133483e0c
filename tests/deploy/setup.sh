#!/usr/bin/env bash
# Runs the set-up steps of `make try`, `make test` and `make test-all` on a Debian that has nothing but git, curl and make.
# shellcheck source=tests/deploy/roots.sh
. "$(dirname "$0")/roots.sh"

new_root trixie
mkdir "$root/src"
cp -r Makefile rust-toolchain.toml .ci "$root/src"
make=(make --silent -C /src)

echo "== without apt, one message lists everything"
mv "$root/usr/bin/apt-get" "$root"
message="$(fails inside "${make[@]}" setup-test-all 2>&1)"
contains "$message" '- Rust' '- a C compiler' '- Node.js' '- Go' '- Python' '- JDK' '- Postgres' '- Chromium'
mv "$root/apt-get" "$root/usr/bin"

echo "== without root, it prints the line to run"
rm -r "$root"/var/lib/apt/lists/*
message="$(fails inside setpriv --reuid nobody "${make[@]}" try 2>&1)"
contains "$message" 'run sudo apt-get update'
inside apt-get update -qq
message="$(fails inside setpriv --reuid nobody "${make[@]}" try 2>&1)"
contains "$message" 'sudo apt-get install .* rustup build-essential nodejs npm$'

echo "== as root, it installs"
mount_toolchain
inside "${make[@]}" setup-build
inside sh -c 'cd /src && cargo new --quiet hello && cd hello && cargo run --quiet && npm --version'
fails inside sh -c 'command -v go'
inside "${make[@]}" setup-test-all
contains "$(inside "${make[@]}" --eval 'versions: ; GOTOOLCHAIN=local go version; mvn -version' versions)" 'go1\.26' Maven

echo "== the second time, it does nothing"
message="$(inside unshare --net "${make[@]}" setup-test-all 2>&1)"
[ -z "$message" ]
echo "== set-up passed"
