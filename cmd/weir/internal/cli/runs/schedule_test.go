package runs

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// fakeTriggerSources is a cluster with the dataset clicks, the model clicks@champion and a run of the workflow daily.
type fakeTriggerSources struct{ weirv1.ControlClient }

func (fakeTriggerSources) ListVersions(_ context.Context, r *weirv1.ListVersionsRequest, _ ...grpc.CallOption) (*weirv1.ListVersionsResponse, error) {
	if r.GetName() != "clicks" {
		return &weirv1.ListVersionsResponse{}, nil
	}
	return &weirv1.ListVersionsResponse{Versions: []*weirv1.NamedVersion{{Name: "clicks", Version: 1, Digest: "monday"}, {Name: "clicks", Version: 2, Digest: "tuesday"}}}, nil
}

func (fakeTriggerSources) ListModels(_ context.Context, r *weirv1.ListModelsRequest, _ ...grpc.CallOption) (*weirv1.ListModelsResponse, error) {
	if r.GetModel() != "clicks" {
		return &weirv1.ListModelsResponse{}, nil
	}
	return &weirv1.ListModelsResponse{Versions: []*weirv1.ModelVersion{{Model: "clicks", Version: 1, Aliases: []string{"champion"}}}}, nil
}

func (fakeTriggerSources) ListRuns(_ context.Context, r *weirv1.ListRunsRequest, _ ...grpc.CallOption) (*weirv1.ListRunsResponse, error) {
	if r.GetFilter() != "workflow = 'daily'" {
		return &weirv1.ListRunsResponse{}, nil
	}
	return &weirv1.ListRunsResponse{Summaries: []*weirv1.RunSummary{{}}}, nil
}

// A trigger with a misspelled name would silently never fire.
func TestScheduleReportsMissingTriggerSources(t *testing.T) {
	existing := []*weirv1.Start{{Cron: "0 3 * * *"}, {Data: "clicks"}, {Data: "clicks@latest"}, {Model: "clicks@champion"}, {Run: "daily"}}
	if notes, err := missingTriggerSources(t.Context(), fakeTriggerSources{}, existing); err != nil || len(notes) > 0 {
		t.Errorf("%q, %v", notes, err)
	}
	misspelled := []*weirv1.Start{{Data: "clikcs"}, {Model: "clicks@champon"}, {Model: "clikcs"}, {Run: "dayly"}}
	notes, err := missingTriggerSources(t.Context(), fakeTriggerSources{}, misspelled)
	wants := []string{"set clikcs does not exist", "has no alias champon", "model clikcs does not exist", "workflow dayly has not run"}
	if err != nil || !slices.EqualFunc(notes, wants, strings.Contains) {
		t.Errorf("%q, %v; want %q", notes, err, wants)
	}
}

func TestScheduleListShowsASuspension(t *testing.T) {
	const problem = "its owner lea was removed from the cluster"
	row := listSchedules([]*weirv1.Schedule{{Name: "nightly", User: "lea", Paused: true, Suspended: problem, Problem: problem}}, time.Now()).Rows[0]
	if row[2] != "suspended" || row[6] != problem || row[10] != "lea" {
		t.Errorf("row %q", row)
	}
}
