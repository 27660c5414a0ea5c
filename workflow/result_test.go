package workflow

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"google.golang.org/protobuf/proto"
)

func TestCacheKeyDependsOnContentNotPaths(t *testing.T) {
	run := &weirv1.Run{Seed: 1, Edition: 2, Numerics: "f32", Files: []*weirv1.InputFile{{Path: "/home/ann/days/1.csv", Sha256: "aa"}, {Path: "/home/ann/days/2.csv", Sha256: "bb"}}}
	step := &weirv1.Step{
		Name: "train", Operator: "train", Reuse: true,
		Config: `{"data": {"files": [{"path": "/home/ann/days/1.csv", "sha256": "aa"}], "records": 3}, "model": {"checkpoint": "checkpoints/X/train/1.json", "digest": "cc"}, "more": "/home/ann/days/*.csv", "workers": 2, "mode": "sync", "rate": 0.1}`,
	}
	key := ResultKey(run, step)
	if key == "" {
		t.Fatal("no key")
	}
	elsewhere := func(r *weirv1.Run, s *weirv1.Step) {
		s.Config = replaced(s.Config, "/home/ann/", "/data/my")
		for _, f := range r.Files {
			f.Path = replaced(f.Path, "/home/ann/", "/data/my")
		}
	}
	for name, c := range map[string]struct {
		change func(run *weirv1.Run, step *weirv1.Step)
		want   bool // whether the key stays the same
	}{
		"another step name": {func(_ *weirv1.Run, s *weirv1.Step) { s.Name = "again" }, true},
		"more workers":      {func(_ *weirv1.Run, s *weirv1.Step) { s.Config = replaced(s.Config, `"workers": 2`, `"workers": 3`) }, true},
		"more copies": {func(_ *weirv1.Run, s *weirv1.Step) {
			s.Config = replaced(s.Config, `"workers": 2`, `"workers": 2, "copies": 2`)
		}, true},
		"another checkpoint": {func(_ *weirv1.Run, s *weirv1.Step) { s.Config = replaced(s.Config, "checkpoints/X", "checkpoints/Y") }, true},
		"files elsewhere":    {elsewhere, true},
		"another rate":       {func(_ *weirv1.Run, s *weirv1.Step) { s.Config = replaced(s.Config, "0.1", "0.2") }, false},
		"another seed":       {func(r *weirv1.Run, _ *weirv1.Step) { r.Seed = 2 }, false},
		"another edition":    {func(r *weirv1.Run, _ *weirv1.Step) { r.Edition = 3 }, false},
		"another numerics":   {func(r *weirv1.Run, _ *weirv1.Step) { r.Numerics = "f64" }, false},
		"other content":      {func(r *weirv1.Run, _ *weirv1.Step) { r.Files[1].Sha256 = "dd" }, false},
		"one file more": {func(r *weirv1.Run, _ *weirv1.Step) {
			r.Files = append(r.Files, &weirv1.InputFile{Path: "/home/ann/days/3.csv", Sha256: "ee"})
		}, false},
		"another model":           {func(_ *weirv1.Run, s *weirv1.Step) { s.Config = replaced(s.Config, `"cc"`, `"dd"`) }, false},
		"another operator":        {func(_ *weirv1.Run, s *weirv1.Step) { s.Operator = "split" }, false},
		"a planned fault":         {func(_ *weirv1.Run, s *weirv1.Step) { s.Faults = []*weirv1.Fault{{}} }, false},
		"a nondeterministic mode": {func(_ *weirv1.Run, s *weirv1.Step) { s.Config = replaced(s.Config, `"sync"`, `"async"`) }, false},
		"cache: false":            {func(_ *weirv1.Run, s *weirv1.Step) { s.Reuse = false }, false},
		"a fresh run":             {func(r *weirv1.Run, _ *weirv1.Step) { r.Fresh = true }, false},
		"unknown content":         {func(r *weirv1.Run, _ *weirv1.Step) { r.Files[0].Sha256 = "" }, false},
	} {
		r, s := proto.CloneOf(run), proto.CloneOf(step)
		c.change(r, s)
		if got := ResultKey(r, s); (got == key) != c.want {
			t.Errorf("%s: the key is %q, before it was %q", name, got, key)
		}
	}
	command := &weirv1.Step{Operator: "command", Reuse: true, Config: `{"command": ["python3", "clean.py"]}`}
	if key := ResultKey(run, command); key != "" {
		t.Errorf("a command without a work directory has the key %q", key)
	}
	run.OwnFolders, run.Code = true, []*weirv1.CodeFolder{{Content: &weirv1.Content{Digest: "aa"}}}
	one := ResultKey(run, command)
	run.Code[0].Content.Digest = "bb"
	if two := ResultKey(run, command); one == "" || one == two {
		t.Errorf("the key of a command is %q, and with other code %q", one, two)
	}
	for _, data := range []string{"/home/ann/other.csv", "/home/ann/days/*.csv"} {
		check := &weirv1.Step{Operator: "check", Reuse: true, Config: replaced(`{"data": "DATA", "expect": ["unique(id)"]}`, "DATA", data)}
		if key := ResultKey(run, check); (key == "") != (data == "/home/ann/other.csv") {
			t.Errorf("a check of %s has the key %q", data, key)
		}
	}
	// The outputs of a split contain the paths of its files.
	split := &weirv1.Step{Operator: "split", Reuse: true, Config: `{"data": "/home/ann/days/*.csv"}`}
	before := ResultKey(run, split)
	if elsewhere(run, split); before == "" || ResultKey(run, split) == before {
		t.Errorf("the key of a split is %q regardless of the paths", before)
	}
}

func replaced(text, old, now string) string { return strings.ReplaceAll(text, old, now) }
