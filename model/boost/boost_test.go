package boost

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model/forest"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// table returns rows with three numbers and two categories. They include missing and infinite values and rare keys.
func table(seed uint64, n int, c Config) (rows Rows) {
	random := rand.New(rand.NewPCG(seed, 1))
	for range n {
		a, b, color := random.NormFloat64(), float64(random.IntN(7)-3), random.Uint64N(12)
		signal := a*b/2 + float64(color%3) + 0.3*random.NormFloat64()
		noise := []float64{math.Inf(-1), math.Inf(1), random.Float64(), 0}[random.IntN(4)]
		if random.IntN(8) == 0 {
			a, signal = math.NaN(), 3
		}
		switch {
		case c.Classes > 0:
			signal = max(0, min(math.Floor(signal), float64(c.Classes-1)))
		case c.Offset != nil:
			noise = 0.5 + random.Float64()
			signal = max(0, math.Round(signal*noise))
		case c.isLogLinear():
			signal = max(0, math.Round(signal))
		}
		rows.Numbers = append(rows.Numbers, float32(a), float32(b), float32(noise))
		rows.Keys = append(rows.Keys, color<<60, random.Uint64N(400))
		rows.Labels, rows.Weights = append(rows.Labels, float32(signal)), append(rows.Weights, float32(random.IntN(4)))
	}
	return rows
}

// eachLoss runs a test on a small job for each kind of label.
func eachLoss(t *testing.T, test func(t *testing.T, c Config, training, validation Rows)) {
	for _, c := range []Config{
		{Loss: CrossEntropy, Classes: 2},
		{Loss: CrossEntropy, Classes: 3},
		{Loss: MSE},
		{Loss: Poisson},
		{Loss: Quantile},
		{Loss: Tweedie, Monotone: []Direction{0, Decreasing}, Offset: &forest.Offset{Feature: 2, Log: true}},
		{Loss: CrossEntropy, Classes: 3, Params: Params{MaxDepth: 4}},
	} {
		c.Numbers, c.Categories, c.Seed = 3, 2, 7
		c.Params = Params{Rounds: 4, Leaves: 14, MaxDepth: c.MaxDepth, LearningRate: 0.3, FeatureFraction: 0.8, L2: 3}
		t.Run(fmt.Sprint(c.Loss, c.Classes), func(t *testing.T) {
			t.Parallel()
			test(t, c, table(1, 500, c), table(2, 200, c))
		})
	}
}

// job runs the protocol as workers and parameter servers do.
type job struct {
	problem              *Problem
	training, validation Rows
	replicas             []*Replica
	records              []float32
}

func newJob(t testing.TB, c Config, training, validation Rows, replicas int) *job {
	survey := must(NewSurvey(c, training.Len()))
	for i := range replicas {
		check(t, survey.Add(training.Slice(i*training.Len()/replicas, (i+1)*training.Len()/replicas)))
	}
	j := &job{problem: must(survey.Finish()), training: training, validation: validation, replicas: make([]*Replica, replicas)}
	for i := range replicas {
		j.load(t, i)
	}
	return j
}

func (j *job) load(t testing.TB, i int) *Replica {
	// The ranges grow cubically, so that the first of many replicas has no validation rows.
	bound := func(rows Rows, i int) int { n := len(j.replicas); return rows.Len() * i * i * i / (n * n * n) }
	r := j.problem.NewReplica(bound(j.training, i))
	check(t, r.AddTraining(j.training.Slice(bound(j.training, i), bound(j.training, i+1))))
	check(t, r.AddValidation(j.validation.Slice(bound(j.validation, i), bound(j.validation, i+1))))
	j.replicas[i] = r
	return r
}

func (j *job) search(t testing.TB, partitions int) (candidates []float32) {
	for p := range partitions {
		var payloads [][]int64
		for _, r := range j.replicas {
			payloads = append(payloads, r.Payload(nil, p, partitions))
		}
		if n := len(payloads); n > 2 { // A server adds some payloads before the step is complete.
			payloads = append(payloads[:n/2], must(Merge(nil, payloads[n/2:])))
		}
		dst := make([]float32, CandidatesLen(j.problem.config.Classes))
		check(t, Search(dst, payloads))
		candidates = append(candidates, dst...)
	}
	return candidates
}

func (j *job) apply(candidates []float32) {
	var records []float32
	for _, r := range j.replicas {
		records = must(r.Apply(candidates))
	}
	j.records = append(j.records, records...)
}

func (j *job) run(t testing.TB, partitions int) *job {
	for !j.replicas[0].Done() {
		j.apply(j.search(t, partitions))
	}
	return j
}

func TestResultIsIndependentOfSharding(t *testing.T) {
	eachLoss(t, func(t *testing.T, c Config, training, validation Rows) {
		c.EncodesCategories = true
		want := must(Train(t.Context(), c, training, validation))
		if !want.Forest.SharesCodes() {
			t.Fatal("no category was encoded")
		}
		for replicas := 1; replicas <= 8; replicas++ {
			for _, partitions := range []int{replicas, 9 - replicas} {
				j := newJob(t, c, training, validation, replicas).run(t, partitions)
				j.apply(j.search(t, partitions)) // a step after the end changes nothing
				got := must(j.problem.Result(j.records))
				if !bytes.Equal(must(got.Forest.MarshalBinary()), must(want.Forest.MarshalBinary())) || !slices.Equal(got.History, want.History) {
					t.Errorf("%d replicas and %d partitions yield other trees or losses than one process", replicas, partitions)
				}
			}
		}
	})
}

func TestRestoreAtEveryStep(t *testing.T) {
	eachLoss(t, func(t *testing.T, c Config, training, validation Rows) {
		want := newJob(t, c, training, validation, 1).run(t, 1).records
		other := c
		other.Seed++
		foreign := newJob(t, other, training, validation, 3)
		for foreign.replicas[2].Rounds() == 0 {
			foreign.apply(foreign.search(t, 1))
		}
		for _, kind := range []string{"no", "own", "foreign"} {
			j := newJob(t, c, training, validation, 3)
			var snapshot []byte
			for step := 0; !j.replicas[0].Done(); step++ {
				candidates, replayed, rounds := j.search(t, 2), 0, j.replicas[2].Rounds()
				switch {
				case kind == "foreign":
					snapshot = foreign.replicas[2].Snapshot()
				case kind == "own" && step%7 == 0:
					snapshot, rounds = j.replicas[2].Snapshot(), 0
				case kind == "own":
					rounds -= int(snapshot[0])
				}
				check(t, j.load(t, 2).Restore(j.records, snapshot, func(int) error { replayed++; return nil }))
				if replayed != rounds {
					t.Fatalf("%s snapshot, step %d: recomputed %d rounds, want %d", kind, step, replayed, rounds)
				}
				if step%2 == 0 {
					candidates = j.search(t, 2)
				}
				j.apply(candidates)
			}
			if !slices.Equal(j.records, want) {
				t.Errorf("%s snapshot: the records differ from those of an undisturbed job", kind)
			}
		}
	})
}

func TestForestReproducesScoresAndLosses(t *testing.T) {
	eachLoss(t, func(t *testing.T, c Config, training, validation Rows) {
		r := newJob(t, c, training, validation, 1).run(t, 1).replicas[0]
		result := r.Result()
		if result.Best != c.Rounds || result.History[c.Rounds].Validation > 0.8*result.History[0].Validation {
			t.Fatalf("kept %d rounds, with the losses %v", result.Best, result.History)
		}
		predictor, scores := must(result.Forest.Compile()), make([]float64, len(r.scores))
		predictor.Raw32(scores, result.AppendFeatures(result.AppendFeatures(nil, training), validation))
		for i, score := range scores {
			if math.Abs(score-r.scores[i]) > 1e-12 { // the forest adds the base score last
				t.Fatalf("score %d is %v in the forest and %v in training", i, score, r.scores[i])
			}
		}
		result.Forest.ApplyLink(scores)
		var loss, weight float64
		for i, label := range validation.Labels {
			y, w, p := float64(label), float64(validation.Weights[i]), scores[(training.Len()+i)*c.outputs():]
			weight += w
			switch {
			case c.Classes == 2:
				loss -= w * math.Log(math.Abs(1-y-p[0]))
			case c.Classes > 2:
				loss -= w * math.Log(p[int(y)])
			case c.Loss == MSE:
				loss += w * (y - p[0]) * (y - p[0])
			case c.Loss == Poisson:
				loss += w * (y*math.Log(cmp.Or(y, 1)/p[0]) - y + p[0])
			case c.Loss == Tweedie:
				loss += w * (2*y/math.Sqrt(p[0]) + 2*math.Sqrt(p[0]) - 4*math.Sqrt(y))
			default:
				loss += w * math.Abs(y-p[0]) / 2
			}
		}
		if got := result.History[c.Rounds].Validation; math.Abs(got*weight/loss-1) > 1e-5 { // float32 arithmetic
			t.Errorf("the validation loss is %v, want %v", got, loss/weight)
		}
	})
}

// column returns rows with one number.
func column(n int, row func(i int) (x, y float32)) (rows Rows) {
	for i := range n {
		x, y := row(i)
		rows.Numbers, rows.Labels = append(rows.Numbers, x), append(rows.Labels, y)
	}
	return rows
}

func predict(r *Result, x ...float32) []float64 {
	p := make([]float64, len(x))
	must(r.Forest.Compile()).Predict32(p, x)
	return p
}

func TestLossesFindTheirOptimum(t *testing.T) {
	// The labels are 0 to 99 where x is 0, and ten times that where x is 1.
	rows := column(2000, func(i int) (x, y float32) { return float32(i % 2), float32(i / 20 * (1 + i%2*9)) })
	for _, test := range []struct {
		loss           string
		quantile, want float64
	}{{MSE, 0, 49.5}, {Poisson, 0, 49.5}, {Tweedie, 0, 49.5}, {Quantile, 0.905, 90}, {Quantile, 0.205, 20}} {
		c := Config{Loss: test.loss, Numbers: 1, Params: Params{Rounds: 80, LearningRate: 0.3, RowFraction: 1, Quantile: test.quantile}}
		p := predict(must(Train(t.Context(), c, rows, Rows{})), 0, 1)
		if math.Abs(p[0]-test.want) > 0.5 || math.Abs(p[1]/10-test.want) > 0.5 {
			t.Errorf("%s %v: predicted %v, want %v and ten times that", test.loss, test.quantile, p, test.want)
		}
	}
}

func TestMissingValues(t *testing.T) {
	nan := float32(math.NaN())
	for name, test := range map[string]struct {
		x, y []float32
		want float64
	}{
		"like small values":       {[]float32{1, 2, 3, nan}, []float32{5, 0, 0, 5}, 5},
		"like large values":       {[]float32{1, 2, 3, nan}, []float32{0, 0, 5, 5}, 5},
		"unlike any value":        {[]float32{1, 2, 3, nan}, []float32{0, 0, 0, 5}, 5},
		"unseen, larger is left":  {[]float32{1, 2, 3, 4}, []float32{5, 5, 5, 0}, 5},
		"unseen, larger is right": {[]float32{1, 2, 3, 4}, []float32{0, 5, 5, 5}, 5},
	} {
		rows := column(400, func(i int) (x, y float32) { return test.x[i%4], test.y[i%4] })
		c := Config{Numbers: 1, Params: Params{Rounds: 1, Leaves: 2, LearningRate: 1, RowFraction: 1}}
		if got := predict(must(Train(t.Context(), c, rows, Rows{})), nan)[0]; math.Abs(got-test.want) > 1e-5 {
			t.Errorf("%s: predicted %v for a missing value, want %v", name, got, test.want)
		}
	}
}

func TestEarlyStoppingKeepsTheBestRound(t *testing.T) {
	c := Config{Numbers: 3, Categories: 2, Patience: 5, Params: Params{LearningRate: 0.7}}
	r := must(Train(t.Context(), c, table(1, 300, c), table(2, 300, c)))
	lowest := slices.MinFunc(r.History, func(a, b Losses) int { return cmp.Compare(a.Validation, b.Validation) })
	if r.Best == 0 || r.History[r.Best] != lowest || len(r.History) != r.Best+6 || len(r.Forest.Trees) != r.Best {
		t.Errorf("kept %d rounds and %d trees, with the losses %v", r.Best, len(r.Forest.Trees), r.History)
	}
}

// Unregularized, the best of the many divisions of a category would beat the weak but real effect of the number.
func TestAnUnrelatedCategoryIsRarelySplit(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	rows := column(2000, func(i int) (x, y float32) { return float32(i % 2), float32(float64(i%2)/3 + random.NormFloat64()) })
	for range rows.Len() {
		rows.Keys = append(rows.Keys, random.Uint64N(200))
	}
	c := Config{Numbers: 1, Categories: 1, Params: Params{Rounds: 10, Leaves: 2, LearningRate: 0.01, FeatureFraction: 1}}
	unrelated := 0
	for _, tree := range must(Train(t.Context(), c, rows, Rows{})).Forest.Trees {
		unrelated += int(tree.Nodes[0].Feature)
	}
	if unrelated > 2 {
		t.Errorf("%d of 10 trees split the category", unrelated)
	}
}

func TestRadixSort(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	values := []float32{0, 1, 1, -1, math.MaxFloat32, -math.MaxFloat32, math.SmallestNonzeroFloat32, -math.SmallestNonzeroFloat32}
	for range 1000 {
		values = append(values, float32(random.NormFloat64()))
	}
	want := slices.Sorted(slices.Values(values))
	radixSort(values, make([]float32, len(values)))
	if !slices.Equal(values, want) {
		t.Errorf("got %v, want %v", values, want)
	}
}

func TestBinEdges(t *testing.T) {
	for name, test := range map[string]struct{ values, want []float32 }{
		"no values":                   {nil, nil},
		"one bin per value":           {[]float32{1, 1, 1, 1, 1, 2, 4}, []float32{1.5, 3}},
		"equal sizes":                 {[]float32{1, 2, 3, 4, 5, 6, 7, 8}, []float32{2.5, 4.5, 6.5}},
		"a frequent value is one bin": {[]float32{1, 2, 3, 4, 5, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7}, []float32{2.5, 4.5, 6.5}},
		"adjacent numbers":            {[]float32{1.0000001, 1.0000002}, []float32{1.0000001}},
	} {
		if got := binEdges(test.values, 4); !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v, want %v", name, got, test.want)
		}
	}
}

func TestRefusals(t *testing.T) {
	offset := func(x float32) Rows { return Rows{Numbers: []float32{x}, Keys: []uint64{0}, Labels: []float32{0}} }
	one := func(y float32, w ...float32) Rows {
		return Rows{Numbers: []float32{0}, Labels: []float32{y}, Weights: w}
	}
	for want, test := range map[string]struct {
		Config
		Rows
	}{
		"leaves must be between 2":   {Config{Params: Params{Leaves: 1}}, one(0)},
		"is not supported":           {Config{Loss: "hinge"}, one(0)},
		"needs a numeric label":      {Config{Loss: MSE, Classes: 2}, one(0)},
		"only to the quantile loss":  {Config{Params: Params{Quantile: 0.9}}, one(0)},
		"poisson needs labels of at": {Config{Loss: Poisson}, one(-1)},
		"tweedie needs labels of at": {Config{Loss: Tweedie}, one(-1)},
		"only to the tweedie loss":   {Config{Params: Params{VariancePower: 1.2}}, one(0)},
		"neither to the quantile":    {Config{Loss: Quantile, Monotone: []Direction{Increasing}}, one(0)},
		"offset is the only feature": {Config{Loss: Poisson, Offset: &forest.Offset{}}, one(0)},
		"rows without exposure":      {Config{Loss: Poisson, Categories: 1, Offset: &forest.Offset{Log: true}}, offset(0)},
		"'offset: log(COLUMN)'":      {Config{Loss: Poisson, Categories: 1, Offset: &forest.Offset{}}, offset(365)},
		"is never imputed":           {Config{Loss: Poisson, Categories: 1, Offset: &forest.Offset{}}, offset(float32(math.NaN()))},
		"not one of 2 classes":       {Config{Classes: 2}, one(2)},
		"the label NaN":              {Config{}, one(float32(math.NaN()))},
		"the weight -1":              {Config{}, one(0, -1)},
		"have the weight 0":          {Config{}, one(0, 0)},
		"rows, got 0":                {Config{}, Rows{}},
	} {
		test.Config.Numbers = 1
		if _, err := Train(t.Context(), test.Config, test.Rows, Rows{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

// FuzzSearch damages a payload. Search runs on a parameter server, so it must fail without a panic.
func FuzzSearch(f *testing.F) {
	c := Config{Numbers: 3, Categories: 2, Monotone: []Direction{Increasing}, Params: Params{Bins: 4, FeatureFraction: 1}}
	payload := newJob(f, c, table(1, 100, c), Rows{}, 1).replicas[0].Payload(nil, 0, 1)
	for i := range payload {
		f.Add(uint(i), int64(-1), uint(0))
	}
	f.Add(uint(0), int64(0), uint(3))
	f.Fuzz(func(t *testing.T, at uint, word int64, cut uint) {
		damaged := slices.Clone(payload)
		damaged[at%uint(len(payload))] = word
		damaged = damaged[:len(payload)-int(cut%uint(len(payload)))]
		dst := make([]float32, CandidatesLen(0))
		if merged, err := Merge(nil, [][]int64{damaged}); err == nil && !slices.Equal(merged, damaged) {
			t.Error("merging one payload changed it")
		}
		if Search(dst, [][]int64{damaged}) == nil && !kernel.Finite(dst) {
			t.Errorf("the candidates are not finite: %v", dst)
		}
	})
}
