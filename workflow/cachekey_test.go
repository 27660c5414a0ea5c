package workflow

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/workflow/internal/cachekey"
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
	movePaths := func(r *weirv1.Run, s *weirv1.Step) {
		s.Config = replaced(s.Config, "/home/ann/", "/data/my")
		for _, f := range r.Files {
			f.Path = replaced(f.Path, "/home/ann/", "/data/my")
		}
	}
	for name, c := range map[string]struct {
		mutate func(run *weirv1.Run, step *weirv1.Step)
		want   bool // whether the key stays the same
	}{
		"another step name": {func(_ *weirv1.Run, s *weirv1.Step) { s.Name = "again" }, true},
		"more workers":      {func(_ *weirv1.Run, s *weirv1.Step) { s.Config = replaced(s.Config, `"workers": 2`, `"workers": 3`) }, true},
		"more copies": {func(_ *weirv1.Run, s *weirv1.Step) {
			s.Config = replaced(s.Config, `"workers": 2`, `"workers": 2, "copies": 2`)
		}, true},
		"another checkpoint": {func(_ *weirv1.Run, s *weirv1.Step) { s.Config = replaced(s.Config, "checkpoints/X", "checkpoints/Y") }, true},
		"files elsewhere":    {movePaths, true},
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
		c.mutate(r, s)
		if got := ResultKey(r, s); (got == key) != c.want {
			t.Errorf("%s: the key is %q, before it was %q", name, got, key)
		}
	}
	command := &weirv1.Step{Operator: "command", Reuse: true, Config: `{"command": ["python3", "clean.py"]}`}
	if key := ResultKey(run, command); key != "" {
		t.Errorf("a command without a work directory has the key %q", key)
	}
	run.OwnFolders, run.Code = true, []*weirv1.CodeFolder{{Content: &weirv1.Content{Digest: "aa"}}}
	firstKey := ResultKey(run, command)
	run.Code[0].Content.Digest = "bb"
	if secondKey := ResultKey(run, command); firstKey == "" || firstKey == secondKey {
		t.Errorf("the key of a command is %q, and with other code %q", firstKey, secondKey)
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
	movePaths(run, split)
	if before == "" || ResultKey(run, split) == before {
		t.Errorf("the key of a split is %q regardless of the paths", before)
	}
}

func replaced(text, old, replacement string) string {
	return strings.ReplaceAll(text, old, replacement)
}

func TestOnlyDeterministicTrainingIsCached(t *testing.T) {
	for mode, want := range map[string]bool{"sync": true, "local": true, "ssp": false, "async": false} {
		step := &weirv1.Step{Operator: "train", Reuse: true, Config: `{"mode": "` + mode + `"}`}
		if cached := ResultKey(new(weirv1.Run), step) != ""; cached != want {
			t.Errorf("mode %s: cached %v", mode, cached)
		}
	}
}

func TestCacheKeyCoversBatchScriptAndFileList(t *testing.T) {
	key := func(script, files string) string {
		run := &weirv1.Run{OwnFolders: true, FileList: &weirv1.Content{Digest: files}}
		return ResultKey(run, &weirv1.Step{Operator: "command", Reuse: true, Config: `{}`, Job: &weirv1.JobSpec{Script: []byte(script)}})
	}
	base := key("echo 1", "aa")
	if base == "" || base != key("echo 1", "aa") {
		t.Fatalf("no stable key: %q", base)
	}
	if key("echo 2", "aa") == base {
		t.Error("a changed batch script has the same key")
	}
	if key("echo 1", "bb") == base {
		t.Error("changed input files have the same key")
	}
}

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
			if key(other) == key(first) || !cachekey.TreeChanged(step.Config, inputs, cachekey.ByPath(first), cachekey.ByPath(other)) {
				t.Errorf("%s: another %s is not noticed", step.Config, change)
			}
		}
	}
}

func TestCacheKeyDistinguishesStepsWithGPUs(t *testing.T) {
	keys := make(map[string]bool)
	for _, gpus := range []string{"0", "1", "2"} {
		w, err := compileOneStep(commandStep + "cache: true, resources: {gpus: " + gpus + "}")
		if err != nil {
			t.Fatal(err)
		}
		keys[ResultKey(&weirv1.Run{OwnFolders: true}, w.Steps()[0])] = true
	}
	if len(keys) != 2 {
		t.Errorf("got %d keys, want 2", len(keys))
	}
}
