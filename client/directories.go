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
	"github.com/weir-ml/weir/internal/blob/bucket"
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
		table := source.Select(name, request.Files)
		err := addRemainingFiles(ctx, name, request)
		isPrivate := errors.As(err, new(privateError)) || errors.As(err, new(settingsError))
		switch {
		case err != nil && (listed.err != nil || isPrivate || ctx.Err() != nil):
			return fmt.Errorf("input %s: %w", input, err)
		case err != nil:
			r.hasUnreadable = true
			r.partial = append(r.partial, partialInput{name: name, table: table, cause: err})
			r.warnings = append(r.warnings, fmt.Sprintf("%s: only its table is recorded (%v), so every node must have the directory, "+
				"and the run reuses no results; %s", name, err, partialAdvice))
		}
	}
	return nil
}

const partialAdvice = "pass a smaller, readable directory, or a dataset from 'weir data add --whole'"

// partialInput is a directory that a command reads, and of which only the table is recorded.
type partialInput struct {
	name  string
	table []*weirv1.InputFile
	cause error
}

// checkInPlace refuses a partial input that a node lacks. A command on that node would get only the table.
func checkInPlace(ctx context.Context, control weirv1.ControlClient, inputs []partialInput) error {
	for _, input := range inputs {
		if bucket.IsURL(input.name) {
			continue // Commands read it themselves.
		}
		located, err := control.LocateFiles(ctx, &weirv1.LocateFilesRequest{Files: input.table})
		if err != nil {
			return err
		}
		if len(located.GetAbsent()) > 0 {
			return fmt.Errorf("%s: a node lacks this directory, and it cannot be uploaded whole: %w; %s", input.name, input.cause, partialAdvice)
		}
	}
	return nil
}

// listWhole lists the files of a directory or a glob as a command reads them, including hidden ones such as the .metadata of a
// sharded checkpoint.
func listWhole(ctx context.Context, name string) ([]string, error) {
	paths, hidden, err := source.ListWhole(ctx, name)
	if err != nil {
		return nil, err
	}
	for len(hidden) > 0 {
		entry := hidden[0]
		hidden = hidden[1:]
		if !isDirectory(entry) {
			if !bucket.IsURL(entry) { // It may be a prefix, and nothing is uploaded from a bucket.
				paths = append(paths, entry)
			}
			continue
		}
		visible, more, err := source.ListWhole(ctx, entry)
		if err != nil {
			return nil, err
		}
		paths = append(paths, visible...)
		hidden = append(hidden, more...)
	}
	return checkData(name, paths)
}

func readsTable(w *workflow.Workflow, name string) bool {
	return w != nil && slices.ContainsFunc(w.Steps(), func(step *weirv1.Step) bool { return slices.Contains(tablesOf(step), name) })
}

// addRemainingFiles adds all files below name that a request lacks, or none of them.
func addRemainingFiles(ctx context.Context, name string, request *weirv1.SubmitRunRequest) error {
	const entryBytes = 100                               // the maximum size of an InputFile, excluding its path
	const maxListBytes = control.MaxMessageBytes * 3 / 4 // The request also has the workflows.
	paths, err := listWhole(ctx, name)
	if err != nil {
		return err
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
			return fmt.Errorf("%d more files are too many for one request", len(paths))
		}
		if _, err := regularSize(path); errors.Is(err, errNotRegular) { // Reading it could block.
			return err
		}
	}
	files, err := hashFiles(ctx, paths, nil)
	request.Files = append(request.Files, files...)
	return err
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
// follows symbolic links. It refuses a directory that contains a credential file or a data directory of Weir.
func StoreDirectory(ctx context.Context, control weirv1.ControlClient, dir string, progress Progress) (_ *weirv1.NamedVersion, warnings []string, err error) {
	if !isDirectory(dir) {
		return nil, nil, fmt.Errorf("%s: not a directory on this machine; specify the directory to store", dir)
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return nil, nil, err
	}
	paths, err := listWhole(ctx, dir)
	if err != nil {
		return nil, nil, err
	}
	if len(paths) == 0 {
		return nil, nil, fmt.Errorf("%s: the directory is empty; specify another one", dir)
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
