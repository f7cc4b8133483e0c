#!/usr/bin/env bash
# s3.sh AMPORA: tests scheduled backups to a real S3 server over TLS. Needs OpenSSL, and rclone 1.65 or later.
set -euo pipefail

ampora="$(realpath "${1:?usage: $0 AMPORA}")"
rclone serve s3 --help >/dev/null
dir="$(mktemp -d)"
trap 'kill $(jobs -p) 2>/dev/null; wait; rm -rf "$dir"' EXIT
cd "$dir"

# eventually COMMAND…: repeats the command until it succeeds, and fails after 600 attempts
eventually() {
	for _ in $(seq 600); do
		if "$@"; then return; fi
		sleep 0.2
	done
	tail ./*.log
	echo "not reached: $*" >&2
	exit 1
}

# serve SECRET: starts a node in the background with this S3 secret access key
serve() {
	SSL_CERT_FILE=cert.pem NO_PROXY='*' "$ampora" serve --set "backup.s3.secret_access_key=$1" >node.log 2>&1 &
}

has_rotated() { [ "$(grep -c 'stored a backup' node.log)" -ge 4 ] && [ "$(find store -name 'ampora-*' | wc -l)" = 2 ]; }

openssl req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out cert.pem -subj /CN=store \
	-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE 2>openssl.log
mkdir -p "store/backups/eu 1"
echo mine >"store/backups/eu 1/a.backup"
rclone serve s3 store --addr 127.0.0.1:0 --auth-key ampora,right-secret --cert cert.pem --key key.pem 2>rclone.log &
eventually grep -qs https://127 rclone.log
cat >ampora.yaml <<YAML
opamp: {listen: "127.0.0.1:0"}
admin: {listen: "127.0.0.1:0"}
backup:
  interval_seconds: 2
  keep: 2
  s3: {endpoint: "$(grep -o -m1 'https://127[0-9.:]*' rclone.log)", bucket: backups, prefix: eu 1/, access_key_id: ampora}
YAML

serve wrong-secret
eventually grep -qs '403 Forbidden SignatureDoesNotMatch' node.log
if grep X-Amz node.log; then exit 1; fi
# The backup must be larger than one piece of an upload.
{ echo 'a: 1' && seq -f '# %g' 50000; } | "$ampora" configs put large - --set backup.s3.secret_access_key=unused
kill $!
wait $!

serve right-secret
eventually has_rotated
kill $!
wait $!
rm ampora.yaml
test -f "store/backups/eu 1/a.backup"
"$ampora" cluster backup restore "$(find store -name 'ampora-*' | sort | head -1)" --data-dir restored | grep '1 configurations'
echo "s3: passed"
