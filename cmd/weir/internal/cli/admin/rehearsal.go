package admin

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/weir-ml/weir/cmd/weir/internal/bootstrap"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/host/shell"
)

// checkRehearsalDirectory rejects a data directory that has the identity or the secret of a cluster.
func checkRehearsalDirectory(directory string) error {
	if bootstrap.HasRecord(directory) || bootstrap.FileExists(filepath.Join(directory, bootstrap.SecretFile)) {
		return exitcode.Usagef("--dir %s: contains a cluster's secret or configuration; a rehearsal needs an empty directory", directory)
	}
	return nil
}

// rehearse restores the cluster whose store is at the URL source as a separate cluster, with its store at target.
func rehearse(ctx context.Context, out io.Writer, r coordinator.Restoring, source, target string) (err error) {
	if strings.HasPrefix(storeLocation(target), storeLocation(source)) {
		return exitcode.Usagef("--rehearse-in %s: is within the cluster's store; pass a directory or bucket prefix outside %s", target, source)
	}
	if scheme, _, isURL := strings.Cut(target, "://"); !isURL || scheme == "mem" {
		return exitcode.Usagef("--rehearse-in %s: is not the URL of a lasting store; write file:///path or s3://bucket/prefix", target)
	}
	if r.Rehearsal, err = bucket.Open(ctx, target); err != nil {
		return fmt.Errorf("--rehearse-in: %w", err)
	}
	defer r.Rehearsal.Close()
	restored, err := coordinator.Restore(ctx, r)
	if err != nil {
		return err
	}
	restored.ArchiveIsNewer = false // The archive of a running cluster always is, and the advice is for a real restore.
	for _, marker := range []string{bootstrap.RehearsalFile, bootstrap.RestoredFile} {
		if err := os.WriteFile(filepath.Join(r.Directory, marker), nil, 0o600); err != nil {
			return err
		}
	}
	_, err = fmt.Fprintf(out, `%sThis is a rehearsal: a separate cluster with its own ID, secret and store, and without nodes or tokens.
  schedules are paused; see 'weir schedule resume'
  active runs are canceled; see 'weir run retry'
  webhooks and stored secrets are disabled until you set them again
Start its coordinator at an address that the original does not use:
  weir coordinator --host ADDRESS --storage %s --dir %s
Then set WEIR_CONTEXT to a new file, so that you stay logged in to the original, and follow %s.
`, describeState(restored), shell.Quote(target), shell.Quote(r.Directory), filepath.Join(r.Directory, "first-steps"))
	return err
}

// storeLocation returns a form of a store's URL that is a prefix of that of every store within it.
func storeLocation(storage string) string {
	if directory, isLocal := blob.DirectoryOf(storage); isLocal {
		return resolveLinks(directory) + string(filepath.Separator)
	}
	u, err := url.Parse(storage)
	if err != nil {
		return storage // Opening the store reports the error.
	}
	return u.Scheme + "://" + path.Join(u.Host, u.Path) + "/"
}

// resolveLinks resolves the symbolic links in the part of an absolute path that exists.
func resolveLinks(name string) string {
	name = filepath.Clean(name)
	if resolved, err := filepath.EvalSymlinks(name); err == nil {
		return resolved
	}
	if parent := filepath.Dir(name); parent != name {
		return filepath.Join(resolveLinks(parent), filepath.Base(name))
	}
	return name
}
