package client

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestCheckFormatsRejectsUnknownExtension(t *testing.T) {
	steps := []*weirv1.Step{{Name: "halves", Operator: "split", Config: `{"data": "/a/*", "holdout": "${steps.x.share}"}`}, {Name: "other", Operator: "command", Config: `{"command": ["/b/notes.md"]}`}}
	files := []*weirv1.InputFile{{Path: "/a/1.csv"}, {Path: "/b/notes.md"}}
	if err := checkFormats(t.Context(), steps, files); err != nil {
		t.Error(err)
	}
	files[0].Path = "/a/notes.md"
	if err := checkFormats(t.Context(), steps, files); err == nil || !strings.HasPrefix(err.Error(), "step halves: data: notes.md: unknown file format") {
		t.Errorf("error %v", err)
	}
}
