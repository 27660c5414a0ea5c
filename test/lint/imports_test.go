package lint

import (
	"slices"
	"strings"
	"testing"
)

// An area is a group of packages with one responsibility. Its packages may import each other.
type area struct {
	name string
	// packages are paths within the module. "a/..." includes subdirectories, and the longest match wins.
	packages string
	// imports are the other areas that it may import. They must come earlier in the list, which rules out cycles. Every
	// area may import "base".
	imports string
}

// areas is the architecture, from the bottom up.
var areas = []area{
	// Libraries that do not depend on Weir's domain, the generated API and embedded files.
	{"base", `api/... python web examples internal/apijson internal/datetime/... internal/drift internal/edition
		internal/evaluation internal/formula internal/glob internal/humanize internal/kernel/... internal/linkfail
		internal/notify internal/overload internal/requestid internal/loops internal/runview internal/shell internal/sparse
		internal/test/... internal/timing/... internal/topk internal/wait internal/wording`, ""},
	// Storage, the operating system, the network and security.
	{"platform", `internal/blob/... internal/control internal/exitcode internal/fault/... internal/host/... internal/login
		internal/plugin internal/security/... internal/series/... internal/telemetry internal/transport/...`, ""},

	// The domain.
	{"model", "model/... internal/boost internal/model/forest/... internal/model/onnxpb internal/rowfile/...", "platform"},
	{"data", "dataloader/... internal/sqlquery/...", "platform model"},
	{"checkpoint", "checkpoint", "platform"},
	{"training", "training/... internal/relay", "platform model data"},
	{"slurm", "internal/slurm/... slurm/batch", ""},
	{"inference", `internal/serve/... serve/door serve/feedback serve/measure serve/protocol serve/queue serve/route
		serve/traffic`, "platform model"},
	{"workflow", "workflow/...", "model data training slurm inference"},
	{"runtime", "internal/model/... internal/checkpoint/... internal/stream internal/warmstart", "platform model data checkpoint training inference workflow"},
	{"state", `coordinator/state coordinator/schedule/... coordinator/runs/... coordinator/internal/intervals
		internal/explain/... internal/slurm/format`, "platform model training slurm inference workflow"},

	// Libraries for users' programs.
	{"client", "client", "platform model data workflow"},
	{"sdk", "sdk", "platform model data"},

	// The processes. Only the coordinator's root package may import its API handlers.
	{"paramserver", "paramserver", "platform model checkpoint training workflow runtime"},
	{"worker", "worker/...", "platform model data checkpoint training workflow runtime paramserver"},
	{"serve", "serve/...", "platform model data inference runtime"},
	{"agent", "agent/...", "platform data slurm inference workflow runtime"},
	{"consensus", `coordinator/internal/changefeed coordinator/internal/consensus/... coordinator/internal/fsm
		coordinator/internal/keyring coordinator/internal/leader coordinator/internal/logarchive
		coordinator/internal/metrics coordinator/internal/progress`, "platform model state"},
	{"http", "coordinator/console coordinator/httpapi coordinator/mlflow coordinator/signin", "platform workflow state client"},
	{"control", "coordinator/internal/... coordinator/backup coordinator/runlog", "platform model data checkpoint training slurm inference workflow runtime state consensus http"},
	{"service", "coordinator/internal/service/...", "platform model data training slurm inference workflow runtime state consensus http control"},
	{"coordinator", "coordinator", "platform data runtime state consensus http control service"},

	{"cli", `cmd/... internal/bench internal/bootstrap internal/cli/... internal/devcluster
		internal/drill/... internal/trial`, "platform model data checkpoint training slurm inference workflow runtime state client paramserver worker serve agent http control coordinator"},
	{"tools", "test/... training/sim web/notices web/openapi examples/experts", "platform training workflow state sdk agent http"},
}

// areaOf returns the index of the area that contains a package, or -1.
func areaOf(path string) int {
	index, longest := -1, 0
	for i, a := range areas {
		for pattern := range strings.FieldsSeq(a.packages) {
			root, recursive := strings.CutSuffix(pattern, "/...")
			if (path == root || recursive && strings.HasPrefix(path, root+"/")) && len(root) > longest {
				index, longest = i, len(root)
			}
		}
	}
	return index
}

func TestImportsFollowTheArchitecture(t *testing.T) {
	used := make(map[[2]string]bool)
	for path, p := range loadAll(t) {
		from := areaOf(path)
		if from < 0 {
			t.Errorf("%s belongs to no area; add it to the table", path)
			continue
		}
		for imported := range p.Imports {
			target, ours := strings.CutPrefix(imported, module)
			to := areaOf(target)
			if !ours || to <= 0 || to == from {
				continue
			}
			used[[2]string{areas[from].name, areas[to].name}] = true
			if to > from {
				t.Errorf("%s imports %s, but area %s is above area %s", path, target, areas[to].name, areas[from].name)
			} else if !slices.Contains(strings.Fields(areas[from].imports), areas[to].name) {
				t.Errorf("%s imports %s, but area %s may not import area %s", path, target, areas[from].name, areas[to].name)
			}
		}
	}
	for _, a := range areas {
		for name := range strings.FieldsSeq(a.imports) {
			if !used[[2]string{a.name, name}] {
				t.Errorf("area %s does not import area %s; remove the permission", a.name, name)
			}
		}
	}
}
