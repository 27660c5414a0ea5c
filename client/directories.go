package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/workflow"
)

// An input is first listed as a table. Once the workflow is compiled, the inputs of commands get their other files.

// listedInput is the result of listing an input as a table.
type listedInput struct {
	warnings []string
	// unsupported is why the listed files cannot be read as a table.
	unsupported error
	// err is why the directory cannot be listed as a table. It fails the submission unless a command reads the input.
	err error
}

// completeDirectories adds to a request the remaining files of the directories that commands read. If w is nil, a
// command may read any input.
func (r *inputReport) completeDirectories(ctx context.Context, w *workflow.Workflow, request *weirv1.SubmitRunRequest) error {
	for _, input := range slices.Sorted(maps.Keys(request.Inputs)) {
		value := request.Inputs[input]
		var name string
		_ = json.Unmarshal([]byte(value), &name) // A value of another type has not been listed.
		listed, isListed := r.listed[name]
		if !isListed {
			continue
		}
		isForCommand := w == nil || w.CommandReads(input, value)
		if listed.err != nil && !isForCommand {
			return fmt.Errorf("input %s: %w", input, listed.err)
		}
		if !isForCommand || readsTable(w, name) {
			r.warnings = append(r.warnings, listed.warnings...)
		}
		if !isForCommand {
			continue
		}
		hidden, err := addRemainingFiles(ctx, name, request)
		switch {
		case err != nil && (listed.err != nil || ctx.Err() != nil):
			return fmt.Errorf("input %s: %w", input, err)
		case err != nil:
			r.hasUnreadable = true
			r.warnings = append(r.warnings, fmt.Sprintf("%s: only its table is recorded (%v), so commands may not get its other files, "+
				"and the run reuses no results; pass a smaller, readable directory, or a dataset from 'weir data add --whole'", name, err))
		case len(hidden) > 0:
			r.hasUnreadable = true
			r.warnings = append(r.warnings, fmt.Sprintf("%s: hidden files are not recorded or uploaded (%s), so commands may not get them, "+
				"and the run reuses no results; rename or remove them, or pass an archive", name, someOf(name, hidden)))
		}
	}
	return nil
}

func readsTable(w *workflow.Workflow, name string) bool {
	return w != nil && slices.ContainsFunc(w.Steps(), func(step *weirv1.Step) bool { return slices.Contains(tablesOf(step), name) })
}

// addRemainingFiles adds all visible files below name that a request lacks, or none of them. It returns the hidden ones.
func addRemainingFiles(ctx context.Context, name string, request *weirv1.SubmitRunRequest) (hidden []string, err error) {
	const entryBytes = 100                               // the maximum size of an InputFile, excluding its path
	const maxListBytes = control.MaxMessageBytes * 3 / 4 // The request also has the workflows.
	paths, hidden, err := source.ListWhole(ctx, name)
	if err != nil {
		return nil, err
	}
	size := 0
	isRecorded := make(map[string]bool, len(request.Files))
	for _, file := range request.Files {
		isRecorded[file.GetPath()] = true
		size += len(file.GetPath()) + entryBytes
	}
	paths = slices.DeleteFunc(paths, func(path string) bool { return isRecorded[path] })
	for _, path := range paths {
		size += len(path) + entryBytes
		if size > maxListBytes {
			return nil, fmt.Errorf("%d more files are too many for one request", len(paths))
		}
		if _, err := regularSize(path); errors.Is(err, errNotRegular) { // Reading it could block.
			return nil, err
		}
	}
	files, err := hashFiles(ctx, paths, nil)
	request.Files = append(request.Files, files...)
	return hidden, err
}

var errNotRegular = errors.New("not a regular file")

// regularSize returns the size of a local file, or of the target of a link.
func regularSize(path string) (int64, error) {
	info, err := os.Stat(path)
	if err != nil {
		return 0, err
	}
	if !info.Mode().IsRegular() {
		return 0, fmt.Errorf("%s: %w", path, errNotRegular)
	}
	return info.Size(), nil
}

func isDirectory(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// hasVisibleFiles reports whether path is a local directory that a command could get.
func hasVisibleFiles(ctx context.Context, path string) bool {
	if !isDirectory(path) {
		return false
	}
	paths, _, err := source.ListWhole(ctx, path)
	return err == nil && len(paths) > 0
}

// someOf names the first of some paths below dir, and counts the others.
func someOf(dir string, paths []string) string {
	first := strings.Join(source.Relative(dir, paths[0]), "/")
	if len(paths) == 1 {
		return first
	}
	return first + " and " + humanize.Amount(len(paths)-1, "other")
}

// StoreDirectory uploads all files of a directory as one dataset version, which commands receive as that directory. It
// follows symbolic links. Hidden files are left out, with a warning.
func StoreDirectory(ctx context.Context, control weirv1.ControlClient, dir string, progress Progress) (_ *weirv1.NamedVersion, warnings []string, err error) {
	if !isDirectory(dir) {
		return nil, nil, fmt.Errorf("%s: not a directory on this machine; specify the directory to store", dir)
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return nil, nil, err
	}
	paths, hidden, err := source.ListWhole(ctx, dir)
	if err != nil {
		return nil, nil, err
	}
	if len(paths) == 0 {
		return nil, nil, fmt.Errorf("%s: the directory is empty, or has only hidden files; specify another one", dir)
	}
	if len(hidden) > 0 {
		warnings = append(warnings, fmt.Sprintf("%s: hidden files are not uploaded (%s); if commands need them, add an archive", dir, someOf(dir, hidden)))
	}
	u := newUploader(control, progress)
	members := make([]string, len(paths))
	for i, path := range paths {
		size, err := regularSize(path)
		if err != nil {
			return nil, nil, err
		}
		u.total += size
		members[i] = strings.Join(source.Relative(dir, path), "/")
	}
	ref, err := u.archive(ctx, dir, members, cas.ArchiveTargets)
	if err != nil {
		return nil, nil, err
	}
	version, err := DataVersion(cas.File{Name: filepath.Base(dir), Folder: true, Digest: ref.Digest, Bytes: ref.Bytes})
	return version, warnings, err
}

// partialDirectoryWarnings returns a warning if name is a directory with more files than a dataset holds of it. Markers
// such as _SUCCESS do not count.
func partialDirectoryWarnings(ctx context.Context, name string, stored []*weirv1.InputFile) []string {
	if !isDirectory(name) {
		return nil
	}
	isStored := make(map[string]bool, len(stored))
	for _, file := range stored {
		isStored[file.GetPath()] = true
	}
	paths, _, _ := source.ListWhole(ctx, name) // The table itself has been listed.
	paths = slices.DeleteFunc(paths, func(path string) bool { return isStored[path] || strings.HasPrefix(filepath.Base(path), "_") })
	if len(paths) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("%s: the dataset has only its table, without %s; to give commands the whole directory, add it with --whole",
		name, someOf(name, paths))}
}
