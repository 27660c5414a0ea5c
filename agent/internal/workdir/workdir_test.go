package workdir

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/security/scope"
)

// newManager returns a manager with an empty store.
func newManager(t *testing.T) *Manager {
	t.Helper()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	return &Manager{
		Root: dir, Store: store, Private: func() scope.Private { return scope.NewPrivate("", dir) },
		Cache: &Cache{Dir: filepath.Join(dir, "files"), MaxBytes: 1 << 30, Objects: cas.New(store)},
	}
}

func writeInput(t *testing.T, path, content string) *weirv1.InputFile {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	return &weirv1.InputFile{Path: path, Bytes: uint64(len(content)), Sha256: cas.Digest([]byte(content)), Modified: info.ModTime().UnixNano()}
}

func commandSpec(t *testing.T, config map[string]any) *weirv1.TaskSpec {
	t.Helper()
	encoded, err := json.Marshal(config)
	if err != nil {
		t.Fatal(err)
	}
	return &weirv1.TaskSpec{Role: weirv1.Role_ROLE_COMMAND, Config: string(encoded), Packs: true, Folder: new(weirv1.TaskFolder)}
}

// A run uses its files as they were submitted, even if they have been changed or deleted since.
func TestCommandsSeeInputsAsSubmitted(t *testing.T) {
	m, dir := newManager(t), t.TempDir()
	unchanged := writeInput(t, filepath.Join(dir, "same.csv"), "same")
	changed := writeInput(t, filepath.Join(dir, "parts/1.csv"), "as submitted")
	deleted := writeInput(t, filepath.Join(dir, "parts/2.csv"), "gone")
	for _, content := range []string{"as submitted", "gone"} {
		if _, err := cas.New(m.Store).Put(t.Context(), []byte(content)); err != nil {
			t.Fatal(err)
		}
	}
	changed.Stored, deleted.Stored = true, true
	writeInput(t, changed.Path, "another version")
	if err := os.Remove(deleted.Path); err != nil {
		t.Fatal(err)
	}
	glob := filepath.Join(dir, "parts/*.csv")
	spec := commandSpec(t, map[string]any{
		"command":     []string{"cat", unchanged.Path, "--from=" + changed.Path + ",x", changed.Path + ".old", glob},
		"environment": map[string]string{"GONE": deleted.Path},
	})
	spec.Files, spec.InputPaths = []*weirv1.InputFile{unchanged, changed, deleted}, []string{unchanged.Path, changed.Path, deleted.Path, glob}
	w := new(Dir)
	defer w.Remove()
	resolved, err := m.Prepare(t.Context(), spec, w)
	if err != nil {
		t.Fatal(err)
	}
	if resolved.Command[1] != unchanged.Path || resolved.Command[3] != changed.Path+".old" {
		t.Errorf("an unchanged file and an unrelated path must not be rewritten: %q", resolved.Command)
	}
	read := func(path string) string {
		content, err := os.ReadFile(path)
		if err != nil {
			t.Error(err)
		}
		return string(content)
	}
	local := strings.TrimSuffix(strings.TrimPrefix(resolved.Command[2], "--from="), ",x")
	if got := read(local); got != "as submitted" || filepath.Base(local) != "1.csv" {
		t.Errorf("%s has %q", local, got)
	}
	if got := read(resolved.Environment["GONE"]); got != "gone" {
		t.Errorf("contents of the deleted file = %q", got)
	}
	all, err := filepath.Glob(resolved.Command[4])
	if err != nil || len(all) != 2 || read(all[0])+read(all[1]) != "as submittedgone" {
		t.Errorf("%s matches %q, %v", resolved.Command[4], all, err)
	}
}

func TestCachedCommandSeesOnlyWhatItsKeyCovers(t *testing.T) {
	for _, c := range []struct {
		added               string
		isCached            bool
		files               int
		isNoted, unverified bool
	}{
		{added: "_SUCCESS", isCached: true, files: 2},
		{added: "2.csv", isCached: true, files: 1, isNoted: true},
		{added: "2.csv", files: 2, isNoted: true},
		{added: "rates.yaml", isCached: true, files: 2, unverified: true},
		{added: "rates.yaml", files: 2},
	} {
		dir, w := t.TempDir(), new(Dir)
		spec := commandSpec(t, map[string]any{"command": []string{"ls", dir}})
		spec.Files, spec.InputPaths = []*weirv1.InputFile{writeInput(t, filepath.Join(dir, "1.csv"), "a")}, []string{dir}
		spec.SoftwareCheck = &weirv1.SoftwareCheck{Cacheable: c.isCached}
		writeInput(t, filepath.Join(dir, c.added), "b")
		resolved, err := newManager(t).Prepare(t.Context(), spec, w)
		if err != nil {
			t.Fatal(err)
		}
		if seen, _ := os.ReadDir(resolved.Command[1]); len(seen) != c.files || (len(w.Warnings) > 0) != c.isNoted || (w.Unverified != "") != c.unverified {
			t.Errorf("%+v: the command sees %v; notes %q, unverified %q", c, seen, w.Warnings, w.Unverified)
		}
	}
}

func TestChangedInputThatWasNotUploadedIsRejected(t *testing.T) {
	m, dir := newManager(t), t.TempDir()
	file := writeInput(t, filepath.Join(dir, "large.csv"), "before")
	later := time.Now().Add(time.Hour)
	for content, want := range map[string]string{"before": "", "after!": "large.csv has changed since the run was submitted", "longer than before": "large.csv has changed"} {
		writeInput(t, file.Path, content)
		if err := os.Chtimes(file.Path, later, later); err != nil {
			t.Fatal(err)
		}
		spec := commandSpec(t, map[string]any{"command": []string{"cat", file.Path}})
		spec.Files, spec.InputPaths = []*weirv1.InputFile{file}, []string{file.Path}
		w := new(Dir)
		_, err := m.Prepare(t.Context(), spec, w)
		w.Remove()
		if (want == "" && err != nil) || (want != "" && (err == nil || !strings.Contains(err.Error(), want))) {
			t.Errorf("%q: %v, want %q", content, err, want)
		}
	}
}

// The next step finds a step's file outputs under their names, even where they are embedded in a string.
func TestFileOutputsReachTheNextStep(t *testing.T) {
	m := newManager(t)
	first := commandSpec(t, map[string]any{"command": []string{"make"}, "files": map[string]string{"program": "bin/tool", "folder": "out"}})
	w := new(Dir)
	resolved, err := m.Prepare(t.Context(), first, w)
	if err != nil {
		t.Fatal(err)
	}
	if entries, err := os.ReadDir(resolved.Directory); err != nil || len(entries) > 0 {
		t.Errorf("initial contents of the work directory = %v, %v", entries, err)
	}
	if _, err := m.Collect(t.Context(), resolved, w); err == nil || !strings.Contains(err.Error(), "did not create out for the output folder") {
		t.Errorf("a missing file: %v", err)
	}
	writeInput(t, filepath.Join(resolved.Directory, "bin/tool"), "a program")
	writeInput(t, filepath.Join(resolved.Directory, "out/a table.csv"), "1,2")
	writeInput(t, filepath.Join(resolved.Directory, "forgotten.txt"), "")
	if err := os.Chmod(filepath.Join(resolved.Directory, "bin/tool"), 0o755); err != nil {
		t.Fatal(err)
	}
	writeInput(t, w.outputs.file, `{"loss": NaN, "bounds": [-Infinity, "NaN, \"Infinity"], "text": "forgotten.txt", "other": "no file"}`)
	outputs, err := m.Collect(t.Context(), resolved, w)
	if err != nil {
		t.Fatal(err)
	}
	w.Remove()
	if _, err := os.Stat(resolved.Directory); err == nil {
		t.Error("the work directory was not removed")
	}
	if outputs["loss"] != `"NaN"` || outputs["bounds"] != `["-Infinity", "NaN, \"Infinity"]` {
		t.Errorf("non-finite numbers = %q", outputs)
	}
	if !strings.Contains(outputs["notes"], "files: {text: forgotten.txt}") || strings.Contains(outputs["notes"], "other") {
		t.Errorf("notes: %s", outputs["notes"])
	}

	var program, dir any
	if err := json.Unmarshal([]byte(outputs["program"]), &program); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal([]byte(outputs["folder"]), &dir); err != nil {
		t.Fatal(err)
	}
	text, err := json.Marshal(program) // with sorted keys, as package workflow embeds it in a string
	if err != nil {
		t.Fatal(err)
	}
	second := commandSpec(t, map[string]any{"command": []any{program, fmt.Sprintf("ls '%s'", text), dir}})
	w = new(Dir)
	defer w.Remove()
	if resolved, err = m.Prepare(t.Context(), second, w); err != nil {
		t.Fatal(err)
	}
	tool := resolved.Command[0]
	if info, err := os.Stat(tool); err != nil || info.Mode()&0o111 == 0 || filepath.Base(tool) != "tool" || resolved.Command[1] != "ls '"+tool+"'" {
		t.Errorf("the program is %v, %v in %q", info, err, resolved.Command)
	}
	if content, err := os.ReadFile(filepath.Join(resolved.Command[2], "a table.csv")); err != nil || string(content) != "1,2" {
		t.Errorf("file in the staged directory = %q, %v", content, err)
	}
}

// Commands can write to their inputs, and root can whatever the mode. That must affect neither concurrent nor later
// commands.
func TestStagedInputsArePrivateCopies(t *testing.T) {
	m, source := newManager(t), t.TempDir()
	writeInput(t, filepath.Join(source, "out/t.csv"), "1,2\n")
	writeInput(t, filepath.Join(source, "out/old.csv"), "old")
	if err := os.Symlink("t.csv", filepath.Join(source, "out/link")); err != nil {
		t.Fatal(err)
	}
	dir, err := cas.New(m.Store).PutFile(t.Context(), filepath.Join(source, "out"))
	if err != nil {
		t.Fatal(err)
	}
	file, err := cas.New(m.Store).PutFile(t.Context(), filepath.Join(source, "out/t.csv"))
	if err != nil {
		t.Fatal(err)
	}
	prepare := func() (dirPath, filePath string) {
		t.Helper()
		w := new(Dir)
		t.Cleanup(w.Remove)
		resolved, err := m.Prepare(t.Context(), commandSpec(t, map[string]any{"command": []any{"append", dir, file, dir}}), w)
		if err != nil {
			t.Fatal(err)
		}
		if resolved.Command[1] != resolved.Command[3] {
			t.Errorf("one directory was staged twice: %q", resolved.Command)
		}
		return resolved.Command[1], resolved.Command[2]
	}
	check := func(label, dir, file string) {
		t.Helper()
		for _, path := range []string{filepath.Join(dir, "t.csv"), filepath.Join(dir, "link"), file} {
			if content, err := os.ReadFile(path); err != nil || string(content) != "1,2\n" {
				t.Errorf("%s reads %q, %v in %s", label, content, err, path)
			}
		}
		if entries, err := os.ReadDir(dir); err != nil || len(entries) != 3 {
			t.Errorf("%s finds %v, %v", label, entries, err)
		}
	}
	dir1, file1 := prepare()
	dir2, file2 := prepare()
	writeInput(t, filepath.Join(dir1, "t.csv"), "1,2\n3,4\n")
	writeInput(t, filepath.Join(dir1, "new.csv"), "new")
	writeInput(t, file1, "3,4\n")
	if err := os.Remove(filepath.Join(dir1, "old.csv")); err != nil {
		t.Fatal(err)
	}
	check("a concurrent command", dir2, file2)
	dir3, file3 := prepare()
	check("a later command", dir3, file3)

	// Modifying the cache entry directly has no effect either.
	kept, release, err := m.Cache.acquire(t.Context(), dir)
	if err != nil {
		t.Fatal(err)
	}
	writeInput(t, filepath.Join(kept, "t.csv"), "other")
	release()
	dir4, file4 := prepare()
	check("a command after the cache entry was modified", dir4, file4)
}

func TestCacheEvictsUnpinnedEntries(t *testing.T) {
	m := newManager(t)
	m.Cache.MaxBytes = 100_000
	acquire := func(content string) (path string, release func(), err error) {
		t.Helper()
		ref, err := cas.New(m.Store).Put(t.Context(), []byte(content))
		if err != nil {
			t.Fatal(err)
		}
		return m.Cache.acquire(t.Context(), cas.File{Name: "a", Bytes: ref.Bytes, Digest: ref.Digest})
	}
	used, release, err := acquire(strings.Repeat("1", 40_000))
	if err != nil {
		t.Fatal(err)
	}
	unused, unpin, err := acquire(strings.Repeat("2", 40_000))
	if err != nil {
		t.Fatal(err)
	}
	unpin()
	if _, unpin, err = acquire(strings.Repeat("3", 40_000)); err != nil {
		t.Fatal(err)
	}
	for path, wantKept := range map[string]bool{used: true, unused: false} {
		if _, err := os.Stat(path); (err == nil) != wantKept {
			t.Errorf("%s: %v", path, err)
		}
	}
	if _, _, err := acquire(strings.Repeat("4", 40_000)); err == nil || !strings.Contains(err.Error(), "in use") {
		t.Errorf("acquire from a full cache: %v", err)
	}
	release()
	unpin()
	// A modified entry is downloaded again.
	writeInput(t, used, "changed")
	path, release, err := acquire(strings.Repeat("1", 40_000))
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	if content, err := os.ReadFile(path); err != nil || len(content) != 40_000 {
		t.Errorf("%d bytes, %v", len(content), err)
	}
}

// A pattern lets a command choose the format of a file output.
func TestOutputPatternMustMatchOneFile(t *testing.T) {
	m := newManager(t)
	for name, test := range map[string]struct {
		files []string
		want  string
	}{
		"one":  {[]string{"table.parquet", "other.csv"}, `"$file":"table.parquet"`},
		"none": {nil, "did not create table.* for the output table"},
		"two":  {[]string{"table.csv", "table.parquet"}, "created both table.csv and table.parquet"},
	} {
		w := &Dir{Cwd: t.TempDir(), files: map[string]string{"table": "table.*"}}
		for _, file := range test.files {
			writeInput(t, filepath.Join(w.Cwd, file), "x")
		}
		values, err := m.Collect(t.Context(), new(weirv1.TaskSpec), w)
		got := values["table"]
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, test.want) {
			t.Errorf("%s: got %s", name, got)
		}
	}
}
