package activestate

import (
	"encoding/json"
	"fmt"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Views returns what a caller gets from the lists, filters and reports behind the CLI, the console and MLflow's search,
// by name. An error is part of the view.
func (w *World) Views(api weirv1.ControlClient) map[string]string {
	ctx, views := w.T.Context(), make(map[string]string)
	add := func(name string) func(proto.Message, error) {
		return func(response proto.Message, err error) { views[name] = fmt.Sprint(response, err) }
	}
	for _, filter := range []string{"", "metrics.loss > 0", "params.epochs = 30", "state = 'failed'"} {
		add("runs where " + filter)(api.ListRuns(ctx, &weirv1.ListRunsRequest{Summaries: true, Filter: filter, Order: "metrics.loss", Limit: 20}))
	}
	add("run")(api.GetRun(ctx, &weirv1.GetRunRequest{Run: "last"}))
	add("overview")(api.GetOverview(ctx, &weirv1.GetOverviewRequest{}))
	add("curves")(api.ListCurves(ctx, &weirv1.ListCurvesRequest{Runs: []string{"last"}}))
	add("checkpoints")(api.ListCheckpoints(ctx, &weirv1.ListCheckpointsRequest{Run: "last"}))
	add("profile")(api.GetProfile(ctx, &weirv1.GetProfileRequest{Run: "last"}))
	add("segments")(api.ListSegments(ctx, &weirv1.ListSegmentsRequest{Run: "last"}))
	add("items")(api.ListLoopItems(ctx, &weirv1.ListLoopItemsRequest{Run: "last", Step: "loop", Limit: 5}))
	add("approvals")(api.ListApprovals(ctx, &weirv1.ListApprovalsRequest{}))
	add("schedules")(api.ListSchedules(ctx, &weirv1.ListSchedulesRequest{}))
	add("intervals")(api.ListIntervals(ctx, &weirv1.ListIntervalsRequest{Name: "yearly"}))
	add("models")(api.ListModels(ctx, &weirv1.ListModelsRequest{}))
	add("report")(api.GetReport(ctx, &weirv1.GetReportRequest{Model: "clicks@latest"}))
	add("deployment")(api.ShowDeployment(ctx, &weirv1.ShowDeploymentRequest{Name: "clicks"}))
	add("load")(api.ListLoad(ctx, &weirv1.ListLoadRequest{Name: "clicks"}))
	add("notifications")(api.ListNotifications(ctx, &weirv1.ListNotificationsRequest{}))

	search := func(kind, query string) []byte {
		return must(api.Track(ctx, &weirv1.TrackRequest{Method: "POST", Path: "2.0/mlflow/" + kind + "/search", Body: []byte(query)}))(w).Body
	}
	var found struct {
		Experiments []struct {
			ID string `json:"experiment_id"`
		}
	}
	if content := search("experiments", `{"max_results": 100}`); json.Unmarshal(content, &found) != nil || len(found.Experiments) == 0 {
		w.T.Fatalf("MLflow's experiments: %s", content)
	}
	for _, e := range found.Experiments {
		views["MLflow runs of "+e.ID] = string(search("runs", fmt.Sprintf(`{"experiment_ids": [%q], "order_by": ["metrics.loss"], "max_results": 20}`, e.ID)))
	}
	return views
}
