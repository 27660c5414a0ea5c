package lint

import (
	"go/ast"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
)

// pure packages make decisions and perform no I/O, so that they can be replayed and simulated. The rule extends to
// everything that they import from this module.
var pure = []string{
	"internal/state", "coordinator/schedule", "coordinator/schedule/trace",
	"coordinator/runs/filter", "coordinator/runs/summary", "coordinator/runs/tensorboard",
	"coordinator/internal/driftsummary", "internal/state/stateview", "internal/state/runnames", "internal/model/evaluation",
	"training", "training/codec", "training/ledger", "training/capacity", "training/profile", "training/optim", "training/server", "training/shard",
	"training/treelog", "training/worker", "internal/transport/relay", "internal/training/trainspec", "internal/run/spike", "internal/run/replay",
	"internal/training/settings", "internal/data/datasize", "workflow", "workflow/proposal", "model",
	"internal/serve/measure", "serve/protocol", "serve/internal/queue", "internal/serve/route", "serve/traffic",
	"internal/serve/auth", "internal/serve/sample",
	"internal/text/datetime", "internal/text/datetime/cron", "internal/text/datetime/timetable",
	"internal/text/apijson", "internal/humanize", "internal/text/formula", "internal/wait/backoff",
	"internal/run/explain", "internal/run/gpuerror", "internal/health", "internal/run/explain/timeline",
	"internal/model/drift", "internal/series/usage", "cmd/weir/internal/drill", "internal/fault", "internal/transport/linkfail", "internal/notify", "internal/security/rbac",
	"internal/control/overload", "internal/kernel", "internal/kernel/random", "internal/slurm", "cmd/weir/internal/cli/slurm/format",
	"internal/model/forest", "internal/model/forest/lightgbm", "internal/model/forest/xgboost",
}

var (
	ioPackages = []string{
		"net", "net/http", "os", "os/exec", "syscall", "log", "log/slog",
		"google.golang.org/grpc", "github.com/hashicorp/raft",
	}
	clockFunctions = []string{"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "Tick", "NewTicker", "NewTimer"}
)

func TestPurePackagesPerformNoIO(t *testing.T) {
	loaded := loadAll(t)
	for _, path := range pure {
		for _, chain := range ioImports(loaded, path, map[string]bool{}) {
			t.Errorf("%s is pure, but imports an I/O package: %s", path, chain)
		}
	}
}

// ioImports returns the import chains from path to ioPackages. It skips generated code, in which the messages share a
// package with the gRPC stubs.
func ioImports(loaded map[string]*packages.Package, path string, seen map[string]bool) (chains []string) {
	if seen[path] || strings.HasPrefix(path, "api/") || loaded[path] == nil {
		return nil
	}
	seen[path] = true
	for imported := range loaded[path].Imports {
		if slices.Contains(ioPackages, imported) {
			chains = append(chains, path+" → "+imported)
		} else if target, ours := strings.CutPrefix(imported, module); ours {
			for _, chain := range ioImports(loaded, target, seen) {
				chains = append(chains, path+" → "+chain)
			}
		}
	}
	return chains
}

func TestPurePackagesUseNoClock(t *testing.T) {
	// Parts of a pure package that were split off are pure too.
	for _, p := range load(t, packages.NeedSyntax, slices.Concat(pure, []string{"workflow/internal/..."})...) {
		for _, file := range p.Syntax {
			ast.Inspect(file, func(n ast.Node) bool {
				if s, ok := n.(*ast.SelectorExpr); ok && slices.Contains(clockFunctions, s.Sel.Name) {
					if x, ok := s.X.(*ast.Ident); ok && x.Name == "time" {
						t.Errorf("%s: a pure package uses time.%s; take the time as an argument", p.Fset.Position(s.Pos()), s.Sel.Name)
					}
				}
				return true
			})
		}
	}
}
