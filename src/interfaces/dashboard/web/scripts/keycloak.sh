#!/usr/bin/env bash
# keycloak.sh DIR: installs Keycloak below DIR unless it is there, and prints the path of its program. Needs Maven and Java 17.
set -euo pipefail

readonly VERSION=26.5.6 SHA256=fa3dd5df90b9ac006712c2f0991be4e8a6cb30ac538e0439ce2f45fc40f4c692
readonly MAVEN_DEPENDENCY=org.apache.maven.plugins:maven-dependency-plugin:2.8
mkdir -p "${1:?usage: $0 DIR}"
home="$(realpath "$1")/keycloak-$VERSION"

if [ ! -d "$home" ]; then
	work="$(mktemp -d "$home.XXXXXX")"
	trap 'rm -rf "$work"' EXIT
	cd "$work"
	mvn -B -q "$MAVEN_DEPENDENCY:copy" "-Dartifact=org.keycloak:keycloak-quarkus-dist:$VERSION:tar.gz" -DoutputDirectory=. >&2
	sha256sum --check --quiet <<<"$SHA256  keycloak-quarkus-dist-$VERSION.tar.gz" >&2
	tar -xzf ./*.tar.gz
	mv "keycloak-$VERSION" "$home"
fi
echo "$home/bin/kc.sh"
