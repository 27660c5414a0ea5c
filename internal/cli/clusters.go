package cli

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Commands talk to the cluster of the context file. Others in which somebody has logged in lie beside it, in a folder, under their names.

// devName is that of the cluster that 'weir dev' has written into the context file.
const devName = "dev"

func clustersFolder() (string, error) {
	path, err := contextPath()
	return filepath.Join(filepath.Dir(path), "clusters"), err
}

// checkClusterName refuses what is no name of a file.
func checkClusterName(name string) error {
	if name == "" || name != filepath.Base(name) || strings.HasPrefix(name, ".") || len(name) > 100 {
		return usageError("invalid cluster name %q; use at most 100 characters, without slashes or a leading dot", name)
	}
	return nil
}

// knownClusters returns those that are kept, by name.
func knownClusters() (map[string]clusterContext, error) {
	folder, err := clustersFolder()
	if err != nil {
		return nil, err
	}
	files, err := os.ReadDir(folder)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	known := make(map[string]clusterContext)
	for _, file := range files {
		name, ok := strings.CutSuffix(file.Name(), ".json")
		if !ok {
			continue
		}
		c, err := readContext(filepath.Join(folder, file.Name()))
		if err != nil {
			return nil, err
		}
		known[name] = c
	}
	return known, nil
}

// use makes commands talk to this cluster, and keeps the one before.
func (c clusterContext) use() error {
	path, err := contextPath()
	if err != nil {
		return err
	}
	folder, err := clustersFolder()
	if err != nil {
		return err
	}
	before, err := readContext(path)
	if err == nil && before.Name == "" && len(before.Addresses) > 0 {
		before.Name = before.label()
		err = before.save(filepath.Join(folder, before.Name+".json"))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return errors.Join(c.save(filepath.Join(folder, c.Name+".json")), c.save(path))
}

// follow keeps where the coordinators are now. Whoever has logged in when there was one finds the others when that one is gone.
func (c clusterContext) follow(cluster *weirv1.GetClusterResponse) error {
	path, err := contextPath()
	if err != nil {
		return err
	}
	kept, err := readContext(path)
	if err != nil || kept.Name == "" || kept.Token != c.Token || !slices.Equal(kept.Addresses, c.Addresses) {
		return nil // The environment or a login names this cluster, or 'weir dev' keeps the file.
	}
	kept.Addresses = addressesOf(c, cluster)
	if slices.Equal(kept.Addresses, c.Addresses) {
		return nil
	}
	return kept.use()
}

// label returns a name for a cluster that has none.
func (c clusterContext) label() string {
	if c.Name != "" || c.Directory != "" || len(c.Addresses) == 0 {
		return cmp.Or(c.Name, devName)
	}
	host, _, err := net.SplitHostPort(c.Addresses[0])
	if err != nil {
		host = c.Addresses[0]
	}
	return strings.ReplaceAll(host, ":", "-")
}

// readContext reads one file. Its error wraps fs.ErrNotExist if there is none.
func readContext(path string) (c clusterContext, err error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return c, err
	}
	if err := json.Unmarshal(content, &c); err != nil {
		return c, fmt.Errorf("context file %s: %w; run 'weir dev' or 'weir login' to write a new one", path, err)
	}
	return c, nil
}
