package retrieval

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/evaluation"
	"github.com/weir-ml/weir/training"
)

const numUsers, numItems = 6, 20

// fixture is a small job with features in both towers, weights and random parameters.
type fixture struct {
	spec        model.Spec
	schema      model.Schema
	model       *model.Model
	catalog     *model.Catalog
	train, test *dataloader.Table
	sampler     *Sampler
	params      []float32
}

type textInput struct{ *strings.Reader }

func (textInput) Close() error { return nil }

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newFixture(t testing.TB, spec model.Spec, negatives training.Negatives) *fixture {
	rng := rand.New(rand.NewPCG(1, 2))
	text := "user,item,age,tags,shares,w\n"
	for user := range numUsers {
		for range 8 {
			text += fmt.Sprintf("u%d,i%d,%d,a|t%d,0.5|2,%d\n", user, min(rng.IntN(numItems), rng.IntN(numItems)), 20+user, user%2, 1+user%3)
		}
	}
	open := func(context.Context, string) (dataloader.Input, error) {
		return textInput{strings.NewReader(text)}, nil
	}
	parts := must(dataloader.Divide(t.Context(), open, dataloader.Description{
		Edition: edition.Newest, Files: []dataloader.File{{Path: "clicks.csv"}}, Positives: true, Holdout: 0.25,
		Categories: []string{"user", "item", "mean(each(tags), shares)"}, Weight: "w", Group: "user", GroupSplit: "within",
	}))
	b := must(NewBuilder(model.CatalogSpec{By: "item", Categories: []string{"sum(each(genres), fits)"}, Numbers: []string{"price"}}, parts.Train.Schema))
	for i := range numItems {
		if err := b.Describe(fmt.Sprint("i", i), []float32{float32(i % 7)}, []string{fmt.Sprintf("g%d|g%d", i%2, i%5), "1|0.5"}); err != nil {
			t.Fatal(err)
		}
	}
	catalog, catalogSpec, err := b.Finish()
	if err != nil {
		t.Fatal(err)
	}
	spec.Catalog = &catalogSpec
	f := &fixture{spec: spec, schema: parts.Train.Schema, catalog: catalog}
	f.model = must(model.New(spec, parts.Train.Schema))
	f.train, f.test = must(dataloader.Open(t.Context(), open, parts.Train)), must(dataloader.Open(t.Context(), open, parts.Test))
	f.sampler = must(NewSampler(spec, negatives, f.model, must(Encode(catalog, f.model)), f.train, 7))
	for range f.model.NumParameters() {
		f.params = append(f.params, rng.Float32()-0.5)
	}
	return f
}

// rows returns a row for each key that depends only on the key.
func (f *fixture) rows(keys []uint64) (rows []float32) {
	for _, key := range keys {
		rng := rand.New(rand.NewPCG(key, 0))
		for range f.model.Tables()[0].Dimension {
			rows = append(rows, rng.Float32()-0.5)
		}
	}
	return rows
}

func (f *fixture) draw(records []int, epoch uint64) (*Pairs, model.Batch) {
	p := new(Pairs)
	b := f.sampler.Draw(p, f.train.View(records, new(model.Batch)), records, epoch)
	b.Table = f.rows(f.sampler.Keys())
	p.Use(b)
	return p, b
}

func TestGradientMatchesFiniteDifferences(t *testing.T) {
	for _, loss := range []string{"softmax", "ranking"} {
		for _, layers := range [][]model.Layer{nil, {{Type: "dense", Units: 3, Activation: "tanh"}}} {
			for _, negatives := range []training.Negatives{{Samples: 3}, {Batch: true}} {
				f := newFixture(t, model.Spec{Factors: 2, Loss: loss, Layers: layers}, negatives)
				p, b := f.draw([]int{0, 9, 17, 18, 30}, 0)
				var w Workspace
				gradient := func() (loss float64, grad []float32) {
					grad = make([]float32, len(f.params)+len(b.Table))
					return w.Gradient(f.model.Towers(), f.params, p, grad[:len(f.params)], grad[len(f.params):]), grad
				}
				_, grad := gradient()
				for i, want := range grad {
					values, j := f.params, i
					if i >= len(f.params) {
						values, j = b.Table, i-len(f.params)
					}
					const step = 1.0 / 128
					values[j] += step
					above, _ := gradient()
					values[j] -= 2 * step
					below, _ := gradient()
					values[j] += step
					// The tolerance covers the truncation error of the difference and rounding in float32.
					if got := (above - below) / (2 * step); !(math.Abs(got-float64(want)) < 3e-3*(1+math.Abs(got))) {
						t.Fatalf("%s, %d layers, %+v: value %d has the gradient %g, but the loss changes by %g", loss, len(layers), negatives, i, want, got)
					}
				}
			}
		}
	}
}

func TestSamplesIgnoreTheBatchAndAvoidTheHistory(t *testing.T) {
	f := newFixture(t, model.Spec{Factors: 2}, training.Negatives{Samples: 16})
	candidates := func(p *Pairs, r int) (items []int32) {
		for _, record := range p.Candidates[r*p.Width:][:p.Width] {
			items = append(items, p.distinct[record])
		}
		return items
	}
	records := []int{3, 20, 11}
	all, _ := f.draw(records, 1)
	for r, record := range records {
		alone, _ := f.draw([]int{record}, 1)
		later, _ := f.draw([]int{record}, 2)
		items := candidates(all, r)
		if !slices.Equal(items, candidates(alone, 0)) || slices.Equal(items, candidates(later, 0)) {
			t.Errorf("the samples of record %d must depend on the epoch, and not on the batch", record)
		}
		chosen := f.sampler.history.chosen[f.train.Block(record, record+1).Groups[0]]
		for j, item := range items {
			if isMasked := all.Offsets[r*all.Width+j] == masked; !isMasked && contains(chosen, item) != (j == 0) {
				t.Errorf("record %d: candidate %d is item %d, and the user has chosen %v", record, j, item, chosen)
			}
		}
	}
}

// With the correction, the optimal score of an item is its log frequency, whichever way negatives are sampled.
func TestSamplingFollowsThePowerAndIsCorrected(t *testing.T) {
	f := newFixture(t, model.Spec{Factors: 2}, training.Negatives{Power: new(float32(0.75))})
	const draws = 1 << 14
	counts, total := make([]float64, numItems), 0.0
	for i := range uint64(draws) {
		counts[f.sampler.itemAt(i<<50)]++
	}
	weight := func(item int) float64 { return math.Pow(float64(max(f.sampler.history.counts[item], 1)), 0.75) }
	for item := range numItems {
		total += weight(item)
	}
	for item, count := range counts {
		if math.Abs(count-draws*weight(item)/total) > 2 || math.Abs(float64(f.sampler.correction[item])+math.Log(weight(item))) > 1e-5 {
			t.Errorf("item %d with the weight %g of %g: %g draws, correction %g", item, weight(item), total, count, f.sampler.correction[item])
		}
	}
}

// The metrics must describe what the Predictor serves.
func TestRankerAgreesWithSortedPredictions(t *testing.T) {
	f := newFixture(t, model.Spec{Factors: 3, Layers: []model.Layer{{Type: "dense", Units: 4}}}, training.Negatives{})
	items := f.sampler.Items()
	f.catalog.Vectors, f.catalog.Dimension = must(items.Vectors(t.Context(), Weights{Parameters: f.params, Rows: f.rows(items.Keys())})), 3
	ranker := NewRanker(f.model, f.catalog, f.test, f.sampler.History())
	got := must(ranker.Evaluate(t.Context(), []evaluation.Metric{{Kind: evaluation.Recall, Cutoff: 5}},
		Weights{Parameters: f.params, Rows: f.rows(f.test.Keys())}, f.catalog.Vectors))

	rows := must(f.model.NewRows(f.sampler.Keys(), f.rows(f.sampler.Keys())))
	predictor := must(model.NewPredictor(&model.Bundle{Spec: f.spec, Schema: f.schema, Parameters: f.params, Rows: rows, Catalog: f.catalog}, f.model))
	sum, total := 0.0, 0.0
	for user, q := range ranker.queries {
		names := append(slices.Clone(f.catalog.Names), "new")
		repeat := func(text string) []string { return slices.Repeat([]string{text}, len(names)) }
		records := model.Records{
			Count: len(names), Features: slices.Repeat([]float32{float32(20 + user)}, len(names)),
			Columns: [][]string{repeat(fmt.Sprint("u", user)), names, repeat(fmt.Sprint("a|t", user%2)), repeat("0.5|2")},
		}
		scores, unknown := make([]float32, len(names)), []int(nil)
		if err := predictor.Predict(t.Context(), records, scores, func(_ []uint32, indices []int) { unknown = append(unknown, indices...) }); err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(unknown, []int{4*numItems + 1}) || scores[numItems] != 0 {
			t.Errorf("an unknown item scores %g, and the unknown values are %v", scores[numItems], unknown)
		}
		chosen, hits := f.sampler.history.chosen[q.user], 0.0
		for _, key := range q.relevant {
			item, above := f.catalog.Find(key), 0
			for other := range numItems {
				if scores[other] > scores[item] && !contains(chosen, int32(other)) {
					above++
				}
			}
			if above < 5 && !contains(chosen, int32(item)) {
				hits++
			}
		}
		sum, total = sum+float64(1+user%3)*hits/float64(len(q.relevant)), total+float64(1+user%3)
	}
	if want := sum / total; ranker.Queries() != numUsers || want == 0 || math.Abs(got["recall@5"]-want) > 1e-12 {
		t.Errorf("recall@5 of %d queries is %g, want %g", ranker.Queries(), got["recall@5"], want)
	}
}

func TestRanksCountTies(t *testing.T) {
	r := Ranker{interactions: interactions{catalog: &model.Catalog{Keys: []uint64{0, 1, 2, 3, 4, 5}}}, history: &History{chosen: map[uint64][]int32{0: {0}}}}
	got := r.ranks(query{relevant: []uint64{0, 2, 3, 5, 99}}, []float32{9, 5, 3, 3, 3, 1})
	want := []evaluation.Rank{{Gain: 1}, {Gain: 1}, {Gain: 1, Above: 1, Tied: 3}, {Gain: 1, Above: 1, Tied: 3}, {Gain: 1, Above: 4, Tied: 1}}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestFilesRoundTripAndDetectDamage(t *testing.T) {
	f := newFixture(t, model.Spec{Factors: 2}, training.Negatives{})
	content, spec := must(Marshal(f.catalog)), *f.spec.Catalog
	spec.Digest = cas.Digest(content)
	read := must(Unmarshal(content, &spec))
	if !reflect.DeepEqual(read, f.catalog) {
		t.Errorf("got %+v, want %+v", read, f.catalog)
	}
	if _, err := Unmarshal(edit.First(content, "i19", "i20"), &spec); err == nil {
		t.Error("a changed name was accepted")
	}
	f.catalog.Vectors, f.catalog.Dimension = f.rows(f.catalog.Keys), 2
	vectors := must(MarshalVectors(&model.Bundle{Digest: "a", Catalog: f.catalog}))
	if err := TakeVectors(&model.Bundle{Digest: "a", Catalog: read}, f.model, vectors); err != nil || !slices.Equal(read.Vectors, f.catalog.Vectors) {
		t.Errorf("the vectors differ: %v", err)
	}
	if TakeVectors(&model.Bundle{Digest: "b", Catalog: read}, f.model, vectors) == nil {
		t.Error("the vectors of another model were accepted")
	}
}

func FuzzUnmarshal(f *testing.F) {
	fixture := newFixture(f, model.Spec{Factors: 2}, training.Negatives{})
	f.Add(must(Marshal(fixture.catalog)))
	f.Fuzz(func(_ *testing.T, content []byte) {
		spec := *fixture.spec.Catalog
		spec.Digest = cas.Digest(content)
		if c, err := Unmarshal(content, &spec); err == nil {
			_, _ = Encode(c, fixture.model) // It must not panic.
		}
	})
}

func TestInvalidModelsAreRefused(t *testing.T) {
	positives := func(categories ...string) model.Schema {
		return model.Schema{Edition: edition.Newest, Positives: true, Target: &model.Feature{Scale: 1}, Categories: categories}
	}
	spec := model.Spec{Factors: 2, Catalog: &model.CatalogSpec{By: "item"}}
	for want, schema := range map[string]model.Schema{
		"the query must not see": positives("user", "item", "user * item"),
		"is not a category":      positives("user"),
		"no inputs besides":      positives("item"),
		"positive records only":  {Label: "click", Classes: []string{"0", "1"}, Categories: []string{"user", "item"}},
	} {
		if _, err := model.New(spec, schema); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}
