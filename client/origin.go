package client

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/code"
)

// omit records that a file or directory is not uploaded.
func (d *codeDir) omit(name, reason string) {
	d.omitted = append(d.omitted, &weirv1.OmittedPath{Path: strings.ToValidUTF8(name, "?"), Reason: reason})
}

// describeOrigin returns the Git commit of the directory, and what its upload leaves out.
func (d *codeDir) describeOrigin(ctx context.Context) *weirv1.CodeOrigin {
	origin := &weirv1.CodeOrigin{Project: d.project(ctx)}
	if root, isRepository := d.git(ctx, "rev-parse", "--show-cdup"); isRepository {
		d.omitIgnored(ctx)
		d.omitOutside(root)
		origin.Commit, _ = d.git(ctx, "rev-parse", "--verify", "HEAD") // A new repository has none.
		changes, _ := d.git(ctx, "status", "--porcelain", "--untracked-files=normal", ".")
		origin.Modified = origin.Commit != "" && changes != ""
	} else {
		d.omitHidden()
	}
	// If the list is cut, the paths that cover the most remain.
	slices.SortStableFunc(d.omitted, func(a, b *weirv1.OmittedPath) int { return strings.Count(a.Path, "/") - strings.Count(b.Path, "/") })
	origin.Omitted = d.omitted
	return code.Bounded(origin)
}

// project returns the value of CodeOrigin.project. Clones agree on it, whichever protocol their remote has.
func (d *codeDir) project(ctx context.Context) string {
	identity, _ := filepath.Abs(d.path) // Without a working directory, the code could not have been read.
	if remote, ok := d.git(ctx, "config", "--get", "remote.origin.url"); ok {
		subdirectory, _ := d.git(ctx, "rev-parse", "--show-prefix")
		identity = strings.TrimSuffix(path.Base(remote), ".git") + ":" + subdirectory
	}
	return fmt.Sprintf("%.8x", sha256.Sum256([]byte(identity)))
}

func (d *codeDir) omitIgnored(ctx context.Context) {
	listed, _ := d.git(ctx, "ls-files", "-z", "--others", "--ignored", "--exclude-standard", "--directory")
	for name := range strings.SplitSeq(listed, "\x00") {
		if name != "" && !isCompiled(name) && !d.isLinked(name) {
			d.omit(path.Clean(name), code.Ignored)
		}
	}
}

// omitOutside records the rest of the repository, whose root is given relative to the directory.
func (d *codeDir) omitOutside(root string) {
	if root == "" {
		return
	}
	for _, dir := range []string{root, path.Join(root, "src")} {
		entries, _ := os.ReadDir(filepath.Join(d.path, dir)) // The list only improves error messages.
		for _, entry := range entries {
			name := path.Join(dir, entry.Name())
			containsCode := strings.HasPrefix(d.path+"/", filepath.Join(d.path, name)+"/")
			if !containsCode && !strings.HasPrefix(entry.Name(), ".") {
				d.omit(name, code.Outside)
			}
		}
	}
}

func (d *codeDir) omitHidden() {
	entries, _ := os.ReadDir(d.path) // The list only improves error messages.
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), ".") {
			d.omit(entry.Name(), code.Hidden)
		}
	}
}

// git returns the output of a Git command in the directory, and whether it succeeded.
func (d *codeDir) git(ctx context.Context, arguments ...string) (output string, ok bool) {
	command := exec.CommandContext(ctx, "git", append([]string{"--no-optional-locks"}, arguments...)...)
	command.Dir = d.path
	content, err := command.Output()
	if err != nil {
		return "", false
	}
	return strings.TrimSuffix(string(content), "\n"), true
}
