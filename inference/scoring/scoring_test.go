package scoring

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/model"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// identity predicts its only input.
type identity struct{ info Info }

func (m identity) Info() Info { return m.info }

func (identity) Predict(_ context.Context, b Batch) (Predictions, error) {
	return Predictions{Values: b.Columns[0].Numbers}, nil
}

func TestSmallTableIsScoredCompletelyAndExactly(t *testing.T) {
	random, m := rand.New(rand.NewPCG(1, 2)), identity{Info{Inputs: []Input{{"x", Float64}}}}
	for _, records := range []int{1, sampleBatch - 1, sampleBatch, sampleBatch + 1, sampleRecords} {
		content, want := []byte("x,y\n"), make([]float64, records)
		for i := range want {
			want[i] = random.NormFloat64()
			content = fmt.Appendf(content, "%v,a\n", want[i])
		}
		table := must(dataloader.NewSource([]dataloader.File{{Path: writeFile(t, "a.csv", string(content))}}, nil, nil))
		if s := must(scoreSample(t.Context(), m, table, source.Open, records, "y")); !slices.Equal(s.values, want) || len(s.labels) != records {
			t.Errorf("%d records: the %d predictions differ from them, or there are %d labels", records, len(s.values), len(s.labels))
		}
	}
}

func TestDecisionFollowsItsClass(t *testing.T) {
	own := []string{"b", "c", "a"}
	for class, want := range own {
		m := must(WithClasses(identity{Info{Classes: own, Decision: &model.Decision{Class: class}}}, []string{"a", "b", "c"}))
		if info := m.Info(); info.Classes[info.Decision.Class] != want || OwnClass(m, info.Decision.Class) != class {
			t.Errorf("the decision for %s has become %+v of %v", want, info.Decision, info.Classes)
		}
	}
}

func TestUnknownValuesAreCountedByCategory(t *testing.T) {
	const records, categories = 5, 3
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		counts, want := make([]uint32, records*categories), make([]CategoryCount, categories)
		var unknown []int
		position := 0
		for i := range counts {
			counts[i] = random.Uint32N(3) // A list has any number of values.
			for range counts[i] {
				c := &want[i%categories]
				c.Values++
				if random.IntN(2) == 0 {
					c.Unknown, unknown = c.Unknown+1, append(unknown, position)
				}
				position++
			}
		}
		p := Predictions{Categories: make([]CategoryCount, categories)}
		p.countUnknown(counts, unknown)
		if !slices.Equal(p.Categories, want) || p.Categorical != position || p.Unknown != len(unknown) {
			t.Fatalf("seed %d: got %+v, want %v", seed, p, want)
		}
	}
}

// rejecting is a runtime that rejects a batch in which the first input is ever not 0, without naming the record.
type rejecting struct{ imported.Model }

func (m rejecting) Run(ctx context.Context, inputs []protocol.Tensor) ([]protocol.Tensor, error) {
	if slices.ContainsFunc(inputs[0].Data, func(b byte) bool { return b != 0 }) {
		return nil, new(protocol.StatusError)
	}
	return m.Model.Run(ctx, inputs)
}

func TestRejectedRecordIsIdentified(t *testing.T) {
	const records = 11
	found := inspect(t, lightGBM(t), imported.Names{Label: "left"})
	m := must(Imported(rejecting{must(found.Load(t.Context()))}, found.Description.Signature))
	for want := range records {
		ages, missing := make([]float64, records), Column{Strings: make([]string, records)}
		ages[want] = 1
		_, err := m.Predict(t.Context(), Batch{Rows: records, Columns: []Column{{Numbers: ages}, missing, missing}})
		if rejected, ok := errors.AsType[*model.RecordError](err); !ok || rejected.Record != want {
			t.Errorf("got %#v, want an error for record %d", err, want)
		}
	}
}
