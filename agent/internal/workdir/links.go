package workdir

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// createLinks makes the files and directories of the setting links appear in the work directory, in place of any code there.
func (w *Dir) createLinks(links map[string]argument, paths *rewriter) error {
	if len(links) == 0 {
		return nil
	}
	root, err := os.OpenRoot(w.Cwd) // The code may have links that leave the directory.
	if err != nil {
		return err
	}
	defer root.Close()
	for _, name := range slices.Sorted(maps.Keys(links)) {
		target, err := paths.rewrite(string(links[name]))
		if err != nil {
			return fmt.Errorf("links: %w", err)
		}
		if !filepath.IsAbs(target) {
			return InvalidCommandError{fmt.Errorf("links: %s: %.200q is not a path on the node; use a local file input or a step's file", name, target)}
		}
		if err := replaceWithLink(root, name, target); err != nil {
			return fmt.Errorf("links: %w", err)
		}
		w.links = append(w.links, name)
	}
	return nil
}

func replaceWithLink(root *os.Root, name, target string) error {
	if err := root.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	if err := root.RemoveAll(name); err != nil {
		return err
	}
	return root.Symlink(target, name)
}

// removeLinks keeps linked inputs out of the output directories that contain them. A link stays if an output names it, or
// a file behind it. The caller has the permissions of the command's user.
func (w *Dir) removeLinks() error {
	outputs := slices.Collect(maps.Values(w.files))
	for _, name := range w.links {
		isBehind := func(output string) bool { return strings.HasPrefix(filepath.Clean(output)+"/", name+"/") }
		path := filepath.Join(w.Cwd, name)
		if info, err := os.Lstat(path); err != nil || info.Mode()&fs.ModeSymlink == 0 || slices.ContainsFunc(outputs, isBehind) {
			continue
		}
		if err := os.Remove(path); err != nil {
			return err
		}
	}
	return nil
}
