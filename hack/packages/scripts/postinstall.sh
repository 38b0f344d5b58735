#!/bin/sh
# After installing and after an upgrade. A node that runs goes on with the old
# program: it is restarted when the operator knows that the cluster can miss it.
set -e
getent passwd headroom >/dev/null ||
	useradd --system --user-group --home-dir /var/lib/headroom --no-create-home --shell /usr/sbin/nologin headroom
install -d -o headroom -g headroom -m 700 /var/lib/headroom
chgrp headroom /etc/headroom/credentials
[ -e /etc/headroom/node.yaml ] || [ -L /etc/headroom/node.yaml ] || install -m 644 /usr/share/headroom/node.yaml /etc/headroom
[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload

# Raise the socket buffers without waiting for a boot, but keep larger ones.
sed -n 's/^net\.core\.\(.*\) = /\1 /p' /usr/lib/sysctl.d/00-headroom.conf | while read -r key bytes; do
	limit=/proc/sys/net/core/$key
	[ "$(cat "$limit")" -ge "$bytes" ] || echo "$bytes" >"$limit" || echo "headroom: net.core.$key stays as it is"
done

if systemctl is-active --quiet headroom-node; then
	echo "headroom: when 'headroom-node safe-to-stop' says yes: systemctl restart headroom-node"
else
	echo "headroom: run the install.sh that 'headroom-node init' wrote for this server,"
	echo "headroom: or edit /etc/headroom/node.yaml, then: systemctl enable --now headroom-node"
fi
