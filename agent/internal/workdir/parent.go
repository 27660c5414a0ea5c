package workdir

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// parentFiles is the directory of an output that has what the command wrote to the parent of its work directory.
const parentFiles = "_parent"

// laterEntries are the entries of Dir.Path that Weir creates while the command runs, besides hidden ones.
var laterEntries = []string{"outputs.json", "interrupted", "ticket"}

// RecordOwnEntries records which entries of w.Path belong to the agent. Call it right before the command starts.
func (w *Dir) RecordOwnEntries() {
	if w.Cwd == "" {
		return
	}
	entries, _ := os.ReadDir(w.Path) // After an error, the record lacks Cwd and is not used.
	for _, entry := range entries {
		w.ownEntries = append(w.ownEntries, entry.Name())
	}
}

// keepParentFiles moves what the command has written to a path such as ../results into the work directory, if that is an
// output. Failing instead would discard finished work. A link remains, so that other outputs and links still resolve.
func (w *Dir) keepParentFiles() error {
	if !slices.Contains(w.ownEntries, filepath.Base(w.Cwd)) || !w.storesCwd() {
		return nil
	}
	entries, err := os.ReadDir(w.Path)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		name := entry.Name()
		isOwn := slices.Contains(w.ownEntries, name) || slices.Contains(laterEntries, name) || strings.HasPrefix(name, ".")
		if isOwn || (!entry.IsDir() && !entry.Type().IsRegular()) {
			continue
		}
		kept := filepath.Join(parentFiles, name)
		if err := moveAndLink(filepath.Join(w.Path, name), filepath.Join(w.Cwd, kept)); err != nil {
			return fmt.Errorf("keep ../%s, which is outside the work directory: %w", name, err)
		}
		w.Warnings = append(w.Warnings, fmt.Sprintf("../%s is outside the work directory, so it is stored as %s", name, kept))
	}
	return nil
}

// storesCwd reports whether an output is the whole work directory.
func (w *Dir) storesCwd() bool {
	for _, path := range w.files {
		if filepath.Clean(path) == "." {
			return true
		}
	}
	return false
}

func moveAndLink(source, target string) error {
	if err := os.MkdirAll(filepath.Dir(target), 0o755); err != nil {
		return err
	}
	if err := os.Rename(source, target); err != nil {
		return err
	}
	return os.Symlink(target, source)
}
