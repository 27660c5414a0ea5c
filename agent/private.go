package agent

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/agent/internal/device"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/enroll"
	"github.com/weir-ml/weir/internal/security/scope"
)

// Permission bits for "other" users. Only these bits apply to runs, because each run has its own user and group.
const (
	otherReadWrite fs.FileMode = 0o006
	otherAll       fs.FileMode = 0o007
)

// privatePath is a file or directory with data of several teams, and the permissions that runs must not have on it.
type privatePath struct {
	path       string
	deniedPerm fs.FileMode
}

// privatePaths returns the paths on this node that runs must not read. Earlier releases or administrators may have
// created them with wider permissions.
func (r *runner) privatePaths() []privatePath {
	var paths []privatePath
	if cache := r.cfg.Cache; cache != "" {
		// Runs may traverse the cache directory, which can be a disk that holds other things too. The cached tables in
		// it need no entry here, because they are created with mode 0600.
		paths = append(paths, privatePath{cache, otherReadWrite},
			privatePath{filepath.Join(cache, "files"), otherAll}, privatePath{filepath.Join(cache, portsFile), otherAll})
	}
	dirs := []string{r.cfg.Serving}
	if store, err := url.Parse(r.cfg.Storage); err == nil && store.Scheme == "file" {
		dirs = append(dirs, store.Path)
	}
	for _, dir := range dirs {
		if dir == "" {
			continue
		}
		if isWithin(r.cfg.Directory, dir) { // Runs must reach their work directories.
			paths = append(paths, privatePath{dir, otherReadWrite})
		} else {
			paths = append(paths, privatePath{dir, otherAll})
		}
	}
	return paths
}

// isWithin reports whether path is dir or below it.
func isWithin(path, dir string) bool {
	dirInfo, err := os.Stat(dir)
	if err != nil {
		return false
	}
	for path, _ = filepath.EvalSymlinks(path); filepath.IsAbs(path); path = filepath.Dir(path) {
		if info, err := os.Stat(path); err == nil && os.SameFile(info, dirInfo) {
			return true
		}
		if path == filepath.Dir(path) {
			break
		}
	}
	return false
}

// restrict removes the denied permissions from a path that has them.
func (p privatePath) restrict() error {
	info, err := os.Stat(p.path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil // Weir will create the path without the denied permissions.
	case err != nil || info.Mode()&p.deniedPerm == 0:
		return err
	case info.Mode()&fs.ModeSticky != 0:
		return fmt.Errorf("%s is shared by all users of the machine; use a subdirectory", p.path)
	}
	if err := os.Chmod(p.path, info.Mode()&^p.deniedPerm); err != nil {
		return fmt.Errorf("%w; restrict the path's permissions so that other users cannot access it", err)
	}
	return nil
}

// restrictPaths makes the node's data inaccessible to per-run users, and returns a message for each path where that
// failed.
func (r *runner) restrictPaths() (problems []string) {
	if r.users == nil {
		return nil
	}
	for _, p := range r.privatePaths() {
		if err := p.restrict(); err != nil {
			problems = append(problems, err.Error())
		}
	}
	return problems
}

// isolateRuns prepares the node for runs with their own user ids. It is called once, before the first task.
func (r *runner) isolateRuns() {
	r.openSandboxes()
	for _, problem := range r.restrictPaths() {
		r.logger.Warn("runs can read data of this node", "problem", problem)
	}
}

// checkRuns returns the findings of 'weir doctor --cluster' about what runs can see and use on this node. As a side effect
// it restricts the permissions of the private paths again, and reports the paths that it could not fix.
func (r *runner) checkRuns() []*weirv1.Examined {
	findings := []*weirv1.Examined{r.checkSandbox()}
	if problems := r.restrictPaths(); problems != nil {
		text := "runs can read data of this node: " + strings.Join(problems, "; ")
		findings = append(findings, &weirv1.Examined{Check: "permissions", State: enroll.Warning, Text: text})
	}
	for _, warning := range slices.Concat(r.cfg.DeviceWarnings, r.gpuProblems()) {
		findings = append(findings, &weirv1.Examined{Check: "gpus", State: enroll.Warning, Text: warning})
	}
	return findings
}

// gpuProblems returns the problems that would keep tasks from using the node's GPUs, if the node has GPUs.
func (r *runner) gpuProblems() []string {
	var locked unix.Rlimit
	hasGPUs := slices.ContainsFunc(r.cfg.Devices, func(d Device) bool { return d.Kind == KindGPU })
	if !hasGPUs || unix.Getrlimit(unix.RLIMIT_MEMLOCK, &locked) != nil {
		return nil
	}
	withheld := slices.DeleteFunc(slices.Clone(r.cfg.Environment), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return r.cfg.passes(name)
	})
	return device.Node{Root: os.DirFS("/"), Withheld: withheld, LockedBytes: locked.Cur, HasUsers: r.users != nil}.Problems()
}

// privateDirs returns the directories of this node that steps must not read as data.
func (c *Config) privateDirs() scope.Private {
	directories := append([]string{c.Directory, c.Serving}, c.Private...)
	if c.Cache != "" { // The cache directory itself can be a disk that also holds input data.
		directories = append(directories, filepath.Join(c.Cache, "files"), c.environments().Dir)
	}
	return scope.NewPrivate(c.Storage, directories...)
}

// privateVariable passes the private directories to a worker.
func (c *Config) privateVariable() string {
	encoded, _ := json.Marshal(c.privateDirs()) // A list of strings always encodes.
	return scope.PrivateVariable + "=" + string(encoded)
}
