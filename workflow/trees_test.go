package workflow

import (
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
)

func TestCacheKeyCoversSubdirectories(t *testing.T) {
	for _, step := range []*weirv1.Step{
		{Operator: "transform", Config: `{"data": "/t"}`},
		{Operator: "transform", Config: `{"data": "/t/*/*.csv"}`},
		{Operator: "command", Config: `{"command": ["sh", "-c", "count /t | sort"]}`},
	} {
		step.Reuse = true
		files := func(path, digest string) []*weirv1.InputFile {
			return []*weirv1.InputFile{{Path: "/t/k=a/1.csv", Sha256: "aa"}, {Path: path, Sha256: digest}}
		}
		inputs, first := map[string]string{"data": `"/t"`}, files("/t/k=b/1.csv", "bb")
		key := func(files []*weirv1.InputFile) string {
			return ResultKey(&weirv1.Run{Edition: uint32(edition.Newest), OwnFolders: true, Inputs: inputs, Files: files}, step)
		}
		if key(first) == "" || key(first) != key(append(files("/t/k=b/1.csv", "bb"), &weirv1.InputFile{Path: "/other/1.csv", Sha256: "cc"})) {
			t.Errorf("%s: no stable key", step.Config)
		}
		for change, other := range map[string][]*weirv1.InputFile{"content": files("/t/k=b/1.csv", "cc"), "partition value": files("/t/k=c/1.csv", "bb")} {
			if key(other) == key(first) || !treeChanged(step.Config, inputs, byPath(first), byPath(other)) {
				t.Errorf("%s: another %s is not noticed", step.Config, change)
			}
		}
	}
}
