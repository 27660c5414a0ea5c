package mlflow

import (
	"context"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/state/runs/filter"
	"github.com/weir-ml/weir/state/runs/summary"
)

const maxFoundRuns = 50_000

type searchRuns struct {
	searchRequest
	Experiments []string `json:"experiment_ids"`
	View        string   `json:"run_view_type"`
}

func (s *Service) searchRuns(ctx context.Context, req *searchRuns) (any, error) {
	all, err := s.allExperiments(ctx)
	if err != nil {
		return nil, err
	}
	query := Query{Limit: 1000, All: req.View == "ALL", Deleted: req.View == "DELETED_ONLY"}
	if req.MaxResults != nil {
		query.Limit = int(*req.MaxResults)
		if query.Limit < 1 || query.Limit > maxFoundRuns {
			return nil, failf(codeInvalidValue, "max_results must be between 1 and %d, got %d", maxFoundRuns, query.Limit)
		}
	}
	if query.Skip, err = parsePageToken(req.Token); err != nil {
		return nil, err
	}
	if query.Filter, err = parseRunFilter(req.Filter, req.Order); err != nil {
		return nil, err
	}
	response := struct {
		Runs []wireRun `json:"runs"`
		Next string    `json:"next_page_token,omitempty"`
	}{Runs: []wireRun{}}
	var workflows []string
	for _, id := range req.Experiments {
		if err := checkExperimentID(id); err != nil {
			return nil, err
		}
		e := all[id]
		if e != nil && (query.All || query.Deleted || !e.Deleted) {
			workflows = append(workflows, e.Names...)
		}
		if e != nil && e.Deleted {
			query.DeletedWorkflows = append(query.DeletedWorkflows, e.Names...)
		}
	}
	if len(workflows) == 0 {
		return response, nil
	}
	query.Filter.Conditions = append(query.Filter.Conditions, ofWorkflows(workflows))
	found, total, err := s.cluster.Runs(ctx, query)
	if err != nil {
		return nil, err
	}
	for _, run := range found {
		response.Runs = append(response.Runs, runToWire(run, all))
	}
	if next := query.Skip + len(found); next < total && len(found) > 0 {
		response.Next = strconv.Itoa(next)
	}
	return response, nil
}

// storedAs gives the index field for each MLflow tag that is not stored as a tag.
var storedAs = map[string]filter.Field{
	parentTag: filter.MLflowParent,
	userTag:   {Kind: filter.Attribute, Name: filter.User},
	nameTag:   {Kind: filter.Attribute, Name: filter.Name},
	noteTag:   {Kind: filter.Attribute, Name: filter.Note},
}

func indexField(f filter.Field) filter.Field {
	if stored, ok := storedAs[f.Name]; ok && f.Kind == filter.Tag {
		return stored
	}
	return f
}

// parseRunFilter parses an MLflow filter and sort order, and translates them to the fields and values of the index.
func parseRunFilter(text string, order []string) (filter.Filter, error) {
	f, err := filter.ParseMLflow(text, strings.Join(order, ", "))
	if err != nil {
		return f, failf(codeInvalidValue, "%v", err)
	}
	for i := range f.Order {
		f.Order[i].Field = indexField(f.Order[i].Field)
	}
	f.Order = append(f.Order, filter.Order{Field: filter.Field{Kind: filter.Attribute, Name: filter.Started}, Descending: true})
	for i := range f.Conditions {
		c := &f.Conditions[i]
		isPattern := c.Operator == filter.Like || c.Operator == filter.ILike
		c.Field = indexField(c.Field)
		switch c.Field {
		case filter.Field{Kind: filter.Attribute, Name: filter.ID}:
			if isPattern {
				return f, failf(codeInvalidValue, "filter %q: run_id cannot be matched with %s; use = or IN", text, strings.ToUpper(string(c.Operator)))
			}
			for j, v := range c.Values {
				c.Values[j] = filter.Value{Text: ParseID(v.Text), Quoted: true}
			}
		case filter.MLflowParent:
			for j, v := range c.Values {
				c.Values[j].Text = summary.MLflowID(v.Text)
			}
		case filter.Field{Kind: filter.Attribute, Name: filter.State}:
			if isPattern {
				*c = statesLike(*c)
			}
		}
	}
	return f, nil
}

// statesLike returns the condition for the states whose name in MLflow matches a pattern in lower case.
func statesLike(pattern filter.Condition) filter.Condition {
	matching := []string{""} // The list must not be empty.
	for state, name := range statusNames {
		if stateName := summary.State(state); pattern.Matches(strings.ToLower(name)) || pattern.Values[0].Text == stateName {
			matching = append(matching, stateName)
		}
	}
	return filter.IsAny(filter.State, matching...)
}

func ofWorkflows(names []string) filter.Condition { return filter.IsAny(filter.Workflow, names...) }
