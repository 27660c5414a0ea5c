package workdir

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// maxListedFiles is how many deleted files a note lists by name.
const maxListedFiles = 3

// deletionNotes returns the output "notes", a JSON list of strings, with added warnings about files that are deleted with
// the work directory. The warnings cover the files that an output refers to or, if the step declares no files, all files
// that the command wrote. It returns nil if there is nothing to add.
func (w *Dir) deletionNotes(values map[string]string, hasFiles bool) json.RawMessage {
	var notes []string
	if values["notes"] != "" && json.Unmarshal([]byte(values["notes"]), &notes) != nil {
		return nil // the command uses this output for something else
	}
	numNotes := len(notes)
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if path, relative, info := w.referencedFile(values[name]); info != nil && w.files[name] == "" {
			notes = append(notes, fmt.Sprintf("output %s refers to %s, which was deleted with the command's work directory; "+
				"to pass the file to later steps, add 'files: {%s: %s}' to the step", name, path, name, relative))
		}
	}
	if written := w.writtenFiles(); len(notes) == numNotes && !hasFiles && len(written) > 0 {
		names := strings.Join(written[:min(len(written), maxListedFiles)], ", ")
		if omitted := len(written) - maxListedFiles; omitted > 0 {
			names += fmt.Sprintf(" and %d more", omitted)
		}
		notes = append(notes, fmt.Sprintf("the command's work directory was deleted, including %s; "+
			"to pass a file to later steps, list it in the step's 'files' setting; to keep it on the node, write it to an absolute path", names))
	}
	notes = append(notes, w.Warnings...)
	if len(notes) == numNotes {
		return nil
	}
	encoded, err := json.Marshal(notes)
	if err != nil {
		return nil // strings always marshal
	}
	return encoded
}

// fileStamp detects whether a file was modified.
type fileStamp struct {
	size    int64
	modTime time.Time
}

// stampFiles returns the stamps of the files and links below dir by relative path. It skips hidden files and Python's
// bytecode cache.
func stampFiles(dir string) map[string]fileStamp {
	found := make(map[string]fileStamp)
	_ = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || path == dir: // unreadable files are not reported
			return nil
		case entry.IsDir() && (strings.HasPrefix(entry.Name(), ".") || entry.Name() == "__pycache__"):
			return fs.SkipDir
		case entry.Type()&^fs.ModeSymlink != 0 || strings.HasPrefix(entry.Name(), "."):
			return nil
		}
		name, relErr := filepath.Rel(dir, path)
		if info, err := entry.Info(); err == nil && relErr == nil {
			found[name] = fileStamp{info.Size(), info.ModTime()}
		}
		return nil
	})
	return found
}

// writtenFiles returns the files that the command created or modified in its working directory.
func (w *Dir) writtenFiles() (names []string) {
	if w.Cwd == "" {
		return nil
	}
	current := stampFiles(w.Cwd)
	for _, name := range slices.Sorted(maps.Keys(current)) {
		if old, ok := w.initialStamps[name]; !ok || old != current[name] {
			names = append(names, name)
		}
	}
	return names
}
