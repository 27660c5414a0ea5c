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
	"state", "state/schedule", "state/schedule/trace",
	"state/runs/filter", "state/runs/summary", "state/runs/tensorboard",
	"coordinator/internal/driftsummary", "state/stateview", "state/runnames", "model/evaluation",
	"training", "training/codec", "job/ledger", "training/capacity", "training/profile", "training/optim", "training/server", "training/shard",
	"training/treelog", "training/worker", "training/relay", "job/trainspec", "training/spike", "training/replay",
	"training/settings", "dataloader/datasize", "workflow", "workflow/proposal", "model",
	"serve/measure", "inference/protocol", "serve/internal/queue", "serve/route", "serve/traffic",
	"serve/auth", "serve/sample",
	"internal/text/datetime", "internal/text/datetime/cron", "internal/text/datetime/timetable",
	"internal/text/apijson", "internal/humanize", "internal/text/formula", "internal/wait/backoff",
	"state/explain", "internal/host/gpuerror", "internal/health", "state/explain/timeline",
	"model/drift", "internal/series/usage", "cmd/weir/internal/drill", "internal/fault", "internal/transport/linkfail", "workflow/notify", "internal/security/rbac",
	"internal/control/overload", "internal/kernel", "internal/kernel/random", "slurm", "cmd/weir/internal/cli/slurm/format",
	"model/forest", "model/forest/lightgbm", "model/forest/xgboost",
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
