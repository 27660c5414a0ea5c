package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/glob"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/security/scope"
)

// Dir is the work directory of one task. The zero value has no files on disk yet.
type Dir struct {
	// User is the user that runs user code; nil means the agent's user.
	User *uid.User
	// Path is the directory that the agent creates for the task, and deletes afterward.
	Path string
	// Cwd is the command's working directory. If it is empty, the command uses the agent's.
	Cwd     string
	outputs outputsFile
	// files maps the name of each file output to its path.
	files map[string]string
	// initial has the stamps of the files in Cwd before the command starts.
	initial map[string]fileStamp
	// staged has the local paths of the inputs that were copied from the blob store.
	staged map[cas.File]string
	// Warning is added to the step's notes if the command succeeds.
	Warning string
	job     *Job
}

// Remove deletes the directory. All of the task's processes must have exited.
func (w *Dir) Remove() {
	if w.Path != "" {
		_ = w.User.Do(func() error { MakeDeletable(w.Path); return nil }) // best effort
		_ = os.RemoveAll(w.Path)                                          // the next agent removes any leftovers
	}
}

// MakeDeletable restores the owner's permissions on all directories below dir, which a command may have removed.
func MakeDeletable(dir string) {
	_ = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, _ error) error {
		if entry != nil && entry.IsDir() {
			_ = os.Chmod(path, 0o700) // on failure, the directory remains
		}
		return nil
	})
}

// Prepare creates a command's work directory and stages its code and inputs. It returns the spec with the command line,
// environment and directory resolved for this node. The caller removes w even after an error.
func (r *runner) Prepare(ctx context.Context, spec *weirv1.TaskSpec, w *Dir) (*weirv1.TaskSpec, error) {
	var err error
	if w.Path, err = os.MkdirTemp(r.cfg.Directory, "command-"); err != nil {
		return nil, fmt.Errorf("create the command's output directory: %w", err)
	}
	w.outputs = outputsFile{file: filepath.Join(w.Path, "outputs.json"), user: w.User, limit: outputsLimit(spec)}
	if !spec.GetPacks() {
		return spec, nil // from a client or coordinator of the first release
	}
	spec = proto.CloneOf(spec)
	store := scope.ForTask(r.store, spec)
	objects := cas.In(store)
	if err := store.CompleteTask(ctx, spec); err != nil {
		return nil, err
	}
	stage := func(f cas.File) (string, error) {
		if err := objects.CheckRead(ctx, f.Digest); err != nil { // All teams share the node's cache.
			return "", fmt.Errorf("fetch %s: %w", f.Name, err)
		}
		return r.stage(ctx, f, w)
	}
	private := r.cfg.private()
	readable := func(path string) bool { return !private.Contains(path) && w.User.CanRead(path) }
	settings, err := cas.Localize(spec.GetConfig(), stage)
	if err != nil {
		return nil, err
	}
	var config commandSettings
	if err := json.Unmarshal([]byte(settings), &config); err != nil {
		return nil, fmt.Errorf("invalid command settings: %w", err)
	}
	paths := newRewriter(spec, filepath.Join(w.Path, "inputs"), stage, readable)
	spec.Command, spec.Environment = nil, make(map[string]string)
	for _, value := range config.Command {
		word, err := paths.rewrite(string(value))
		if err != nil {
			return nil, err
		}
		spec.Command = append(spec.Command, word)
	}
	if spec.Command, err = w.spillArguments(spec.Command); err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(config.Environment)) {
		if spec.Environment[name], err = paths.rewrite(string(config.Environment[name])); err != nil {
			return nil, err
		}
	}
	w.files = config.Files
	if spec.GetFolder() == nil {
		return spec, w.writeValueFiles(config.ValueFiles, paths)
	}
	w.Cwd = filepath.Join(w.Path, "work")
	if err := os.Mkdir(w.Cwd, 0o700); err != nil {
		return nil, err
	}
	spec.Directory = w.Cwd
	if code := spec.GetFolder().GetCode(); code != nil {
		r, err := objects.Open(ctx, code.GetDigest())
		if err == nil {
			err = cas.Unpack(r, w.Cwd)
		}
		if err != nil {
			return nil, fmt.Errorf("copy the workflow's code to the work directory: %w", err)
		}
	}
	if err := w.writeValueFiles(config.ValueFiles, paths); err != nil {
		return nil, err
	}
	w.initial = stampFiles(w.Cwd)
	return spec, nil
}

// stage returns the path of a private copy of a file or directory from the blob store. A command may write to its
// inputs, and read-only modes would not stop root.
func (r *runner) stage(ctx context.Context, f cas.File, w *Dir) (string, error) {
	if path, ok := w.staged[f]; ok {
		return path, nil
	}
	cached, release, err := r.copies.acquire(ctx, f)
	if err != nil {
		return "", err
	}
	defer release()
	dir := filepath.Join(w.Path, "handed", fmt.Sprint(len(w.staged)))
	path := filepath.Join(dir, f.Name)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	if err := copyTree(cached, path); err != nil {
		return "", fmt.Errorf("copy %s for the command: %w", f.Name, err)
	}
	if w.staged == nil {
		w.staged = make(map[cas.File]string)
	}
	w.staged[f] = path
	return path, nil
}

// Collect reads the outputs of a command that has succeeded, uploads its files, and returns each output as JSON.
func (r *runner) Collect(ctx context.Context, spec *weirv1.TaskSpec, w *Dir) (map[string]string, error) {
	values, err := w.outputs.read()
	if err != nil {
		return nil, err
	}
	if notes := w.deletionNotes(values); notes != nil {
		if values == nil {
			values = make(map[string]string)
		}
		values["notes"] = string(notes)
	}
	objects := cas.In(scope.ForTask(r.store, spec)).ReadingAs(w.User.Do)
	if edition.Edition(spec.GetEdition()).Has(edition.FollowedLinks) {
		objects = objects.FollowingLinks()
	}
	for _, name := range slices.Sorted(maps.Keys(w.files)) {
		var path string // it may be in the run's private /tmp
		if err := w.User.Do(func() (err error) { path, err = w.resolveOutput(w.files[name]); return err }); err != nil {
			return nil, err
		}
		file, err := objects.PutFile(ctx, path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("exited successfully, but did not create %s for the output %s", w.files[name], name)
		}
		if err != nil {
			return nil, fmt.Errorf("store %s: %w", w.files[name], err)
		}
		encoded, err := json.Marshal(file)
		if err != nil {
			return nil, err
		}
		if values == nil {
			values = make(map[string]string)
		}
		values[name] = string(encoded)
	}
	packing := &weirv1.TaskSpec{Packs: spec.GetPacks(), WholeOutputs: inlineOutputs(spec.GetWholeOutputs(), values)}
	if err := objects.PackOutputs(ctx, packing, values); err != nil {
		return nil, err
	}
	if err := checkInlineSize(values); err != nil {
		return nil, err
	}
	return values, nil
}

// resolveOutput returns the path of a file output. A pattern such as table.*, which lets the command choose the format,
// must not match more than one file.
func (w *Dir) resolveOutput(path string) (string, error) {
	if !filepath.IsAbs(path) {
		path = filepath.Join(w.Cwd, path)
	}
	found := glob.Find(path)
	if len(found) == 0 {
		return path, nil // the upload reports the missing file
	}
	if len(found) > 1 {
		return "", fmt.Errorf("exited successfully, but created both %s and %s, and an output must match exactly one file", filepath.Base(found[0]), filepath.Base(found[1]))
	}
	return found[0], nil
}

// rewriter replaces the input paths in a command's settings by local copies if the submitted files are missing or
// changed on this node.
type rewriter struct {
	spec  *weirv1.TaskSpec
	dir   string // holds the directories of symbolic links
	stage func(cas.File) (string, error)
	// readable reports whether the command may read a local path.
	readable func(string) bool
	paths    []string          // candidates for replacement, longest first
	known    map[string]string // caches their replacements
}

func newRewriter(spec *weirv1.TaskSpec, dir string, stage func(cas.File) (string, error), readable func(string) bool) *rewriter {
	r := &rewriter{spec: spec, dir: dir, stage: stage, readable: readable, paths: slices.Clone(spec.GetInputPaths()), known: make(map[string]string)}
	slices.SortFunc(r.paths, func(a, b string) int { return cmp.Or(cmp.Compare(len(b), len(a)), cmp.Compare(a, b)) })
	return r
}

// rewrite replaces every input path that occurs in text.
func (r *rewriter) rewrite(text string) (string, error) {
	if len(r.paths) == 0 {
		return text, nil
	}
	var done strings.Builder
	for i := 0; i < len(text); {
		path := ""
		for _, candidate := range r.paths {
			if strings.HasPrefix(text[i:], candidate) && endsPath(text[i+len(candidate):]) {
				path = candidate
				break
			}
		}
		if path == "" {
			done.WriteByte(text[i])
			i++
			continue
		}
		local, err := r.localize(path)
		if err != nil {
			return "", err
		}
		done.WriteString(local)
		i += len(path)
	}
	return done.String(), nil
}

// endsPath reports whether rest, the text after a match, ends the path instead of continuing its file name.
func endsPath(rest string) bool {
	return rest == "" || !strings.ContainsRune("._-", rune(rest[0])) &&
		!('a' <= rest[0] && rest[0] <= 'z' || 'A' <= rest[0] && rest[0] <= 'Z' || '0' <= rest[0] && rest[0] <= '9' || rest[0] >= 0x80)
}

// localize returns the local equivalent of a submitted file, directory or glob.
func (r *rewriter) localize(path string) (string, error) {
	if local, ok := r.known[path]; ok {
		return local, nil
	}
	files := source.Select(path, r.spec.GetFiles())
	inPlace := !slices.ContainsFunc(files, func(file *weirv1.InputFile) bool { return !r.inPlace(file) })
	local, err := path, error(nil)
	switch {
	case inPlace:
	case len(files) == 1 && files[0].GetPath() == path:
		local, err = r.fetch(files[0])
	default:
		local, err = r.linkFiles(path, files)
	}
	r.known[path] = local
	return local, err
}

// inPlace reports whether a file can be read where it was submitted.
func (r *rewriter) inPlace(file *weirv1.InputFile) bool {
	return source.InPlace(file) && r.readable(file.GetPath())
}

// fetch returns a local path that has the file's submitted contents.
func (r *rewriter) fetch(file *weirv1.InputFile) (string, error) {
	if r.inPlace(file) {
		return file.GetPath(), nil
	}
	if file.GetStored() {
		return r.stage(cas.File{
			Name: filepath.Base(file.GetPath()), Bytes: int64(file.GetBytes()), Executable: file.GetExecutable(), Digest: file.GetSha256(),
		})
	}
	info, err := os.Stat(file.GetPath())
	if err == nil && !r.readable(file.GetPath()) {
		err = fs.ErrPermission
	}
	if err != nil {
		return "", fmt.Errorf("%s does not exist on this node and was not uploaded when the run was submitted: %w", file.GetPath(), err)
	}
	if info.Size() == int64(file.GetBytes()) { // only its modification time may have changed
		if same, err := source.HasDigest(file); err != nil || same {
			return file.GetPath(), err
		}
	}
	return "", fmt.Errorf("%s has changed since the run was submitted; submit the run again", file.GetPath())
}

// linkFiles creates a directory of symbolic links to the files that a directory or glob matched, and returns the
// equivalent of path in it.
func (r *rewriter) linkFiles(path string, files []*weirv1.InputFile) (string, error) {
	top := path // becomes the common directory of the files
	if !slices.ContainsFunc(files, func(f *weirv1.InputFile) bool { return filepath.Dir(f.GetPath()) == filepath.Clean(path) }) {
		for strings.ContainsAny(top, `*?[\`) {
			top = filepath.Dir(top)
		}
	}
	dir := filepath.Join(r.dir, fmt.Sprint(len(r.known)), filepath.Base(top))
	for _, file := range files {
		local, err := r.fetch(file)
		if err != nil {
			return "", err
		}
		name, err := filepath.Rel(top, file.GetPath())
		if err != nil {
			return "", err
		}
		if !filepath.IsLocal(name) { // The agent would create the link outside the work directory.
			return "", fmt.Errorf("%s: the file is outside %s; write its path without '..'", file.GetPath(), top)
		}
		link := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(link), 0o755); err != nil {
			return "", err
		}
		if err := os.Symlink(local, link); err != nil && !errors.Is(err, fs.ErrExist) {
			return "", err
		}
	}
	return dir + strings.TrimPrefix(path, filepath.Clean(top)), nil
}
