// Package download turns the checkpoint of a command into files that need no Weir to be read.
//
// It streams ranges of the stored files, and never decodes a pickle. The user's process has written all of its input, so
// every name and range is checked. Start with Checkpoint and Output.
package download

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint/command"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/text/glob"
)

// Download is a file, or a directory as a tar archive.
type Download struct {
	File    cas.File
	Content io.Reader
	// Warnings describe how the content differs from what a user may expect.
	Warnings []string
}

// UnavailableError is the reason why an intact checkpoint lacks what was requested.
type UnavailableError string

func (e UnavailableError) Error() string { return string(e) }

// Checkpoint returns the files that a command has saved. The state that Weir has saved for a script is replaced by one
// safetensors file per model.
func Checkpoint(ctx context.Context, store blob.Store, c *weirv1.Checkpoint) (Download, error) {
	if !c.GetShared() {
		file, content, err := command.Open(ctx, store, c)
		return Download{File: file, Content: content}, err
	}
	s, err := openSource(ctx, store, c)
	if err != nil {
		return Download{}, err
	}
	members := make(map[string]member)
	for name, entry := range s.entries {
		if !strings.HasPrefix(name, command.ScriptDir) {
			members[name] = member{mode: entry.Mode, link: entry.Link, spans: []span{{file: name, size: entry.Bytes}}}
		}
	}
	var warnings []string
	if _, isScript := s.entries[command.ScriptDir]; isScript {
		if warnings, err = s.addModels(members); err != nil {
			return Download{}, err
		}
	}
	if len(members) == 0 {
		return Download{}, UnavailableError(strings.Join(append([]string{"it has no weights of a torch.nn.Module"}, warnings...), "; "))
	}
	d, err := s.directory("checkpoint", members)
	d.Warnings = warnings
	return d, err
}

// Output returns what the loop of a reproducible script had written to a file or directory when a checkpoint was saved.
// pattern is a value of the setting "files".
func Output(ctx context.Context, store blob.Store, c *weirv1.Checkpoint, pattern string) (Download, error) {
	s, err := openSource(ctx, store, c)
	if err != nil {
		return Download{}, err
	}
	first, err := s.catalog(0)
	if err != nil {
		return Download{}, err
	}
	files := first.members()
	root := findOutput(files, path.Clean(pattern))
	if file, exists := files[root]; exists && file.mode.IsRegular() {
		described := cas.File{Name: path.Base(root), Bytes: sizeOf(file.spans), Executable: file.mode&0o100 != 0}
		return Download{File: described, Content: &spanReader{s, file.spans}}, nil
	}
	members := make(map[string]member)
	for name, file := range files {
		if relative, isBelow := strings.CutPrefix(name, root+"/"); isBelow || root == "." {
			members[relative] = file
		}
	}
	if len(members) == 0 {
		return Download{}, UnavailableError(fmt.Sprintf("the training loop had not written to %q", pattern))
	}
	if root == "." {
		return s.directory("files", members)
	}
	return s.directory(path.Base(root), members)
}

// findOutput returns the first name that matches a pattern, or else the pattern itself.
func findOutput(files map[string]member, pattern string) string {
	if _, exists := files[pattern]; exists {
		return pattern
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if glob.Match(pattern, name) {
			return name
		}
	}
	return pattern
}

// member is an entry of a directory.
type member struct {
	mode  fs.FileMode
	link  string
	spans []span
}
