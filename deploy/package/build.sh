#!/usr/bin/env bash
# build.sh BINARY DIRECTORY: packs a binary of this checkout as two .debs and a tar.gz, and BINARY-supervisor as one
# of each, with SBOMs and checksums.
# The same inputs give the same bytes. DEB_REVISION and DEB_MAINTAINER set those fields of the packages.
set -euo pipefail
umask 022
[ $# = 2 ] || { echo "usage: $0 BINARY DIRECTORY" >&2 && exit 2; }
mkdir -p "$2"
binary="$(realpath "$1")" out="$(realpath "$2")"
cd "$(dirname "$0")/../.."

here=deploy/package
version="$("$binary" --version | cut -d ' ' -f 2)"
name="ampora-$version-linux-$(uname -m)"
supervisor_name="ampora-supervisor-${name#ampora-}"
# In Debian's version ordering, a tilde sorts a pre-release before its release.
deb_version="${version/-/\~}-${DEB_REVISION:-1}"
architecture="$(dpkg --print-architecture)"
SOURCE_DATE_EPOCH="${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}"
export SOURCE_DATE_EPOCH
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT

# put FILE: writes standard input to a file, and creates its directory
put() { install -D -m 644 /dev/stdin "$1"; }

# documents PROGRAM NAME DIRECTORY: writes the SBOM NAME.cdx.json, and puts it below a prefix with the licences
documents() {
	local sbom="$out/$2.cdx.json" directory="$3/share/doc/$1"
	node "$here/sbom.mjs" "$1" "$version" >"$sbom"
	node "$here/licenses.mjs" "$sbom" | gzip -9n | put "$directory/third-party-licenses.gz"
	put "$directory/sbom.cdx.json" <"$sbom"
	put "$directory/copyright" <LICENSE
	gzip -9n <CHANGELOG.md | put "$directory/changelog.gz"
}

# prefix DIRECTORY: the files that belong below /usr or /usr/local
prefix() {
	install -D "$binary" "$1/bin/ampora"
	"$binary" man | gzip -9n | put "$1/share/man/man1/ampora.1.gz"
	"$binary" completions bash | put "$1/share/bash-completion/completions/ampora"
	"$binary" completions zsh | put "$1/share/zsh/vendor-completions/_ampora"
	"$binary" completions fish | put "$1/share/fish/vendor_completions.d/ampora.fish"
	documents ampora "$name" "$1"
	install -D -m 644 -t "$1/share/ampora" deploy/prometheus/ampora-rules.yml deploy/grafana/ampora.json
}

# pack NAME: packs the tree of an archive
pack() {
	tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" -c "$1" |
		gzip -n >"$out/$1.tar.gz"
}

archive() {
	local tree="$work/$name"
	prefix "$tree"
	install -m 644 -t "$tree" "$here"/{Containerfile,container.yaml,ampora.yaml} deploy/systemd/ampora.service
	pack "$name"
}

# package NAME DEPENDENCIES: packs the tree of a package. Standard input is its description.
package() {
	local tree="$work/debian/$1" description
	description="$(cat)"
	(cd "$tree" && find usr -type f | LC_ALL=C sort | xargs md5sum | put DEBIAN/md5sums)
	cat >"$tree/DEBIAN/control" <<-END
		Package: $1
		Version: $deb_version
		Architecture: $architecture
		Maintainer: ${DEB_MAINTAINER:-Ampora developers <ampora@example.invalid>}
		Installed-Size: $(du -sk --apparent-size "$tree" | cut -f 1)
		Depends: $2
		Section: admin
		Priority: optional
		Description: $description
	END
	dpkg-deb --root-owner-group --build "$tree" "$out/${1}_${deb_version}_$architecture.deb" >/dev/null
}

# libraries PROGRAM: prints the packages that the program in the package of this name is linked with
libraries() {
	touch "$work/debian/control"
	(cd "$work" && dpkg-shlibdeps -O "debian/$1/usr/bin/$1") | cut -d = -f 2-
}

program_package() {
	local linked
	prefix "$work/debian/ampora/usr"
	linked="$(libraries ampora)"
	package ampora "$linked, ca-certificates" <<-END
		control plane for fleets of telemetry agents (program)
		 Ampora shows what OpenTelemetry Collectors and other OpAMP agents run, rolls
		 configurations out to groups, and takes a version back when it fails.
		 .
		 This package is for operators and for hosts that enroll. It starts no service.
	END
}

# The exact dependency makes every upgrade of the program restart the service.
server_package() {
	local tree="$work/debian/ampora-server"
	put "$tree/usr/lib/systemd/system/ampora.service" <deploy/systemd/ampora.service
	put "$tree/usr/share/doc/ampora-server/copyright" <LICENSE
	put "$tree/etc/ampora/ampora.yaml" <"$here/ampora.yaml"
	install -D -t "$tree/DEBIAN" "$here"/debian/{postinst,prerm,postrm}
	echo /etc/ampora/ampora.yaml >"$tree/DEBIAN/conffiles"
	package ampora-server "ampora (= $deb_version), passwd, procps" <<-END
		control plane for fleets of telemetry agents (service)
		 This package runs a node of Ampora as a systemd service.
	END
}

# The unit is not among those of the system, where the stock supervisor's package has a file of the same name.
supervisor_archive_and_package() {
	local files="$work/$supervisor_name" tree="$work/debian/ampora-supervisor" linked
	install -D "$binary-supervisor" "$files/bin/ampora-supervisor"
	put "$files/share/ampora-supervisor/opampsupervisor.service" <deploy/systemd/opampsupervisor.service
	documents ampora-supervisor "$supervisor_name" "$files"
	pack "$supervisor_name"
	install -D -t "$tree/DEBIAN" "$here"/debian-supervisor/{postinst,prerm,postrm}
	mv "$files" "$tree/usr"
	linked="$(libraries ampora-supervisor)"
	package ampora-supervisor "$linked, ca-certificates, passwd" <<-END
		supervisor that runs and upgrades an OpenTelemetry Collector for Ampora
		 This package starts no service. \`ampora-supervisor enroll --install\` does.
	END
}

archive
program_package
server_package
supervisor_archive_and_package
cd "$out"
sha256sum ampora{,-server,-supervisor}_"${deb_version}_$architecture.deb" {"$name","$supervisor_name"}.{tar.gz,cdx.json} |
	tee SHA256SUMS
