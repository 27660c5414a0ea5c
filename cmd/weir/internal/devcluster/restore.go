package devcluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/weir-ml/weir/internal/host/shell"
)

// offerRestore returns the error for a cluster that is behind its log archive. It has the commands that restore the cluster,
// for which it writes the secret to a file.
func (c *cluster) offerRestore() error {
	if err := os.WriteFile(filepath.Join(c.directory, "secret"), []byte(c.Token), 0o600); err != nil {
		return fmt.Errorf("the cluster is behind its log archive, and its restore cannot be prepared: %w", err)
	}
	commands := []string{
		"cd " + shell.Quote(c.directory),
		`mv c1 c2 c3 "$(mktemp -d before-restore.XXXX)"`,
		"weir admin restore --storage " + shell.Quote(c.storage()) + " --secret-file secret --dir c1",
	}
	return fmt.Errorf("the cluster is behind its log archive, probably because its directory was copied while it ran. "+
		"To recover its latest state, run this, and then repeat your 'weir dev' command:\n  (%s)", strings.Join(commands, " && "))
}
