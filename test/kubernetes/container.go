package kubernetes

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// containerVariable passes the container spec to the re-executed test binary; see execContainer.
const containerVariable = "WEIR_TEST_CONTAINER"

// Image is a fake container image.
type Image struct {
	// Files maps paths in the container to files and directories on the host.
	Files map[string]string
	// Dirs are empty, world-writable directories.
	Dirs []string
	// Entrypoint is the command of containers that do not specify one.
	Entrypoint []string
	// Environment holds the default variables, as "NAME=value".
	Environment []string
	// User is the default uid.
	User int
}

// System returns an image with the host's programs, similar to a distribution's base image.
func System() Image {
	files := make(map[string]string)
	for _, dir := range []string{"/bin", "/sbin", "/lib", "/lib64", "/usr", "/etc", "/opt"} {
		if _, err := os.Stat(dir); err == nil {
			files[dir] = dir
		}
	}
	return Image{Files: files, Dirs: []string{"/tmp"}, Environment: []string{"PATH=/usr/local/bin:/usr/bin:/bin", "HOME=/"}}
}

// Weir returns an image equivalent to the one that `make package` builds.
func Weir() Image {
	return Image{
		Files: map[string]string{"/usr/bin/weir": os.Getenv(binaryVariable)}, Dirs: []string{"/tmp", "/data"}, Entrypoint: []string{"/usr/bin/weir"},
		Environment: []string{"HOME=/data", "PATH=/usr/bin"}, User: 65532,
	}
}

// container is the resolved specification of a container process.
type container struct {
	Root        string            `json:"root"` // an empty directory
	Files       map[string]string `json:"files"`
	Dirs        []string          `json:"folders"`
	Volumes     []bindMount       `json:"volumes"`
	Command     []string          `json:"command"`
	Environment []string          `json:"environment"`
	Directory   string            `json:"directory"`
	Hostname    string            `json:"hostname"`
	User        int               `json:"user"`
	Group       int               `json:"group"`
	Groups      []int             `json:"groups"`
	ReadOnly    bool              `json:"read_only"`
}

// bindMount is a directory or file that is mounted over the image.
type bindMount struct {
	Source   string `json:"source"`
	Target   string `json:"target"`
	ReadOnly bool   `json:"read_only"`
}

// start starts the container in a pod's network namespace and appends its output to the file log.
func (c container) start(network, log string) (*exec.Cmd, error) {
	encoded, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	output, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer output.Close()
	command := exec.Command("/proc/self/exe")
	command.Env = []string{containerVariable + "=" + string(encoded)}
	command.Stdout, command.Stderr = output, output
	command.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNS | unix.CLONE_NEWPID | unix.CLONE_NEWIPC | unix.CLONE_NEWUTS}
	return command, startIn(network, command)
}

// execContainer sets up the container and replaces this process with its command. It returns only on failure.
func execContainer() error {
	runtime.LockOSThread()
	var c container
	if err := json.Unmarshal([]byte(os.Getenv(containerVariable)), &c); err != nil {
		return err
	}
	if err := c.mount(); err != nil {
		return err
	}
	if err := errors.Join(unix.Sethostname([]byte(c.Hostname)), unix.Chroot(c.Root), os.Chdir("/")); err != nil {
		return err
	}
	if err := os.Chdir(c.Directory); err != nil {
		return err
	}
	prctlErr := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
	if err := errors.Join(prctlErr, syscall.Setgroups(c.Groups), syscall.Setgid(c.Group), syscall.Setuid(c.User)); err != nil {
		return err
	}
	path := c.Command[0]
	if !strings.Contains(path, "/") {
		for _, variable := range c.Environment {
			if dirs, ok := strings.CutPrefix(variable, "PATH="); ok {
				os.Setenv("PATH", dirs)
			}
		}
		found, err := exec.LookPath(path)
		if err != nil {
			return err
		}
		path = found
	}
	return fmt.Errorf("%s: %w", path, syscall.Exec(path, c.Command, c.Environment))
}

// mount builds the container's file system.
func (c container) mount() error {
	if err := unix.Mount("tmpfs", c.Root, "tmpfs", 0, "mode=755"); err != nil {
		return fmt.Errorf("mount the root: %w", err)
	}
	for _, dir := range []string{"proc", "dev"} {
		if err := os.Mkdir(filepath.Join(c.Root, dir), 0o755); err != nil {
			return err
		}
	}
	for _, dir := range c.Dirs {
		if err := os.MkdirAll(filepath.Join(c.Root, dir), 0o755); err != nil {
			return err
		}
		if err := os.Chmod(filepath.Join(c.Root, dir), 0o777|os.ModeSticky); err != nil {
			return err
		}
	}
	if err := unix.Mount("proc", filepath.Join(c.Root, "proc"), "proc", 0, ""); err != nil {
		return fmt.Errorf("mount /proc: %w", err)
	}
	mounts := make([]bindMount, 0, len(c.Files)+len(c.Volumes))
	for target, source := range c.Files {
		mounts = append(mounts, bindMount{source, target, true})
	}
	for _, device := range []string{"/dev/null", "/dev/zero", "/dev/full", "/dev/random", "/dev/urandom"} {
		mounts = append(mounts, bindMount{device, device, false})
	}
	slices.SortFunc(mounts, func(a, b bindMount) int { return strings.Compare(a.Target, b.Target) })
	slices.SortStableFunc(c.Volumes, func(a, b bindMount) int { return strings.Compare(a.Target, b.Target) })
	for _, m := range append(mounts, c.Volumes...) {
		if err := m.mount(c.Root); err != nil {
			return fmt.Errorf("mount %s on %s: %w", m.Source, m.Target, err)
		}
	}
	if c.ReadOnly {
		return unix.Mount("", c.Root, "", unix.MS_REMOUNT|unix.MS_RDONLY, "")
	}
	return nil
}

func (m bindMount) mount(root string) error {
	info, err := os.Stat(m.Source)
	if err != nil {
		return err
	}
	target := filepath.Join(root, m.Target)
	if _, err := os.Stat(target); err != nil {
		if err := os.MkdirAll(filepath.Dir(target), 0o755); err != nil {
			return err
		}
		if info.IsDir() {
			err = os.Mkdir(target, 0o755)
		} else {
			err = os.WriteFile(target, nil, 0o644)
		}
		if err != nil {
			return err
		}
	}
	if err := unix.Mount(m.Source, target, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
		return err
	}
	if m.ReadOnly {
		return unix.Mount("", target, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, "")
	}
	return nil
}
