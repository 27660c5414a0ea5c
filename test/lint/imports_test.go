package lint

import (
	"slices"
	"strings"
	"testing"
)

// layers is the architecture from the bottom up, as DESIGN.md describes it. A package may import its own layer and those
// below it. It belongs to the layer of the longest directory that contains it.
var layers = []string{
	"api python web examples",
	"internal",
	"model",
	"dataloader",
	"checkpoint",
	"training",
	"slurm",
	"inference",
	"serve",
	"workflow",
	"job",
	"state",
	"client sdk",
	"paramserver",
	"worker",
	"agent",
	// Within the coordinator: consensus, HTTP, the leader's loops, the API handlers, and the process.
	"coordinator/internal/core",
	"coordinator/console coordinator/httpapi coordinator/mlflow coordinator/internal/history",
	"coordinator/internal coordinator/backup coordinator/runlog",
	"coordinator/internal/service",
	"coordinator",
	"cmd",
	"test tools web/notices web/openapi examples/experts",
}

// layerOf returns the index of a package's layer, or -1.
func layerOf(path string) int {
	index, longest := -1, 0
	for i, layer := range layers {
		for directory := range strings.FieldsSeq(layer) {
			if strings.HasPrefix(path+"/", directory+"/") && len(directory) > longest {
				index, longest = i, len(directory)
			}
		}
	}
	return index
}

func TestImportsPointDownward(t *testing.T) {
	for path, p := range loadAll(t) {
		if layerOf(path) < 0 {
			t.Errorf("%s belongs to no layer; add its folder here and to DESIGN.md", path)
			continue
		}
		for imported := range p.Imports {
			if target, ours := strings.CutPrefix(imported, module); ours && layerOf(target) > layerOf(path) {
				t.Errorf("%s imports %s, which is above it", path, target)
			}
		}
	}
}

// More than a third of the test binaries link package workflow, and run again after a change in anything that it imports.
func TestWorkflowImportsOnlyTheSettingsOfTraining(t *testing.T) {
	settings := []string{"training", "training/optim", "training/settings"}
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
