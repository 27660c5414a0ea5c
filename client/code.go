package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/code"
)

const (
	// maxCodeBytes limits the code that is copied into each command's work directory.
	maxCodeBytes = 64 << 20
	// largeInput is the size above which an input file is excluded from the code. Commands receive its path instead.
	largeInput = 1 << 20
)

// codeDir is a local directory whose files are copied into a command's work directory.
type codeDir struct {
	name  string // the value of the "code" setting; empty for the workflow's directory
	path  string
	files []string // relative to path
	// followedLinks lists the symbolic links in files whose targets are uploaded in their place. warnings describes the
	// links that are not followed, and the credential files.
	followedLinks, warnings []string
	// linked lists the paths at which commands get inputs instead of code; see Overrides.NotCode.
	linked []string
	// omitted collects the paths for origin.
	omitted []*weirv1.OmittedPath
	origin  *weirv1.CodeOrigin
}

// isLinked reports whether a file is at or below one of the linked paths.
func (d *codeDir) isLinked(file string) bool {
	return slices.ContainsFunc(d.linked, func(link string) bool { return strings.HasPrefix(file+"/", link+"/") })
}

// findCode lists the code directories of a workflow's commands. base is the directory of the workflow file.
func findCode(ctx context.Context, base string, request *weirv1.SubmitRunRequest, steps []*weirv1.Step, linked ...string) ([]codeDir, error) {
	names := workflow.SeenFolders(request.GetSpec(), request.GetWorkflows(), steps)
	// Exclude the workflow files, so that editing one step does not invalidate the step cache of every command.
	var excluded []string
	if !isOtherYAML(request.GetSpecName()) {
		excluded = append(excluded, request.GetSpecName())
	}
	for name, text := range request.GetWorkflows() {
		if extension := filepath.Ext(name); strings.HasPrefix(text, "#!") && extension != ".yaml" && extension != ".yml" {
			continue // A Slurm batch script counts as code.
		}
		excluded = append(excluded, filepath.Join(base, filepath.FromSlash(name)))
	}
	var found []codeDir
	for _, name := range names {
		f, err := readCodeDir(ctx, name, filepath.Join(base, filepath.FromSlash(name)), excluded, inputsOf(request), linked...)
		if err != nil {
			return nil, fmt.Errorf("code: %w", err)
		}
		f.origin = f.describeOrigin(ctx)
		found = append(found, f)
	}
	return found, nil
}

// isOtherYAML reports whether a path is a YAML file that is no workflow. The workflow of train.py is called train.yaml, and so is
// often the script's configuration.
func isOtherYAML(path string) bool {
	text, err := readSpec(path)
	return filepath.Ext(path) == ".yaml" && err == nil && !strings.Contains(text, workflow.APIVersion)
}

// localInputs are the file inputs of a run. Commands receive their paths, so the code can do without them.
type localInputs struct {
	// paths are the values of the inputs: files, directories and globs.
	paths []string
	files []*weirv1.InputFile
}

func inputsOf(request *weirv1.SubmitRunRequest) localInputs {
	inputs := localInputs{files: request.GetFiles()}
	for _, value := range request.GetInputs() {
		var path string
		if json.Unmarshal([]byte(value), &path) == nil && filepath.IsAbs(path) {
			inputs.paths = append(inputs.paths, path)
		}
	}
	slices.Sort(inputs.paths)
	return inputs
}

// isLargeFile reports whether an input names this file, and it is large. The files of a directory or a glob do not count,
// because a script that lists them would not notice that the large ones are missing.
func (inputs localInputs) isLargeFile(path string) bool {
	return slices.Contains(inputs.paths, path) &&
		slices.ContainsFunc(inputs.files, func(in *weirv1.InputFile) bool { return in.GetBytes() > largeInput && in.GetPath() == path })
}

func readCodeDir(ctx context.Context, name, path string, excluded []string, inputs localInputs, linked ...string) (codeDir, error) {
	f := codeDir{name: name, linked: linked}
	var err error
	if f.path, err = filepath.Abs(path); err != nil {
		return f, err
	}
	if info, err := os.Stat(f.path); err != nil {
		return f, err
	} else if !info.IsDir() {
		return f, fmt.Errorf("%s is not a directory", path)
	}
	if f.files, err = listCode(ctx, f.path); err != nil {
		return f, err
	}
	f.files = slices.DeleteFunc(f.files, f.isLinked)
	f.followLinks()
	if err := f.omitPrivate(); err != nil {
		return f, err
	}
	for i := range excluded {
		if excluded[i], err = filepath.Abs(excluded[i]); err != nil {
			return f, err
		}
	}
	f.files = slices.DeleteFunc(f.files, func(file string) bool {
		if isCompiled(file) {
			return true
		}
		if slices.Contains(excluded, filepath.Join(f.path, file)) {
			f.omit(file, code.Workflow)
			return true
		}
		isInput := inputs.isLargeFile(filepath.Join(f.path, file))
		if isInput {
			f.omit(file, code.Input)
		}
		return isInput
	})
	if total, _ := f.measure(); total > maxCodeBytes {
		f.omitReplaceable(inputs)
	}
	if err := f.checkSize(); err != nil {
		return f, err
	}
	return f, f.checkSettings()
}

// isCompiled reports whether file is Python bytecode. Including it would invalidate the step cache whenever the code is
// run locally.
func isCompiled(file string) bool {
	return slices.Contains(strings.Split(filepath.ToSlash(file), "/"), "__pycache__")
}

// omitReplaceable removes what commands get in another way: inputs, and virtual environments. Each goes as a whole.
func (d *codeDir) omitReplaceable(inputs localInputs) {
	for _, input := range inputs.paths {
		if name, err := filepath.Rel(d.path, input); err == nil && name != "." && filepath.IsLocal(name) {
			d.omitTree(name, code.Input)
		}
	}
	for _, name := range slices.Clone(d.files) {
		if path.Base(name) == "pyvenv.cfg" && path.Dir(name) != "." {
			d.omitTree(path.Dir(name), code.TooLarge)
		}
	}
}

// omitTree removes the files at or below a path or a glob.
func (d *codeDir) omitTree(pattern, reason string) {
	numFiles := len(d.files)
	d.files = slices.DeleteFunc(d.files, func(name string) bool {
		for ; name != "."; name = path.Dir(name) {
			if matches, _ := path.Match(pattern, name); matches || name == pattern { // A malformed pattern is a plain name.
				return true
			}
		}
		return false
	})
	if len(d.files) < numFiles {
		d.omit(pattern, reason)
	}
}

// measure returns the size of the code, and that of each of its top-level files and directories.
func (d *codeDir) measure() (total int64, byEntry map[string]int64) {
	byEntry = make(map[string]int64)
	for _, name := range d.files {
		stat := os.Lstat
		if slices.Contains(d.followedLinks, name) {
			stat = os.Stat
		}
		if info, err := stat(filepath.Join(d.path, name)); err == nil && info.Mode().IsRegular() {
			entry, _, _ := strings.Cut(name, "/")
			byEntry[entry] += info.Size()
			total += info.Size()
		}
	}
	return total, byEntry
}

// checkSize enforces maxCodeBytes. Leaving out the largest files instead would let a script succeed on a part of its data.
func (d *codeDir) checkSize() error {
	total, sizes := d.measure()
	if total <= maxCodeBytes {
		return nil
	}
	entries := slices.SortedFunc(maps.Keys(sizes), func(a, b string) int { return cmp.Or(cmp.Compare(sizes[b], sizes[a]), cmp.Compare(a, b)) })
	var largest []string
	for _, entry := range entries[:min(len(entries), 3)] {
		largest = append(largest, fmt.Sprintf("%s (%d MiB)", entry, sizes[entry]>>20))
	}
	return fmt.Errorf("directory %s: %d MiB exceeds the limit of %d MiB (largest: %s); pass data with --data (in a workflow, as an input of type 'file'), "+
		"move unneeded files or let Git ignore them, select a subdirectory with 'code: src', or upload nothing with 'code: none'",
		d.path, total>>20, maxCodeBytes>>20, strings.Join(largest, ", "))
}

// listCode returns the files under path that git tracks or does not ignore. Outside a git repository, it returns all
// files except hidden ones.
func listCode(ctx context.Context, path string) ([]string, error) {
	git := exec.CommandContext(ctx, "git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	git.Dir = path
	listed, err := git.Output()
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if err != nil { // git is not installed, or path is not in a repository
		return walkCode(path, "")
	}
	var names []string
	for name := range strings.SplitSeq(strings.TrimSuffix(string(listed), "\x00"), "\x00") {
		info, err := os.Lstat(filepath.Join(path, name))
		switch {
		case errors.Is(err, fs.ErrNotExist) || name == "":
		case err != nil:
			return nil, err
		case info.IsDir(): // a submodule or nested repository
			nested, err := walkCode(path, strings.TrimSuffix(name, "/"))
			if err != nil {
				return nil, err
			}
			names = append(names, nested...)
		default:
			names = append(names, name)
		}
	}
	return names, nil
}

func walkCode(root, subdir string) (names []string, err error) {
	start := filepath.Join(root, subdir) + string(filepath.Separator) // WalkDir would not enter a directory that is itself a link.
	err = filepath.WalkDir(start, func(path string, entry fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) && path != start {
			return nil // deleted during the walk
		}
		if err != nil || path == start {
			return err
		}
		if strings.HasPrefix(entry.Name(), ".") {
			if entry.IsDir() {
				return fs.SkipDir
			}
			return nil
		}
		name, err := filepath.Rel(root, path)
		names = append(names, filepath.ToSlash(name))
		return err
	})
	return names, err
}

// maxLinkedEntries bounds the files and directories behind one symbolic link in the code.
const maxLinkedEntries = 10_000

// sourceExtensions distinguish a directory with code from one with data. python/weir/_client/symlinks.py has the same rules.
var sourceExtensions = []string{".py", ".sh", ".R", ".jl", ".js", ".rb", ".pl", ".sql"}

// followLinks adds the content behind the symbolic links that leave the directory. A link stays a link, with a warning,
// if its target does not fit, or if it is an absolute link to anything but source files: commands read data or write
// results through such links.
func (d *codeDir) followLinks() {
	budget := int64(maxCodeBytes)
	for _, name := range d.files {
		if info, err := os.Lstat(filepath.Join(d.path, name)); err == nil && info.Mode().IsRegular() && info.Size() <= largeInput {
			budget -= info.Size() // Larger files may be inputs, which are left out later.
		}
	}
	isHidden := func(base string) bool { return strings.HasPrefix(base, ".") || isCompiled(base) }
	for _, name := range slices.Sorted(slices.Values(d.files)) {
		link := filepath.Join(d.path, name)
		linkText, err := os.Readlink(link)
		if err != nil || !cas.IsExternalLink(d.path, name) {
			continue
		}
		target, err := cas.Follow(d.path, name, cas.Limits{Entries: maxLinkedEntries, Bytes: budget, Skip: isHidden})
		isSource := func(name string) bool { return slices.Contains(sourceExtensions, path.Ext(name)) }
		if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
			err = pathErr.Err
		} else if filepath.IsAbs(linkText) && !isSource(name) && !isSource(linkText) && !slices.ContainsFunc(target.Names, isSource) {
			err = errors.New("the link target is an absolute path that contains no source code")
		}
		if err != nil {
			d.warnings = append(d.warnings, fmt.Sprintf("%s: uploaded as a link, because %v; the link's target must exist on the nodes, and steps with "+
				"this code are not cached; if it is data, declare it as an input of type 'file'", path.Join(d.name, name), err))
			continue
		}
		if filepath.IsAbs(linkText) && len(target.Names) > 0 {
			d.warnings = append(d.warnings, fmt.Sprintf("%s: uploaded as a copy, so files that a step writes there do not reach %s; "+
				"write to the absolute path directly", path.Join(d.name, name), linkText))
		}
		budget -= target.Bytes
		d.files = append(d.files, target.Names...)
		d.followedLinks = append(d.followedLinks, target.Links...)
	}
}
