package workdir

import (
	"fmt"
	"os"
	"path/filepath"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// Recreate is Manager.Prepare for a machine that is not a node: it fills an existing directory, and downloads files and
// directories with fetch. The settings and file list of spec must be resolved.
func Recreate(spec *weirv1.TaskSpec, dir string, fetch func(f cas.File, path string) error) (*weirv1.TaskSpec, error) {
	spec = proto.CloneOf(spec)
	if spec.Folder == nil {
		spec.Folder = new(weirv1.TaskFolder)
	}
	staged := make(map[cas.File]string)
	stage := func(f cas.File) (string, error) {
		if staged[f] != "" {
			return staged[f], nil
		}
		if !filepath.IsLocal(f.Name) {
			return "", fmt.Errorf("invalid file name %q", f.Name)
		}
		path := filepath.Join(dir, "handed", fmt.Sprint(len(staged)), f.Name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return "", err
		}
		staged[f] = path
		return path, fetch(f, path)
	}
	unpack := func(digest, path string) error {
		if err := os.Remove(path); err != nil { // fetch creates it
			return err
		}
		return fetch(cas.File{Name: "code", Folder: true, Digest: digest}, path)
	}
	return (&Dir{Path: dir}).fill(spec, stage, unpack, func(string) bool { return true })
}
