# Commands of the project; `make help` lists the everyday ones, and `make help-all` lists all.

ifneq ($(shell uname -s),Linux)
$(error Paddock runs on Linux only: on $(shell uname -s), build and run it in a Linux container or virtual machine)
endif

CARGO ?= cargo
RUSTC ?= rustc
PADDOCK = target/release/paddock

# Sizes of the long runs; POWER_CUT_IMAGES counts for each of three tests.
ROUNDS ?= 20
KILLS ?= 300
COMPOSITIONS ?= 200
REPAIR_ROUNDS ?= 300
MIXED_ROUNDS ?= 50
HIDDEN_FAULTS ?= 60
SEQUENCES ?= 500
SEEDS ?= 20000
REPLICA_SEEDS ?= 1000
POWER_CUT_IMAGES ?= 400000
AGENT_FAULTS ?= 200
DIFFERENTIAL_RUNS ?= 400
RELEASE_ROUNDS ?= 5
LARGE_ZNODES ?= 2000000
LARGE_SESSIONS ?= 10000
MONTHS ?= 120
PRODUCTION_SEEDS ?= 100
# Arguments for the programs of some targets.
HOSTILE ?= --long
AGENT ?=
SCENARIO ?=
# Not taken from the environment, where some shells use this name.
PROFILE = all
LONG ?=
# The released program with the disk store; without it, it is built from the history of this repository.
RELEASED ?=
BENCH ?=
SIDE_BY_SIDE ?=
INSTRUCTIONS ?=

.DEFAULT_GOAL := build
# Cargo runs its jobs in parallel itself, and `build-disk-store` must not run beside `build`.
.NOTPARALLEL:
.PHONY: gate long datadir-long install-long released-debug
.PHONY: packages packages-long run run-ensemble check test programs build build-disk-store build-pgo engine help fmt clean format lint lint-scripts unit docs compat bench side-by-side side-by-side-ensemble instructions \
	sim sim-replicas failover failover-calm gray power-cuts mistakes mistakes-simulated fuzz fuzz-corpus kills ensemble-chaos compositions soak hostile disk-store-long full-volumes compat-disk-store \
	leader-changes self-repair-rounds agent-faults agent-recipes agent-times agent-tutorials hosts-long tenants-long side-by-side-tenants differential-long metrics-long web-long migration migration-large tls tls-clients sasl side-by-side-tls side-by-side-disk-store products zookeeper-suite

##@ Everyday targets

run: build ## builds and starts a server on port 2181, data in ./data
	$(PADDOCK) server

run-ensemble: build ## three servers on client ports 2181 to 2183 (FIRST_PORT), data in ./data-ensemble; Ctrl-C stops them
	tools/run-ensemble $(PADDOCK)

test: ## the Rust tests; needs only Rust, a C compiler and make
	$(CARGO) test --workspace --locked --no-fail-fast

check: format tidy lint test ## a quick check before a commit: format, tidy, clippy and the Rust tests

gate: ## everything that a change must pass: make test, the linters and the integration tests; as root; a skipped test fails it
	.ci/run

build: ## the server, target/release/paddock
	$(CARGO) build --release --locked

# Selecting a test gives the dependencies the features that they have in `make test`. A plain `cargo build` would compile them again.
.PHONY: build-debug
build-debug: ## the unoptimized server that make test also builds, target/debug/paddock
	$(CARGO) build --workspace --locked --test links

build-disk-store: ## the server with paddock.store=disk, target/disk-store/paddock; needs Maven
	tools/build-disk-store

packages: ## tarball, deb, RPM, image, chart and SBOM for x86-64 and arm64, in target/packages; select with PACKAGES="tarball rpm" CROSS=no
ifeq ($(origin PADDOCK),command line)
	packaging/build $(PADDOCK) target/packages $(PACKAGES)
else
	packaging/all target/packages $(PACKAGES)
endif

.PHONY: book
book: ## the searchable manual, target/book/index.html; also checks its links
	tools/book

LIST_TARGETS = awk -F ':.*\#\# ' '/^\#\#@ / { printf "\n%s\n", substr($$0, 5) } /^[a-z-]+:.*\#\# / { printf "  %-24s %s\n", $$1, $$2 }'
.PHONY: help-all
help:
	@sed '/^##@ Releases/,$$d' Makefile | $(LIST_TARGETS)
	@printf '\n%s\n' '`make help-all` also lists the targets for releases, measurements and long tests.'

help-all:
	@$(LIST_TARGETS) Makefile

fmt: ## formats the Rust code
	$(CARGO) fmt --all

clean: ## removes what cargo built
	$(CARGO) clean

##@ Releases

.PHONY: release-check
release-check: format tidy ## the long tests that a release must pass, on the gate's binaries; as root, hours; resumable; LONG=--help
	packaging/release check
	tools/long --release $(LONG)

.PHONY: packages-check
packages-check: ## after the last fix: builds the binaries of the packages, and runs a few long tests on them; as root; LONG=--help
	tools/long --packaged $(LONG)

long: ## all long tests; many hours; resumable; LONG=--help
	tools/long $(LONG)

build-pgo: ## the server with profile-guided optimization, target/pgo/paddock, for this machine
	tools/build-pgo

##@ Parts of make gate

format: ## checks the formatting of the Rust code
	$(CARGO) fmt --all --check

# Cargo would first build the server and all dependencies, which these two tests do not use.
.PHONY: tidy
tidy: ## the tests tidy and links, in a few seconds
	mkdir -p target/tidy
	$(RUSTC) --edition 2024 --test tests/tidy.rs --out-dir target/tidy
	$(RUSTC) --edition 2024 --test tests/links.rs --out-dir target/tidy
	target/tidy/tidy --quiet
	target/tidy/links --quiet

lint: ## clippy
	$(CARGO) clippy --workspace --all-targets --test with_kdc --locked -- -D warnings

# Exit code 77: no linter can be installed here.
lint-scripts: ## ruff, mypy, go vet and shellcheck on newer scripts; actionlint; cargo-deny
	tools/lint || [ $$? -eq 77 ]

unit: test

# Exit code 77: RocksDB cannot be fetched here.
engine: ## clippy and tests for the code that needs the disk-store feature
	tools/with-rocksdb $(CARGO) clippy -p paddock-engine --features disk-store --all-targets --locked -- -D warnings || [ $$? -eq 77 ]
	tools/with-rocksdb $(CARGO) test -p paddock-engine --features disk-store --locked || [ $$? -eq 77 ]

# Exit code 77: RocksDB cannot be fetched here.
programs: build ## both server binaries: with and without the disk store
	tools/build-disk-store || [ $$? -eq 77 ]

released-debug: ## a debug build of the last release, for the upgrade tests
	PYTHONPATH=compat-tests/lib python3 -m testkit.released_debug

##@ Measurements

bench: ## criterion microbenchmarks; select with BENCH="--bench tree look-up"
	$(CARGO) bench --locked $(BENCH)

side-by-side: build ## compares with ZooKeeper and etcd, and updates docs/performance.md; 30 minutes; SIDE_BY_SIDE=--help
	benches/side-by-side $(SIDE_BY_SIDE)

.PHONY: side-by-side-features
side-by-side-features: programs ## CPU time of the commands, the HTTP API and more; updates docs/performance.md; 5 minutes; SIDE_BY_SIDE=--help
	benches/features $(SIDE_BY_SIDE)

side-by-side-tls: build ## compares a standalone server with ZooKeeper over mutual TLS; SIDE_BY_SIDE=--help
	benches/tls $(SIDE_BY_SIDE)

side-by-side-ensemble: build ## three servers with an observer, and with a follower that catches up; SIDE_BY_SIDE=--help
	benches/ensemble $(SIDE_BY_SIDE)

.PHONY: side-by-side-volumes
side-by-side-volumes: build ## write latency on modelled cloud volumes; updates docs/performance.md; as root; SIDE_BY_SIDE=--help
	benches/volumes $(SIDE_BY_SIDE)

.PHONY: side-by-side-sites
side-by-side-sites: build ## request latency with 1 ms and 40 ms between the servers; updates docs/operating/sites.md; as root, 2 minutes
	benches/sites $(SIDE_BY_SIDE)

.PHONY: side-by-side-recovery
side-by-side-recovery: build ## time until full redundancy, and write pauses, under load; updates docs/performance.md; as root, 4 minutes
	benches/recovery $(SIDE_BY_SIDE)

.PHONY: side-by-side-memory
side-by-side-memory: build ## compares what ZooKeeper and Paddock can serve in 512 MiB, for nine workloads; as root; SIDE_BY_SIDE=--help
	benches/memory $(SIDE_BY_SIDE)

side-by-side-tenants: build ## a quiet client's latency under five heavy loads, against an idle server and ZooKeeper; SIDE_BY_SIDE=--help
	benches/tenants $(SIDE_BY_SIDE)

failover: build ## write downtime when the leader stops responding; updates docs/performance.md; as root; FAILOVER=--help
	benches/failover faults $(FAILOVER)

failover-calm: build ## an hour of pauses, slow disks and busy cores, which must cause no election; as root
	benches/failover calm $(FAILOVER)

gray: build ## gray failures vs ZooKeeper, into docs/internals/health-checks.md; as root, 5 hours, resumable; GRAY=--help
	benches/gray $(GRAY)

side-by-side-disk-store: build-disk-store ## 100 million znodes in 8 GiB; as root, 2 hours, 35 GB of disk; SIDE_BY_SIDE=--help
	benches/disk-store $(SIDE_BY_SIDE)

instructions: build ## instructions per get, set and create (callgrind); INSTRUCTIONS="--compare OTHER" adds another binary
	benches/instructions $(INSTRUCTIONS)

##@ Long tests of the code

docs: ## checks that rustdoc builds without warnings
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc --workspace --no-deps --locked

SIMULATE = $(CARGO) test --profile simulation --locked
sim: ## simulates ensembles of Zab state machines, with SEEDS (20000) seeds
	SIM_SEEDS=$(SEEDS) $(SIMULATE) --test sim -- --nocapture

.PHONY: recovery-model
recovery-model: ## the exhaustive model of the recovery rules, with up to five voters
	MODEL_LARGE=1 $(SIMULATE) --lib model_tests -- --nocapture

sim-replicas: ## simulates ensembles of complete replicas with clients, with REPLICA_SEEDS (1000) seeds
	REPLICA_FIRST_SEED=$${REPLICA_FIRST_SEED:-$$(date +%s)} REPLICA_SEEDS=$(REPLICA_SEEDS) $(SIMULATE) --test replicas -- --nocapture

.PHONY: properties
properties: ## the Rust tests, with a fresh seed for the property tests
	PROPTEST_RNG_SEED=$$(date +%s) $(CARGO) test --workspace --locked

power-cuts: ## recovery from a million disk images that a power cut could leave
	POWER_CUT_IMAGES=$(POWER_CUT_IMAGES) $(SIMULATE) --test recovery power_cuts -- --nocapture

.PHONY: sweeps
sweeps: ## recovery from corruption at every byte, and from faults and power cuts at every file change; make test tries one in seven
	SWEEP_STRIDE=1 $(SIMULATE) --test recovery -- corruption faults replace

.PHONY: coverage
coverage: released-debug ## line coverage of the Rust tests and the process tests, in target/coverage; as root
	tools/coverage

mistakes: ## makes deliberate mistakes in a copy of the code; the tests must catch each
	tests/mistakes/run

.PHONY: mistakes-new
mistakes-new: ## like mistakes, but only those that the last release does not list
	tests/mistakes/run --since "$$(PYTHONPATH=compat-tests/lib python3 -c 'import testkit; print(testkit.released.COMMIT)')"

mistakes-simulated: ## like mistakes, but runs only the simulations
	tests/mistakes/run --simulated

fuzz: ## each fuzz target for FUZZ_SECONDS (900)
	fuzz/run

fuzz-corpus: ## regenerates the seeds of the fuzzing corpus
	$(CARGO) run --locked -p paddock-fuzz --example corpus

##@ Long tests of whole servers

# A stage that cannot run says what is missing and is skipped; in the gate nothing may be skipped.
compat: programs ## the integration tests, including cases that make gate omits; see compat-tests/README.md
	compat-tests/run

.PHONY: compat-slow
compat-slow: programs ## only the tests marked `slow`, which make gate omits; as root
	compat-tests/pytest compat-tests -m 'slow and not long'

.PHONY: profiles profiles-zookeeper kazoo-tls
profiles: build build-disk-store ## real clients, backups, undo and locks in each combination of features, or in PROFILE; as root
	JOBS=$${JOBS:-3} compat-tests/run --profile $(PROFILE)

profiles-zookeeper: ## the control for profiles: the same real clients against ZooKeeper; as root
	JOBS=$${JOBS:-2} compat-tests/run --profile $(PROFILE) --kind java clients java

kazoo-tls: build ## kazoo's own test suite over TLS, compared with its results on ZooKeeper
	compat-tests/kazoo-suite/run --tls

kills: build ## kills a server under load KILLS (300) times and checks every history; 20 minutes
	compat-tests/chaos/run --kills $(KILLS)

.PHONY: power-cuts-volumes
power-cuts-volumes: build build-disk-store ## CUTS (30) power cuts each on ext4 and XFS, with both stores and one and three servers; as root
	compat-tests/pytest compat-tests/volumes --long

datadir-long: build ## data directories of three versions of ZooKeeper, in all combinations of codecs, digests and kills
	compat-tests/datadir/run --long

install-long: build ## cargo install, also from the URL of this repository
	compat-tests/pytest compat-tests/install --long

disk-store-long: build build-disk-store ## the disk store under 300 kills, flipped bits, full disks and switches; DISK_STORE_PERCENT (100)
	compat-tests/pytest compat-tests/disk-store --long --ignore compat-tests/disk-store/test_full_volume.py -k 'not four_times_the_memory'

BUILD_RELEASED = PYTHONPATH=compat-tests/lib python3 -c 'import testkit; print(testkit.released.program())' | tail -n 1
full-volumes: build build-disk-store ## small volumes under a znode leak, a steady queue and a full disk
	RELEASED="$(or $(RELEASED),$$($(BUILD_RELEASED)))" compat-tests/pytest compat-tests/disk-store/test_full_volume.py --long

.PHONY: large-recovery
large-recovery: build build-disk-store ## undo, restores and backups of a tree of four times RECOVERY_MEMORY_MIB (192); as root
	compat-tests/pytest compat-tests/disk-store --long -k four_times_the_memory -s

compat-disk-store: build-disk-store ## the integration tests of make gate with the disk store and no cache; select with STAGES="java chaos"
	TEST_PROFILE=disk PADDOCK=$(abspath $(or $(DISK_STORE),target/disk-store/paddock)) compat-tests/run $(STAGES)

ensemble-chaos: build ## ensembles of three and five servers under faults for CHAOS_SECONDS (3600); as root in network namespaces
	compat-tests/chaos/ensemble

compositions: build ## faults in every three-server mix of ZooKeeper and Paddock, for COMPOSITIONS (200) rounds
	compat-tests/chaos/compositions --rounds $(COMPOSITIONS)

leader-changes: build ## CHANGES (100) kills, stops and transfers of the leader under CLIENTS (1000); Curator and ClickHouse; as root, 15 minutes
	compat-tests/pytest compat-tests/leader-change --long

self-repair-rounds: build build-disk-store ## wiped and corrupt members under load: REPAIR_ROUNDS (300); mixed ensembles: MIXED_ROUNDS (50)
	REPAIR_ROUNDS=$(REPAIR_ROUNDS) MIXED_ROUNDS=$(MIXED_ROUNDS) compat-tests/pytest compat-tests/self-repair --long -m long -n 2

.PHONY: procedures
procedures: build build-disk-store ## SEQUENCES (500) of operators' procedures, with ZooKeeper as the control; PROCEDURES=--help
	SEQUENCES=$(SEQUENCES) $(if $(RELEASED),RELEASED=$(RELEASED)) compat-tests/pytest compat-tests/procedures --long -k sequence -n 4 \
		--resume --control 25 $(PROCEDURES)

tenants-long: build ## five real clients throttled to one request per second for ten session timeouts; fairness between two heavy tenants
	compat-tests/pytest compat-tests/tenants --long

hosts-long: build ## 50 agents under 20 changes a second; locks under ROUNDS (20) rounds of ten faults, 2 minutes each
	ROUNDS=$(ROUNDS) compat-tests/pytest compat-tests/hosts --long -m long

AGENT_TESTS = AGENT_FAULTS=$(AGENT_FAULTS) compat-tests/pytest compat-tests/agent --long
# The busy pair requires an agent to restart within 2 s, which two cores cannot ensure beside 17 other tests.
agent-faults: build ## AGENT_FAULTS (200) faults on MariaDB and MySQL 8.4, fewer on MariaDB 11.8 and MySQL 9; PostgreSQL; as root, 45 minutes; AGENT=--help
	$(AGENT_TESTS) -n 18 -k "(survives_faults and mariadb and not busy_pair) or postgresql or elections or idle_agents or java_servers \
		or last_resort or replaced or special_cases" $(AGENT)
	$(if $(AGENT),,$(AGENT_TESTS) -n 2 -k 'busy_pair and mariadb')
	$(if $(AGENT),,$(AGENT_TESTS) -n 3 -k 'survives_faults and mysql-8.4')
	$(if $(AGENT),,$(AGENT_TESTS) -n 3 -k 'survives_faults and mysql-9')

agent-recipes: build ## database copies, scheduled events, adoption and setup errors, on each tested MariaDB and MySQL; as root, 10 minutes
	$(AGENT_TESTS) -n 7 -k 'the_recipe or the_tutorial'

.PHONY: agent-everyday
agent-everyday: build ## AGENT_ACTIONS (150) actions and faults on MariaDB and MySQL 8.4; TLS, new hosts, adoption; as root, 30 minutes
	$(AGENT_TESTS) -n 4 -k 'survives_maintenance or released_agent'
	$(AGENT_TESTS) -n 3 -k everyday_actions

.PHONY: agent-backups
agent-backups: build ## backups during 100 faults on MariaDB and 40 on MySQL 8.4, drawn from AGENT_SEED (0); as root, 40 minutes
	$(AGENT_TESTS) -n 3 -k 'test_backups or the_runbook or hidden_problem' $(AGENT)

.PHONY: agent-procedures
agent-procedures: build ## AGENT_RUNS (60) agent procedures with operator errors, on MariaDB and MySQL 8.4; as root, 30 minutes
	RESUME=true $(AGENT_TESTS) -n 4 -k procedures

agent-times: build ## write downtime after a switchover, a database crash and a host failure, on MySQL and MariaDB; as root, 3 minutes
	$(AGENT_TESTS) -n 2 -k downtime

.PHONY: two-sites
two-sites: build ## recovery times and lost rows of examples/two-sites; select with SCENARIO=uplink; as root, 12 minutes
	compat-tests/pytest compat-tests/two-sites --long -n 2 -k '$(SCENARIO)'

agent-tutorials: build ## the tutorials for MariaDB and MySQL, word for word, on eight hosts with systemd; as root
	PADDOCK=$(PADDOCK) compat-tests/pytest compat-tests/packages/test_deployment.py --long -k tutorial

soak: build ## 2,000 sessions for SOAK_SECONDS (1800): memory and open files stay flat
	compat-tests/chaos/soak

# Each target has its own directory, so that both can run at the same time.
SOAK_ENSEMBLE = mkdir -p compat-tests/.work && compat-tests/pytest --long --basetemp=compat-tests/.work/$@ compat-tests/chaos/test_soak.py
.PHONY: soak-ensemble soak-disk-store
soak-ensemble: build ## three servers in cgroups, with mass expiries, crashes and restarts for SOAK_SECONDS (1800); as root
	$(SOAK_ENSEMBLE) -k '[memory]'

soak-disk-store: build-disk-store ## soak-ensemble with the disk store
	$(SOAK_ENSEMBLE) -k '[disk]'

.PHONY: years
years: build build-disk-store ## servers, agents and archivers through MONTHS (120) simulated months, with both stores; 10 minutes
	MONTHS=$(MONTHS) compat-tests/pytest compat-tests/years --long -n 2

.PHONY: production
production: build build-disk-store ## PRODUCTION_SEEDS (100) random deployments under random events, six at a time; as root, 35 minutes
	PRODUCTION_SEEDS=$(PRODUCTION_SEEDS) $(if $(RELEASED),RELEASED=$(RELEASED)) \
		compat-tests/pytest compat-tests/production/test_production.py --long -m long -n 6

.PHONY: costs
costs: build build-disk-store ## bytes, outages and idle CPU time on fixed seeds, compared with the last release; as root, 15 minutes
	RELEASED="$(or $(RELEASED),$$($(BUILD_RELEASED)))" compat-tests/pytest compat-tests/production/test_costs.py --long -n 3 -rP

.PHONY: memory-long
memory-long: build build-disk-store ## memory-exhausting loads, alone and combined, in cgroups of MEMORY_MIB (192), with both stores
	compat-tests/pytest compat-tests/memory --long --ignore compat-tests/memory/test_wide.py

.PHONY: stalled-learners
stalled-learners: build build-disk-store ## twenty stalled observers, or one stalled follower, beside voters in cgroups of 128 MiB; as root
	compat-tests/pytest compat-tests/memory/test_wide.py --long

hostile: build ## attacks by clients, larger than in make gate; HOSTILE=--table compares with ZooKeeper
	compat-tests/hostile/run $(HOSTILE)

tls: build ## TLS in every mix of ZooKeeper and Paddock servers, with rolling restarts; four minutes
	compat-tests/pytest compat-tests/tls --long
	compat-tests/pytest compat-tests/tls-chains --long

sasl: build ## four clients with passwords and Kerberos against ZooKeeper and Paddock, and mixed ensembles; three minutes
	compat-tests/pytest compat-tests/sasl --long

tls-clients: build ## six clients through TLS against nine setups of ZooKeeper and Paddock; a minute
	compat-tests/pytest compat-tests/tls-clients --long

differential-long: build ## compares ZooKeeper's and Paddock's responses to DIFFERENTIAL_RUNS (400) times 2,500 random requests; 30 minutes
	compat-tests/differential/run --long --runs $(DIFFERENTIAL_RUNS)

.PHONY: archive-long
archive-long: build ## four object stores and a mount, RESTORES (100) after kills, a disaster, load, RECONNECTS (200); 20 minutes
	compat-tests/pytest compat-tests/archive --long

.PHONY: chores-long
chores-long: build ## an upgrade, turning on TLS, growth, a migration and a backup into a bucket, under the load of Curator and kazoo
	compat-tests/pytest compat-tests/chores --long

.PHONY: hidden-faults
hidden-faults: build ## HIDDEN_FAULTS (60) ensembles with a hidden fault must survive what `status` promises; as root, 5 minutes
	HIDDEN_FAULTS=$(HIDDEN_FAULTS) compat-tests/pytest compat-tests/tolerance --long -m long -n 6

.PHONY: incidents
incidents: build ## 35 incidents whose cause the log and `paddock status` must name, and false alarms; as root, with nft, 4 minutes
	compat-tests/pytest compat-tests/incidents --long -n 14

.PHONY: environments-long
environments-long: build build-disk-store ## 200 sets of JVM flags and environment files against ZooKeeper; links under root's commands
	compat-tests/pytest compat-tests/environments --long

metrics-long: build build-disk-store ## Telegraf's input plugin against `mntr` of ZooKeeper and Paddock; takes minutes to build
	compat-tests/pytest compat-tests/metrics --long -m long

.PHONY: history-long
history-long: build build-disk-store ## undo on a model, both stores (UNDOS, 100) and ZooKeeper; a change feed of WRITES (1000000) writes
	UNDO_CASES=10000 $(CARGO) test --workspace --locked --lib commands::history
	compat-tests/pytest compat-tests/history --long

web-long: build ## the web page in Chromium, also with a million children; keeps the screenshots
	compat-tests/pytest compat-tests/web --long

.PHONY: upgrade
upgrade: build ## a rolling upgrade from the last release, and a downgrade
	compat-tests/pytest compat-tests/upgrade

migration: build ## moves an ensemble of Java servers to Paddock and back under load, ROUNDS (20) times
	compat-tests/migration/run --rounds $(ROUNDS)

.PHONY: migration-releases
migration-releases: build ## RELEASE_ROUNDS (5) migrations and rollbacks per old ZooKeeper release, rolling and with downtime; resumable
	compat-tests/migration/run --releases --rounds $(RELEASE_ROUNDS)

.PHONY: zookeeper-newest
zookeeper-newest: build build-disk-store ## migrations and rollbacks with ZooKeeper 3.9.7 and 3.10.0, and the differential tests against 3.10.0; 10 minutes
	compat-tests/pytest compat-tests/zookeeper-3.10 --long
	compat-tests/migration/run --releases 3.9.7 3.10.0 --rounds 2
	compat-tests/differential/run --release 3.10.0

# The three Java servers have heaps of 3 GB; each member needs some 2 GB of disk.
migration-large: build ## one migration and rollback with LARGE_ZNODES (2000000) znodes and LARGE_SESSIONS (10000) sessions
	compat-tests/migration/run --large --znodes $(LARGE_ZNODES) --sessions $(LARGE_SESSIONS)

packages-long: ## from a fresh clone: containers, the Debian package under systemd; as root
	$(if $(filter file,$(origin PADDOCK)),env -u PADDOCK) compat-tests/pytest compat-tests/packages/test_deployment.py --long

.PHONY: platforms
platforms: ## the part of packages-long that tests glibc 2.17, arm64 under qemu, and the RPM under systemd; as root
	env -u PADDOCK IN_PLACE=true compat-tests/pytest compat-tests/packages/test_deployment.py --long -k platform

.PHONY: kubernetes
kubernetes: build ## image and chart under a kubelet: install, upgrade, lost PVCs, migration from Bitnami's chart; as root, 20 minutes
	$(if $(RELEASED),RELEASED=$(RELEASED)) compat-tests/pytest compat-tests/kubernetes --long

.PHONY: hadoop
hadoop: build ## docs/operating/hadoop.md word for word: HDFS and YARN move to Paddock during a job, and HBase's own ZooKeeper; as root
	compat-tests/pytest compat-tests/managers --long

products: build ## Kafka, HBase, Hadoop, Pulsar, Solr, ClickHouse, Flink and Vault on an ensemble whose servers are killed
	compat-tests/products/run

zookeeper-suite: build ## ZooKeeper's own SASL tests against server processes; a few minutes
	compat-tests/pytest compat-tests/zookeeper-suite --long
