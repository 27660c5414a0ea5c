package workflows

import (
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

func TestOverrideThatNamesMissingCodeIsRefused(t *testing.T) {
	run := &weirv1.Run{OwnFolders: true, Code: []*weirv1.CodeFolder{{Name: "lib"}}}
	for config, want := range map[string]struct{ isRefused, warns bool }{
		`{"code": "lib"}`:   {},
		`{"code": "none"}`:  {},
		`{"code": "other"}`: {isRefused: true},
		`{"code": "."}`:     {isRefused: true},
		`{}`:                {warns: true},
	} {
		steps := []*weirv1.Step{{Name: "a", Operator: "command", Config: config}}
		warnings, err := checkCode(run, steps, nil, workflow.SeenFolders("", nil, steps))
		if (err != nil) != want.isRefused || (len(warnings) > 0) != want.warns {
			t.Errorf("%s: got %v and %v, want %+v", config, warnings, err, want)
		}
	}
}
