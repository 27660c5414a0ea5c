// Package workdir manages the work directories of tasks. Before a command starts, it stages the code and the input
// files, through a node-local cache of the blob store. After the command succeeds, it collects the outputs. It starts
// no process.
//
// Start with Manager.Prepare and Manager.Collect.
package workdir

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/agent/internal/rankfiles"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/security/scope"
)

// Manager prepares the work directories of commands and collects their outputs. It is safe for concurrent use.
type Manager struct {
	// Root is the directory in which work directories are created.
	Root  string
	Store blob.Store
	Cache *Cache
	// Private returns the directories of this node that commands must not read as input.
	Private func() scope.Private
}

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
	// links are the paths in Cwd that the setting links has created.
	links []string
	// rankFiles applies to the files of ranks other than 0.
	rankFiles rankfiles.Policy
	// initialStamps has the stamps of the files in Cwd before the command starts.
	initialStamps map[string]fileStamp
	// ownEntries are the names in Path before the command starts.
	ownEntries []string
	// staged has the local paths of the inputs that were copied from the blob store.
	staged map[cas.File]string
	// inPlace has the stamps of the inputs that the command reads where they were submitted.
	inPlace map[string]fileStamp
	// Warnings are added to the step's notes if the command succeeds.
	Warnings []string
	// Unverified names an input that the command can read but its cache key does not cover, or is empty.
	Unverified string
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
func (m *Manager) Prepare(ctx context.Context, spec *weirv1.TaskSpec, w *Dir) (*weirv1.TaskSpec, error) {
	var err error
	if w.Path, err = os.MkdirTemp(m.Root, "command-"); err != nil {
		return nil, fmt.Errorf("create the command's output directory: %w", err)
	}
	w.outputs = outputsFile{file: filepath.Join(w.Path, "outputs.json"), limit: outputsLimit(spec)}
	if !spec.GetPacks() {
		return spec, nil // The run was stored without packs.
	}
	spec = proto.CloneOf(spec)
	store := scope.ForTask(m.Store, spec)
	objects := cas.New(store)
	if err := store.ResolveTask(ctx, spec); err != nil {
		return nil, err
	}
	stage := func(f cas.File) (string, error) {
		if err := objects.CheckRead(ctx, f.Digest); err != nil { // All teams share the node's cache.
			return "", fmt.Errorf("fetch %s: %w", f.Name, err)
		}
		return m.stage(ctx, f, w)
	}
	private := m.Private()
	canRead := func(path string) bool { return !private.Contains(path) && w.User.CanRead(path) }
	unpack := func(digest, dir string) error {
		r, err := objects.Open(ctx, digest)
		if err != nil {
			return err
		}
		return cas.Unpack(r, dir)
	}
	return w.fill(spec, stage, unpack, canRead)
}

// fill adds the code, inputs and value files to the directory, and resolves spec in place. stage returns the path of a
// copy of a stored file, and unpack extracts an archive into an empty directory.
func (w *Dir) fill(
	spec *weirv1.TaskSpec, stage func(cas.File) (string, error), unpack func(digest, dir string) error, canRead func(string) bool,
) (*weirv1.TaskSpec, error) {
	settings, err := cas.Localize(spec.GetConfig(), stage)
	if err != nil {
		return nil, err
	}
	var config commandSettings
	if err := json.Unmarshal([]byte(settings), &config); err != nil {
		return nil, fmt.Errorf("invalid command settings: %w", err)
	}
	paths := newRewriter(spec, filepath.Join(w.Path, "inputs"), stage, canRead)
	w.inPlace = paths.stamps
	defer func() { w.Warnings, w.Unverified = append(w.Warnings, paths.notes...), paths.unverified }()
	spec.Command = nil
	if spec.Environment == nil { // An existing map holds the logical time variables, which must be kept.
		spec.Environment = make(map[string]string)
	}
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
	w.rankFiles = config.RankFiles
	if spec.GetFolder() == nil {
		if len(config.Links) > 0 {
			return nil, InvalidCommandError{errors.New("links: requires a private work directory; set 'own_folders' in the API request that submits the run")}
		}
		return spec, w.writeValueFiles(config.ValueFiles, paths)
	}
	w.Cwd = filepath.Join(w.Path, "work")
	if err := os.Mkdir(w.Cwd, 0o700); err != nil {
		return nil, err
	}
	spec.Directory = w.Cwd
	if code := spec.GetFolder().GetCode(); code != nil {
		if err := unpack(code.GetDigest(), w.Cwd); err != nil {
			return nil, fmt.Errorf("copy the workflow's code to the work directory: %w", err)
		}
	}
	if err := w.writeValueFiles(config.ValueFiles, paths); err != nil {
		return nil, err
	}
	if err := w.createLinks(config.Links, paths); err != nil {
		return nil, err
	}
	w.initialStamps = stampFiles(w.Cwd)
	return spec, nil
}

// stage returns the path of a private copy of a file or directory from the blob store. A command may write to its
// inputs, and read-only modes would not stop root.
func (m *Manager) stage(ctx context.Context, f cas.File, w *Dir) (string, error) {
	if path, ok := w.staged[f]; ok {
		return path, nil
	}
	cached, release, err := m.Cache.acquire(ctx, f)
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

// Clear deletes the contents of a directory but keeps the directory, which may be a mount point or a symbolic link. It
// keeps lost+found, which belongs to the file system.
func Clear(path string) error {
	entries, err := os.ReadDir(path)
	if errors.Is(err, os.ErrNotExist) {
		return os.MkdirAll(path, 0o700)
	}
	for _, entry := range entries {
		if child := filepath.Join(path, entry.Name()); entry.Name() != "lost+found" && os.RemoveAll(child) != nil {
			MakeDeletable(child)
			err = errors.Join(err, os.RemoveAll(child))
		}
	}
	if err != nil {
		return err
	}
	if err := os.Chmod(path, 0o700); !errors.Is(err, os.ErrPermission) { // A volume may belong to another user.
		return err
	}
	return nil
}

// Lazy is a directory of the agent that is filled on first use. A failure is not cached, because a full disk may have
// been repaired by the next use.
type Lazy struct {
	mu     sync.Mutex // guards the fields, and is held while the directory is filled
	Path   string
	filled bool
}

// Check makes the next call of Ensure fill the directory again if examine finds a file missing.
func (l *Lazy) Check(examine func(dir string) error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.filled = l.filled && !errors.Is(examine(l.Path), fs.ErrNotExist)
}

// Ensure sets Path and calls fill, unless an earlier call has succeeded.
func (l *Lazy) Ensure(dir string, fill func() error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.filled {
		return nil
	}
	l.Path = dir
	err := os.RemoveAll(dir) // a failed call may have left partial contents
	if err == nil {
		err = fill()
	}
	l.filled = err == nil
	return err
}

// OutputsPath returns the value of $WEIR_OUTPUTS.
func (w *Dir) OutputsPath() string { return w.outputs.file }

// InterruptedPath returns the value of $WEIR_INTERRUPTED, the file that a command creates if it stops before the end of
// its work.
func (w *Dir) InterruptedPath() string { return filepath.Join(w.Path, "interrupted") }

// Interrupted reports whether the command has created $WEIR_INTERRUPTED.
func (w *Dir) Interrupted() bool {
	if w.Path == "" {
		return false
	}
	_, err := os.Lstat(w.InterruptedPath())
	return err == nil
}
