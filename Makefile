# Headroom. `make build` and `make test` need only Go and make. `make` lists the targets.

BIN      := bin
PROGRAMS := node loadgen planner reports
SEEDS    ?= 200
GO       ?= go
TAGS     ?=
PREFIX   ?= /usr/local

# Every target compiles with the flags of the shipped programs, so that all targets and all
# clones share the build cache. Only the race detector needs cgo.
export CGO_ENABLED := 0
export GOFLAGS := $(filter-out -trimpath,$(shell $(GO) env GOFLAGS)) -trimpath

# The programs are built without profile-guided optimization: its gain is within the noise, and it slows the first build.
# Record the commit whenever git can tell it, even if GOFLAGS turns that off.
# The compiler is faster if it collects garbage less often. That does not affect its output.
BUILD = GOGC=400 $(GO) build $(shell git status -s >/dev/null 2>&1 && echo -buildvcs=auto)

# One command builds all programs, so that compiling one overlaps with linking another.
MAINS = $(foreach p,$(PROGRAMS),./$p/headroom-$p)

.DEFAULT_GOAL := help
.PHONY: help release-check mutate accuracy build cross install uninstall packages image test check static race sim sim-liveness sim-overload sim-scenarios sim-planted sim-figures sim-verdicts soak crash bench bench-planner bench-commands bench-peers bench-cpu bench-tail bench-gate bench-scale bench-scaling compat plan-bytes manifests e2e e2e-kubernetes demo fmt lint deadcode vulncheck clean

# The targets that `make help` describes. It only names the others.
COMMON := build install demo test check lint fmt e2e sim bench packages clean
TARGETS = awk -F':.*\#\# ' '/^[a-z0-9-]+:.*\#\# /{printf "  make %-14s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

help: ## list the common targets; ALL=1 describes all
	@$(TARGETS) | awk 'index(" $(COMMON) ", " " $$2 " ") || "$(ALL)" {print; next} \
		$$2 != "help" {others = others " " $$2} END {if (others) print "\nothers (make help ALL=1):" others | "fold -s -w 100"}'

build: ## build the programs into bin/
	@$(BUILD) -o $(BIN)/ $(MAINS)

cross: ## write the programs for other systems to bin/OS-ARCH: make cross FOR='linux-amd64 darwin-arm64'
	@for to in $(or $(FOR),linux-amd64 linux-arm64); do \
		GOOS=$${to%-*} GOARCH=$${to#*-} $(BUILD) -o $(BIN)/$$to/ $(MAINS) || exit 1; done

# Most shells pass PREFIX=~/.local on without expanding the tilde. In the environment, the path needs no quoting.
install uninstall: export to = $(DESTDIR)$(patsubst ~,$(HOME),$(patsubst ~/%,$(HOME)/%,$(PREFIX)))

install: build ## install programs, completion, manual pages and licences: make install PREFIX=~/.local
	@set -e; umask 022; \
	notices=$$(GO='$(GO)' hack/notices.sh); \
	mkdir -p "$$to/bin" "$$to/share/man/man1" "$$to/share/bash-completion/completions" "$$to/share/zsh/site-functions" "$$to/share/fish/vendor_completions.d"; \
	mkdir -p "$$to/share/doc/headroom"; \
	install -m 644 LICENSE "$$to/share/doc/headroom/copyright"; \
	printf '%s\n' "$$notices" > "$$to/share/doc/headroom/THIRD-PARTY-NOTICES"; \
	for p in $(PROGRAMS:%=headroom-%); do \
		install -m 755 "$(BIN)/$$p" "$$to/bin/$$p"; \
		"$(BIN)/$$p" man > "$$to/share/man/man1/$$p.1"; \
		"$(BIN)/$$p" completion bash > "$$to/share/bash-completion/completions/$$p"; \
		"$(BIN)/$$p" completion zsh > "$$to/share/zsh/site-functions/_$$p"; \
		"$(BIN)/$$p" completion fish > "$$to/share/fish/vendor_completions.d/$$p.fish"; \
	done; echo "installed in $$to"

uninstall: ## remove the installed files
	@for p in $(PROGRAMS:%=headroom-%); do \
		rm -f "$$to/bin/$$p" "$$to/share/man/man1/$$p.1" "$$to/share/bash-completion/completions/$$p" "$$to/share/zsh/site-functions/_$$p" "$$to/share/fish/vendor_completions.d/$$p.fish"; \
	done; \
	rm -f "$$to/share/doc/headroom/copyright" "$$to/share/doc/headroom/THIRD-PARTY-NOTICES"; \
	rmdir "$$to/share/doc/headroom" 2>/dev/null || true

packages: ## write .deb, .rpm and .tar.gz for amd64 and arm64, and the Helm chart, to out/packages (fetches nfpm)
	@hack/packages/build.sh $(VERSION)

image: ## write the container image to out/headroom-image.tar, without Docker: make image IMAGE=NAME:TAG ARCH=arm64
	@IMAGE='$(IMAGE)' ARCH='$(ARCH)' hack/image/build.sh

# These tests run the programs in bin/ instead of building their own.
test e2e lint reference: export HEADROOM_BIN = $(abspath $(BIN))

test: build ## run the quick tests, a simulated seed and each program once; FULL=1 adds the slow tests
	@$(MAKE) --no-print-directory -k -j2 $(if $(FULL),test-packages test-sim test-storage test-4096,test-quick test-seeds)

# Many tests wait for networks, files and timers. More packages than CPUs therefore run
# at once, and the simulation uses the idle time. CPU is the bottleneck, so GOGC is as high
# as in headroom-node.
.PHONY: test-quick test-seeds test-packages test-sim test-storage test-4096
test race static: export GOGC := 400
TEST = $(GO) test -vet=off -timeout 60m -tags $(TAGS), $(FLAGS)
SHORT = $(if $(FULL),,-short)
AT_ONCE = $$(($$(getconf _NPROCESSORS_ONLN) + 2))

TESTED = $(GO) list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' ./...

# Plain make test reuses the packages that make build compiled, so it sets no build tag that would change them.
test-quick:
	$(TEST) -short -p $(AT_ONCE) ./hack/programs $$($(TESTED) | grep -vxE 'headroom/(node/internal/sim|hack.*)')

test-seeds:
	GODEBUG=asyncpreemptoff=1 $(TEST) -short ./node/internal/sim -run 'Scripts|^TestSeeds$$' -seeds 1

# The remaining targets belong to FULL=1. It includes the checks of the repository and the tests of the tools in hack.
test-packages:
	$(TEST) -p $(AT_ONCE) $$($(TESTED) | grep -vxE 'headroom/(node/internal/sim|node/storage|node/internal/slab|hack/e2e)')

# The simulator and the storage engine treat all partitions alike, and their tests take half the time with 128.
# That build also enables package invariants.
PARTITIONS = 128

test-sim:
	GODEBUG=asyncpreemptoff=1 nice $(TEST) -tags $(TAGS),partitions$(PARTITIONS),invariants ./node/internal/sim -seeds 24

test-storage:
	$(TEST) -tags $(TAGS),partitions$(PARTITIONS),invariants ./node/storage ./node/internal/slab

# Stored data, the index's layout, the scripts' output and the course of a seed depend on the number of partitions.
test-4096:
	@code=0; set -x; \
	$(TEST) -short ./node/storage || code=1; \
	GODEBUG=asyncpreemptoff=1 nice $(TEST) -short ./node/internal/sim -run 'Scripts|Seeds' -seeds 6 || code=1; \
	exit $$code

release-check: ## run everything that a release must pass (hours; needs root and a quiet machine); PARTS='sim e2e' selects parts
	RELEASE=1 .ci/run $(PARTS)

mutate: ## test a seeded sample of mutants: make mutate SINCE=COMMIT COUNT=20 PACKAGES=planner/plan
	$(GO) -C hack/mutate run . --seed $(or $(SEED),1) --count $(or $(COUNT),100) --since '$(SINCE)' --run '$(RUN)' $(FLAGS) $(PACKAGES)

check: fmt-check lint test ## run the format check, lint and tests; every commit must pass

# Packages that start goroutines, in their code or their tests. No other package can race. The simulator
# uses goroutines only to run independent seeds, and TestRace covers the planner's searches. The only
# goroutine of the reports' commands runs net/http's server, and the detector makes their charts take minutes.
RACED = $$(grep -rlE '^\s+go \w|\.Go\(|time\.AfterFunc' --include=*.go node loadgen planner reports workloads hack/virtualtime | \
	xargs -n1 dirname | sort -u | grep -vxE 'node/(internal/sim|storage)|planner/(analysis|plan|internal/program)$(if $(FULL),,|reports/internal/program)' | sed 's,^,./,')

# Two single-threaded packages are not instrumented. Computing partition tables under the
# race detector would take a third of the CPU time of the nodes that these tests start.
# The compiler would give them allocators that do not tell the detector that memory is reused,
# and it would then report races between an object and an earlier one at the same address.
# No program shares these compiled packages, so they need no debugging information.
RACE = CGO_ENABLED=1 GOEXPERIMENT=nosizespecializedmalloc $(TEST) -race -gcflags=headroom/...=-dwarf=false \
	-gcflags=headroom/node/partition=-race=false -gcflags=headroom/workloads/keys=-race=false

# By default, a program sleeps for a second before it exits under the detector. Some tests run
# their own binary a hundred times.
race: export GORACE := atexit_sleep_ms=0
race: ## run the quick tests of the concurrent packages under the race detector (needs a C compiler); FULL=1 adds the slow tests
	@code=0; set -x; \
	$(RACE) $(SHORT) -p $(AT_ONCE) $(RACED) || code=1; \
	$(RACE) $(SHORT) -tags $(TAGS),partitions128 ./node/storage -crash-ops 30 || code=1; \
	$(RACE) -run '^TestRace$$' ./planner/analysis || code=1; \
	exit $$code

# Long simulations have fewer partitions, which halves their time. A simulation runs on
# one goroutine, so asynchronous preemption would only add signals.
SIMULATE = GODEBUG=asyncpreemptoff=1 $(GO) test ./node/internal/sim -count 1 -timeout $(or $(LIMIT),0) -v -tags exhaustive,partitions128

# The number of seeds that also run with strong consistency and with XDR, which take the longest.
MODE_SEEDS = $(SEEDS)

sim: ## simulate each seed with AP, strong consistency and XDR: make sim SEEDS=2000
	$(SIMULATE) -run 'TestSeeds|SameTrace' -first $(or $(FIRST),1) -seeds $(SEEDS) -strong $(MODE_SEEDS) -linked $(MODE_SEEDS) -twice $(or $(TWICE),2)

sim-liveness: ## check that a cluster serves while nodes stay slow, with AP and strong consistency: make sim-liveness SEEDS=100
	$(SIMULATE) -run 'TestSeeds$$' -scenario liveness -first $(or $(FIRST),1) -seeds $(SEEDS)

sim-overload: ## check that a cluster recovers from a load above its capacity: make sim-overload SEEDS=100
	$(SIMULATE) -run 'TestSeeds$$' -scenario overload -first $(or $(FIRST),1) -seeds $(SEEDS)

sim-scenarios: ## simulate each seed in every scenario, also in the rare ones (hours): make sim-scenarios SEEDS=500
	$(SIMULATE) -run 'TestSeeds$$|RareSlowness' -scenario all -first $(or $(FIRST),1) -seeds $(SEEDS)

sim-planted: ## check that the simulator detects each injected protocol bug (a minute)
	$(SIMULATE),planted -run TestPlantedBugsAreFound -bug-limit $(or $(BUG_LIMIT),2m)

sim-figures: ## measure agreement, failure detection, traffic and balance in simulation (minutes)
	nice $(GO) test ./node/internal/sim -run 'Within300ms|GrowsLinearly|KilledProcess|SilentNode|ViewsMerge' -figures -v
	nice $(GO) test ./node/partition -run MovesLittle -figures -v

sim-verdicts: ## check that no healthy node is declared dead on a bad network: make sim-verdicts NODE_HOURS=1000
	$(SIMULATE) -run HealthyNode -node-hours $(or $(NODE_HOURS),1000)

bench-planner: build ## compare the planner's predictions with measured runs (about 5 minutes, needs a quiet machine)
	$(GO) run ./hack/bench $(FLAGS) planner

bench-commands: ## measure the planner's default costs of commands on the installed Valkey and Redis (2 minutes)
	$(GO) test -count 1 -v -run MeasureCosts ./planner/store/valkey -args -cost-rounds $(or $(COUNT),7)

plan-bytes: ## compare planned storage sizes with real nodes, over up to a week of virtual time (10 minutes)
	$(GO) test -tags exhaustive ./node/internal/program -run TestANodeStoresWhatItsPlanSays -v -timeout 1h -planned-seeds $(or $(SEEDS),3)

manifests: ## validate hack/deploy with the Kubernetes and Prometheus libraries (downloads them)
	cd hack/manifests && $(GO) test -count 1 -v .

compat: build ## run the official Aerospike Go client's tests against three nodes (downloads them; 4 minutes)
	cd hack/compat && $(GO) run . --nodes "$(abspath $(BIN))/headroom-node"

crash: ## test storage recovery from 10,000 crash points in 2,000 operations
	$(GO) test ./node/storage -tags exhaustive,partitions128 -run "TestCrash|TestFault" -crash-ops 2000 -v -timeout $(or $(LIMIT),10m)

soak: ## simulate 10,000 node-hours, then random seeds until interrupted; failing seeds go to out/soak.txt
	@mkdir -p out
	$(MAKE) sim-verdicts NODE_HOURS=10000
	$(SIMULATE) -run TestSeeds -first $$(date +%s)000 -soak "$(CURDIR)/out/soak.txt"

bench: ## run the hot-path benchmarks, for benchstat
	$(GO) test -run '^$$' -bench . -benchtime 1s -count $(or $(COUNT),3) ./node/storage ./node/disk ./node/transport ./node/partition ./node/record ./loadgen/...

bench-peers: build ## compare with Valkey, Redis, memcached and fio (20 minutes, needs a quiet machine); CASES= and FLAGS= select others
	@$(GO) run ./hack/bench $(FLAGS) $(or $(CASES),peers)

bench-cpu: build ## compare CPU per operation with Valkey, valkey-benchmark and fio (5 minutes, needs a quiet machine)
	@$(GO) run ./hack/bench --peers valkey,valkey-tls --tcp --rounds 9 --each 600ms $(FLAGS) cpu

bench-tail: build ## measure p99 and p99.9 beside Valkey and Kvrocks, and during background tasks (8 minutes, needs a quiet machine)
	@$(GO) run ./hack/bench $(FLAGS) $(or $(CASES),tail)

bench-gate: build ## fail if slower than an earlier commit: make bench-gate BASE=COMMIT (10 minutes)
	@$(GO) run ./hack/bench --base '$(or $(BASE),$(error give BASE=COMMIT))' $(FLAGS) $(or $(CASES),gate)

bench-scale: build ## measure a node's life at two sizes: make bench-scale RECORDS=10000000 BASE=COMMIT
	@$(GO) run ./hack/bench --bin $(BIN) --records $(or $(RECORDS),0) --base '$(BASE)' $(FLAGS) scale

bench-scaling: build ## derive how many cores a node can use, from its serial sections (2 minutes)
	$(GO) build -tags scaling -o $(BIN)/scaling/headroom-node ./node
	$(GO) run ./hack/bench --bin $(BIN) $(FLAGS) $(or $(CASES),scaling)

e2e: build ## run the end-to-end tests: real processes under audited load and failures; RUN=REGEXP selects tests, TAGS=exhaustive adds rare ones
	cd hack/e2e && $(GO) test -vet=off -tags $(TAGS), -timeout 2h -run '$(RUN)' -skip '$(SKIP)' $(FLAGS)

accuracy: ## check measured times and rates, repeatability and the planner's predictions (an hour, needs a quiet machine)
	RELEASE=1 RUN='$(RUN)' .ci/run accuracy

e2e-kubernetes: image ## the Helm chart and --kubernetes on a real kubelet in a QEMU guest (see hack/kubernetes/lab.sh)
	hack/kubernetes/lab.sh out/headroom-image.tar $(GO) test ./hack/e2e -tags exhaustive -v -count 1 -timeout 120m -run 'TestKubernetes' -kubernetes-image '$(or $(IMAGE),default)'

demo: build ## measure three device types, size a cluster, verify it, report in out/demo (3 minutes)
	@hack/demo.sh

SCREENSHOT = chromium --headless --hide-scrollbars --host-resolver-rules='MAP * ~NOTFOUND' $(FLAGS)

.PHONY: screenshot
screenshot: build ## save the pictures of the README's plan and of the report from "make demo" (needs Chromium)
	mkdir -p out && $$(sed -n 's,^\(bin/headroom-planner plan .*\) -o report.html$$,\1,p' README.md) -o out/plan.html
	$(SCREENSHOT) --window-size=1100,490 --screenshot=planner/docs/plan.png out/plan.html
	$(SCREENSHOT) --window-size=1280,1000 --screenshot=reports/docs/capacity.png out/demo/report.html

.PHONY: reference
reference: build ## rewrite the generated reference in */docs/reference
	$(GO) test -vet=off ./hack -count 1 -run '^TestReference' -rewrite

SOURCES = $(PROGRAMS) workloads hack

fmt: ## format the code
	gofmt -w $(SOURCES)

.PHONY: fmt-check
fmt-check:
	@out=$$(gofmt -l $(SOURCES)) && test -z "$$out" || { echo "not formatted (make fmt):"; echo "$$out"; exit 1; }

lint: build static ## run vet, staticcheck, the repository checks in hack, and check that go.mod is tidy
	$(GO) test ./hack -count 1

static:
	$(GO) mod tidy -diff
	$(GO) -C hack/lint build -o "$(abspath $(BIN))/lint" .
	$(BIN)/lint -checks inherit,ST1000 -tags exhaustive ./...

deadcode: ## list the functions that no program or test can reach; the public API of node/client, node/server and node/record stays
	$(GO) tool -modfile hack/lint/go.mod deadcode -test ./...

vulncheck: ## look for known vulnerabilities in the code that the programs call (downloads govulncheck and its database)
	$(GO) run golang.org/x/vuln/cmd/govulncheck@v1.11.0 $(MAINS)

clean: ## remove bin/ and out/
	rm -rf $(BIN) out
