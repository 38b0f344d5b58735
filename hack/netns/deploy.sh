#!/usr/bin/env bash
# Runs the commands of node/docs/deployment.md: three servers are deployed from a plan, with TLS
# and logins. Under audited loads of SDK and Redis clients, a server is added, a password is
# rotated, the certificates are renewed, a server is removed and boots again, and two drives swap
# their names. No operation may fail. Then a dead server is replaced, which may lose no write, the
# removed one is reused, and a lost directory is rebuilt.
#
# Each server is a network namespace with its own /etc, /var/lib and /mnt. Scripts stand in for
# make, ssh, scp, apt, blkdiscard and systemctl; they use the package's files and the unit's command
# and user. Needs root, iproute2, Prometheus and the programs (make build, or HEADROOM_BIN=DIR).
set -euo pipefail

source "$(dirname "$0")/lib.sh" deploy hd 10.0.0 5
for tool in prometheus openssl curl setpriv unshare useradd; do command -v $tool >/dev/null || skip "needs $tool"; done

fail() { echo "deploy: FAILED: $*"; exit 1; }
page=node/docs/deployment.md
block() { page_block node/docs/deployment.md "$1"; }

# The operator's machine is the switch's namespace.
ip -n "$tag-sw" addr add "$net.100/24" dev sw
ip -n "$tag-sw" link set lo up
operator() { ip netns exec "$tag-sw" "$@"; }

chmod 755 "$work" # for the user headroom
mkdir -m 755 tools
install -m 755 "$bin/headroom-node" tools/
cat >tools/apt <<END
#!/bin/sh -e
ls ./headroom_*.deb >/dev/null
install -D -m 644 "$root/hack/deploy/node.yaml" /etc/headroom/node.yaml
install -d -m 750 /etc/headroom/credentials
sh "$root/hack/packages/scripts/postinstall.sh" configure
END
cat >tools/systemctl <<END
#!/bin/sh -e
case \$1 in
enable) ;;
disable) [ ! -e "\$HOME/../pid" ] ;; # the test has stopped the node
is-active) [ -e "\$HOME/../pid" ] && echo active ;;
start)
	cd /
	setpriv --reuid headroom --regid headroom --init-groups \
		$(sed -n 's,^ExecStart=/usr/bin/,,p' "$root/hack/deploy/headroom-node.service") >"\$HOME/../log" 2>&1 </dev/null &
	echo \$! >"\$HOME/../pid"
	# Like the unit, wait until the node has found a peer, has found none, or is removed.
	until headroom-node status --json 2>/dev/null | grep -qE '"intended_members": [2-9]|"stale_seeds"|"removed"'; do
		kill -0 \$!
		sleep 0.2
	done
	;;
*) exit 1 ;;
esac
END
printf '#!/bin/sh\nrm /mnt/a.dev /mnt/b.dev\n' >tools/blkdiscard # two files stand for the page's drive
chmod 755 tools/*
for n in $machines; do
	mkdir -p "$net.$n"/{etc,lib,mnt,home}
	chmod -R 755 "$net.$n"
	echo 'root:x:0:0::/:/bin/sh' >"$net.$n/etc/passwd"
	echo 'root:x:0:' >"$net.$n/etc/group"
done
trap 'code=$?; kill -KILL $(cat "$work"/*/pid 2>/dev/null) 2>/dev/null || true; (exit $code) && cleanup || cleanup' EXIT

# What the commands of the page mean here.
make() { mkdir -p out/packages && touch out/packages/headroom_0_amd64.deb && ln -s "$bin" bin; }
scp() { # scp [-r] FILE... root@HOST:
	local host=${!#}
	host=${host#root@}
	cp "${@:1:$#-1}" "${host%:}/home/"
}
ssh() { # ssh root@HOST COMMAND...
	local host=${1#root@}
	HOME=$work/$host/home PATH=$work/tools:$PATH ip netns exec "$tag-${host##*.}" unshare --mount --propagation private sh -ec '
		cd "$HOME"
		mount --bind ../etc /etc; mount --bind ../lib /var/lib; mount --bind ../mnt /mnt; mount -t tmpfs none /run
		exec sh -c "$*"' sh "${@:2}"
}
prometheus() {
	mkdir prometheus
	ip netns exec "$tag-sw" prometheus "$@" --storage.tsdb.path prometheus/data --web.listen-address 127.0.0.1:9090 2>prometheus/log &
	pid[prometheus]=$!
	disown $!
}
run_block() { # run_block N: run each line, because set -e ignores a failure before &&
	local line
	while read -r -u 3 line; do
		echo "\$ $line"
		eval "${line/ -o plan.json/ --set draws=100 -o plan.json}" || fail "$line"
	done 3< <(block "$1")
}

settled() { # settled N...: exactly these servers are up, and each says, without flags, that it is safe to stop
	local n
	for n; do
		[ "$(ssh "root@$net.$n" headroom-node status --json 2>/dev/null | grep -c '"up": true')" = $# ] &&
			ssh "root@$net.$n" headroom-node safe-to-stop >/dev/null 2>&1 || return 1
	done
}
status_has() { [[ $(ssh "root@$net.$1" headroom-node status 2>&1) == *"$2"* ]]; } # status_has N TEXT
has_exited() { ! grep -qs '^State:.[^Z]' "/proc/$1"/task/*/status; }
stop_server() { # stop_server N SIGNAL
	kill "-$2" "$(cat "$net.$1/pid")"
	wait_for "server $1 does not stop" has_exited "$(cat "$net.$1/pid")"
	rm "$net.$1/pid"
}
boot_server() { ssh "root@$net.$1" systemctl start headroom-node; }
prometheus_api() { operator curl -sf --noproxy '*' "127.0.0.1:9090/api/v1/$1"; }
scrapes() { [ "$(prometheus_api 'query?query=headroom_serving==1' | grep -o '"instance":"[^"]*"' | sort -u | wc -l)" = "$1" ]; }

# redis N LINE...: send commands to server N as a client that verifies its address
redis() {
	printf '%s\r\n' "${@:2}" QUIT | operator timeout 60 openssl s_client -quiet -connect "$net.$1:6379" -CAfile shop/ca/ca.crt \
		-verify_ip "$net.$1" -verify_return_error 2>/dev/null || true
}
served_serial() { operator openssl s_client -connect "$net.$1:6379" </dev/null 2>/dev/null | openssl x509 -noout -serial; }
last_password() { sed -n 's/^app://p' shop/users | tail -n 1; }

start_redis_load() { # start_redis_load NAME: start an audited load that logs in with the newest password
	mkdir "$1"
	HEADROOM_TARGET_USER=app HEADROOM_TARGET_PASSWORD=$(last_password) ip netns exec "$tag-sw" "$bin/headroom-loadgen" run ycsb-a \
		--target "rediss://$net.2:6379" --target-ca shop/ca/ca.crt --key-space "$1" --rate 20/s --duration 1h "${load_flags[@]}" \
		--out "$1/run" --json >"$1/json" 2>"$1/log" &
	pid[$1]=$!
	await_measuring "$1/log"
}
check_load() { # check_load NAME: the load has written, and no operation has failed
	local key
	[ "$(audited "$1" acknowledged_writes)" -gt 0 ] || fail "the $1 load has no acknowledged write"
	for key in lost stale_reads corrupt false_not_found; do
		[ "$(audited "$1" $key)" = 0 ] || fail "$1 load: $key $(audited "$1" $key)"
	done
	grep -q '"failed": 0' "$1/json" && ! grep -E '"(failed|in_doubt)": [1-9]' "$1/json" || fail "operations of the $1 load failed"
}
stop_redis_load() {
	kill -TERM "${pid[$1]}" || fail "the $1 load ended early"
	wait "${pid[$1]}" || true # a busy machine may limit the generator
	unset "pid[$1]"
	check_load "$1"
}
load_flags=(--deadline 30s --warmup 0s --set records=500)

# The page's list, with two small files for the device, and with heartbeats that tolerate a busy machine.
{
	echo 'device-size: 64MiB'
	echo 'config: {heartbeat-interval: 1s, migrate-rate: 100MiB}'
	sed -n '/^```yaml file=hosts.yaml/,/^```$/{/^```/d;s|/dev/nvme1n1|/mnt/a.dev, /mnt/b.dev|;p}' "$root/$page"
} >hosts.yaml

run_block 1 2> >(tee first.log >&2)
! grep -E 'needs [0-9]+ (servers|zones|devices)' first.log || fail "the page's list does not match its plan"
wait_for "three servers do not form a cluster" settled 1 2 3
wait_for "the page does not confirm the cluster" eval "$(block 2)"
[[ $(redis 1 'GET a') == -NOAUTH* ]] || fail "a Redis client needs no login"

old_password=$(last_password)
cp -r shop/clients/app app # the application keeps its certificate when init renews it
start_redis_load old-password
sdk_load=(ip netns exec "$tag-sw" "$bin/headroom-loadgen" run ycsb-a --target "quic://$net.2:4300" --credentials app "${load_flags[@]}")
start_loads 10s "${sdk_load[@]}"

# At first, a firewall drops all packets between the new server and the node port of the others.
firewall() { on 4 ip rule "$1" to "$net.0/24" dport 4300 blackhole; }
firewall add
(run_block 3) >firewall.log 2>&1 && fail "install.sh succeeds behind a firewall"
grep -q 'cannot join it' firewall.log || fail "install.sh does not name the firewall: $(cat firewall.log)"
! ssh "root@$net.4" headroom-node diagnose || fail "diagnose confirms a server behind a firewall"
firewall del
ssh "root@$net.4" "sh $net.4/install.sh"
wait_for "the fourth server does not join" settled 1 2 3 4

run_block 4
start_redis_load new-password
stop_redis_load old-password
run_block 5

old_serial=$(served_serial 1)
run_block 6
[ "$(served_serial 1)" != "$old_serial" ] || fail "the certificate is still the old one"
for n in 1 2 3 4; do
	[ "$(served_serial "$n")" = "$(openssl x509 -noout -serial -in "shop/$net.$n/credentials/node.crt")" ] || fail "server $n has another certificate"
	[[ $(redis "$n" "AUTH app $old_password") == -WRONGPASS* ]] || fail "server $n does not reject the old password"
	[[ $(redis "$n" "AUTH app $(last_password)" PING) == *+PONG* ]] || fail "server $n does not accept the new password"
done
operator bin/headroom-node status --addr "$net.4:4300" --credentials shop/clients/admin --timeout 30s

wait_for "Prometheus does not scrape four servers" scrapes 4
[[ $(prometheus_api rules) == *HeadroomNodeDown* ]] || fail "Prometheus has not loaded the rules"

cp -r "shop/$net.1" removed
run_block 7 | tee removal.log
! grep restart removal.log || fail "the removal of a seed asks for a restart"
stop_server 1 TERM
boot_server 1
wait_for "the removed server does not know it after a boot" status_has 1 ':4300: removed'
[[ $(redis 1 "AUTH app $(last_password)" 'GET a') != *'$'* ]] || fail "the removed server serves records"
scp -r removed "root@$net.1:"
[[ $(ssh "root@$net.1" sh removed/install.sh 2>&1) == *'was removed from'* ]] || fail "install.sh accepts a removed node"
wait_for "the removed server is a member" settled 2 3 4

stop_server 4 TERM
(cd "$net.4/mnt" && mv a.dev swapped && mv b.dev a.dev && mv swapped b.dev)
boot_server 4
wait_for "the server with swapped drives does not return" settled 2 3 4

stop_redis_load new-password
finish_loads
check_load timed
check_load steady
writes=$(audited steady acknowledged_writes)

# A crash can leave operations in doubt, so it gets loads of its own.
rm -r timed steady
start_loads 5s "${sdk_load[@]}"
stop_server 3 KILL
wait_for "the dead server is not missed" status_has 2 'ABSENT: node3'
run_block 8
wait_for "the successor of the dead server does not join" settled 2 4 5
finish_loads

stop_server 1 TERM
run_block 9
wait_for "the reused server does not join" settled 1 2 4 5

mv shop lost
run_block 10
sed -i '/address:/d' hosts.yaml
printf '  - {address: 10.0.0.%s, node-id: %s, zone: %s}\n' 4 4 a 2 2 b 1 6 b 5 5 c >>hosts.yaml
bin/headroom-node init plan.json --hosts hosts.yaml -o shop
push
cmp {lost,shop}/"$net.2/node.yaml"
operator bin/headroom-node reload --all --addr "$net.5:4300" --credentials shop/clients/admin --timeout 30s
wait_for "the rebuilt directory breaks the cluster" settled 1 2 4 5
echo "deploy: ok: $writes writes of one load during the planned changes, $(audited steady acknowledged_writes) during the crash, none lost"
