package coordinator

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/labeling"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/stream"
)

// maxSourceFiles keeps the list of a source within one message.
const maxSourceFiles = 20_000

// appendSegments commits the segments that a task has found. The task repeats an append that has no effect.
func (c *taskSession) appendSegments(ctx context.Context, change *weirv1.StreamAppend) error {
	if !c.Has(state.RuleStreams) {
		return nil
	}
	change.TaskId = c.taskID
	_, err := c.Propose(ctx, &weirv1.Entry{Command: &weirv1.Entry_AppendSegments{AppendSegments: change}})
	return err
}

// sendSourceFiles responds to a task that follows a dataset or a deployment.
func (c *taskSession) sendSourceFiles(ctx context.Context, name string) error {
	response := &weirv1.SourceFiles{Source: name}
	files, err := c.sourceFiles(ctx, name)
	if err == nil && len(files) > maxSourceFiles {
		err = fmt.Errorf("%s: it has %d files, but at most %d can be followed; remove old ones", name, len(files), maxSourceFiles)
	}
	if err != nil {
		response.Error, files = err.Error(), nil
	}
	for _, file := range files {
		response.Paths = append(response.Paths, source.PathOf(file))
	}
	return c.send(&weirv1.TaskOrder{Order: &weirv1.TaskOrder_SourceFiles{SourceFiles: response}})
}

// sourceFiles returns the files of a source that belongs to the task's team, oldest first.
func (c *taskSession) sourceFiles(ctx context.Context, source string) (files []cas.File, err error) {
	var team string
	c.ViewAll(func(m *state.Machine) { team = m.ScopeOfTask(c.taskID).GetTeam() })
	kind, name, _ := stream.ParseSource(source)
	if kind == stream.Deployment {
		return c.labeledFiles(ctx, team, name)
	}
	var versions []*weirv1.NamedVersion
	c.ViewAll(func(m *state.Machine) {
		if team != "" && m.Owner(state.Object{Kind: state.KindData, Name: name}, nil).Team == team {
			versions = m.Versions(state.KindData, name)
		}
	})
	if len(versions) == 0 {
		return nil, fmt.Errorf("dataset %s: not found in team %s; add its first version", name, team)
	}
	slices.SortFunc(versions, func(a, b *weirv1.NamedVersion) int { return int(a.Version) - int(b.Version) })
	for _, version := range versions {
		var file cas.File
		if json.Unmarshal([]byte(version.Value), &file) != nil || file.Digest == "" {
			return nil, fmt.Errorf("dataset %s@%d: not a stored file or directory; remove this version", name, version.Version)
		}
		files = append(files, file)
	}
	return files, nil
}

// labeledFiles returns the files into which a team's deployment has joined its requests with their feedback.
func (c *taskSession) labeledFiles(ctx context.Context, team, name string) (files []cas.File, err error) {
	var found []*weirv1.Deployment
	c.ViewAll(func(m *state.Machine) {
		if team != "" && m.Owner(state.Object{Kind: state.KindDeployment, Name: name}, nil).Team == team {
			found = m.Deployments(name)
		}
	})
	if len(found) != 1 {
		return nil, fmt.Errorf("deployment %s: not found in team %s; deploy it with 'labels'", name, team)
	}
	labeled, err := labeling.Files(ctx, c.Blobs(), found[0])
	for _, f := range labeled {
		files = append(files, f.File)
	}
	return files, err
}
