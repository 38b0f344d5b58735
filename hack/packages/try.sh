#!/usr/bin/env bash
# Tries an upgrade of the packages in a fresh Debian that runs systemd in namespaces of its own,
# without a network. Each directory has the output of `make packages`. Needs root and debootstrap.
#   hack/packages/try.sh DIR-OF-THE-LAST-RELEASE [out/packages]
# DEBIAN=DIR copies the result of the debootstrap command below, instead of running it.
set -Eeuo pipefail
old=${1:?the directory with the packages of the last release}
new=${2:-$(dirname "$0")/../../out/packages}
root=$(mktemp -d /var/tmp/headroom-debian-XXXXXX)
cgroup=$(findmnt -fnt cgroup2 -o TARGET)$(sed -n 's/^0:://p' /proc/self/cgroup)/${root##*/}
init=

end() {
	[ -z "$init" ] || kill -KILL "$init" || true
	wait
	[ ! -d "$cgroup" ] || find "$cgroup" -depth -type d -delete
	rm -rf --one-file-system "$root"
}
trap end EXIT
trap 'echo FAILED; guest "journalctl -n 20 -u headroom-node"' ERR
say() { echo "--- $*"; }
guest() { nsenter --target "$init" --all env -i PATH=/usr/sbin:/usr/bin HOME=/srv sh -ec "cd; $1" </dev/null; }
await() { for _ in $(seq 240); do "$@" >/dev/null 2>&1 && return; sleep 0.5; done; false; }

# become_init runs in the new namespaces. The guest sees no drive, and cannot change the kernel's settings or the clock.
become_init() {
	mount --bind "$1" "$1"
	cd "$1"
	mount -t proc proc proc
	mount --bind -o ro proc/sys proc/sys
	mount -t sysfs -o ro sysfs sys
	mount -t cgroup2 cgroup2 sys/fs/cgroup
	mount -t tmpfs -o mode=755 tmpfs dev
	cp -a /dev/{null,zero,full,random,urandom} dev
	pivot_root . mnt
	umount -l /mnt
	mount --make-rshared /
	exec env -i container=other setpriv --bounding-set -sys_time,-sys_module,-sys_rawio,-audit_control,-audit_read,-syslog /lib/systemd/systemd
}
find_init() { init=$(pgrep -x -P "$1" systemd); }
boot() {
	mkdir -p "$cgroup"
	(
		echo $BASHPID >"$cgroup/cgroup.procs"
		exec unshare --pid --kill-child --mount --net --uts --ipc --cgroup bash -ec "$(declare -f become_init); become_init $root"
	) &
	await find_init $!
	await guest 'systemctl is-active multi-user.target'
}
halt() {
	kill -RTMIN+3 "$init"
	wait
	init=
}
node_pid() { guest 'systemctl show --value -p MainPID headroom-node'; }

say "a fresh Debian"
if [ -n "${DEBIAN:-}" ]; then
	cp -a "$DEBIAN/." "$root"
else
	debootstrap --variant=minbase --include=systemd,dbus,needrestart,rpm stable "$root" "${MIRROR:-http://deb.debian.org/debian}" >/dev/null
fi
chmod 755 "$root"
for age in old new; do
	(cd "${!age}" && sha256sum --quiet -c SHA256SUMS)
	cp "${!age}"/*_"$(dpkg --print-architecture)".deb "$root/$age.deb"
	cp "${!age}"/*."$(uname -m)".rpm "$root/$age.rpm"
done
echo '$nrconf{restart} = "a";' >"$root/etc/needrestart/conf.d/automatic.conf" # as on Ubuntu 24.04
boot

say "deploy the last release"
echo '{nodes: [127.0.0.1], devices: /mnt/orders.dev, device-size: 64MiB}' >"$root/srv/hosts.yaml"
echo '{"format": "headroom-plan/1", "answer": 0, "candidates": [{"nodes": 1}],
	"node_config": "namespaces: [{name: default, device: DEVICE, memory-limit: 64MiB}]"}' >"$root/srv/plan.json"
deploy='headroom-node init plan.json --hosts hosts.yaml -o shop && sh shop/127.0.0.1/install.sh'
guest "apt-get install -y /old.deb && $deploy"
guest 'headroom-node put 7 item=lamp --timeout 30s'
before=$(node_pid)

say "an upgrade asks nothing, keeps the configuration and restarts nothing"
guest 'apt-get install -y /new.deb && cmp shop/127.0.0.1/node.yaml /etc/headroom/node.yaml'
guest "$deploy"
[ "$(node_pid)" = "$before" ]

say "so does a downgrade"
guest 'dpkg -i --force-confold /old.deb && cmp shop/127.0.0.1/node.yaml /etc/headroom/node.yaml && apt-get install -y /new.deb'
[ "$(node_pid)" = "$before" ]

say "without the package's rule, needrestart restarts the node"
guest 'rm /etc/needrestart/conf.d/headroom.conf && needrestart -l'
[ "$(node_pid)" != "$before" ]

say "a stop keeps the records, and the node's files in /dev/shm"
guest 'install -o headroom /dev/null /dev/shm/device && systemctl stop headroom-node && ls /dev/shm/device'
guest 'systemctl start headroom-node && headroom-node get 7 --timeout 30s | grep lamp'

say "a shutdown stops the node, and a slow start does not delay the boot"
guest 'cd /etc/systemd/system; mkdir headroom-node.service.d
	printf "[Service]\nTimeoutStartSec=1h\nExecStartPre=sleep 1h\n" >headroom-node.service.d/slow.conf'
halt
boot
guest 'journalctl -u headroom-node -o cat | tail -n 4 | grep Stopped'
guest 'systemctl is-active headroom-node | grep activating'

say "a removal keeps the secrets, a purge deletes them, and both keep the data"
guest 'apt-get remove -y headroom && test -s /etc/headroom/credentials/secret'
guest 'apt-get purge -y headroom && test ! -e /etc/headroom && ls /var/lib/headroom/*'

say "a first installation has a configuration that starts"
guest 'rm -r /var/lib/headroom /etc/systemd/system/headroom-node.service.d'
guest 'apt-get install -y /new.deb && systemctl start headroom-node && apt-get purge -y headroom && rm -r /var/lib/headroom'

say "the same upgrade with rpm"
guest "rm -r shop /mnt/orders.dev && rpm -i --nodeps /old.rpm && $deploy"
before=$(node_pid)
guest 'rpm -U --nodeps /new.rpm && cmp shop/127.0.0.1/node.yaml /etc/headroom/node.yaml'
[ "$(node_pid)" = "$before" ]
halt
say "all of it works"
