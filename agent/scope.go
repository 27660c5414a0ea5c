package agent

import (
	"encoding/json"
	"path/filepath"

	"github.com/weir-ml/weir/internal/security/scope"
)

// private returns the directories of this node that steps must not read as data.
func (c *Config) private() scope.Private {
	directories := append([]string{c.Directory, c.Serving}, c.Private...)
	if c.Cache != "" { // The cache directory itself can be a disk that also holds input data.
		directories = append(directories, filepath.Join(c.Cache, "files"))
	}
	return scope.NewPrivate(c.Storage, directories...)
}

// privateVariable passes the private directories to a worker.
func (c *Config) privateVariable() string {
	encoded, _ := json.Marshal(c.private()) // A list of strings always encodes.
	return scope.PrivateVariable + "=" + string(encoded)
}
