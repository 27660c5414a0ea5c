package runs

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/coordinator/runs"
	"github.com/weir-ml/weir/coordinator/runs/filter"
	"github.com/weir-ml/weir/coordinator/runs/summary"
	"github.com/weir-ml/weir/coordinator/state"
)

const (
	defaultListLimit = 100
	maxListLimit     = 10000
)

// ListRuns answers with summaries, a page at a time. Clients of the first release ask for runs, and get the newest ones whole.
func (h Handler) ListRuns(ctx context.Context, request *weirv1.ListRunsRequest) (*weirv1.ListRunsResponse, error) {
	c := h.newCall(ctx)
	query, err := readQuery(request)
	var columns []filter.Field
	if err == nil {
		columns, err = readColumns(request.GetColumns())
	}
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	behind, err := c.runs().SyncIndex(ctx)
	if err != nil {
		return nil, err
	}
	page, err := c.Archive().List(ctx, query)
	if err != nil {
		return nil, err
	}
	response := &weirv1.ListRunsResponse{Total: uint64(page.Total), Hint: behind}
	if len(page.Unknown) > 0 {
		response.Hint = "no run has " + listFields(page.Unknown)
	}
	if !request.GetSummaries() {
		response.Runs, err = c.runs().Expand(ctx, page.Runs)
		whole := lookup.CountFitting(response.Runs)
		for _, run := range response.Runs[whole:] {
			shorten(run)
		}
		response.Runs = response.Runs[:whole+lookup.CountFitting(response.Runs[whole:])]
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
	if len(columns) > 0 || request.GetTelling() > 0 {
		for _, run := range page.Runs {
			summary.Trim(run, columns)
		}
	}
	return response, nil
}

// readColumns reads the fields that summaries shall have.
func readColumns(names []string) ([]filter.Field, error) {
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

// readQuery returns what a request asks for.
func readQuery(request *weirv1.ListRunsRequest) (query runs.Query, err error) {
	query = runs.Query{
		Limit: int(min(request.GetLimit(), maxListLimit)), Bytes: lookup.PageBytes, Children: request.GetChildren(),
		Skip: int(request.GetSkip()), After: request.GetAfter(), Newest: request.GetNewest(),
	}
	if query.Limit == 0 {
		query.Limit = defaultListLimit
	}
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

// shorten leaves of a run what a list shows.
func shorten(run *weirv1.Run) {
	run.Files, run.Failure, run.Inputs = nil, nil, nil
	for _, step := range run.Steps {
		step.Config, step.Outputs, step.Tasks, step.Assignment, step.Groups = "", nil, nil, nil, nil
	}
}

// WatchChanges tells what is new in the state, and in what this leader knows beside it.
func (h Handler) WatchChanges(_ *weirv1.WatchChangesRequest, stream weirv1.Control_WatchChangesServer) error {
	ctx := stream.Context()
	c := h.newCall(ctx)
	seen, leave := c.feed.Subscribe()
	defer leave()
	if err := stream.Send(&weirv1.WatchChangesResponse{All: true, Leader: c.Config().ID}); err != nil {
		return err
	}
	for {
		news, count, told := c.feed.Since(seen)
		for _, bulletin := range news {
			if err := stream.Send(c.visibleChanges(bulletin)); err != nil {
				return err
			}
		}
		if seen = count; len(news) > 0 {
			continue
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-told:
		}
	}
}

// visibleChanges returns what a bulletin tells of the teams of a caller. What is gone has no name there, since nobody knows any more whose it was.
func (c *call) visibleChanges(whole *weirv1.WatchChangesResponse) *weirv1.WatchChangesResponse {
	if c.Teams() == nil {
		return whole
	}
	own := proto.CloneOf(whole)
	own.Runs = slices.DeleteFunc(own.Runs, func(run *weirv1.RunSummary) bool { return !c.Teams().Has(run.Team) })
	c.ViewAll(func(all *state.Machine) {
		mine := c.Scope(all)
		own.Progressed = slices.DeleteFunc(own.Progressed, func(run *weirv1.RunProgress) bool { return mine.RunNumber(run.Id) == 0 })
		names := func(kind string, list []string) (seen []string) {
			for _, name := range list {
				switch owner := all.Owner(state.Thing{Kind: kind, Name: name}, nil).Team; {
				case owner == "":
					seen = append(seen, "")
				case mine.Sees(kind, name):
					seen = append(seen, name)
				}
			}
			return slices.Compact(seen)
		}
		own.Deployments, own.Models = names(state.KindDeployment, own.Deployments), names(state.KindModel, own.Models)
	})
	return own
}
