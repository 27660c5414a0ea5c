// Package login stores the user's cluster logins and connects to a cluster with them.
//
// The context file names the current cluster, and WEIR_ADDR and WEIR_TOKEN override it. Other saved clusters are in a
// directory beside it. Start with Load and Cluster.Connect, which both the command line and client.Dial use.
package login

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/atomicfile"
	"github.com/weir-ml/weir/internal/host/exitcode"
)

// Cluster holds the addresses of a cluster and a token for it. It is the content of a context file, which 'weir login'
// or 'weir dev' writes.
type Cluster struct {
	Addresses []string `json:"addresses"`
	Token     string   `json:"token"`
	// Directory is the data directory of a 'weir dev' cluster, and empty for other clusters.
	Directory string `json:"directory,omitempty"`
	// Name is the name under which 'weir login' saved the cluster.
	Name string `json:"name,omitempty"`
}

// Path returns the path of the context file: $WEIR_CONTEXT, or a file in the user's configuration directory.
func Path() (string, error) {
	if path := os.Getenv("WEIR_CONTEXT"); path != "" {
		return path, nil
	}
	dir, err := os.UserConfigDir()
	if err != nil {
		return "", fmt.Errorf("locate the context file: %w; set WEIR_CONTEXT to its path", err)
	}
	return filepath.Join(dir, "weir", "context.json"), nil
}

// Load returns the current cluster: the context file, overridden by WEIR_ADDR and WEIR_TOKEN.
func Load() (Cluster, error) {
	var c Cluster
	path, err := Path()
	if err != nil {
		return c, err
	}
	if os.Getenv("WEIR_CONTEXT") != "" || !IsAbsent(path) {
		c, err = Read(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return c, err
		}
	}
	if addresses := os.Getenv("WEIR_ADDR"); addresses != "" {
		c.Addresses = strings.Split(addresses, ",")
	}
	if token := os.Getenv("WEIR_TOKEN"); token != "" {
		c.Token = token
	}
	return c, nil
}

// IsAbsent reports whether this process has no file at a default path in the user's configuration directory. That includes
// a home directory that it cannot enter, as under systemd's ProtectHome, and a home path that is not a directory, such as
// /dev/null. A file that is visible but unreadable is not absent.
func IsAbsent(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.ENOTDIR)
}

// Read reads a context file. The error wraps fs.ErrNotExist if the file does not exist.
func Read(path string) (c Cluster, err error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return c, err
	}
	if err := json.Unmarshal(content, &c); err != nil {
		return c, fmt.Errorf("context file %s: %w; run 'weir dev' or 'weir login' to write a new one", path, err)
	}
	return c, nil
}

// Save atomically writes a context file that only the current user can read.
func (c Cluster) Save(path string) error {
	content, err := json.MarshalIndent(c, "", "  ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return atomicfile.Write(path, 0o600, func(w io.Writer) error { // Several commands may save at the same time.
		_, err := w.Write(append(content, '\n'))
		return err
	})
}

// devName is the name of the cluster that 'weir dev' writes to the context file.
const devName = "dev"

// SavedDir returns the directory that holds a context file for each saved cluster.
func SavedDir() (string, error) {
	path, err := Path()
	return filepath.Join(filepath.Dir(path), "clusters"), err
}

// CheckName rejects a cluster name that is not a valid file name.
func CheckName(name string) error {
	if name == "" || name != filepath.Base(name) || strings.HasPrefix(name, ".") || len(name) > 100 {
		return exitcode.Usagef("invalid cluster name %q; use at most 100 characters, without slashes or a leading dot", name)
	}
	return nil
}

// Saved returns the saved clusters by name.
func Saved() (map[string]Cluster, error) {
	dir, err := SavedDir()
	if err != nil {
		return nil, err
	}
	files, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	saved := make(map[string]Cluster)
	for _, file := range files {
		name, ok := strings.CutSuffix(file.Name(), ".json")
		if !ok {
			continue
		}
		c, err := Read(filepath.Join(dir, file.Name()))
		if err != nil {
			return nil, err
		}
		saved[name] = c
	}
	return saved, nil
}

// MakeCurrent saves c and makes it the current cluster. The previous cluster is saved too if it has no name yet.
func (c Cluster) MakeCurrent() error {
	path, err := Path()
	if err != nil {
		return err
	}
	dir, err := SavedDir()
	if err != nil {
		return err
	}
	previous, err := Read(path)
	if err == nil && previous.Name == "" && len(previous.Addresses) > 0 {
		previous.Name = previous.Label()
		err = previous.Save(filepath.Join(dir, previous.Name+".json"))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return errors.Join(c.Save(filepath.Join(dir, c.Name+".json")), c.Save(path))
}

// updateAddresses saves the cluster's current coordinator addresses, so that a login keeps working after the
// coordinator that it was made with is gone.
func (c Cluster) updateAddresses(cluster *weirv1.GetClusterResponse) error {
	path, err := Path()
	if err != nil {
		return err
	}
	current, err := Read(path)
	if err != nil || current.Name == "" || current.Token != c.Token || !slices.Equal(current.Addresses, c.Addresses) {
		return nil // c does not come from a saved login, or 'weir dev' manages the file.
	}
	current.Addresses = CoordinatorAddresses(c, cluster)
	if slices.Equal(current.Addresses, c.Addresses) {
		return nil
	}
	return current.MakeCurrent()
}

// Label returns the cluster's name, or a name derived from its first address if it has none.
func (c Cluster) Label() string {
	if c.Name != "" || c.Directory != "" || len(c.Addresses) == 0 {
		return cmp.Or(c.Name, devName)
	}
	host, _, err := net.SplitHostPort(c.Addresses[0])
	if err != nil {
		host = c.Addresses[0]
	}
	return strings.ReplaceAll(host, ":", "-")
}

// CoordinatorAddresses returns the addresses to save for c: its first address, which is known to work from this
// machine, followed by those that the cluster reports. Loopback addresses may be tunnels that the cluster does not
// know, so all of them are kept.
func CoordinatorAddresses(c Cluster, cluster *weirv1.GetClusterResponse) []string {
	addresses := slices.Clone(c.Addresses[:1])
	host, _, _ := net.SplitHostPort(addresses[0])
	if ip := net.ParseIP(host); ip.IsLoopback() || host == "localhost" {
		addresses = slices.Clone(c.Addresses)
	}
	for _, coordinator := range cluster.GetCoordinators() {
		if !slices.Contains(addresses, coordinator.GetAddress()) {
			addresses = append(addresses, coordinator.GetAddress())
		}
	}
	return addresses
}

// RemoveIfCurrent removes the context file if it still refers to the cluster c.
func RemoveIfCurrent(path string, c Cluster) {
	if current, err := Read(path); err == nil && current.Token == c.Token {
		_ = os.Remove(path) // A stale file is harmless: commands report that its cluster is unreachable.
	}
}

// User returns $WEIR_USER or the operating system's user name. It labels submitted runs and selects whose latest run a
// command defaults to.
func User() string {
	if name := os.Getenv("WEIR_USER"); name != "" {
		return name
	}
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return os.Getenv("USER")
}
