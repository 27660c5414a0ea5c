// Package code describes the uploaded code of runs: its Git commit, the files that the upload left out, and the files
// in which runs differ. It opens no store. Start with Commit, ExplainMissing, CheckSearches and Compare.
package code

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// maxOriginBytes bounds an origin in the replicated state.
const maxOriginBytes = 4 << 10

// Bounded returns an origin with as many of its omitted paths as a run can store.
func Bounded(origin *weirv1.CodeOrigin) *weirv1.CodeOrigin {
	if proto.Size(origin) == 0 {
		return nil
	}
	bounded := &weirv1.CodeOrigin{Commit: fmt.Sprintf("%.64s", origin.Commit), Modified: origin.Modified, Project: fmt.Sprintf("%.16s", origin.Project)}
	for i := range origin.Omitted {
		bounded.Omitted = origin.Omitted[:i+1]
		if proto.Size(bounded) > maxOriginBytes {
			bounded.Omitted = origin.Omitted[:i]
			break
		}
	}
	return bounded
}

// ForChild returns the code of a run for its child runs. A loop may have very many, so they get no omitted paths.
func ForChild(folders []*weirv1.CodeFolder) (inherited []*weirv1.CodeFolder) {
	for _, folder := range folders {
		if origin := folder.GetOrigin(); origin != nil {
			origin = &weirv1.CodeOrigin{Commit: origin.Commit, Modified: origin.Modified, Project: origin.Project}
			folder = &weirv1.CodeFolder{Name: folder.Name, Content: folder.Content, Origin: origin}
		}
		inherited = append(inherited, folder)
	}
	return inherited
}

// Commit returns the abbreviated Git commits of a run's code for display, or "".
func Commit(run *weirv1.Run) string {
	var commits []string
	for _, folder := range run.GetCode() {
		origin := folder.GetOrigin()
		text := fmt.Sprintf("%.12s", origin.GetCommit())
		if origin.GetModified() {
			text += " with uncommitted changes"
		}
		if origin.GetCommit() != "" && !slices.Contains(commits, text) {
			commits = append(commits, text)
		}
	}
	return strings.Join(commits, ", ")
}

// Project returns the project of a run's first code directory, or "" if it is unknown.
func Project(run *weirv1.Run) string {
	for _, folder := range run.GetCode() {
		if project := folder.GetOrigin().GetProject(); project != "" {
			return project
		}
	}
	return ""
}
