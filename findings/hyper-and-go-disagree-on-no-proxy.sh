#!/usr/bin/env bash
# A Rust program and a Go program with the same NO_PROXY disagree on whether to use the proxy.
#
# hyper-util 0.1.21, on which reqwest relies, knows neither `*.DOMAIN` nor `HOST:PORT`, and its `*` does not cover IP
# addresses. Go's httpproxy (golang.org/x/net 0.30.0) exempts all three. In turn, only hyper-util lets `.DOMAIN` exempt
# the domain itself. So a supervisor in Rust that replaces one in Go can take another route to its server.
#
# Needs cargo and go. Exits with 0 if the behaviour reproduces, and with 1 otherwise.
#
# Seen with Rust 1.95 on Linux:
#   corp.test for http://a.corp.test: hyper-util direct, Go direct
#   *.corp.test for http://a.corp.test: hyper-util proxy, Go direct
#   a.corp.test:4320 for http://a.corp.test:4320: hyper-util proxy, Go direct
#   * for http://192.0.2.1: hyper-util proxy, Go direct
#   .corp.test for http://corp.test: hyper-util direct, Go proxy
set -euo pipefail

dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
cd "$dir"
mkdir src
cat >Cargo.toml <<'TOML'
[package]
name = "route"
edition = "2024"

[dependencies]
hyper-util = { version = "=0.1.21", features = ["client-proxy"] }
TOML
cat >src/main.rs <<'RUST'
use hyper_util::client::proxy::matcher::Matcher;

fn main() {
    let url = std::env::args().nth(1).unwrap().parse().unwrap();
    println!("{}", if Matcher::from_env().intercept(&url).is_some() { "proxy" } else { "direct" });
}
RUST
cat >main.go <<'GO'
package main

import (
	"fmt"
	"net/url"
	"os"

	"golang.org/x/net/http/httpproxy"
)

func main() {
	target, _ := url.Parse(os.Args[1])
	if proxy, _ := httpproxy.FromEnvironment().ProxyFunc()(target); proxy != nil {
		fmt.Println("proxy")
	} else {
		fmt.Println("direct")
	}
}
GO
printf 'module route\ngo 1.21\nrequire golang.org/x/net v0.30.0\n' >go.mod
GOMODCACHE="$dir/modules" go build -mod=mod -modcacherw -o go-route .
CARGO_TARGET_DIR="$dir/target" cargo build --quiet

compare() {
    local run=(env -i HTTP_PROXY=http://proxy.test:3128 "NO_PROXY=$1")
    echo "$1 for $2: hyper-util $("${run[@]}" target/debug/route "$2"), Go $("${run[@]}" ./go-route "$2")"
}
output="$(
    compare corp.test http://a.corp.test
    compare '*.corp.test' http://a.corp.test
    compare a.corp.test:4320 http://a.corp.test:4320
    compare '*' http://192.0.2.1
    compare .corp.test http://corp.test
)"
echo "$output"
[ "$output" = 'corp.test for http://a.corp.test: hyper-util direct, Go direct
*.corp.test for http://a.corp.test: hyper-util proxy, Go direct
a.corp.test:4320 for http://a.corp.test:4320: hyper-util proxy, Go direct
* for http://192.0.2.1: hyper-util proxy, Go direct
.corp.test for http://corp.test: hyper-util direct, Go proxy' ]
