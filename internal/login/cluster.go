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

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/exitcode"
	"github.com/weir-ml/weir/internal/host/atomicfile"
)

// Cluster says where the cluster is that commands talk to. 'weir dev' writes it; the environment wins over it.
type Cluster struct {
	Addresses []string `json:"addresses"`
	Token     string   `json:"token"`
	// Directory of the cluster that wrote it; empty for one that was not started by 'weir dev'.
	Directory string `json:"directory,omitempty"`
	// Name is that under which 'weir login' keeps the cluster.
	Name string `json:"name,omitempty"`
}

// Path is $WEIR_CONTEXT or a file in the user's configuration folder.
func Path() (string, error) {
	if path := os.Getenv("WEIR_CONTEXT"); path != "" {
		return path, nil
	}
	folder, err := os.UserConfigDir()
	if err != nil {
		return "", fmt.Errorf("locate the context file: %w; set WEIR_CONTEXT to its path", err)
	}
	return filepath.Join(folder, "weir", "context.json"), nil
}

// Load reads the context file and lets WEIR_ADDR and WEIR_TOKEN win over it.
func Load() (Cluster, error) {
	var c Cluster
	path, err := Path()
	if err != nil {
		return c, err
	}
	if c, err = Read(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return c, err
	}
	if addresses := os.Getenv("WEIR_ADDR"); addresses != "" {
		c.Addresses = strings.Split(addresses, ",")
	}
	if token := os.Getenv("WEIR_TOKEN"); token != "" {
		c.Token = token
	}
	return c, nil
}

// Read reads one file. Its error wraps fs.ErrNotExist if there is none.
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

// Save writes the context for this user only.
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

// Commands talk to the cluster of the context file. Others in which somebody has logged in lie beside it, in a folder, under their names.

// devName is that of the cluster that 'weir dev' has written into the context file.
const devName = "dev"

// SavedDir returns the directory that holds a context file for each saved cluster.
func SavedDir() (string, error) {
	path, err := Path()
	return filepath.Join(filepath.Dir(path), "clusters"), err
}

// CheckName refuses what is no name of a file.
func CheckName(name string) error {
	if name == "" || name != filepath.Base(name) || strings.HasPrefix(name, ".") || len(name) > 100 {
		return exitcode.Usagef("invalid cluster name %q; use at most 100 characters, without slashes or a leading dot", name)
	}
	return nil
}

// Saved returns those that are kept, by name.
func Saved() (map[string]Cluster, error) {
	folder, err := SavedDir()
	if err != nil {
		return nil, err
	}
	files, err := os.ReadDir(folder)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	known := make(map[string]Cluster)
	for _, file := range files {
		name, ok := strings.CutSuffix(file.Name(), ".json")
		if !ok {
			continue
		}
		c, err := Read(filepath.Join(folder, file.Name()))
		if err != nil {
			return nil, err
		}
		known[name] = c
	}
	return known, nil
}

// MakeCurrent makes commands talk to this cluster, and keeps the one before.
func (c Cluster) MakeCurrent() error {
	path, err := Path()
	if err != nil {
		return err
	}
	folder, err := SavedDir()
	if err != nil {
		return err
	}
	before, err := Read(path)
	if err == nil && before.Name == "" && len(before.Addresses) > 0 {
		before.Name = before.Label()
		err = before.Save(filepath.Join(folder, before.Name+".json"))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return errors.Join(c.Save(filepath.Join(folder, c.Name+".json")), c.Save(path))
}

// updateAddresses keeps where the coordinators are now. Whoever has logged in when there was one finds the others when that one is gone.
func (c Cluster) updateAddresses(cluster *weirv1.GetClusterResponse) error {
	path, err := Path()
	if err != nil {
		return err
	}
	kept, err := Read(path)
	if err != nil || kept.Name == "" || kept.Token != c.Token || !slices.Equal(kept.Addresses, c.Addresses) {
		return nil // The environment or a login names this cluster, or 'weir dev' keeps the file.
	}
	kept.Addresses = CoordinatorAddresses(c, cluster)
	if slices.Equal(kept.Addresses, c.Addresses) {
		return nil
	}
	return kept.MakeCurrent()
}

// Label returns a name for a cluster that has none.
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

// CoordinatorAddresses returns where the coordinators are, first the one that this command has used: others reach it by that name, too. Loopback
// addresses may be tunnels, which the cluster does not know, so all of those are kept.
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

// User is the label of the runs that this person submits, and says whose last run a command means. WEIR_USER can name another one.
func User() string {
	if name := os.Getenv("WEIR_USER"); name != "" {
		return name
	}
	if person, err := user.Current(); err == nil {
		return person.Username
	}
	return os.Getenv("USER")
}
