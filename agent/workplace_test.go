package agent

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
)

// newManager returns a manager with an empty store.
func newFurnisher(t *testing.T) *runner {
	t.Helper()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	folder := t.TempDir()
	return &runner{
		cfg: Config{Directory: folder}, store: store,
		copies: &copies{folder: filepath.Join(folder, "files"), maxBytes: 1 << 30, objects: cas.In(store)},
	}
}

func write(t *testing.T, path, content string) *weirv1.InputFile {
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
func TestCommandsSeeWhatWasSubmitted(t *testing.T) {
	a, folder := newFurnisher(t), t.TempDir()
	same := write(t, filepath.Join(folder, "same.csv"), "same")
	changed := write(t, filepath.Join(folder, "parts/1.csv"), "as submitted")
	gone := write(t, filepath.Join(folder, "parts/2.csv"), "gone")
	for _, content := range []string{"as submitted", "gone"} {
		if _, err := cas.In(a.store).Put(t.Context(), []byte(content)); err != nil {
			t.Fatal(err)
		}
	}
	changed.Stored, gone.Stored = true, true
	write(t, changed.Path, "another version")
	if err := os.Remove(gone.Path); err != nil {
		t.Fatal(err)
	}
	glob := filepath.Join(folder, "parts/*.csv")
	spec := commandSpec(t, map[string]any{
		"command":     []string{"cat", same.Path, "--from=" + changed.Path + ",x", changed.Path + ".old", glob},
		"environment": map[string]string{"GONE": gone.Path},
	})
	spec.Files, spec.InputPaths = []*weirv1.InputFile{same, changed, gone}, []string{same.Path, changed.Path, gone.Path, glob}
	w := new(workplace)
	defer w.leave()
	here, err := a.furnish(t.Context(), spec, w)
	if err != nil {
		t.Fatal(err)
	}
	if here.Command[1] != same.Path || here.Command[3] != changed.Path+".old" {
		t.Errorf("an unchanged file and an unrelated path must not be rewritten: %q", here.Command)
	}
	read := func(path string) string {
		content, err := os.ReadFile(path)
		if err != nil {
			t.Error(err)
		}
		return string(content)
	}
	local := strings.TrimSuffix(strings.TrimPrefix(here.Command[2], "--from="), ",x")
	if got := read(local); got != "as submitted" || filepath.Base(local) != "1.csv" {
		t.Errorf("%s has %q", local, got)
	}
	if got := read(here.Environment["GONE"]); got != "gone" {
		t.Errorf("contents of the deleted file = %q", got)
	}
	all, err := filepath.Glob(here.Command[4])
	if err != nil || len(all) != 2 || read(all[0])+read(all[1]) != "as submittedgone" {
		t.Errorf("%s matches %q, %v", here.Command[4], all, err)
	}
}

func TestChangedFilesThatWereNotStoredAreNamed(t *testing.T) {
	a, folder := newFurnisher(t), t.TempDir()
	file := write(t, filepath.Join(folder, "large.csv"), "before")
	later := time.Now().Add(time.Hour)
	for content, want := range map[string]string{"before": "", "after!": "large.csv has changed since the run was submitted", "longer than before": "large.csv has changed"} {
		write(t, file.Path, content)
		if err := os.Chtimes(file.Path, later, later); err != nil {
			t.Fatal(err)
		}
		spec := commandSpec(t, map[string]any{"command": []string{"cat", file.Path}})
		spec.Files, spec.InputPaths = []*weirv1.InputFile{file}, []string{file.Path}
		w := new(workplace)
		_, err := a.furnish(t.Context(), spec, w)
		w.leave()
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: %v, want %q", content, err, want)
		}
	}
}

// The next step finds a step's file outputs under their names, even where they are embedded in a string.
func TestFilesGoFromStepToStep(t *testing.T) {
	a := newFurnisher(t)
	first := commandSpec(t, map[string]any{"command": []string{"make"}, "files": map[string]string{"program": "bin/tool", "folder": "out"}})
	w := new(workplace)
	here, err := a.furnish(t.Context(), first, w)
	if err != nil {
		t.Fatal(err)
	}
	if entries, err := os.ReadDir(here.Directory); err != nil || len(entries) > 0 {
		t.Errorf("initial contents of the work directory = %v, %v", entries, err)
	}
	if _, err := a.deliver(t.Context(), here, w); err == nil || !strings.Contains(err.Error(), "did not create out for the output folder") {
		t.Errorf("a missing file: %v", err)
	}
	write(t, filepath.Join(here.Directory, "bin/tool"), "a program")
	write(t, filepath.Join(here.Directory, "out/a table.csv"), "1,2")
	write(t, filepath.Join(here.Directory, "forgotten.txt"), "")
	if err := os.Chmod(filepath.Join(here.Directory, "bin/tool"), 0o755); err != nil {
		t.Fatal(err)
	}
	write(t, w.outputs.file, `{"loss": NaN, "bounds": [-Infinity, "NaN, \"Infinity"], "text": "forgotten.txt", "other": "no file"}`)
	outputs, err := a.deliver(t.Context(), here, w)
	if err != nil {
		t.Fatal(err)
	}
	w.leave()
	if _, err := os.Stat(here.Directory); err == nil {
		t.Error("the work directory was not removed")
	}
	if outputs["loss"] != `"NaN"` || outputs["bounds"] != `["-Infinity", "NaN, \"Infinity"]` {
		t.Errorf("non-finite numbers = %q", outputs)
	}
	if !strings.Contains(outputs["notes"], "files: {text: forgotten.txt}") || strings.Contains(outputs["notes"], "other") {
		t.Errorf("notes: %s", outputs["notes"])
	}

	var program, folder any
	if err := json.Unmarshal([]byte(outputs["program"]), &program); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal([]byte(outputs["folder"]), &folder); err != nil {
		t.Fatal(err)
	}
	text, err := json.Marshal(program) // with sorted keys, as package workflow embeds it in a string
	if err != nil {
		t.Fatal(err)
	}
	second := commandSpec(t, map[string]any{"command": []any{program, fmt.Sprintf("ls '%s'", text), folder}})
	w = new(workplace)
	defer w.leave()
	if here, err = a.furnish(t.Context(), second, w); err != nil {
		t.Fatal(err)
	}
	tool := here.Command[0]
	if info, err := os.Stat(tool); err != nil || info.Mode()&0o111 == 0 || filepath.Base(tool) != "tool" || here.Command[1] != "ls '"+tool+"'" {
		t.Errorf("the program is %v, %v in %q", info, err, here.Command)
	}
	if content, err := os.ReadFile(filepath.Join(here.Command[2], "a table.csv")); err != nil || string(content) != "1,2" {
		t.Errorf("file in the staged directory = %q, %v", content, err)
	}
}

// Commands can write to their inputs, and root can whatever the mode. That must affect neither concurrent nor later
// commands.
func TestCommandsWriteIntoTheirOwnCopies(t *testing.T) {
	a, made := newFurnisher(t), t.TempDir()
	write(t, filepath.Join(made, "out/t.csv"), "1,2\n")
	write(t, filepath.Join(made, "out/old.csv"), "old")
	if err := os.Symlink("t.csv", filepath.Join(made, "out/link")); err != nil {
		t.Fatal(err)
	}
	folder, err := cas.In(a.store).PutFile(t.Context(), filepath.Join(made, "out"))
	if err != nil {
		t.Fatal(err)
	}
	file, err := cas.In(a.store).PutFile(t.Context(), filepath.Join(made, "out/t.csv"))
	if err != nil {
		t.Fatal(err)
	}
	furnish := func() (folderPath, filePath string) {
		t.Helper()
		w := new(workplace)
		t.Cleanup(w.leave)
		here, err := a.furnish(t.Context(), commandSpec(t, map[string]any{"command": []any{"append", folder, file, folder}}), w)
		if err != nil {
			t.Fatal(err)
		}
		if here.Command[1] != here.Command[3] {
			t.Errorf("one directory was staged twice: %q", here.Command)
		}
		return here.Command[1], here.Command[2]
	}
	check := func(who, folder, file string) {
		t.Helper()
		for _, path := range []string{filepath.Join(folder, "t.csv"), filepath.Join(folder, "link"), file} {
			if content, err := os.ReadFile(path); err != nil || string(content) != "1,2\n" {
				t.Errorf("%s reads %q, %v in %s", who, content, err, path)
			}
		}
		if entries, err := os.ReadDir(folder); err != nil || len(entries) != 3 {
			t.Errorf("%s finds %v, %v", who, entries, err)
		}
	}
	folder1, file1 := furnish()
	folder2, file2 := furnish()
	write(t, filepath.Join(folder1, "t.csv"), "1,2\n3,4\n")
	write(t, filepath.Join(folder1, "new.csv"), "new")
	write(t, file1, "3,4\n")
	if err := os.Remove(filepath.Join(folder1, "old.csv")); err != nil {
		t.Fatal(err)
	}
	check("a concurrent command", folder2, file2)
	folder3, file3 := furnish()
	check("a later command", folder3, file3)

	// Modifying the cache entry directly has no effect either.
	kept, release, err := a.copies.take(t.Context(), folder)
	if err != nil {
		t.Fatal(err)
	}
	write(t, filepath.Join(kept, "t.csv"), "other")
	release()
	folder4, file4 := furnish()
	check("a command after the cache entry was modified", folder4, file4)
}

func TestUnusedCopiesMakeRoom(t *testing.T) {
	a := newFurnisher(t)
	a.copies.maxBytes = 100_000
	take := func(content string) (path string, release func(), err error) {
		t.Helper()
		ref, err := cas.In(a.store).Put(t.Context(), []byte(content))
		if err != nil {
			t.Fatal(err)
		}
		return a.copies.take(t.Context(), cas.File{Name: "a", Bytes: ref.Bytes, Digest: ref.Digest})
	}
	used, release, err := take(strings.Repeat("1", 40_000))
	if err != nil {
		t.Fatal(err)
	}
	unused, give, err := take(strings.Repeat("2", 40_000))
	if err != nil {
		t.Fatal(err)
	}
	give()
	if _, give, err = take(strings.Repeat("3", 40_000)); err != nil {
		t.Fatal(err)
	}
	for path, stays := range map[string]bool{used: true, unused: false} {
		if _, err := os.Stat(path); (err == nil) != stays {
			t.Errorf("%s: %v", path, err)
		}
	}
	if _, _, err := take(strings.Repeat("4", 40_000)); err == nil || !strings.Contains(err.Error(), "in use") {
		t.Errorf("acquire from a full cache: %v", err)
	}
	release()
	give()
	// A modified entry is downloaded again.
	write(t, used, "changed")
	path, release, err := take(strings.Repeat("1", 40_000))
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	if content, err := os.ReadFile(path); err != nil || len(content) != 40_000 {
		t.Errorf("%d bytes, %v", len(content), err)
	}
}
