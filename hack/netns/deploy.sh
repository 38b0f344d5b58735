#!/usr/bin/env bash
# Runs the commands of node/docs/deployment.md: three servers are deployed from a plan, with TLS
# and logins. Then a server is added, a password is rotated and the certificates are renewed,
# under audited loads of SDK and Redis clients. No operation may fail.
#
# Each server is a network namespace with its own /etc, /var/lib and /mnt. Scripts stand in for
# make, ssh, scp, apt and systemctl; they use the package's files and the unit's command and
# user. Needs root, iproute2, Prometheus and the programs (make build, or HEADROOM_BIN=DIR).
set -euo pipefail

source "$(dirname "$0")/lib.sh" deploy hd 10.0.0 4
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
is-active) [ -e "\$HOME/../pid" ] && echo active ;;
start)
	cd /
	setpriv --reuid headroom --regid headroom --init-groups \
		$(sed -n 's,^ExecStart=/usr/bin/,,p' "$root/hack/deploy/headroom-node.service") >"\$HOME/../log" 2>&1 </dev/null &
	echo \$! >"\$HOME/../pid"
	;;
*) exit 1 ;;
esac
END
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
scp() { # scp -r FILE... root@HOST:
	local host=${!#}
	host=${host#root@}
	cp -r "${@:2:$#-2}" "${host%:}/home/"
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

settled() { # settled COUNT: that many servers are up, and each says, without flags, that it is safe to stop
	local n
	for n in $(seq "$1"); do
		[ "$(ssh "root@$net.$n" headroom-node status --json 2>/dev/null | grep -c '"up": true')" = "$1" ] &&
			ssh "root@$net.$n" headroom-node safe-to-stop >/dev/null 2>&1 || return 1
	done
}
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
		--target "rediss://$net.2:6379" --target-ca shop/ca/ca.crt --key-space "$1" --rate 50/s --duration 1h "${load_flags[@]}" \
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

# The page's list, with a small file for the device, and with heartbeats that tolerate a busy machine.
{
	echo 'device-size: 64MiB'
	echo 'config: {heartbeat-interval: 1s}'
	sed -n '/^```yaml file=hosts.yaml/,/^```$/{/^```/d;s,/dev/nvme1n1,/mnt/shop.dev,;p}' "$root/$page"
} >hosts.yaml

run_block 1 2> >(tee first.log >&2)
! grep -E 'needs [0-9]+ (servers|zones|devices)' first.log || fail "the page's list does not match its plan"
wait_for "three servers do not form a cluster" settled 3
[[ $(redis 1 'GET a') == -NOAUTH* ]] || fail "a Redis client needs no login"

old_password=$(last_password)
cp -r shop/clients/app app # the application keeps its certificate when init renews it
start_redis_load old-password
start_loads 10s ip netns exec "$tag-sw" "$bin/headroom-loadgen" run ycsb-a --target "quic://$net.1:4300" --credentials app "${load_flags[@]}"

run_block 2
wait_for "the fourth server does not join" settled 4

run_block 3
start_redis_load new-password
stop_redis_load old-password
run_block 4

old_serial=$(served_serial 1)
run_block 5
[ "$(served_serial 1)" != "$old_serial" ] || fail "the certificate is still the old one"
for n in $machines; do
	[ "$(served_serial "$n")" = "$(openssl x509 -noout -serial -in "shop/$net.$n/credentials/node.crt")" ] || fail "server $n has another certificate"
	[[ $(redis "$n" "AUTH app $old_password") == -WRONGPASS* ]] || fail "server $n does not reject the old password"
	[[ $(redis "$n" "AUTH app $(last_password)" PING) == *+PONG* ]] || fail "server $n does not accept the new password"
done
operator bin/headroom-node status --addr "$net.4:4300" --credentials shop/clients/admin --timeout 30s

wait_for "Prometheus does not scrape four servers" scrapes 4
[[ $(prometheus_api rules) == *HeadroomNodeDown* ]] || fail "Prometheus has not loaded the rules"

stop_redis_load new-password
finish_loads
check_load timed
check_load steady
echo "deploy: ok: a server added, a password rotated, the certificates renewed; $(audited steady acknowledged_writes) writes of one load, none lost"
