# shellcheck shell=bash disable=SC2154
# The part of packages.sh for ampora-supervisor. It needs the booted root, in which a node runs.

echo "== supervisor: a new host"
programs="$(tests/interop/build.sh supervisor collector)"
install "$programs/otelcol" "$root/usr/local/bin"
booted setcap cap_net_bind_service,cap_dac_read_search=ep /usr/local/bin/otelcol
openssl genpkey -algorithm ed25519 | openssl pkey -pubout >"$root/release.pub"
booted ampora admin enrollment create hosts -o json | grep -o 'amp_[[:alnum:]_-]*' >"$root/token"
storage=/var/lib/otelcol/supervisor
enroll() { booted ampora-supervisor enroll --install --collector /usr/local/bin/otelcol "$@" 2>&1 | tee >(cat >&2); }
supervisor_pid() { booted systemctl show --property MainPID --value opampsupervisor; }
# runs PROGRAM: checks that this is the only supervisor, that it has a collector, and that the node knows one agent
runs() {
	[ "$(booted pgrep -f '^/usr/bin/(opamp|ampora-)supervisor ')" = "$(supervisor_pid)" ] &&
		[ "$(booted readlink "/proc/$(supervisor_pid)/exe")" = "/usr/bin/$1" ] &&
		booted pgrep -x -P "$(supervisor_pid)" otelcol &&
		[ "$(booted ampora agents list -o name)" = "$uid" ] &&
		[ "$(booted ampora agents list -o name --filter state=connected)" = "$uid" ]
}
booted dpkg --install /supervisor-1.deb
fails booted systemctl cat opampsupervisor
contains "$(zcat "$root/usr/share/doc/ampora-supervisor/third-party-licenses.gz")" '^rustls '
# A host that has only the archive has no user yet.
booted userdel ampora-supervisor
output="$(enroll --url ws://127.0.0.1:4320 --token-file /token --trust /release.pub --min-version 0.149.0)"
uid="$(sed -n 's/^agent \(.*\) has a secret$/\1/p' <<<"$output")"
eventually runs ampora-supervisor
booted systemd-analyze verify opampsupervisor.service
contains "$(booted ps -o user:20= "$(supervisor_pid)")" '^ampora-supervisor$'
contains "$(booted ampora agents show "$uid" -o json)" ampora.packages.platform
# A collector from a package inherits these.
contains "$(booted cat "/proc/$(supervisor_pid)/status")" '^CapAmb:.0*404$'

echo "== supervisor: the stock one, and back"
# Like the stock supervisor's package, this one has a unit, which it stops, enables and restarts.
install -D -t "$work/stock/usr/bin" "$programs/opampsupervisor"
unit='[Service]\nExecStart=/usr/bin/opampsupervisor --config /etc/opampsupervisor/config.yaml\nUser=ampora-supervisor\n'
printf '%b[Install]\nWantedBy=multi-user.target\n' "$unit" |
	install -D -m 644 /dev/stdin "$work/stock/usr/lib/systemd/system/opampsupervisor.service"
printf 'Package: opampsupervisor\nVersion: 1\nArchitecture: all\nMaintainer: none\nDescription: none\n' |
	install -D -m 644 /dev/stdin "$work/stock/DEBIAN/control"
printf '#!/bin/sh\nsystemctl disable --now opampsupervisor\n' | install /dev/stdin "$work/stock/DEBIAN/prerm"
printf '#!/bin/sh\nsystemctl daemon-reload\nsystemctl enable opampsupervisor\nsystemctl restart opampsupervisor\n' |
	install /dev/stdin "$work/stock/DEBIAN/postinst"
dpkg-deb --build "$work/stock" "$root/stock.deb"
booted dpkg --install /stock.deb
eventually runs ampora-supervisor
enroll --stock
eventually runs opampsupervisor
# From here on, the host is one that has always run the unit of that package.
booted rm /etc/systemd/system/opampsupervisor.service
booted dpkg --install /stock.deb
eventually runs opampsupervisor
# The supervisor's user cannot run this copy.
booted install -D -m 700 /usr/bin/ampora-supervisor /opt/ampora-supervisor
contains "$(booted /opt/ampora-supervisor enroll --install 2>&1 || true)" 'the former supervisor runs again'
eventually runs opampsupervisor
booted systemctl is-enabled opampsupervisor
booted mount --bind -o noexec "$storage" "$storage"
contains "$(enroll)" 'has taken the place of the stock supervisor' 'on a mount with noexec'
eventually runs ampora-supervisor

echo "== supervisor: upgrade, purge"
for package in stock supervisor-2; do
	before="$(supervisor_pid)"
	booted dpkg --install "/$package.deb"
	eventually runs ampora-supervisor
	[ "$(supervisor_pid)" != "$before" ]
done
booted dpkg --purge ampora-supervisor
fails booted pgrep -f '^/usr/bin/ampora-supervisor|otelcol'
[ -s "$root$storage/persistent_state.yaml" ]
booted systemctl start opampsupervisor
eventually runs opampsupervisor
booted dpkg --purge opampsupervisor
booted rm -r /etc/opampsupervisor
