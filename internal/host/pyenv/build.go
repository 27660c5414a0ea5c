package pyenv

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/host/uid"
)

// downloads is the entry with uv's cache. Builds share it only if they all run as the same user.
const downloads = "downloads"

// WithUserDownloads returns variables with which builds download into uv's cache for the user, which outlives a Cache.
// It is for a user's own machine: a node keeps its downloads in its Cache, where eviction bounds them.
func WithUserDownloads(variables []string) []string {
	values := make(map[string]string)
	for _, variable := range variables {
		name, value, _ := strings.Cut(variable, "=")
		values[name] = value
	}
	dir := values["XDG_CACHE_HOME"]
	if !filepath.IsAbs(dir) {
		dir = filepath.Join(values["HOME"], ".cache") // uv uses it on macOS too.
	}
	dir = filepath.Join(dir, "uv")
	if values["UV_CACHE_DIR"] != "" || !filepath.IsAbs(dir) || os.MkdirAll(dir, 0o755) != nil || unix.Access(dir, unix.W_OK) != nil {
		return variables
	}
	return append(slices.Clip(variables), "UV_CACHE_DIR="+dir)
}

// build creates the files of an entry, and marks it as ready. The caller holds lock.
func (c Cache) build(ctx context.Context, entry string, e Environment, r Request, lock *os.File) error {
	content, err := r.Fetch()
	if err != nil {
		return fmt.Errorf("read the lock: %w", err)
	}
	if cas.Digest(content) != r.Digest || !json.Valid(content) {
		return errors.New("the lock is damaged; submit the workflow again")
	}
	files := filepath.Dir(string(e.Venv))
	ready := filepath.Join(entry, "ready")
	scratch := filepath.Join(files, "tmp")
	if err := errors.Join(os.RemoveAll(ready), os.RemoveAll(files), os.MkdirAll(scratch, 0o700), r.User.Chown(files)); err != nil {
		return err
	}
	command := script(ctx, c.Interpreter, r.User)
	command.Dir, command.Stderr = files, r.Output
	command.ExtraFiles = []*os.File{lock, e.use} // If this process is killed, the next build must wait for the orphan.
	command.Env = r.User.Environment(slices.DeleteFunc(slices.Clone(c.Variables), func(v string) bool { return !isBuildVariable(v) }))
	command.Env = append(command.Env, "TMPDIR="+scratch)
	if r.User != nil { // Everything that the environment links to must be sealed with it.
		if err := c.admit(r.User, entry); err != nil {
			return err
		}
		command.Env = append(command.Env, "UV_CACHE_DIR="+scratch+"/uv", "UV_LINK_MODE=hardlink", "UV_PYTHON_INSTALL_DIR="+files+"/python")
	} else {
		use, err := useEntry(filepath.Join(c.Dir, downloads))
		if err != nil {
			return err
		}
		defer use.Close() // nothing was written
		// The last definition wins, so the machine's own setting takes precedence.
		command.Env = slices.Insert(command.Env, 0, "UV_CACHE_DIR="+filepath.Join(c.Dir, downloads, "uv"))
	}
	if _, err := call(command, r.User, map[string]any{"directory": e.Venv, "lock": json.RawMessage(content)}); err != nil {
		return err
	}
	if err := os.RemoveAll(scratch); err != nil {
		return err
	}
	if r.User != nil {
		if err := seal(files, r.User.ID); err != nil {
			return err
		}
	}
	if err := flush(lock); err != nil { // After a power failure, the marker must not exist without the files.
		return err
	}
	return errors.Join(os.WriteFile(ready, nil, 0o600), unix.Flock(int(lock.Fd()), unix.LOCK_UN))
}

// admit lets other users traverse, but not list, an entry, the cache, and the agent's directory that contains it.
func (c Cache) admit(user *uid.User, entry string) error {
	for _, dir := range []string{entry, c.Dir, filepath.Dir(c.Dir)} {
		if info, err := os.Stat(dir); err == nil && info.Mode()&0o001 == 0 {
			_ = os.Chmod(dir, info.Mode()|0o001) // checked below
		}
	}
	if err := user.In(nil).Do(func() error { _, err := os.Stat(entry + "/."); return err }); err != nil {
		return fmt.Errorf("runs on this node use separate user ids, which cannot access %s; "+
			"start the agent with another --cache, or run 'chmod o+x' on the directories above it", c.Dir)
	}
	return nil
}

// isBuildVariable reports whether one of the machine's environment variables is passed to builds. Packages can run code
// during a build, so a build must not see other variables, such as the blob store's keys.
func isBuildVariable(variable string) bool {
	name, _, _ := strings.Cut(variable, "=")
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(name, prefix) }
	return slices.ContainsFunc([]string{"UV_", "PIP_", "SSL_", "GIT_SSL_", "XDG_", "LC_", "PYENV_"}, hasPrefix) ||
		slices.Contains([]string{"HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "NO_PROXY"}, strings.ToUpper(name)) ||
		slices.Contains([]string{"PATH", "HOME", "LANG", "NETRC", "REQUESTS_CA_BUNDLE", "LD_LIBRARY_PATH", "CC", "CXX", "CUDA_HOME"}, name)
}

// seal transfers a tree from the user that built it to this process, and makes it read-only for all others. The user may
// still be running, so each directory is sealed before it is listed: its entries can then no longer be replaced by links.
func seal(path string, user uint32) error {
	info, err := os.Lstat(path)
	if err != nil {
		return err
	}
	if info.Sys().(*syscall.Stat_t).Uid != user {
		if info.IsDir() {
			return fmt.Errorf("%s: the directory was not created by the build", path)
		}
		return nil // another link to a file that is already sealed, or to one that is not the user's
	}
	if err := os.Lchown(path, os.Geteuid(), os.Getegid()); err != nil || info.Mode()&fs.ModeSymlink != 0 {
		return err
	}
	mode := fs.FileMode(0o644)
	if info.IsDir() || info.Mode()&0o100 != 0 {
		mode = 0o755
	}
	if err := os.Chmod(path, mode); err != nil || !info.IsDir() {
		return err
	}
	entries, err := os.ReadDir(path)
	for _, entry := range entries {
		if err == nil {
			err = seal(filepath.Join(path, entry.Name()), user)
		}
	}
	return err
}
