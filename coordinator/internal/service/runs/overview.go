package runs

import (
	"cmp"
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/coordinator/internal/memo"
	"github.com/weir-ml/weir/state/runs"
	"github.com/weir-ml/weir/state/runs/filter"
	"github.com/weir-ml/weir/state/runs/summary"
	"github.com/weir-ml/weir/workflow"
)

const (
	// defaultOverviewLimit and maxOverviewLimit are the default and maximum length of each list.
	defaultOverviewLimit, maxOverviewLimit = 10, 100
	// failedWindow is how long failed runs are listed, and succeededWindow the default for successful ones.
	failedWindow    = 7 * 24 * time.Hour
	succeededWindow = 24 * time.Hour
)

// GetOverview lists the recently failed, active and recently successful runs.
func (h Handler) GetOverview(ctx context.Context, request *weirv1.GetOverviewRequest) (*weirv1.GetOverviewResponse, error) {
	c := h.newCall(ctx)
	if _, err := c.runs().SyncIndex(ctx); err != nil {
		return nil, err
	}
	now := time.Now()
	since := now.Add(-succeededWindow)
	if request.GetSince() != nil {
		since = request.Since.AsTime()
	}
	limit := int(cmp.Or(min(request.GetLimit(), maxOverviewLimit), defaultOverviewLimit))
	response := new(weirv1.GetOverviewResponse)
	list := func(conditions []filter.Condition, order string, newestFirst bool) ([]*weirv1.RunNews, uint64, error) {
		runFilter := filter.Filter{
			Conditions: conditions, Order: []filter.Order{{Field: filter.Field{Kind: filter.Attribute, Name: order}, Descending: newestFirst}},
		}
		if request.GetUser() != "" {
			runFilter.Conditions = append(runFilter.Conditions, filter.Is(filter.User, request.User))
		}
		return newsOf(c.Archive().List(ctx, runs.Query{Filter: runFilter, Limit: limit, Bytes: lookup.PageBytes}))
	}
	var err error
	if request.GetUnresolved() {
		response.Failed, response.TotalFailed, err = newsOf(c.unresolved(ctx, request.GetUser(), limit))
	} else {
		response.Failed, response.TotalFailed, err = list([]filter.Condition{
			filter.Is(filter.State, "failed"), filter.Since(filter.Ended, now.Add(-failedWindow)),
		}, filter.Ended, true)
	}
	if err == nil {
		// List the oldest runs first, because they are running while newer runs wait.
		response.Running, response.TotalRunning, err = list([]filter.Condition{filter.IsAny(filter.State, "running", "pending")}, filter.Number, false)
	}
	if err == nil {
		response.Finished, response.TotalFinished, err = list([]filter.Condition{
			filter.Is(filter.State, "succeeded"), filter.Since(filter.Ended, since),
		}, filter.Ended, true)
	}
	if err != nil {
		return nil, err
	}
	c.addExplanations(ctx, slices.Concat(response.Failed, response.Running, response.Finished), now)
	all, err := c.Archive().List(ctx, runs.Query{Limit: 1, Bytes: lookup.PageBytes})
	response.Total = uint64(all.Total)
	return response, err
}

// newsOf converts the result of a list to the items of an overview and their total.
func newsOf(page runs.Page, err error) (items []*weirv1.RunNews, total uint64, _ error) {
	for _, run := range page.Runs {
		summary.Trim(run, nil)
		items = append(items, &weirv1.RunNews{Run: run})
	}
	return items, uint64(page.Total), err
}

// unresolved returns the failures that are not fixed, and that the caller has not dismissed.
func (c *call) unresolved(ctx context.Context, user string, limit int) (runs.Page, error) {
	dismissed, err := c.dismissals.Get(ctx, auth.CallOf(ctx).User)
	if err != nil {
		c.Logger().Debug("dismissed failures are listed again", "error", err)
	}
	return c.Archive().Unresolved(ctx, user, limit, dismissed.HidesRun)
}

// ReadFilter parses a partially typed run filter and suggests completions.
func (h Handler) ReadFilter(ctx context.Context, request *weirv1.ReadFilterRequest) (*weirv1.ReadFilterResponse, error) {
	response := new(weirv1.ReadFilterResponse)
	parsed, parseErr := filter.ParsePartial(request.GetText() + request.GetRest())
	for i, condition := range parsed.Conditions {
		response.Parts = append(response.Parts, &weirv1.FilterPart{Text: condition.String(), Without: parsed.Without(i).String()})
	}
	if len(parsed.Order) > 0 {
		response.Parts = append(response.Parts, &weirv1.FilterPart{
			Text: filter.Filter{Order: parsed.Order}.String(), Without: filter.Filter{Conditions: parsed.Conditions}.String(),
		})
	}
	if problem, ok := parseErr.(*filter.Error); ok {
		response.Error = problem.Message
		response.Column = uint32(problem.Column)
	}
	c := h.newCall(ctx)
	completions, err := c.Archive().Complete(ctx, filter.ParseDraft(request.GetText()), time.Now(), int(cmp.Or(min(request.GetLimit(), 100), 8)))
	for _, p := range completions {
		response.Proposals = append(response.Proposals, &weirv1.FilterProposal{Text: p.Text, Filter: p.Filter, Detail: p.Detail, Field: p.Field})
	}
	return response, err
}

// explanationCache caches the explanations of finished runs, which every browser requests again after each change. The
// zero value is empty.
type explanationCache struct {
	byID memo.Map[string, cachedExplanation]
}

type cachedExplanation struct {
	endedAtMS int64 // Unix milliseconds, the precision of the index
	// explanation is set for a failed run. For a successful run, the run is cached instead, because its explanation
	// changes when its models are deployed.
	explanation *weirv1.ExplainRunResponse
	run         *weirv1.Run
}

const (
	// maxCachedExplanations limits the size of explanationCache.
	maxCachedExplanations = 500
	// logSettleTime is how long a process's last output may take to reach the store.
	logSettleTime = 10 * time.Second
	// maxConcurrentExplanations limits concurrent log reads, which may go to a remote store.
	maxConcurrentExplanations = 8
)

// get returns the cached entry of a run, unless the run has been retried since.
func (c *explanationCache) get(run *weirv1.RunSummary) (known cachedExplanation, ok bool) {
	known, ok = c.byID.Get(run.GetId())
	return known, ok && run.GetEndedAt() != nil && known.endedAtMS == run.EndedAt.AsTime().UnixMilli()
}

// put caches a finished run once its log has settled. It takes ownership of run.
func (c *explanationCache) put(run *weirv1.Run, explanation *weirv1.ExplainRunResponse, now time.Time) {
	if !workflow.RunEnded(run.State) || now.Sub(run.EndedAt.AsTime()) < logSettleTime {
		return
	}
	cached := cachedExplanation{endedAtMS: run.EndedAt.AsTime().UnixMilli(), explanation: explanation}
	if run.State == weirv1.RunState_RUN_STATE_SUCCEEDED {
		run.Spec, run.Workflows, run.Files, run.Events = "", nil, nil, nil
		cached.explanation, cached.run = nil, run
	}
	c.byID.Put(run.Id, cached, maxCachedExplanations)
}

// addExplanations adds a one-sentence explanation to each run that can be read.
func (c *call) addExplanations(ctx context.Context, items []*weirv1.RunNews, now time.Time) {
	cached := make([]cachedExplanation, len(items))
	ids := make([]string, len(items))
	for i, item := range items {
		known := false
		if cached[i], known = c.explanations.get(item.Run); !known {
			cached[i], ids[i] = cachedExplanation{}, item.Run.Id
		}
	}
	found, err := c.runs().LoadAll(ctx, ids, make([]error, len(ids)))
	if err != nil {
		c.Logger().Debug("cannot explain runs for the overview", "error", err)
		found = make([]*weirv1.Run, len(items))
	}
	var group errgroup.Group
	group.SetLimit(maxConcurrentExplanations)
	for i, item := range items {
		item.Explanation = cached[i].explanation
		run := cmp.Or(cached[i].run, found[i])
		if item.Explanation != nil || run == nil {
			continue
		}
		group.Go(func() error {
			var err error
			if item.Explanation, err = c.explain(ctx, run, true); err == nil && found[i] != nil {
				c.explanations.put(run, item.Explanation, now)
			}
			return nil
		})
	}
	_ = group.Wait() // The goroutines return no errors.
}
