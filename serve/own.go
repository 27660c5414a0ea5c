package serve

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"

	"github.com/weir-ml/weir/internal/checkpoint/reader"
	"github.com/weir-ml/weir/internal/model/program"
	"github.com/weir-ml/weir/internal/sparse"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/serve/protocol"
)

// own runs a model that Weir has trained.
type own struct {
	predictor *model.Predictor
	program   io.Closer // what computes the model if Weir cannot, else nil
}

// maxOutputValues bounds the numbers of one answer.
const maxOutputValues = 16 << 20

// newOwn returns a version whose parameters are there. The folder is that of an exported one, else empty.
func (s *shelf) newOwn(ctx context.Context, folder string, bundle *model.Bundle, m *model.Model) (*loaded, error) {
	if err := reader.Network(ctx, s.store, folder, bundle, m); err != nil {
		return nil, err
	}
	if bundle.Spec.Program == nil || bundle.Network != nil {
		return newOwn(bundle, m)
	}
	answering, err := program.Answer(ctx, bundle, nil)
	if err != nil {
		return nil, err
	}
	bundle.Network = answering
	l, err := newOwn(bundle, m)
	if err != nil {
		return nil, errors.Join(err, answering.Close())
	}
	l.engine.(*own).program, l.takesTurns = answering, true
	return l, nil
}

func newOwn(bundle *model.Bundle, m *model.Model) (*loaded, error) {
	p, err := model.NewPredictor(bundle, m)
	if err != nil {
		return nil, err
	}
	signature, err := bundle.Schema.Signature()
	if err != nil {
		return nil, err
	}
	return &loaded{
		engine: &own{predictor: p}, digest: bundle.Digest, protocol: protocol.New(signature, p),
		schema: &bundle.Schema, numeric: p.Numeric, isRanking: bundle.Spec.Loss == "ranking",
	}, nil
}

func (*own) bytes() int64 { return 0 }

// programBytes returns what the process of a program takes, if the model needs one. Most are PyTorch.
func programBytes(b *model.Bundle) int64 {
	if b.Spec.Program == nil || b.Spec.Program.Layout.Network != "" {
		return 0
	}
	return 500 << 20
}

func (o *own) close() {
	if o.program != nil {
		_ = o.program.Close() // It has answered all that it was asked.
	}
}

// predict sees the records of all jobs as if they were those of one. Every output of a product is a sum of its own, in an order that does
// not depend on the other rows, so each job has the answer that it has alone.
func (o *own) predict(ctx context.Context, jobs []*job) error {
	outputs, count := o.predictor.Model.NumOutputs(), 0
	for _, j := range jobs {
		count += j.question.Records.Count
		j.result.Unknown.All = 0
		clear(j.result.Unknown.Of)
	}
	if count > maxOutputValues/outputs {
		return protocol.Refuse(http.StatusRequestEntityTooLarge, "too many records (%d); send at most %d per request", count, maxOutputValues/outputs)
	}
	all, memory := &jobs[0].question.Records, &jobs[0].joined
	if len(jobs) > 1 {
		all = memory.join(jobs, count)
	}
	memory.values = sparse.Resize(memory.values, count*outputs)
	s := sharer{jobs: jobs, categories: len(o.predictor.Categories)}
	if err := o.predictor.Predict(ctx, *all, memory.values, s.add); err != nil {
		return jobs[0].question.Explain(err)
	}
	if len(jobs) == 1 {
		jobs[0].result.Values = memory.values
		return nil
	}
	values := memory.values
	for _, j := range jobs { // Each has its own: the first may be done with its memory before the others have looked at theirs.
		n := j.question.Records.Count * outputs
		j.values = append(j.values[:0], values[:n]...)
		j.result.Values, values = j.values, values[n:]
	}
	return nil
}

// joined has the records of several jobs, and what the model says about them. The first job has the memory.
type joined struct {
	model.Records
	values []float32
}

func (m *joined) join(jobs []*job, count int) *model.Records {
	m.Count, m.Features = count, m.Features[:0]
	m.Columns = slices.Grow(m.Columns[:0], len(jobs[0].question.Records.Columns))[:len(jobs[0].question.Records.Columns)]
	for i := range m.Columns {
		m.Columns[i] = m.Columns[i][:0]
	}
	for _, j := range jobs {
		m.Features = append(m.Features, j.question.Records.Features...)
		for i, column := range j.question.Records.Columns {
			m.Columns[i] = append(m.Columns[i], column...)
		}
	}
	return &m.Records
}

// sharer gives each job what is told of the values of all, in the order of the records.
type sharer struct {
	jobs       []*job
	categories int
	taken      int // records of the first job that have been told
}

// add takes how many values each category of the next records has, and the places of those that are unknown, ascending.
func (s *sharer) add(counts []uint32, unknown []int) {
	end, next := 0, 0
	for i, count := range counts {
		category := i % s.categories
		for category == 0 && s.taken == s.jobs[0].question.Records.Count {
			s.jobs, s.taken = s.jobs[1:], 0
		}
		u := &s.jobs[0].result.Unknown
		u.All += int(count)
		for end += int(count); next < len(unknown) && unknown[next] < end; next++ {
			if len(u.Of) != s.categories {
				u.Of = slices.Grow(u.Of[:0], s.categories)[:s.categories]
				clear(u.Of)
			}
			u.Of[category]++
		}
		if category == s.categories-1 {
			s.taken++
		}
	}
}
