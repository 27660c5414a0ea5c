package serving

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"

	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/serve/sample"
)

// topOptions are the request parameters that ask for the best items.
type topOptions struct {
	Top     int      `json:"top"`
	Exclude []string `json:"exclude,omitempty"`
	By      string   `json:"by,omitempty"`
	Score   string   `json:"score,omitempty"`
}

// topItem is a returned item. Record is the 0-based index of the candidate, or of the query that found the item.
type topItem struct {
	Record int     `json:"record"`
	Name   string  `json:"name"`
	Score  float32 `json:"score"`
}

// topItems is the output of 'weir predict --top'.
type topItems struct {
	Model        string    `json:"model"`
	ModelVersion string    `json:"model_version"`
	Items        []topItem `json:"items"`
	unseenCategories
}

// predictTop prints the best items. For a model with a catalog, each record is a query, unless --by names the item's
// column. Otherwise the records are the candidates of one request.
func (opts *predictOptions) predictTop(ctx context.Context, p *predictor, out, notes io.Writer) error {
	limit, searches := maxCandidates, p.catalog != "" && opts.top.By == ""
	if searches {
		limit, p.keepsInputs = max(1, min(256, 100_000/opts.top.Top)), true
		p.inputs = slices.DeleteFunc(p.inputs, func(t modelTensor) bool { return t.Name == p.catalog })
	} else if by := opts.top.By; by != "" && !slices.Contains(p.columns(), by) {
		p.inputs = append(p.inputs, modelTensor{Name: by, Shape: []int{-1}, Datatype: "BYTES"})
		p.keepsInputs = true
	}
	all, next, sent := topItems{Items: []topItem{}}, p.newBatch(), 0
	send := func() error {
		next.top = &opts.top
		code, content, err := p.send(ctx, next)
		if err == nil {
			err = all.add(code, content, sent, next.records)
		}
		if rejected, ok := next.rejectionOf(err, sent); ok {
			return rejected.err
		}
		sent, next = sent+next.records, p.newBatch()
		return err
	}
	err := opts.source.read(ctx, p, func(fields []string, fieldError func(int, error) error) error {
		if next.records == limit && !searches {
			return exitcode.Usagef("--top: more than %d candidates; send fewer records", limit)
		} else if next.records == limit {
			if err := send(); err != nil {
				return err
			}
		}
		if field, err := next.add(fields); err != nil {
			return exitcode.Wrap(exitcode.Usage, fieldError(field, err))
		}
		return nil
	})
	opts.source.progress.Clear()
	if err == nil {
		err = send()
	}
	if err != nil {
		return err
	}
	return opts.format.Write(out, &all, func(out io.Writer) error { return all.print(out, notes) })
}

// maxCandidates bounds the records of a request that cannot be divided.
const maxCandidates = 100_000

// add adds the response to a request with the given number of records, which follow those already sent.
func (t *topItems) add(code int, content []byte, sent, records int) error {
	if code != http.StatusOK {
		return errors.New(sample.ErrorMessage(content))
	}
	p, err := parseOutputs(code, content, 0)
	if err != nil {
		return err
	}
	names := p.Outputs["name"]
	scores := p.Outputs["score"]
	origins := p.Outputs["record"]
	if _, ok := p.Outputs["record"]; !ok || len(names) != len(origins) || len(scores) != len(origins) {
		return fmt.Errorf("%s: the response to --top is malformed", p.Model)
	}
	for i := range origins {
		var item topItem
		if err := cmp.Or(json.Unmarshal(names[i], &item.Name), json.Unmarshal(scores[i], &item.Score), json.Unmarshal(origins[i], &item.Record)); err != nil {
			return fmt.Errorf("invalid response: %w", err)
		}
		item.Record += sent
		t.Items = append(t.Items, item)
	}
	t.Model, t.ModelVersion = p.Model, p.ModelVersion
	t.unseenCategories.add(p.unseenCategories, records, max(sent+records, 1))
	return nil
}

func (t *topItems) print(out, notes io.Writer) error {
	rows := [][]string{{"RECORD", "NAME", "SCORE"}}
	for _, item := range t.Items {
		rows = append(rows, []string{strconv.Itoa(item.Record), output.OneLine(item.Name), fmt.Sprintf("%.5g", item.Score)})
	}
	if err := cmp.Or(output.Table(out, rows), t.unseenCategories.print(notes)); err != nil {
		return err
	}
	return output.Printf(notes, "served by version %s of %s\n", t.ModelVersion, t.Model)
}
