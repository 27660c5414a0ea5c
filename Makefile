# Requires Go, git and make. Go downloads everything else.
export CGO_ENABLED ?= 0
export GOFLAGS := $(shell tools/goflags)
# The compiler, the linker and the tests retain little memory, so they need less CPU time with a lazy garbage collector.
export GOGC ?= 400
# Measurements and demos run with Go's default.
DEFAULT_GC := env -u GOGC
TOOL := go tool -modfile=tools/go.mod
BUF ?= go tool -modfile='$(CURDIR)/tools/go.mod' buf
BUILD := go build -ldflags "-s -w" -o bin/weir
VERSION := $(shell cat cmd/weir/VERSION)

# missing skips a target whose tool is not installed. In CI (CI=true) it fails instead.
missing = { echo "make $@: $(if $(filter true,$(CI)),FAILED,SKIPPED): it needs $(1)"; exit $(if $(filter true,$(CI)),1,0); }
REPORT := go run ./test/report
# Go reuses the results of unchanged packages, except in CI.
UNCACHED := $(if $(filter true,$(CI)),-count 1)
# The limit of a whole test binary. A test that hangs fails earlier, with the logs of its processes.
TIMEOUT := -timeout 45m

.PHONY: help build build-test package quickstart test test-affected test-e2e test-race test-arm64 test-simulator test-faults test-python test-pytest test-python-cpu test-python-oldest test-kubernetes manifests test-slurm test-web python soak lint lint-python lint-web bench generate check-generated web check-web docs
.PHONY: ci soak-trailers check-release release publish lint-platforms lint-protos lint-workflows vulncheck

help: ## show this help
	@awk -F ':.*## ' '/^[a-z-]+:.*## / {printf "  make %-16s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

build: ## build bin/weir, a static binary
	@$(BUILD) ./cmd/weir

build-test: ## build bin/test/weir, which has wider timeouts for tests on a busy machine
	@go build -ldflags "-s -w -X github.com/weir-ml/weir/internal/wait/timescale.build=test" -o bin/test/weir ./cmd/weir

quickstart: ## build, then train through a fault, serve and rewind
	@echo "Building bin/weir. The first build takes a few minutes; the demo then takes seconds."
	@tools/with-progress "modules downloaded" go list -deps ./cmd/weir
	@tools/with-progress "of $$(go list -deps ./cmd/weir | wc -l | tr -d ' ') packages compiled" $(BUILD) -v ./cmd/weir
	@$(DEFAULT_GC) bin/weir quickstart

# Packages whose tests all start real processes. Each test binary takes seconds to link, so 'make test' omits them.
PROCESS_SUITES := ./test/hosts ./cmd/weir/internal/bench
ONLY_QUICK := grep -vxF "$$(go list $(PROCESS_SUITES) ./test/large)"
QUICK_TEST := go test -json -vet=off $(UNCACHED) -short -skip '^TestPython' -p 3 $(TIMEOUT)

# The longest suites start first.
test: ## run the unit, property and in-process cluster tests, and a few end-to-end tests
	$(QUICK_TEST) ./test/cluster ./test/e2e $$(go list ./... | $(ONLY_QUICK)) | $(REPORT)

BASE ?= main
test-affected: ## like test, but only the packages that the changes since BASE=main affect
	@packages=$$(go run ./test/internal/affected '$(BASE)') || exit; \
	[ -n "$$packages" ] || { echo "make $@: nothing has changed since $(BASE); set BASE to an earlier commit"; exit; }; \
	$(QUICK_TEST) $$(echo "$$packages" | $(ONLY_QUICK)) | $(REPORT)

test-e2e: build-test ## run the end-to-end tests with real processes; as root, also those with several machines
	WEIR_TEST_BINARY=$(CURDIR)/bin/test/weir go test -json -vet=off $(UNCACHED) -skip '^TestPython' $(TIMEOUT) \
		./test/e2e $(PROCESS_SUITES) | $(REPORT)

# Concurrent packages whose tests are fast enough under the race detector. The soak checks the others.
RACE ?= ./worker ./coordinator/internal/core/consensus ./serve/mux ./internal/transport ./paramserver ./serve/gateway
test-race: ## run the concurrent packages under the race detector; needs a C compiler
	@command -v $$(go env CC) >/dev/null || $(call missing,a C compiler); \
	CGO_ENABLED=1 go test -json -vet=off -race -exec "'$(CURDIR)/test/race-exec'" -short -skip '^TestPython' -count 1 \
		$(TIMEOUT) $(RACE) | $(REPORT)

# Only packages with few dependencies, because each must be cross-compiled.
ARM64 := GOOS=linux GOARCH=arm64
test-arm64: ## run the kernel tests and a training digest for arm64 under emulation; needs qemu-user
	@command -v qemu-aarch64 >/dev/null || $(call missing,qemu-aarch64 from the package qemu-user); \
	set -e; $(ARM64) go vet ./internal/kernel; \
	$(ARM64) go test -vet=off $(UNCACHED) -exec qemu-aarch64 -short $(TIMEOUT) ./internal/kernel; \
	$(ARM64) go test -vet=off $(UNCACHED) -exec qemu-aarch64 -run '^TestTrainingDigestIsPortable$$' $(TIMEOUT) ./model

SCHEDULES ?= 10000
test-simulator: ## run the training protocol under simulated fault schedules
	go test -count 1 -v -run TestAnySchedule ./test/sim -schedules $(SCHEDULES)

test-faults: build test-simulator ## run the training simulator and a one-minute fault drill
	$(DEFAULT_GC) bin/weir drill run examples/drills/soak.yaml --local --time 1m --shrink 0

TEST_PYTHON := $(CURDIR)/.tools/test-python
# These tests need one particular build of PyTorch, so test-python-cpu runs them.
CPU_BUILD_TESTS := ^TestPythonResumesScriptsOfEarlierReleases$$
# These tests keep a CPU busy, so more than two at a time only slow each other down. The longest suite starts first.
# pytest runs beside the Go tests, as one more package would.
test-python: ## run pytest, and the Go tests that need PyTorch and other Python packages; installs them once
	@command -v python3 >/dev/null || $(call missing,Python 3.14); \
	test/python/install $(TEST_PYTHON) || exit; \
	export WEIR_TEST_PYTHON=1 WEIR_PYTHON=$(TEST_PYTHON)/bin/python; \
	$$WEIR_PYTHON -m pytest -q -m 'not long and not cpu_build' & \
	go test -json -vet=off -count 1 $(TIMEOUT) -parallel 2 -run '^TestPython' -skip '$(CPU_BUILD_TESTS)' ./test/e2e \
		$$(grep -rl --exclude-dir='.tools' --exclude-dir=node_modules --include='*_test.go' '^func TestPython' . | xargs -n 1 dirname | sort -u) | $(REPORT); \
	status=$$?; wait $$! && exit $$status

test-pytest: ## run only pytest, with its long tests and all Python packages; installs them once
	@command -v python3 >/dev/null || $(call missing,Python 3.14); \
	test/python/install $(TEST_PYTHON) && WEIR_TEST_PYTHON=1 WEIR_PYTHON=$(TEST_PYTHON)/bin/python $(TEST_PYTHON)/bin/python -m pytest -q -m 'not cpu_build'

CPU_PYTHON := $(CURDIR)/.tools/python-versions/frameworks-cpu
test-python-cpu: ## test the stand-in for CUDA and the scripts of earlier releases, on PyTorch's CPU build; installs it once
	@command -v micromamba >/dev/null || $(call missing,micromamba); \
	test/python/install-versions $(CPU_PYTHON) frameworks-cpu && \
	export WEIR_TEST_PYTHON=1 WEIR_PYTHON=$(CPU_PYTHON)/bin/python && \
	$$WEIR_PYTHON -m pytest -q -m cpu_build python/tests/integrations/test_cuda.py && \
	go test -json -vet=off -count 1 $(TIMEOUT) -run '$(CPU_BUILD_TESTS)' ./test/e2e | $(REPORT)

OLDEST_PYTHON := $(CURDIR)/.tools/oldest-python
# The tests in python/tests/integrations need packages that python/pyproject.toml does not list.
test-python-oldest: ## test the Python package on the oldest versions that it supports; installs them once
	@command -v micromamba >/dev/null || $(call missing,micromamba); \
	test/python/install-oldest $(OLDEST_PYTHON) && \
	export PATH="$(OLDEST_PYTHON)/bin:$$PATH" WEIR_TEST_PYTHON=1 WEIR_PYTHON=$(OLDEST_PYTHON)/bin/python && \
	$$WEIR_PYTHON -m pytest -q --ignore python/tests/integrations && \
	go test -json -vet=off -count 1 $(TIMEOUT) -parallel 2 ./python | $(REPORT)

TEST_KUBERNETES := $(CURDIR)/.tools/kubernetes
test-kubernetes: build-test ## test on a real Kubernetes node; needs root, and installs its programs once
	@command -v micromamba >/dev/null && command -v dpkg >/dev/null || $(call missing,micromamba and a Debian system); \
	test/kubernetes/install $(TEST_KUBERNETES) && \
	WEIR_TEST_KUBERNETES=$(TEST_KUBERNETES) WEIR_TEST_BINARY=$(CURDIR)/bin/test/weir go test -v -vet=off -count 1 $(TIMEOUT) ./test/kubernetes

manifests: ## regenerate deploy/kubernetes from the Helm chart; needs helm
	PATH="$(TEST_KUBERNETES)/bin:$$PATH" deploy/helm/render deploy/kubernetes

test-slurm: build-test ## run the same batch scripts on Weir and on Slurm, if it is installed
	@command -v sbatch >/dev/null || [ "$(CI)" != true ] || $(call missing,slurm-wlm)
	export WEIR_TEST_SLURM=1 WEIR_TEST_BINARY=$(CURDIR)/bin/test/weir; go test -vet=off -count 1 -run '^TestSbatchScriptsOnWeir$$' ./test/e2e & \
	go test -vet=off -count 1 -run '^TestSbatchScriptsOnSlurm$$' ./test/e2e; slurm=$$?; wait $$! && exit $$slurm # side by side: both wait for a time limit

ci: ## run the checks that every change must pass; needs root, Debian and cgroup v1
	@.ci/run

soak: ## run all long jobs, or with FOR=1h those that have waited longest; see 'test/soak --help'
	@$(DEFAULT_GC) test/soak $(if $(FOR),--for $(FOR))

soak-trailers: ## print the new soak results of this machine, for a commit message
	@test/soak --trailers

check-release: ## list every reason why this commit cannot be released
	@test/soak --check-release

release: ## check, package and tag this commit; pushes nothing
	@test/soak --release

# dist/ may also hold files of other versions, which the checksums omit.
publish: ## upload the packages in dist/ to a draft release on GitHub; needs gh and the pushed tag
	@git tag --points-at HEAD | grep -qxF v$(VERSION) || { echo "make $@: this commit is not tagged v$(VERSION); run 'make release'"; exit 1; }
	cd dist && gh release create v$(VERSION) --draft --verify-tag --title "Weir $(VERSION)" --notes "CHANGELOG.md lists the changes." \
		checksums.txt $$(awk '{print $$2}' checksums.txt)

# It is not part of CI, because its result changes with the database.
vulncheck: ## report known vulnerabilities in the Go code that Weir calls; needs vuln.go.dev
	go run golang.org/x/vuln/cmd/govulncheck@v1.10.0 -tags clouds ./...

# conda-forge's build spares CI the time to compile it. The empty flags keep the result independent of other installed linters.
ACTIONLINT_VERSION := 1.7.12
ACTIONLINT := .tools/actionlint-$(ACTIONLINT_VERSION)
lint-workflows: ## check the GitHub workflows with actionlint; installs it once
	@command -v micromamba >/dev/null || $(call missing,micromamba); \
	[ -x $(ACTIONLINT)/bin/actionlint ] || \
		micromamba create -y -q -p "$(CURDIR)/$(ACTIONLINT)" -c conda-forge --override-channels actionlint=$(ACTIONLINT_VERSION) || exit; \
	$(ACTIONLINT)/bin/actionlint -shellcheck= -pyflakes= -config-file .github/actionlint.yaml .github/workflows/*.yml

lint: ## check formatting, and run static analysis on Go and protobuf files
	@files=$$($(TOOL) gofumpt -l .) && [ -z "$$files" ] || { echo "make lint: gofumpt would change these files:" $$files; exit 1; }
	go vet ./...
	$(TOOL) staticcheck ./...
	$(BUF) lint

lint-platforms: ## check the types of the code for macOS and the build tag clouds
	go run ./test/internal/typecheck

lint-protos: ## check that the protobuf files are compatible with every release
	@for release in test/lint/testdata/protos/*.binpb.gz; do \
		$(BUF) breaking --against $$release || { echo "make $@: api/ breaks $$release; see docs/internals/compatibility.md"; exit 1; }; done

PYTHON_TOOLS := .tools/python/bin
$(PYTHON_TOOLS)/mypy:
	python3 -m venv .tools/python && $(PYTHON_TOOLS)/pip -q install ruff==0.17.9 mypy==2.5.0

# mypy reads the types of PyTorch and NumPy from the environment of the tests.
lint-python: ## check formatting, lints and types of the Python code
	@$(MAKE) -s $(PYTHON_TOOLS)/mypy || $(call missing,Python 3.14 and its package index); \
	$(PYTHON_TOOLS)/ruff format --check . && $(PYTHON_TOOLS)/ruff check . && $(PYTHON_TOOLS)/mypy --python-version 3.10 --strict --ignore-missing-imports tools/site && \
	$(PYTHON_TOOLS)/python python/lint.py $$($(PYTHON_TOOLS)/ruff check --show-files . | grep '\.py$$') && \
	test/python/install $(TEST_PYTHON) && \
	cd python && ../$(PYTHON_TOOLS)/mypy --python-executable $(TEST_PYTHON)/bin/python weir

$(PYTHON_TOOLS)/pyproject-build: $(PYTHON_TOOLS)/mypy
	$(PYTHON_TOOLS)/pip -q install build==1.6.1

PLATFORMS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64
# The build "clouds" adds Google Cloud Storage and Azure Blob Storage.
BUILDS ?= lean clouds
package: build ## build archives, deb and rpm packages, container images, wheels and checksums in dist/
	@rm -rf dist/build && mkdir -p dist/build/completions && for p in $(PLATFORMS); do for b in $(BUILDS); do \
		case $$b in lean) tags= ;; clouds) tags=clouds ;; *) echo "make $@: BUILDS may list only lean and clouds"; exit 1 ;; esac; \
		echo "building $$b for $$p" && GOOS=$${p%/*} GOARCH=$${p#*/} go build -trimpath -tags "$$tags" -ldflags "-s -w" \
			-o dist/build/$${p%/*}_$${p#*/}/weir$${tags:+-$$tags} ./cmd/weir || exit 1; done; done
	@bin/weir manual dist/build/man > dist/build/manual.log && bin/weir completion bash > dist/build/completions/weir.bash && \
		bin/weir completion zsh > dist/build/completions/_weir && bin/weir completion fish > dist/build/completions/weir.fish
	@if $(MAKE) -s $(PYTHON_TOOLS)/pyproject-build; then builder=$(CURDIR)/$(PYTHON_TOOLS)/pyproject-build; \
		else ( $(call missing,Python 3.14 and its package index for the wheels) ) || exit 1; fi; \
	cd tools/package && go test . && go run . -built ../../dist/build -out ../../dist -version $(VERSION) -time $$(git log -1 --format=%ct) -wheel-builder "$$builder"
	@rm -r dist/build && ls -sh dist

python: build $(PYTHON_TOOLS)/pyproject-build ## build the Python wheel for this machine, with bin/weir in it, in dist/
	@WEIR_BINARY=$(CURDIR)/bin/weir $(PYTHON_TOOLS)/pyproject-build -q --outdir dist python && ls dist

DOCS_TOOLS := .tools/docs/bin
$(DOCS_TOOLS)/mkdocs:
	python3 -m venv .tools/docs && $(DOCS_TOOLS)/pip -q install mkdocs==1.6.1 mkdocs-material==9.8.4

docs: $(DOCS_TOOLS)/mkdocs ## build the searchable documentation site in dist/site; needs Python
	@NO_MKDOCS_2_WARNING=1 $(DOCS_TOOLS)/mkdocs build && echo "To view the site, run: python3 -m http.server -b 127.0.0.1 -d dist/site 8080"

# The console's build output is committed, so that everything else needs only Go.
web/node_modules/.current: web/package-lock.json
	@node -e 'process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)' || { echo "make: the console needs Node 26 or newer"; exit 1; }
	cd web && npm ci --no-audit --no-fund && touch node_modules/.current

web: web/node_modules/.current ## build the console from web/src
	cd web && npm run -s types && npm run -s build

check-web: web ## fail if the committed console build is stale
	@[ -z "$$(git status --porcelain -- web/dist web/src/api/schema.ts)" ] || { git status --short -- web/dist web/src/api/schema.ts; echo "make: the built console is not current: run 'make web' and commit"; exit 1; }

lint-web: web/node_modules/.current ## check types and formatting of the console
	cd web && npm run -s check

# The headless shell needs half the CPU time of the full browser, which renders its own user interface for every test.
CHROMIUM ?= $(shell command -v chromium-headless-shell || echo chromium)
test-web: build-test ## test the console in Chromium against a cluster
	@command -v node >/dev/null || $(call missing,Node 26 or newer); \
	command -v "$(CHROMIUM)" >/dev/null || $(call missing,Chromium or CHROMIUM=/path/to/chrome); \
	$(MAKE) -s web/node_modules/.current && cd web && WEIR=$(CURDIR)/bin/test/weir CHROMIUM=$$(command -v "$(CHROMIUM)") npm test

bench: build ## run all benchmarks, each beside a baseline
	@for part in kernel data ps checkpoint train startup control queue serving; do $(DEFAULT_GC) bin/weir bench $$part || exit 1; echo; done

# The Python reference describes python/weir/steps.py, which ./workflow writes.
generate: ## regenerate generated code and reference pages
	$(BUF) generate
	cd model/onnxpb && $(BUF) generate
	go generate ./workflow ./...
	cp cmd/weir/VERSION python/weir/VERSION
	sed -E -i.old 's/^(version|appVersion): .*/\1: $(VERSION)/' deploy/helm/weir/Chart.yaml && rm deploy/helm/weir/Chart.yaml.old

check-generated: generate ## fail if generated files are stale
	@git diff --exit-code || { echo "make: generated code is not current: run 'make generate' and commit"; exit 1; }
