package client

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/blob/cas"
)

// maxLinkedEntries bounds the files and directories behind one symbolic link in the code.
const maxLinkedEntries = 10_000

// sourceExtensions distinguish a directory with code from one with data. python/weir/links.py has the same rules.
var sourceExtensions = []string{".py", ".sh", ".R", ".jl", ".js", ".rb", ".pl", ".sql"}

// followLinks adds the content behind the symbolic links that leave the directory. A link stays a link, with a warning,
// if its target does not fit, or if it is an absolute link to anything but source files: commands read data or write
// results through such links.
func (f *codeDir) followLinks() {
	budget := int64(maxCodeBytes)
	for _, name := range f.files {
		if info, err := os.Lstat(filepath.Join(f.path, name)); err == nil && info.Mode().IsRegular() && info.Size() <= largeInput {
			budget -= info.Size() // Larger files are the first that limitSize drops.
		}
	}
	hidden := func(base string) bool { return strings.HasPrefix(base, ".") || isCompiled(base) }
	for _, name := range slices.Sorted(slices.Values(f.files)) {
		link := filepath.Join(f.path, name)
		linkText, err := os.Readlink(link)
		if err != nil || !cas.IsExternalLink(f.path, name) {
			continue
		}
		target, err := cas.Follow(f.path, name, cas.Limits{Entries: maxLinkedEntries, Bytes: budget, Skip: hidden})
		isSource := func(name string) bool { return slices.Contains(sourceExtensions, path.Ext(name)) }
		if unreadable, ok := errors.AsType[*fs.PathError](err); ok {
			err = unreadable.Err
		} else if filepath.IsAbs(linkText) && !isSource(name) && !isSource(linkText) && !slices.ContainsFunc(target.Names, isSource) {
			err = errors.New("the link target is an absolute path that contains no source code")
		}
		if err != nil {
			f.warnings = append(f.warnings, fmt.Sprintf("%s: uploaded as a link, because %v; the link's target must exist on the nodes, and the step "+
				"cache does not detect changes to it; if it is data, declare it as an input of type 'file'", path.Join(f.name, name), err))
			continue
		}
		if filepath.IsAbs(linkText) && len(target.Names) > 0 {
			f.warnings = append(f.warnings, fmt.Sprintf("%s: uploaded as a copy, so files that a step writes there do not reach %s; "+
				"write to the absolute path directly", path.Join(f.name, name), linkText))
		}
		budget -= target.Bytes
		f.files, f.followed = append(f.files, target.Names...), append(f.followed, target.Links...)
	}
}
