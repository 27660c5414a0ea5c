package state

import (
	"encoding/json"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"google.golang.org/protobuf/proto"
)

// workDirOf returns the work directory of a command, or nil if it runs in its agent's directory. code names the code
// bundle to unpack there; see workflow.CodeFolder. A registered workflow includes its code regardless of who submits
// the run.
func workDirOf(run *weirv1.Run, code string) *weirv1.TaskFolder {
	i := slices.IndexFunc(run.Code, func(c *weirv1.CodeFolder) bool { return c.Name == code })
	if i < 0 && !run.OwnFolders {
		return nil
	}
	if i < 0 {
		return new(weirv1.TaskFolder)
	}
	return &weirv1.TaskFolder{Code: proto.CloneOf(run.Code[i].Content)}
}

// inputPaths returns, sorted, the inputs of a run that may be absolute paths of the submitter's files.
func inputPaths(run *weirv1.Run) []string {
	var paths []string
	for _, value := range run.Inputs {
		var path string
		if json.Unmarshal([]byte(value), &path) == nil && strings.HasPrefix(path, "/") {
			paths = append(paths, path)
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}
