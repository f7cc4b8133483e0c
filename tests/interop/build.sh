#!/usr/bin/env bash
# Builds the real clients of the interoperability tests, at the versions that the lock files beside this script pin, and
# prints the directory that holds one program for each: the stock opampsupervisor and a small stock collector, and our
# agents on the client libraries of Go, Node, Python and Java (clients/). A part that is current is left alone.
# `build.sh --update` takes versions from go.mod and builder.yaml anew and writes the sums that belong to them;
# `build.sh PART…` looks after these parts alone. The parts of the nightly run are built only if they are named.
set -euo pipefail
cd "$(dirname "$0")/../.."

readonly GO_MINOR_MIN=25 NODE_MIN=20 PYTHON_MINOR_MIN=10 JAVA_MIN=17
readonly MAVEN_DEPENDENCY=org.apache.maven.plugins:maven-dependency-plugin:2.8
readonly PARTS=(supervisor collector collector-common supervisor-0.149 collector-0.149 opamp-go-0.23.0 opamp-go-0.25.0 opamp-node opamp-python opamp-java yaml-reader schemathesis)
readonly NIGHTLY_PARTS=(collector-pipelines collector-starters collector-0.166 kafka)
here="$PWD/tests/interop"
case "${CARGO_TARGET_DIR:-target}" in
/*) cache="${CARGO_TARGET_DIR:-target}/interop" ;;
*) cache="$PWD/${CARGO_TARGET_DIR:-target}/interop" ;;
esac
bin="$cache/bin"

say() { echo "interop: $*" >&2; }
die() {
	say "$*"
	exit 1
}

# pinned PART: where the versions of a supervisor or collector are pinned. The newest has no version in its name.
pinned() {
	case "$1" in
	*-[0-9]*) echo "$here/v${1#*-}" ;;
	*-*) echo "$here/${1#*-}" ;;
	*) echo "$here" ;;
	esac
}

# builder PART: the module that pins the builder of a collector. A collector without one is of the newest version.
builder() {
	if [ -d "$(pinned "$1")/builder" ]; then echo "$(pinned "$1")/builder"; else echo "$here/builder"; fi
}

# recipe PART: the function that builds it
recipe() {
	case "$1" in
	supervisor*) echo supervisor ;;
	collector*) echo collector ;;
	opamp-go-*) echo opamp_go ;;
	kafka | yaml-reader | opamp-node | opamp-python | opamp-java | schemathesis) echo "${1//-/_}" ;;
	*) die "there is no part $1: ${PARTS[*]} ${NIGHTLY_PARTS[*]}" ;;
	esac
}

# Everything that decides what a part becomes. Of this script, that is the part's recipe and the functions that recipes share.
inputs() {
	declare -f "$(recipe "$1")" need_go compile python empty starts
	case "$1" in
	supervisor*) cat "$(pinned "$1")"/supervisor/go.{mod,sum} ;;
	collector*)
		cat "$(builder "$1")"/go.{mod,sum} "$(pinned "$1")"/collector/{go.mod,go.sum,builder.yaml}
		cat "$here/otelcol-quiet.sh"
		;;
	opamp-go-*) cat "$here/clients/opamp-go/main.go" "$here/clients/opamp-go/v${1#opamp-go-}"/* ;;
	kafka) cat "$here"/pipelines/kafka/* ;;
	opamp-python | schemathesis)
		cat "$here/clients/$1"/*
		python3 --version
		;;
	*) cat "$here/clients/$1"/* ;;
	esac
	uname -sm
}

# need PROGRAM VERSION MINIMUM WHAT URL
need() {
	local version="${2%%[!0-9]*}"
	[ "${version:-0}" -ge "$3" ] || die "$4 or newer is needed to build real clients, ${1:-none} is installed: $5"
}

need_go() {
	local version
	version="$(GOTOOLCHAIN=local go env GOVERSION 2>/dev/null || true)"
	need "$version" "${version#go1.}" "$GO_MINOR_MIN" "Go 1.$GO_MINOR_MIN" https://go.dev/dl
	# what is built must not depend on the settings of who builds it
	export GOFLAGS=-buildvcs=false GOWORK=off CGO_ENABLED=0 GOTOOLCHAIN=local
}

# compile OUTPUT PACKAGE, in the module of the working directory
compile() {
	mkdir -p "$(dirname "$bin/$1")"
	nice go build -mod="$mode" -trimpath -ldflags="-s -w" -o "$bin/$1.new" "$2"
	mv "$bin/$1.new" "$bin/$1"
}

# supervisor PART
supervisor() {
	need_go
	cd "$(pinned "$1")/supervisor"
	compile "$(place "$1")opampsupervisor" github.com/open-telemetry/opentelemetry-collector-contrib/cmd/opampsupervisor
}

# collector PART. The builder only writes the main package: the modules that it would choose are replaced by the pinned ones.
collector() {
	local pinned place generated="$cache/$1"
	pinned="$(pinned "$1")"
	place="$(place "$1")"
	need_go
	cd "$(builder "$1")"
	compile "${place}builder" go.opentelemetry.io/collector/cmd/builder
	empty "$1"
	"$bin/${place}builder" --config "$pinned/collector/builder.yaml" --skip-get-modules --skip-compilation >"$generated/builder.log" 2>&1 ||
		die "the collector builder failed: $generated/builder.log"
	cd "$generated/source"
	cp "$pinned"/collector/go.{mod,sum} .
	local module version
	while read -r module version; do
		[ "$mode" = readonly ] || go mod edit -require="$module@$version"
		grep -qF "$module $version" go.mod ||
			die "builder.yaml wants $module $version and collector/go.mod has another: run build.sh --update"
	done < <(sed -n 's/^ *- gomod: *//p' "$pinned/collector/builder.yaml")
	# The tags leave out the largest libraries of clouds, from the Prometheus receiver and from the detection of resources.
	GOFLAGS+=" -tags=remove_all_sd,omit_detector_aws_ec2,omit_detector_aws_eks,omit_detector_gcp" compile "${place}otelcol" .
	install -m 755 "$here/otelcol-quiet.sh" "$bin/${place}otelcol-quiet"
	[ "$mode" = readonly ] || cp go.{mod,sum} "$pinned/collector"
}

# One main.go, compiled with each version in a module of its own.
opamp_go() {
	local pinned="$here/clients/opamp-go/v${1#opamp-go-}"
	need_go
	empty "$1"
	cp "$here/clients/opamp-go/main.go" "$pinned"/* .
	compile "$1" .
	[ "$mode" = readonly ] || cp go.{mod,sum} "$pinned"
}

# What reads files like a collector, for comparison with our check.
yaml_reader() {
	need_go
	cd "$here/clients/yaml-reader"
	compile yaml-reader .
}

kafka() {
	need_go
	cd "$here/pipelines/kafka"
	compile kafka .
}

opamp_node() {
	local version
	version="$(node --version 2>/dev/null || true)"
	need "$version" "${version#v}" "$NODE_MIN" "Node $NODE_MIN with npm" https://nodejs.org
	empty opamp-node
	cp "$here"/clients/opamp-node/* .
	nice npm ci --silent --no-audit --no-fund --ignore-scripts || die "npm ci failed in $PWD"
	starts opamp-node "exec node \"$PWD/main.js\" \"\$@\""
}

# python PART MINOR: makes its directory with an environment of what it pins
python() {
	local version
	version="$(python3 -c 'import ensurepip, sys, venv; print(sys.version_info.minor)' 2>/dev/null || true)"
	need "${version:+3.$version}" "$version" "$2" "Python 3.$2 with venv" https://www.python.org
	empty "$1"
	cp "$here/clients/$1"/* .
	python3 -m venv venv
	nice venv/bin/pip install --quiet --disable-pip-version-check --only-binary=:all: --require-hashes \
		--requirement requirements.txt || die "pip failed in $PWD"
}

opamp_python() {
	python opamp-python "$PYTHON_MINOR_MIN"
	starts opamp-python "exec \"$PWD/venv/bin/python\" \"$PWD/main.py\" \"\$@\""
}

# schemathesis URL TOKEN [ARGUMENT…]
schemathesis() {
	# what 3.10 would need beside that is not pinned
	python schemathesis 11
	starts schemathesis "export TESTED_URL=\"\$1\" TESTED_TOKEN=\"\$2\" PYTHONPATH=\"$PWD\" SCHEMATHESIS_HOOKS=hooks; shift 2
exec \"$PWD/venv/bin/schemathesis\" --config-file \"$PWD/schemathesis.toml\" run \\
	\"\$TESTED_URL/api/v1/openapi.json\" \"\$@\""
}

opamp_java() {
	local version fetch
	version="$(javac -version 2>/dev/null || true)"
	need "$version" "${version#javac }" "$JAVA_MIN" "A JDK $JAVA_MIN" https://adoptium.net
	command -v mvn >/dev/null || die "Maven is needed to build real clients: https://maven.apache.org"
	empty opamp-java
	cp "$here"/clients/opamp-java/* .
	fetch=(nice mvn -B -q "$MAVEN_DEPENDENCY:copy-dependencies" "-DoutputDirectory=$PWD/jars")
	# the second time without asking anybody
	"${fetch[@]}" -o >maven.log 2>&1 || "${fetch[@]}" >maven.log 2>&1 || die "Maven failed: $PWD/maven.log"
	# Maven has no lock file, and picks what nobody pinned by itself
	(cd jars && sha256sum --strict --check --quiet ../jars.sha256) || die "the jars in $PWD/jars are not the pinned ones"
	nice javac -nowarn -d classes -cp "jars/*" Agent.java 2>javac.log || die "javac failed: $PWD/javac.log"
	# a small heap and a quick start: several run beside each other
	starts opamp-java "exec java -Xmx64m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp \"$PWD/classes:$PWD/jars/*\" Agent \"\$@\""
}

# empty PART: makes its directory anew and goes there
empty() {
	rm -rf "${cache:?}/$1"
	mkdir -p "$cache/$1"
	cd "$cache/$1"
}

# starts NAME COMMAND: writes a program that becomes the command
starts() {
	printf '#!/bin/sh\n%s\n' "$2" >"$bin/$1.new"
	chmod 755 "$bin/$1.new"
	mv "$bin/$1.new" "$bin/$1"
}

# place PART: the directory below that of the programs for a supervisor or collector beside the usual one, with its slash
place() {
	case "$1" in
	*-*) echo "${1#*-}/" ;;
	esac
}

# program PART: what it is started by
program() {
	case "$1" in
	supervisor*) echo "$bin/$(place "$1")opampsupervisor" ;;
	collector*) echo "$bin/$(place "$1")otelcol" ;;
	*) echo "$bin/$1" ;;
	esac
}

part() {
	local recipe stamp="$cache/$1.stamp"
	recipe="$(recipe "$1")"
	[ "$mode" = readonly ] && [ -x "$(program "$1")" ] &&
		[ "$(cat "$stamp" 2>/dev/null)" = "$(inputs "$1" | sha256sum)" ] && return
	local begun=$SECONDS
	rm -f "$stamp"
	say "building $1 in $cache (minutes for the collector the first time)"
	("$recipe" "$1")
	inputs "$1" | sha256sum >"$stamp"
	say "built $1 in $((SECONDS - begun)) s"
}

main() {
	mode=readonly
	if [ "${1:-}" = --update ]; then
		mode=mod
		shift
		[ $# -gt 0 ] || set -- "${PARTS[@]}" "${NIGHTLY_PARTS[@]}"
	fi
	[ $# -gt 0 ] || set -- "${PARTS[@]}"
	mkdir -p "$bin"
	# tests may ask for the binaries while they are being built
	exec 9>"$cache/lock"
	if command -v flock >/dev/null; then flock 9; fi
	local name
	for name in "$@"; do part "$name"; done
	echo "$bin"
}

main "$@"
