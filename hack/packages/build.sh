#!/usr/bin/env bash
# Writes packages for amd64 and arm64, and the Helm chart, to out/packages, as `make packages` does:
#   hack/packages/build.sh [VERSION]
# It fetches nfpm, which is no part of the programs.
set -euo pipefail
cd "$(dirname "$0")/../.."
umask 022 # the packages keep the modes of the files
stamp=$(git log -1 --format=%ct) || { echo "packages are named after a commit: build them in a Git clone" >&2 && exit 1; }
commit=g$(git rev-parse HEAD | cut -c1-7)
VERSION=${1:-$(sed -n 's/^const Number = "\(.*\)"$/\1/p' workloads/version/version.go)}
RELEASE=$(date -u -d "@$stamp" +%Y%m%d.%H%M%S).$commit # the time orders the builds of one version
LICENSE=Apache-2.0
export VERSION RELEASE LICENSE ARCH
to=$PWD/out/packages here=$PWD/hack/packages
rm -rf "$to" && mkdir -p "$to/stage"
go -C hack/packages build -o "$to/stage/nfpm" github.com/goreleaser/nfpm/v2/cmd/nfpm
for ARCH in ${ARCHS:-amd64 arm64}; do
	root=$to/stage/$ARCH
	make -s install DESTDIR="$root" PREFIX=/usr >/dev/null # with pages and completion, which this machine's programs print
	for p in node loadgen planner reports; do
		CGO_ENABLED=0 GOARCH=$ARCH go build -trimpath -buildvcs="$(git status -s >/dev/null 2>&1 && echo auto || echo false)" -ldflags '-s -w' -o "$root/usr/bin/headroom-$p" "./$p"
	done
	install -D -m 644 hack/deploy/headroom-node.service "$root/usr/lib/systemd/system/headroom-node.service"
	install -D -m 644 hack/deploy/90-headroom.conf "$root/usr/lib/sysctl.d/00-headroom.conf" # at boot, all later files override it
	install -D -m 644 hack/deploy/node.yaml "$root/etc/headroom/node.yaml"
	install -D -m 644 hack/deploy/needrestart.conf "$root/etc/needrestart/conf.d/headroom.conf"
	install -D -m 644 -t "$root/usr/share/headroom" hack/deploy/{alerts.yaml,dashboard.json,node.yaml}
	GOARCH=$ARCH hack/notices.sh >"$root/usr/share/doc/headroom/THIRD-PARTY-NOTICES"
	cp -r "$here/scripts" "$root/"
	(cd "$root" && for kind in deb rpm; do "$to/stage/nfpm" package -f "$here/nfpm.yaml" -p $kind -t "$to/" >/dev/null; done)
	tar -C "$root" --sort=name --owner=0 --group=0 --mtime="@$stamp" --transform "s,^,headroom-$VERSION+$commit/," -czf "$to/headroom-$VERSION+$commit-linux-$ARCH.tar.gz" usr etc
done
cp -r hack/deploy/chart "$to/stage/headroom"
cp LICENSE "$to/stage/headroom/"
sed -i "s/^version: .*/version: $VERSION+$commit/" "$to/stage/headroom/Chart.yaml"
tar -C "$to/stage" --sort=name --owner=0 --group=0 --mtime="@$stamp" -czf "$to/headroom-chart-$VERSION+$commit.tgz" headroom
rm -r "$to/stage"
cd "$to" && sha256sum headroom* >SHA256SUMS && ls -l
