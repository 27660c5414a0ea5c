package code

import (
	"archive/tar"
	"bytes"
	"io"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestExplainMissing(t *testing.T) {
	origin := new(weirv1.CodeOrigin)
	for _, path := range []string{"data", "my weights.pt", "src/lab/_version.py", "../configs", "../src/tools"} {
		origin.Omitted = append(origin.Omitted, &weirv1.OmittedPath{Path: path, Reason: Ignored})
	}
	for line, want := range map[string]string{
		"FileNotFoundError: [Errno 2] No such file or directory: './data/a.csv'":  "data",
		"No such file or directory: '/tasks/command-12/work/my weights.pt'":       "my weights.pt",
		"FileNotFoundError: data/a.csv not found.":                                "data",
		"cat: data: No such file or directory":                                    "data",
		"ModuleNotFoundError: No module named 'lab._version'":                     "src/lab/_version.py",
		"ImportError: cannot import name '_version' from 'lab' (lab/__init__.py)": "src/lab/_version.py",
		"ModuleNotFoundError: No module named 'tools'":                            "../src/tools",
		"Check that the config directory '/tasks/command-1/configs' exists":       "../configs",
		"No such file or directory: 'configs/a.yaml'":                             "../configs",
		"No such file or directory: '/mnt/data/a.csv'":                            "",
		"No such file or directory: 'database'":                                   "",
		"ValueError: column not found in the data":                                "",
		"KeyError: 'data'": "",
	} {
		if got, _, _ := strings.Cut(ExplainMissing(origin, []string{line}), " was not uploaded"); got != want {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

func TestExplanationNamesTheDirectoryOfSeveralOmittedFiles(t *testing.T) {
	origin := &weirv1.CodeOrigin{Omitted: []*weirv1.OmittedPath{{Path: "data/meta.pkl", Reason: Ignored}, {Path: "data/train.bin", Reason: Ignored}}}
	if got := ExplainMissing(origin, []string{"No such file: 'data/train.bin'"}); !strings.HasSuffix(got, "meta.pkl is missing too, so pass all of data") {
		t.Error(got)
	}
}

func TestOriginsAreBounded(t *testing.T) {
	origin := Bounded(&weirv1.CodeOrigin{Commit: "abc", Omitted: slices.Repeat([]*weirv1.OmittedPath{{Path: "data"}}, 10_000)})
	if size := proto.Size(origin); size > maxOriginBytes || size < maxOriginBytes/2 {
		t.Errorf("the origin has %d bytes", size)
	}
	if child := ForChild([]*weirv1.CodeFolder{{Origin: origin}})[0].Origin; child.Commit != "abc" || child.Omitted != nil {
		t.Errorf("a child run has the origin %v", child)
	}
}

func TestCompare(t *testing.T) {
	stored := map[string]fstest.MapFS{
		"old": {"same.py": {}, "net.py": {Data: []byte("1")}, "removed.py": {}},
		"new": {"same.py": {}, "net.py": {Data: []byte("2")}, "lab/added.py": {}},
	}
	open := func(digest string) (io.Reader, error) {
		if stored[digest] == nil {
			return nil, fs.ErrNotExist
		}
		var archive bytes.Buffer
		w := tar.NewWriter(&archive)
		if err := w.AddFS(stored[digest]); err != nil {
			return nil, err
		}
		return &archive, w.Close()
	}
	run := func(digest string) *weirv1.Run {
		return &weirv1.Run{Code: []*weirv1.CodeFolder{{Content: &weirv1.Content{Digest: digest}, Origin: &weirv1.CodeOrigin{Commit: digest}}}}
	}
	for other, want := range map[string][]string{
		"old":  nil,
		"new":  {"git commit", "lab/added.py", "net.py", "removed.py"},
		"lost": {"git commit", "./ (files not compared)"},
	} {
		var got []string
		for _, row := range Compare([]*weirv1.Run{run("old"), run(other), {}}, false, func(string) bool { return false }, open) {
			got = append(got, row.Name)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got the rows %q, want %q", other, got, want)
		}
	}
}
