package workdir

import (
	"path/filepath"
	"strings"
	"testing"
)

// A command written for the first release may expect its directory to persist, so the user must be warned that it is
// deleted.
func TestNotesListDeletedFiles(t *testing.T) {
	m := newManager(t)
	for _, c := range []struct {
		files   map[string]string
		written []string
		want    string
	}{
		{nil, nil, ""},
		{nil, []string{".cache", "__pycache__/clean.pyc"}, ""},
		{nil, []string{"state.txt"}, "was deleted, including state.txt; to pass a file"},
		{nil, []string{"a", "b", "c", "d/e"}, "was deleted, including a, b, c and 1 more; to pass a file"},
		{map[string]string{"table": "t.csv"}, []string{"t.csv", "log.txt"}, ""},
	} {
		w := new(Dir)
		resolved, err := m.Prepare(t.Context(), commandSpec(t, map[string]any{"command": []string{"make"}, "files": c.files}), w)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range c.written {
			writeInput(t, filepath.Join(resolved.Directory, name), "new")
		}
		outputs, err := m.Collect(t.Context(), resolved, w)
		w.Remove()
		if notes := outputs["notes"]; err != nil || !strings.Contains(notes, c.want) || (c.want == "" && notes != "") {
			t.Errorf("%v: %q, %v, want %q", c.written, notes, err, c.want)
		}
	}
}
