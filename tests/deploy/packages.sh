#!/usr/bin/env bash
# packages.sh BINARY: builds the packages, takes the .debs through their life under a real systemd, and runs the image.
# BINARY-supervisor must exist too.
# shellcheck source=tests/deploy/roots.sh
. "$(dirname "$0")/roots.sh"
running=
trap '[ -z "$running" ] || { kill "$running" && wait; }; clean_up' EXIT

echo "== archive, checksums and SBOM"
strip -o "$work/ampora" "$1"
strip -o "$work/ampora-supervisor" "$1-supervisor"
export DPKG_DEB_COMPRESSOR_TYPE=none
deploy/package/build.sh "$work/ampora" "$work/1"
DEB_REVISION=2 deploy/package/build.sh "$work/ampora" "$work/2"
(cd "$work/1" && sha256sum --check --strict SHA256SUMS)
cmp "$work"/{1,2}/ampora-[0-9]*.tar.gz
cmp "$work"/{1,2}/ampora-supervisor-*.tar.gz
contains "$(cat "$work"/1/*.cdx.json)" pkg:cargo/openraft@ pkg:npm/react@ pkg:npm/%40mantine/core@
fails grep -E 'pkg:cargo/proptest@|pkg:npm/vitest@' "$work"/1/*.cdx.json
contains "$(cat "$work"/1/ampora-supervisor-*.cdx.json)" pkg:cargo/rustls@
fails grep -E 'pkg:cargo/(openraft|sled)@|pkg:npm/' "$work"/1/ampora-supervisor-*.cdx.json

echo "== install"
new_root trixie
inside sh -c 'apt-get update -qq && apt-get install -y -qq --no-install-recommends systemd procps libcap2-bin' >/dev/null
rm "$root/usr/sbin/policy-rc.d"
for revision in 1 2; do
	cp "$work/$revision"/ampora_*.deb "$root/program-$revision.deb"
	cp "$work/$revision"/ampora-server_*.deb "$root/server-$revision.deb"
	cp "$work/$revision"/ampora-supervisor_*.deb "$root/supervisor-$revision.deb"
done
systemd-nspawn --quiet --directory "$root" --machine "ampora-$$" --register=no --keep-unit --private-network \
	--console=passive --link-journal=no --boot >/dev/null &
running=$!
booted() { nsenter --target "$(pgrep -P "$running" -x systemd)" --all --root --wd env -i PATH=/usr/sbin:/usr/bin "$@"; }
node_pid() { booted systemctl show --property MainPID --value ampora; }
eventually booted systemctl is-active multi-user.target
booted dpkg --install /program-1.deb
booted ampora enroll --help >/dev/null
fails booted systemctl cat ampora
fails booted getent passwd ampora
[ ! -e "$root/etc/ampora" ]
booted dpkg --install /server-1.deb
booted systemctl is-enabled ampora
first="$(node_pid)"
contains "$(booted ps -o user= "$first")" '^ampora$'
[ "$(booted stat -c '%a %U %G' /etc/ampora/ampora.yaml)" = '640 root ampora' ]
booted ampora groups put kept --selector a=b
booted systemctl reload ampora
contains "$(zcat "$root/usr/share/man/man1/ampora.1.gz")" '^\.TH ampora'
contains "$(zcat "$root/usr/share/doc/ampora/third-party-licenses.gz")" 'Tokio Contributors' '^react '
booted bash -c '. /usr/share/bash-completion/completions/ampora && complete -p ampora'

echo "== upgrade"
echo 'log: {level: warn}' >>"$root/etc/ampora/ampora.yaml"
booted dpkg --install /{program,server}-2.deb
[ "$(node_pid)" != "$first" ]
booted ampora groups show kept
fails booted runuser -u nobody -- cat /etc/ampora/ampora.yaml
booted runuser -u nobody -- ampora groups show kept --token "$(cat "$root/var/lib/ampora/admin.token")"
contains "$(booted ampora serve --check)" 'level: "?warn'

# shellcheck source=tests/deploy/supervisor.sh
. tests/deploy/supervisor.sh

echo "== remove, install again, purge"
booted dpkg --remove ampora-server ampora
fails booted pgrep -x ampora
[ ! -e "$root/usr/bin/ampora" ]
booted dpkg --install /{program,server}-2.deb
booted ampora groups show kept
booted systemctl disable --now ampora
booted dpkg --install /{program,server}-2.deb
fails booted systemctl is-active ampora
booted systemctl enable ampora
booted dpkg --purge ampora-server ampora
[ -z "$(find "$root/etc" "$root/usr" -name '*ampora*')" ]
[ -s "$root/var/lib/ampora/identity.json" ]
kill "$running" && wait
running=

echo "== image"
buildah() { command buildah --root "$work/images" --runroot "$work/run" --storage-driver vfs "$@"; }
base="$(buildah from scratch)"
# Like the default base, this one has libraries and certificates, and no programs.
(cd "$root" && ldd "$work/ampora" | grep -o '/[^ ]*' | cut -c 2- |
	xargs cp --parents --dereference -t "$(buildah mount "$base")" etc/ssl/certs/ca-certificates.crt)
buildah commit --quiet "$base" base
# No registry is needed, so a small program stands in for the collector. tests/kubelet runs a real one in its place.
buildah copy --quiet "$base" /bin/true /otelcol-contrib
buildah commit --quiet "$base" collector
tar -C "$work" -xf "$work"/1/ampora-[0-9]*.tar.gz
buildah build --quiet --format docker --isolation chroot --build-arg BASE=localhost/base --build-arg COLLECTOR=localhost/collector \
	--tag ampora "$work"/ampora-[0-9]*/
setting() { buildah inspect --type image --format "{{with .Docker.Config}}$1{{end}}" ampora | tr -d '[]'; }
user="$(setting '{{.User}}')"
read -ra serve <<<"$(setting '{{.Entrypoint}} {{.Cmd}}')"
read -ra check <<<"$(setting '{{slice .Healthcheck.Test 1}}')"
[ "${user%:*}" -gt 0 ]
root="$(buildah mount "$(buildah from localhost/ampora)")"
[ -x "$root/usr/bin/otelcol-contrib" ]
mkdir -p "$root/proc"
mount --bind "$root" "$root"
mount --bind "$root/var/lib/ampora" "$root/var/lib/ampora"
mount -t proc proc "$root/proc"
mount -o remount,bind,ro "$root"
container=(env -i AMPORA_ADMIN__INSECURE=true "$(command -v chroot)" --userspec "$user" "$root")
unshare --net sh -c 'ip link set lo up && exec "$@"' - "${container[@]}" "${serve[@]}" &
running=$!
eventually nsenter --target "$running" --net "${container[@]}" "${check[@]}"
kill "$running"
wait "$running"
running=
fails "${container[@]}" "${check[@]}"
echo "== packages passed"
