package runs

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/coordinator/runs"
	"github.com/weir-ml/weir/coordinator/runs/filter"
	"github.com/weir-ml/weir/coordinator/runs/summary"
	"github.com/weir-ml/weir/workflow"
)

const (
	// defaultNews and maxNews are how long each list is by default and at most.
	defaultNews, maxNews = 10, 100
	// newsFor is how long a failure is told, and newsSince how far back success is, if nobody says since when.
	newsFor   = 7 * 24 * time.Hour
	newsSince = 24 * time.Hour
)

// GetOverview lists what somebody wants to know who looks in: what has failed, what goes on, and what is done.
func (h Handler) GetOverview(ctx context.Context, request *weirv1.GetOverviewRequest) (*weirv1.GetOverviewResponse, error) {
	c := h.newCall(ctx)
	if _, err := c.runs().SyncIndex(ctx); err != nil {
		return nil, err
	}
	now := time.Now()
	since := now.Add(-newsSince)
	if request.GetSince() != nil {
		since = request.Since.AsTime()
	}
	limit := int(cmp.Or(min(request.GetLimit(), maxNews), defaultNews))
	response := new(weirv1.GetOverviewResponse)
	list := func(conditions []filter.Condition, order string, newest bool) (news []*weirv1.RunNews, total uint64, err error) {
		wanted := filter.Filter{Conditions: conditions, Order: []filter.Order{{Field: filter.Field{Kind: filter.Attribute, Name: order}, Descending: newest}}}
		if request.GetUser() != "" {
			wanted.Conditions = append(wanted.Conditions, filter.Is(filter.User, request.User))
		}
		page, err := c.Archive().List(ctx, runs.Query{Filter: wanted, Limit: limit, Bytes: lookup.PageBytes})
		for _, run := range page.Runs {
			summary.Trim(run, nil)
			news = append(news, &weirv1.RunNews{Run: run})
		}
		return news, uint64(page.Total), err
	}
	var err error
	if response.Failed, response.TotalFailed, err = list([]filter.Condition{
		filter.Is(filter.State, "failed"), filter.Since(filter.Ended, now.Add(-newsFor)),
	}, filter.Ended, true); err == nil {
		// The oldest ones have machines while the newer ones wait for some.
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

// ReadFilter says what a filter of runs means that somebody types, and how it can go on.
func (h Handler) ReadFilter(ctx context.Context, request *weirv1.ReadFilterRequest) (*weirv1.ReadFilterResponse, error) {
	response := new(weirv1.ReadFilterResponse)
	understood, mistake := filter.Understood(request.GetText() + request.GetRest())
	for i, condition := range understood.Conditions {
		response.Parts = append(response.Parts, &weirv1.FilterPart{Text: condition.String(), Without: understood.Without(i).String()})
	}
	if len(understood.Order) > 0 {
		response.Parts = append(response.Parts, &weirv1.FilterPart{
			Text: filter.Filter{Order: understood.Order}.String(), Without: filter.Filter{Conditions: understood.Conditions}.String(),
		})
	}
	if problem, ok := mistake.(*filter.Error); ok {
		response.Error, response.Column = problem.Message, uint32(problem.Column)
	}
	c := h.newCall(ctx)
	proposals, err := c.Archive().Propose(ctx, filter.ReadDraft(request.GetText()), time.Now(), int(cmp.Or(min(request.GetLimit(), 100), 8)))
	for _, p := range proposals {
		response.Proposals = append(response.Proposals, &weirv1.FilterProposal{Text: p.Text, Filter: p.Filter, Detail: p.Detail, Field: p.Field})
	}
	return response, err
}

// explanationCache remembers what overviews tell of runs that have ended: every browser asks for the same ones whenever something has changed. The
// zero value knows nothing.
type explanationCache struct {
	mu   sync.Mutex // guards byID
	byID map[string]cachedExplanation
}

type cachedExplanation struct {
	ended int64 // in milliseconds since 1970, as the index has it
	// explained is all that is needed of a run that has failed. One that has succeeded is kept itself, since others may deploy its models.
	explained *weirv1.ExplainRunResponse
	run       *weirv1.Run
}

const (
	// maxPastRuns is how many are remembered.
	maxPastRuns = 500
	// logSettleTime is how long it may take until all that a process wrote is stored.
	logSettleTime = 10 * time.Second
	// explainedAtOnce is how many runs are explained at the same time: their logs may come from a distant store.
	explainedAtOnce = 8
)

// of returns what is known of a run, as it was when it ended last.
func (p *explanationCache) of(run *weirv1.RunSummary) (known cachedExplanation, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	known, ok = p.byID[run.GetId()]
	return known, ok && run.GetEndedAt() != nil && known.ended == run.EndedAt.AsTime().UnixMilli()
}

// keep remembers a run that has ended for good. The caller does not need the run any more.
func (p *explanationCache) keep(run *weirv1.Run, explained *weirv1.ExplainRunResponse, now time.Time) {
	if !workflow.RunEnded(run.State) || now.Sub(run.EndedAt.AsTime()) < logSettleTime {
		return
	}
	past := cachedExplanation{ended: run.EndedAt.AsTime().UnixMilli(), explained: explained}
	if run.State == weirv1.RunState_RUN_STATE_SUCCEEDED {
		run.Spec, run.Workflows, run.Files, run.Events = "", nil, nil, nil
		past.explained, past.run = nil, run
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byID == nil || len(p.byID) >= maxPastRuns {
		p.byID = make(map[string]cachedExplanation)
	}
	p.byID[run.Id] = past
}

// addExplanations adds a sentence to each run. One that cannot be read now has none.
func (c *call) addExplanations(ctx context.Context, news []*weirv1.RunNews, now time.Time) {
	past, ids := make([]cachedExplanation, len(news)), make([]string, len(news))
	for i, one := range news {
		known := false
		if past[i], known = c.explanations.of(one.Run); !known {
			past[i], ids[i] = cachedExplanation{}, one.Run.Id
		}
	}
	found, err := c.runs().LoadAll(ctx, ids, make([]error, len(ids)))
	if err != nil {
		c.Logger().Debug("cannot explain runs for the overview", "error", err)
		found = make([]*weirv1.Run, len(news))
	}
	var explaining errgroup.Group
	explaining.SetLimit(explainedAtOnce)
	for i, one := range news {
		one.Explanation = past[i].explained
		run := cmp.Or(past[i].run, found[i])
		if one.Explanation != nil || run == nil {
			continue
		}
		explaining.Go(func() error {
			var err error
			if one.Explanation, err = c.explain(ctx, run, true); err == nil && found[i] != nil {
				c.explanations.keep(run, one.Explanation, now)
			}
			return nil
		})
	}
	_ = explaining.Wait() // It has no errors.
}
