package agent

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// maxListedFiles is how many deleted files a note lists by name.
const maxNamed = 3

// deletionNotes returns the output "notes", a JSON list of strings, extended by warnings about files that are deleted
// with the work directory. These are the files that an output refers to or, if the step declares no files, all that the
// command wrote. It returns nil if there is nothing to add.
func (w *workplace) forgotten(values map[string]string) json.RawMessage {
	var notes []string
	if values["notes"] != "" && json.Unmarshal([]byte(values["notes"]), &notes) != nil {
		return nil // the command uses this output for something else
	}
	told := len(notes)
	for _, name := range slices.Sorted(maps.Keys(values)) {
		var path string
		if w.folder == "" || json.Unmarshal([]byte(values[name]), &path) != nil || path == "" || w.files[name] != "" {
			continue
		}
		relative := path
		if filepath.IsAbs(path) {
			var err error
			if relative, err = filepath.Rel(w.folder, path); err != nil {
				continue
			}
		}
		if !filepath.IsLocal(relative) || relative == "." {
			continue
		}
		if _, err := os.Lstat(filepath.Join(w.folder, relative)); err == nil {
			notes = append(notes, fmt.Sprintf("output %s refers to %s, which was deleted with the command's work directory; to pass the file to later steps, add 'files: {%s: %s}' to the step", name, path, name, relative))
		}
	}
	if left := w.left(); len(notes) == told && len(w.files) == 0 && len(left) > 0 {
		names := strings.Join(left[:min(len(left), maxNamed)], ", ")
		if more := len(left) - maxNamed; more > 0 {
			names += fmt.Sprintf(" and %d more", more)
		}
		notes = append(notes, fmt.Sprintf("the command's work directory was deleted, including %s; to pass a file to later steps, list it in the step's 'files' setting; to keep it on the node, write it to an absolute path", names))
	}
	if w.warning != "" {
		notes = append(notes, w.warning)
	}
	if len(notes) == told {
		return nil
	}
	encoded, err := json.Marshal(notes)
	if err != nil {
		return nil // strings always marshal
	}
	return encoded
}

// fileStamp detects whether a file was modified.
type stamp struct {
	size    int64
	written time.Time
}

// stampFiles returns the stamps of the files below dir by relative path. It skips hidden files and Python's bytecode
// cache.
func stamps(folder string) map[string]stamp {
	found := make(map[string]stamp)
	_ = filepath.WalkDir(folder, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || path == folder: // unreadable files are not reported
			return nil
		case entry.IsDir() && (strings.HasPrefix(entry.Name(), ".") || entry.Name() == "__pycache__"):
			return fs.SkipDir
		case !entry.Type().IsRegular() || strings.HasPrefix(entry.Name(), "."):
			return nil
		}
		name, relErr := filepath.Rel(folder, path)
		if info, err := entry.Info(); err == nil && relErr == nil {
			found[name] = stamp{info.Size(), info.ModTime()}
		}
		return nil
	})
	return found
}

// writtenFiles returns the files that the command created or modified in its working directory.
func (w *workplace) left() (names []string) {
	if w.folder == "" {
		return nil
	}
	now := stamps(w.folder)
	for _, name := range slices.Sorted(maps.Keys(now)) {
		if before, ok := w.laid[name]; !ok || before != now[name] {
			names = append(names, name)
		}
	}
	return names
}
