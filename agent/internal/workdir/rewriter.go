package workdir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// rewriter replaces the input paths in a command's settings by local copies if the submitted files are missing or
// changed on this node.
type rewriter struct {
	spec  *weirv1.TaskSpec
	dir   string // holds the directories of symbolic links
	stage func(cas.File) (string, error)
	// canRead reports whether the command may read a local path.
	canRead func(string) bool
	paths   []string             // candidates for replacement, longest first
	known   map[string]string    // caches their replacements
	stamps  map[string]fileStamp // for Dir.inPlace
	// notes and unverified are for Dir.Warnings and Dir.Unverified.
	notes      []string
	unverified string
}

func newRewriter(spec *weirv1.TaskSpec, dir string, stage func(cas.File) (string, error), canRead func(string) bool) *rewriter {
	r := &rewriter{spec: spec, dir: dir, stage: stage, canRead: canRead, paths: slices.Clone(spec.GetInputPaths()), known: make(map[string]string)}
	r.stamps = make(map[string]fileStamp)
	slices.SortFunc(r.paths, func(m, b string) int { return cmp.Or(cmp.Compare(len(b), len(m)), cmp.Compare(m, b)) })
	return r
}

// rewrite replaces every input path that occurs in text.
func (r *rewriter) rewrite(text string) (string, error) {
	if len(r.paths) == 0 {
		return text, nil
	}
	var done strings.Builder
	for i := 0; i < len(text); {
		path := ""
		for _, candidate := range r.paths {
			if strings.HasPrefix(text[i:], candidate) && endsPath(text[i+len(candidate):]) {
				path = candidate
				break
			}
		}
		if path == "" {
			done.WriteByte(text[i])
			i++
			continue
		}
		local, err := r.localize(path)
		if err != nil {
			return "", err
		}
		done.WriteString(local)
		i += len(path)
	}
	return done.String(), nil
}

// endsPath reports whether rest, the text after a match, ends the path instead of continuing its file name.
func endsPath(rest string) bool {
	return rest == "" || (!strings.ContainsRune("._-", rune(rest[0])) &&
		!(('a' <= rest[0] && rest[0] <= 'z') || ('A' <= rest[0] && rest[0] <= 'Z') || ('0' <= rest[0] && rest[0] <= '9') || rest[0] >= 0x80))
}

// localize returns the local equivalent of a submitted file, directory or glob.
func (r *rewriter) localize(path string) (string, error) {
	if local, ok := r.known[path]; ok {
		return local, nil
	}
	files := source.Select(path, r.spec.GetFiles())
	inPlace := !slices.ContainsFunc(files, func(file *weirv1.InputFile) bool { return !r.inPlace(file) })
	local, err := path, error(nil)
	switch {
	case r.mayReadInPlace(context.Background(), path, files, inPlace): // Listing a local directory ignores the context.
		for _, file := range files {
			r.useInPlace(file)
		}
	case len(files) == 1 && files[0].GetPath() == path:
		local, err = r.fetch(files[0])
	default:
		local, err = r.linkFiles(path, files)
	}
	r.known[path] = local
	return local, err
}

// inPlace reports whether a file can be read where it was submitted.
func (r *rewriter) inPlace(file *weirv1.InputFile) bool {
	return source.InPlace(file) && r.canRead(file.GetPath())
}

// useInPlace returns the path of a file, and records its stamp.
func (r *rewriter) useInPlace(file *weirv1.InputFile) string {
	r.stamps[file.GetPath()] = stampOf(file.GetPath())
	return file.GetPath()
}

// fetch returns a local path that has the file's submitted contents.
func (r *rewriter) fetch(file *weirv1.InputFile) (string, error) {
	if r.inPlace(file) {
		return r.useInPlace(file), nil
	}
	if file.GetStored() {
		return r.stage(cas.File{
			Name: filepath.Base(file.GetPath()), Bytes: int64(file.GetBytes()), Executable: file.GetExecutable(), Digest: file.GetSha256(),
		})
	}
	info, err := os.Stat(file.GetPath())
	if err == nil && !r.canRead(file.GetPath()) {
		err = fs.ErrPermission
	}
	if err != nil {
		return "", fmt.Errorf("%s does not exist on this node and was not uploaded when the run was submitted: %w; "+
			"put it back, and retry the run", file.GetPath(), err)
	}
	if info.Size() == int64(file.GetBytes()) { // only its modification time may have changed
		if same, err := source.HasDigest(file); err != nil || same {
			return r.useInPlace(file), err
		}
	}
	return "", fmt.Errorf("%s has changed since the run was submitted; submit the run again", file.GetPath())
}

// linkFiles creates a directory of symbolic links to the files that a directory or glob matched, and returns the
// equivalent of path in it.
func (r *rewriter) linkFiles(path string, files []*weirv1.InputFile) (string, error) {
	commonDir := path // becomes the common directory of the files
	if !slices.ContainsFunc(files, func(f *weirv1.InputFile) bool { return filepath.Dir(f.GetPath()) == filepath.Clean(path) }) {
		for strings.ContainsAny(commonDir, `*?[\`) {
			commonDir = filepath.Dir(commonDir)
		}
	}
	dir := filepath.Join(r.dir, fmt.Sprint(len(r.known)), filepath.Base(commonDir))
	for _, file := range files {
		local, err := r.fetch(file)
		if err != nil {
			return "", err
		}
		name, err := filepath.Rel(commonDir, file.GetPath())
		if err != nil {
			return "", err
		}
		if !filepath.IsLocal(name) { // The agent would create the link outside the work directory.
			return "", fmt.Errorf("%s: the file is outside %s; write its path without '..'", file.GetPath(), commonDir)
		}
		link := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(link), 0o755); err != nil {
			return "", err
		}
		if err := os.Symlink(local, link); err != nil && !errors.Is(err, fs.ErrExist) {
			return "", err
		}
	}
	return dir + strings.TrimPrefix(path, filepath.Clean(commonDir)), nil
}
