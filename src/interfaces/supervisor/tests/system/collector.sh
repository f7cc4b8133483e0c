#!/bin/bash
# Stands for a collector. A configuration with `refuse: NAME` or `exit: NAME` makes it do that.
name=@NAME@
[ "$1" = --version ] && { echo "$name version 0.9.0"; exit 0; }
config=$(for word; do [[ $word == --config=* ]] && cat "${word#*=}"; done)
[[ $config == *"refuse: $name"* ]] && { echo "unknown key"; exit 1; }
[ "$1" = validate ] && exit 0
echo "$name $$" >>starts
[[ $config == *"exit: $name"* || -e spoilt-$name ]] && { echo "cannot read the state"; exit 3; }
[[ $config == *"chatter: $name"* ]] && head -c 20000000 /dev/zero
# With `linger: NAME`, its shutdown lasts until the file `may-end` exists.
[[ $config == *"linger: $name"* ]] && trap 'touch ending; until [ -e may-end ]; do sleep 0.05; done; exit' TERM
[[ $config =~ ws://127.0.0.1:([0-9]+) ]] && exec 3<>"/dev/tcp/127.0.0.1/${BASH_REMATCH[1]}"
[[ $config =~ Bearer\ [0-9a-f]{64} ]]
printf '%s\r\n' 'GET / HTTP/1.1' 'Host: a' 'Connection: Upgrade' 'Upgrade: websocket' 'Sec-WebSocket-Version: 13' \
	'Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==' "Authorization: ${BASH_REMATCH[0]}" '' >&3
while read -r line <&3 && [ "$line" != $'\r' ]; do :; done
# One frame with an empty description, good health, and a custom message of the capability `c`.
printf '\x82\x8c\0\0\0\0\0\x1a\0\x2a\x02\x08\x01\x6a\x03\x0a\x01c' >&3
cat <&3 >heard &
if [[ $config == *"linger: $name"* ]]; then
	sleep 600 &
	wait
fi
exec sleep 600
