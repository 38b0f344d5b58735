#!/usr/bin/env bash
# The main job on the shipped example carts: measure three device types, size the
# cluster, verify the size with a node killed under load, and write a report.
set -uo pipefail
cd "$(dirname "$0")/.." || exit
rm -rf out/demo
bin/headroom-planner size carts --device dram,file,emulated:sata-ssd --quick --out out/demo
code=$?
# A busy machine can make the example miss its targets. The report then says so, and the demo
# has still done its job.
if [ "$code" = 3 ] && [ -s out/demo/report.html ]; then
	echo "The example missed a target on this machine (size exited with 3). The report gives the reason."
	exit 0
fi
exit "$code"
