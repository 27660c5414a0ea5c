package lint

import (
	"slices"
	"strings"
	"testing"
)

// An area is a group of directories with one responsibility. Its packages may import each other.
type area struct {
	name string
	// directories include their subdirectories, unless a longer path of another area matches.
	directories string
	// imports are the other areas that it may import. They must come earlier in the list, which rules out cycles. Every
	// area may import "base".
	imports string
}

// areas is the architecture, from the bottom up.
var areas = []area{
	// Libraries that depend on no other area, the generated API and embedded files.
	{"base", `api python web examples internal/edition internal/health internal/humanize internal/invariant internal/kernel
		workflow/notify job internal/test internal/text internal/wait`, ""},
	// Storage, the operating system, the network and security.
	{"platform", `internal/blob internal/control internal/fault internal/host internal/plugin internal/security
		internal/series checkpoint/command checkpoint/tablestore job/hyperparams job/journal
		internal/telemetry internal/transport internal/wal`, ""},

	// The domain.
	{"model", "model model", "platform"},
	{"data", "dataloader dataloader", "platform model"},
	{"checkpoint", "checkpoint checkpoint/loopfiles", "platform model"},
	{"training", "training training/relay", "platform model"},
	{"slurm", "slurm", ""},
	{"inference", "serve serve/internal inference/protocol serve/traffic", "platform model"},
	{"workflow", "workflow job/fork training/settings", "model data training slurm inference"},
	{"runtime", "inference checkpoint job", "platform model data checkpoint training inference workflow"},
	{"state", "state state/explain state/schedule state/runs", "platform model training slurm inference workflow"},

	// Libraries for users' programs.
	{"client", "client", "platform model data workflow"},
	{"sdk", "sdk", "platform model data"},

	// The processes. Only the coordinator's root package may import its API handlers.
	{"paramserver", "paramserver", "platform model checkpoint training workflow runtime"},
	{"worker", "worker", "platform model data checkpoint training workflow runtime paramserver"},
	{"serve", "serve", "platform model data inference runtime"},
	{"agent", "agent", "platform data slurm inference workflow"},
	{"core", "coordinator/internal/core", "platform model state"},
	{
		"http", "coordinator/console coordinator/httpapi coordinator/mlflow coordinator/internal/history",
		"platform inference workflow state client",
	},
	{
		"control", "coordinator/internal coordinator/backup coordinator/runlog",
		"platform model data checkpoint training slurm inference workflow runtime state core http",
	},
	{"service", "coordinator/internal/service", "platform model data training slurm inference workflow state core http control"},
	{"coordinator", "coordinator", "platform data state core http control service"},

	{"cli", "cmd", `platform model data checkpoint training slurm inference workflow runtime state client paramserver worker
		serve agent http control coordinator`},
	{"tools", "test test/sim web/notices web/openapi examples/experts", "platform model data training workflow state client sdk http"},
}

// areaOf returns the index of the area that contains a package, or -1.
func areaOf(path string) int {
	index, longest := -1, 0
	for i, a := range areas {
		for directory := range strings.FieldsSeq(a.directories) {
			if strings.HasPrefix(path+"/", directory+"/") && len(directory) > longest {
				index, longest = i, len(directory)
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

// More than a third of the test binaries link package workflow, and run again after a change in anything that it imports.
func TestWorkflowImportsOnlyTheSettingsOfTraining(t *testing.T) {
	settings := []string{"training", "training/optim"}
	loaded, seen := loadAll(t), make(map[string]bool)
	var visit func(path string)
	visit = func(path string) {
		for imported := range loaded[path].Imports {
			target, ours := strings.CutPrefix(imported, module)
			if !ours || seen[target] {
				continue
			}
			seen[target] = true
			if strings.HasPrefix(target, "training/") && !slices.Contains(settings, target) {
				t.Errorf("workflow depends on %s through %s; move what it needs to one of %v", target, path, settings)
			}
			visit(target)
		}
	}
	visit("workflow")
}
