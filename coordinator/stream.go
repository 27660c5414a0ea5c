package coordinator

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/labeling"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/dataloader/stream"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/stateview"
)

// pageFiles and maxSourceFiles keep the list of a source's files within one message. pageFiles applies to a request with
// a cursor, and maxSourceFiles to a request without one.
const pageFiles, maxSourceFiles = 10_000, 20_000

// appendSegments commits the segments that a task has found. If an append has no effect, the task repeats it.
func (c *taskSession) appendSegments(ctx context.Context, change *weirv1.StreamAppend) error {
	change.TaskId = c.taskID
	_, err := c.Propose(ctx, &weirv1.Entry{Command: &weirv1.Entry_AppendSegments{AppendSegments: change}})
	return err
}

// sendSourceFiles responds to a task that follows a dataset or a deployment. cursor is nil if the task
// expects all files in one response.
func (c *taskSession) sendSourceFiles(ctx context.Context, name string, cursor *string) error {
	page := sourcePage{limit: pageFiles}
	if cursor == nil {
		page.limit = maxSourceFiles
	} else if lifetime, number, ok := strings.Cut(*cursor, "@"); ok {
		page.lifetime = lifetime
		page.after, _ = strconv.ParseUint(number, 10, 64) // An invalid cursor starts from the beginning.
	}
	err := c.fillPage(ctx, name, &page)
	if err == nil && page.hasMore && cursor == nil {
		err = fmt.Errorf("%s: it has more than %d files, which the release of this worker's node cannot follow; upgrade the node", name, maxSourceFiles)
	}
	response := &weirv1.SourceFiles{Source: name, Cursor: fmt.Sprintf("%s@%d", page.lifetime, page.after), HasMore: page.hasMore}
	if err != nil {
		response = &weirv1.SourceFiles{Source: name, Error: err.Error()}
		page.files = nil
	}
	for _, file := range page.files {
		response.Paths = append(response.Paths, source.PathOf(file))
	}
	return c.send(&weirv1.TaskOrder{Order: &weirv1.TaskOrder_SourceFiles{SourceFiles: response}})
}

// sourcePage holds the files of a source after a cursor, oldest first. Filling it moves the cursor past them.
type sourcePage struct {
	// The cursor is the number of a labeled file or a version. It is valid for one lifetime of a deployment's name.
	lifetime string
	after    uint64
	limit    int

	files   []cas.File
	hasMore bool
}

// fillPage reads the next files of a source that belongs to the task's team.
func (c *taskSession) fillPage(ctx context.Context, source string, page *sourcePage) error {
	var team string
	c.ViewAll(func(m *state.Machine) { team = m.ScopeOfTask(c.taskID).GetTeam() })
	kind, name, _ := stream.ParseSource(source)
	if kind == stream.Deployment {
		return c.fillLabeled(ctx, team, name, page)
	}
	var versions []*weirv1.NamedVersion
	c.ViewAll(func(m *state.Machine) {
		if team != "" && m.Owner(access.Object{Kind: access.KindData, Name: name}, nil).Team == team {
			versions = m.Versions(access.KindData, name)
		}
	})
	if len(versions) == 0 {
		return fmt.Errorf("dataset %s: not found in team %s; add its first version", name, team)
	}
	versions = slices.DeleteFunc(versions, func(v *weirv1.NamedVersion) bool { return v.Version <= page.after })
	slices.SortFunc(versions, func(a, b *weirv1.NamedVersion) int { return cmp.Compare(a.Version, b.Version) })
	page.hasMore = len(versions) > page.limit
	for _, version := range versions[:min(len(versions), page.limit)] {
		var file cas.File
		if json.Unmarshal([]byte(version.Value), &file) != nil || file.Digest == "" {
			return fmt.Errorf("dataset %s@%d: not a stored file or directory; remove this version", name, version.Version)
		}
		page.files, page.after = append(page.files, file), version.Version
	}
	return nil
}

// fillLabeled reads the files into which a team's deployment has joined its requests with their feedback.
func (c *taskSession) fillLabeled(ctx context.Context, team, name string, page *sourcePage) error {
	var found []*weirv1.Deployment
	c.ViewAll(func(m *state.Machine) {
		if team != "" && m.Owner(access.Object{Kind: access.KindDeployment, Name: name}, nil).Team == team {
			found = stateview.Deployments(m, name)
		}
	})
	if len(found) != 1 {
		return fmt.Errorf("deployment %s: not found in team %s; deploy it with 'labels'", name, team)
	}
	if dir := labeling.Dir(found[0]); page.lifetime != dir {
		page.lifetime, page.after = dir, 0
	}
	labeled, through, err := c.rollout.Labels().FilesAfter(ctx, found[0], page.after)
	page.after, page.hasMore = through, len(labeled) > page.limit
	if page.hasMore {
		labeled, page.after = labeled[:page.limit], labeled[page.limit-1].Number
	}
	for _, f := range labeled {
		page.files = append(page.files, f.File)
	}
	return err
}
