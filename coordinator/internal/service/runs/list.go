package runs

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/runs"
	"github.com/weir-ml/weir/state/runs/filter"
	"github.com/weir-ml/weir/state/runs/summary"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

const (
	defaultListLimit = 100
	maxListLimit     = 10000
)

// ListRuns returns a page of run summaries. A request without the field summaries gets the newest runs in full instead.
func (h Handler) ListRuns(ctx context.Context, request *weirv1.ListRunsRequest) (*weirv1.ListRunsResponse, error) {
	c := h.newCall(ctx)
	query, err := parseQuery(request)
	var columns []filter.Field
	if err == nil {
		columns, err = parseColumns(request.GetColumns())
	}
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	isTrimmed := len(columns) > 0 || request.GetTelling() > 0
	query.Sparse, query.Columns = isTrimmed || !request.GetSummaries(), columns
	warning, err := c.runs().SyncIndex(ctx)
	if err != nil {
		return nil, err
	}
	page, err := c.Archive().List(ctx, query)
	if err != nil {
		return nil, err
	}
	response := &weirv1.ListRunsResponse{Total: uint64(page.Total), Hint: warning}
	if len(page.Unknown) > 0 {
		response.Hint = strings.TrimSuffix("no run has "+listFields(page.Unknown)+"; "+warning, "; ")
	}
	if !request.GetSummaries() {
		response.Runs, err = c.runs().Expand(ctx, page.Runs)
		numFull := lookup.CountFitting(response.Runs)
		for _, run := range response.Runs[numFull:] {
			trimForList(run)
		}
		response.Runs = response.Runs[:numFull+lookup.CountFitting(response.Runs[numFull:])]
		return response, err
	}
	if request.GetWhole() {
		if response.Runs, err = c.runs().Expand(ctx, page.Runs); err != nil {
			return nil, err
		}
		page.Runs = page.Runs[:lookup.CountFitting(response.Runs)]
		response.Runs = response.Runs[:len(page.Runs)]
	}
	response.Summaries, response.Newest = page.Runs, query.Newest
	if query.Newest == 0 {
		c.View(func(m *state.Machine) { response.Newest = m.LastRunNumber() })
	}
	if next := query.Skip + len(page.Runs); next < page.Total {
		response.NextPageToken = fmt.Sprintf("%d-%d", next, response.Newest)
	}
	for _, field := range summary.Columns(page.Runs, int(request.GetTelling())) {
		response.Telling = append(response.Telling, field.String())
		columns = append(columns, field)
	}
	if isTrimmed {
		for _, run := range page.Runs {
			summary.Trim(run, columns)
		}
	}
	return response, nil
}

// parseColumns parses the fields that summaries must include.
func parseColumns(names []string) ([]filter.Field, error) {
	fields := make([]filter.Field, len(names))
	for i, name := range names {
		var err error
		if fields[i], err = filter.ParseField(name); err != nil {
			return nil, fmt.Errorf("columns: %s: %w", name, err)
		}
	}
	return fields, nil
}

func listFields(fields []filter.Field) string {
	names := make([]string, len(fields))
	for i, f := range fields {
		names[i] = f.String()
	}
	return strings.Join(names, ", ")
}

// parseQuery converts a request to an index query.
func parseQuery(request *weirv1.ListRunsRequest) (query runs.Query, err error) {
	query = runs.Query{
		Limit: int(min(request.GetLimit(), maxListLimit)), Bytes: lookup.PageBytes, Children: request.GetChildren(),
		Skip: int(request.GetSkip()), After: request.GetAfter(), Newest: request.GetNewest(),
	}
	query.Limit = cmp.Or(query.Limit, defaultListLimit)
	if query.Filter, err = filter.Parse(request.GetFilter()); err != nil {
		return query, fmt.Errorf("filter: %w", err)
	}
	if order := request.GetOrder(); order != "" && len(query.Filter.Order) == 0 {
		if query.Filter.Order, err = filter.ParseOrder(order); err != nil {
			return query, fmt.Errorf("order: %w", err)
		}
	}
	if !request.GetSummaries() && len(query.Filter.Order) == 0 {
		query.Filter.Order = []filter.Order{{Field: filter.Field{Kind: filter.Attribute, Name: filter.Number}, Descending: true}}
	}
	if token := request.GetPageToken(); token != "" {
		if _, err := fmt.Sscanf(token, "%d-%d", &query.Skip, &query.Newest); err != nil || query.Skip < 0 {
			return query, fmt.Errorf("invalid page token %q", token)
		}
	}
	return query, nil
}

// trimForList clears the fields of a run that lists do not show.
func trimForList(run *weirv1.Run) {
	run.Files, run.Failure, run.Inputs = nil, nil, nil
	for _, step := range run.Steps {
		step.Config = ""
		step.Outputs = nil
		step.Metrics, step.MetricSummaries = nil, nil
		step.Hyperparameters = nil
		step.Tasks = nil
		step.Assignment = nil
		step.Groups = nil
	}
}

// WatchChanges streams the change feed, filtered for the caller's teams.
func (h Handler) WatchChanges(_ *weirv1.WatchChangesRequest, stream weirv1.Control_WatchChangesServer) error {
	ctx := stream.Context()
	c := h.newCall(ctx)
	seen, unsubscribe := c.feed.Subscribe()
	defer unsubscribe()
	if err := stream.Send(&weirv1.WatchChangesResponse{All: true, Leader: c.Config().ID}); err != nil {
		return err
	}
	for {
		updates, count, published := c.feed.Since(seen)
		for _, update := range updates {
			if err := stream.Send(c.visibleChanges(update)); err != nil {
				return err
			}
		}
		seen = count
		if len(updates) > 0 {
			continue
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-published:
		}
	}
}

// visibleChanges filters an update for the caller's teams. A deleted resource gets an empty name, because its team is
// no longer known.
func (c *call) visibleChanges(update *weirv1.WatchChangesResponse) *weirv1.WatchChangesResponse {
	if c.Teams() == nil {
		return update
	}
	visible := proto.CloneOf(update)
	visible.Runs = slices.DeleteFunc(visible.Runs, func(run *weirv1.RunSummary) bool { return !c.Teams().Has(run.Team) })
	c.ViewAll(func(all *state.Machine) {
		scoped := c.Scope(all)
		visible.Progressed = slices.DeleteFunc(visible.Progressed, func(run *weirv1.RunProgress) bool { return scoped.RunNumber(run.Id) == 0 })
		names := func(kind string, list []string) (seen []string) {
			for _, name := range list {
				switch owner := all.Owner(access.Object{Kind: kind, Name: name}, nil).Team; {
				case owner == "":
					seen = append(seen, "")
				case scoped.IsVisible(kind, name):
					seen = append(seen, name)
				}
			}
			return slices.Compact(seen)
		}
		visible.Deployments, visible.Models = names(access.KindDeployment, visible.Deployments), names(access.KindModel, visible.Models)
	})
	return visible
}
