package lint

import (
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
)

// floors lists the packages from the top to the ground. A package imports only from lower floors, or from its own floor
// where the floor is marked as one whose packages know each other. The first matching prefix counts.
var floors = []struct {
	name     string
	packages []string
	// mutual floors hold packages that may import each other.
	mutual bool
}{
	{"command", []string{"cmd/", "test/", "bench", "web/openapi", "examples/experts"}, true},
	{"shells", []string{"coordinator", "paramserver", "worker", "serve", "agent", "client", "sdk"}, false},
	{"domain", []string{
		"internal/explain/health", "internal/serve/sample",
		"internal/security/rbac", "internal/security/vault", "coordinator/state", "coordinator/schedule", "internal/explain/timeline", "training",
		"workflow", "drill", "model", "dataloader", "checkpoint", "earlier", "serve/traffic", "serve/feedback",
		"internal/serve/auth", "serve/route", "internal/serve/discovery", "serve/measure",
		"slurm",
	}, true},
	{"foundations", []string{"api/", "examples", "python", "web", "internal/blob", "internal/blob/cas", "internal/host/software", "internal/security/scope", "internal/control", "internal/test/memnet", "internal/fault/inject", "internal/telemetry", "internal/series", "internal/series/history", "internal/plugin", "internal/security/pki", "internal/security/enroll", "internal/transport", "internal/wording"}, true},
	{"ground", []string{"internal/kernel", "internal/drift", "internal/kernel/random", "internal/edition", "internal/transport/shm", "internal/transport/wire", "internal/kernel/raw", "internal/sparse", "internal/apijson", "internal/datetime", "internal/formula", "internal/datetime/cron", "internal/test/allocs", "internal/host/portrange", "internal/host/uid", "internal/host/sandbox", "internal/security/redact", "internal/host/atomicfile", "internal/glob", "internal/shell", "internal/fault/planted", "internal/linkfail", "internal/fault", "test/lint"}, true},
}

// crossings are the arrows between shells that the architecture allows, each with its reason.
var crossings = map[[2]string]string{
	{"worker", "paramserver"}: "workers push and pull through the server's own client",
	{"worker", "serve"}:       "a model from elsewhere answers before it is exported, as it does when it is served",
	{"coordinator", "serve"}:  "a model that MLflow's client registers answers before it is a version, as it does when it is served",
	{"serve", "worker"}:       "a model that only its own program can compute is served by it",
	{"coordinator", "client"}: "files that come over HTTP are stored as every client does it",
}

// pure packages decide and never act: what they reach of this module must not touch the world either.
var pure = []string{
	"workflow", "workflow/proposal", "drill",
	"internal/security/rbac", "coordinator/state", "coordinator/schedule", "coordinator/schedule/trace", "coordinator/runs/filter", "coordinator/runs/summary", "coordinator/runs/tensorboard", "internal/explain/timeline", "internal/explain",
	"training", "training/shard", "training/optim", "training/codec", "training/ledger",
	"internal/explain/health",
	"model",
	"internal/serve/auth",
	"internal/serve/sample",
	"serve/measure",
	"serve/protocol",
	"serve/queue",
	"serve/route",
	"serve/traffic",
	"slurm", "slurm/format",
	"internal/linkfail",
	"internal/drift", "coordinator/internal/driftsummary",
	"internal/fault", "internal/kernel", "internal/kernel/random", "internal/apijson", "internal/datetime", "internal/formula", "internal/datetime/cron",
}

// worldly are the packages through which code touches the world.
var worldly = []string{"net", "net/http", "os", "os/exec", "syscall", "log/slog", "log", "google.golang.org/grpc", "github.com/hashicorp/raft"}

func floorOf(path string) int {
	best, length := -1, -1
	for i, floor := range floors {
		for _, prefix := range floor.packages {
			match := path == strings.TrimSuffix(prefix, "/") || strings.HasPrefix(path, strings.TrimSuffix(prefix, "/")+"/")
			if match && len(prefix) > length {
				best, length = i, len(prefix)
			}
		}
	}
	return best
}

func shellOf(path string) string {
	name, _, _ := strings.Cut(path, "/")
	return name
}

func TestImportsGoDownOnly(t *testing.T) {
	for path, p := range load(t, 0, "...") {
		from := floorOf(path)
		if from < 0 {
			t.Errorf("%s has no floor: add it to floors, or give it a home below a package that has one", path)
			continue
		}
		for imported := range p.Imports {
			target, ok := strings.CutPrefix(imported, module)
			if !ok {
				continue
			}
			to := floorOf(target)
			sameShell := shellOf(path) == shellOf(target)
			_, crossing := crossings[[2]string{shellOf(path), shellOf(target)}]
			if to > from || to == from && (floors[from].mutual || sameShell || crossing) {
				continue
			}
			t.Errorf("%s (%s) imports %s (%s): imports go down only", path, floors[from].name, target, floors[max(to, 0)].name)
		}
	}
}

func TestPurePackagesDoNotTouchTheWorld(t *testing.T) {
	ours := load(t, 0, "...")
	for _, path := range pure {
		p := ours[path]
		if p == nil {
			t.Errorf("pure package %s does not exist", path)
			continue
		}
		for _, chain := range worldlyChains(ours, path, map[string]bool{}) {
			t.Errorf("%s is pure but reaches the world: %s", path, chain)
		}
	}
}

// worldlyChains follows imports through this module. Generated code is passed over: messages and service stubs share a
// package, and a message does nothing by itself.
func worldlyChains(ours map[string]*packages.Package, path string, seen map[string]bool) []string {
	if seen[path] || strings.HasPrefix(path, "api/") {
		return nil
	}
	seen[path] = true
	var chains []string
	for imported := range ours[path].Imports {
		for _, world := range worldly {
			if imported == world {
				chains = append(chains, path+" → "+imported)
			}
		}
		if target, ok := strings.CutPrefix(imported, module); ok && ours[target] != nil {
			for _, chain := range worldlyChains(ours, target, seen) {
				chains = append(chains, path+" → "+chain)
			}
		}
	}
	return chains
}
