package agent

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/weir-ml/weir/agent/internal/process"
	"github.com/weir-ml/weir/agent/internal/workdir"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/code"
)

// maxSearchesBytes bounds the globs that are read of one command.
const maxSearchesBytes = 64 << 10

// searchWatch collects the globs of a command's Python processes; see python/weir/startup/sitecustomize.py. A glob over files
// that were not uploaded raises no error. A nil *searchWatch watches nothing.
type searchWatch struct {
	report  *os.File
	ignored []string
	w       *workdir.Dir
}

// prepareSearchWatch creates the report file of a command whose code has ignored paths. Other ranks than 0 are not watched,
// because only rank 0 may create what they search for. The caller closes the result.
func prepareSearchWatch(spec *weirv1.TaskSpec, w *workdir.Dir) (*searchWatch, error) {
	ignored := spec.GetFolder().GetIgnored()
	if len(ignored) == 0 || w.Cwd == "" || spec.GetGang().GetRank() > 0 {
		return nil, nil
	}
	report, err := os.OpenFile(filepath.Join(w.Path, "searches"), os.O_RDONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, fmt.Errorf("create the file for the command's globs: %w", err)
	}
	return &searchWatch{report, ignored, w}, w.User.Chown(report.Name())
}

func (s *searchWatch) addTo(launch *process.Launch) {
	if s != nil {
		launch.Environment = append(launch.Environment, "WEIR_SEARCHES="+s.report.Name())
	}
}

// check returns an error if a command that has succeeded has searched in vain for data that was not uploaded.
func (s *searchWatch) check() error {
	if s == nil {
		return nil
	}
	content, _ := io.ReadAll(io.NewSectionReader(s.report, 0, maxSearchesBytes)) // After an error, the complete lines still count.
	var patterns []string
	for line := range strings.Lines(strings.ToValidUTF8(string(content), "?")) {
		if pattern, isComplete := strings.CutSuffix(line, "\n"); isComplete {
			patterns = append(patterns, pattern)
		}
	}
	return s.w.User.Do(func() error { return code.CheckSearches(patterns, s.ignored, os.DirFS(s.w.Cwd)) })
}

func (s *searchWatch) close() {
	if s != nil {
		_ = s.report.Close() // It was only read.
	}
}
