package scoring

import (
	"context"

	"github.com/weir-ml/weir/model"
)

// Native returns the Model for a model that Weir trained.
func Native(p *model.Predictor) Model {
	info := Info{Label: p.Bundle.Schema.Label, Labels: p.Bundle.Schema.Tasks.Names(), Decision: p.Bundle.Decision, Digest: p.Bundle.Digest, Cost: costOf(p)}
	info.Durations = p.Bundle.Schema.Durations
	if !p.Bundle.Schema.IsNumber() {
		info.Classes = p.Bundle.Schema.Classes
	}
	if p.Model.Prepares() {
		info.Alignment = model.PreparedRows
	}
	for _, f := range p.Numeric {
		info.Inputs = append(info.Inputs, Input{f.Name, Float32})
	}
	for _, name := range p.Columns {
		info.Inputs = append(info.Inputs, Input{name, Category})
	}
	for _, c := range p.Bundle.Schema.Raw {
		info.Inputs = append(info.Inputs, Input{c.Name, Verbatim})
		info.TakesFiles = info.TakesFiles || c.Kind == model.KindFile
	}
	info.JSON = p.Bundle.Schema.JSONNames()
	return &native{p, info}
}

// costOf estimates Info.Cost. The factors stand for a convolution's reuse of its weights, for the tokens of a text, and
// for a walk down one tree.
func costOf(p *model.Predictor) int64 {
	const perActivation, tokens, perTree = 20, 100, 100
	if trees := p.Bundle.Trees(); trees != nil {
		return perTree * int64(len(trees.Forest().Trees))
	}
	cost := int64(p.Model.NumParameters()) + perActivation*int64(p.Model.NumActivations()) + p.Bundle.Spec.Program.Base().Bytes/4
	if p.Model.Prepares() {
		cost *= tokens
	}
	return cost
}

type native struct {
	predictor *model.Predictor
	info      Info
}

func (n *native) Info() Info { return n.info }

// records converts and validates a batch.
func (n *native) records(b Batch) (model.Records, error) {
	numbers := len(n.predictor.Numeric)
	records := model.Records{Count: b.Rows, Features: make([]float32, b.Rows*numbers)}
	for i, column := range b.Columns[:numbers] {
		for row, x := range column.Numbers {
			records.Features[row*numbers+i] = float32(x)
		}
	}
	for _, column := range b.Columns[numbers:] {
		records.Columns = append(records.Columns, column.Strings)
	}
	return records, n.predictor.CheckNumbers(records.Features)
}

// countUnknown adds the counts of categorical and unknown values that Predictor.Predict reports to p.
func (p *Predictions) countUnknown(counts []uint32, unknown []int) {
	for _, count := range counts {
		p.Categorical += int(count)
	}
	p.Unknown += len(unknown)
	if len(p.Categories) == 0 {
		return
	}
	end := 0
	for i, count := range counts {
		c := &p.Categories[i%len(p.Categories)]
		c.Values += int(count)
		for end += int(count); len(unknown) > 0 && unknown[0] < end; unknown = unknown[1:] {
			c.Unknown++
		}
	}
}

func (n *native) Predict(ctx context.Context, b Batch) (Predictions, error) {
	records, err := n.records(b)
	if err != nil {
		return Predictions{}, err
	}
	width := n.info.Width()
	values := make([]float32, b.Rows*width)
	p := Predictions{Values: make([]float64, len(values))}
	if categories := len(n.predictor.Categories); categories > 0 && n.predictor.Query == nil {
		p.Categories = make([]CategoryCount, categories)
	}
	if err := n.predictor.Predict(ctx, records, values, p.countUnknown); err != nil {
		return Predictions{}, err
	}
	for i, x := range values {
		p.Values[i] = float64(x)
	}
	if n.info.Classes != nil {
		p.Classes = make([]int32, b.Rows)
		for row := range p.Classes {
			p.Classes[row] = int32(n.info.Decision.Decide(values[row*width:][:width]))
		}
	}
	return p, nil
}
