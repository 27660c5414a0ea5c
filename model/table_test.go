package model

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

func tableSchema(features int) Schema {
	s := Schema{Label: "late", Classes: []string{"no", "yes"}, Categories: []string{"origin", "hour(date)", "origin * hour(date)"}}
	for i := range features {
		s.Features = append(s.Features, Feature{Name: fmt.Sprint(i), Scale: 1})
	}
	return s
}

// tableModels are the architectures for categorical data.
var tableModels = map[string]Spec{
	"logistic regression":   {},
	"factorization machine": {Factors: 5},
	"deep":                  {Factors: 3, Layers: []Layer{{Type: "dense", Units: 4, Activation: "tanh"}}},
	"wide & deep":           {Factors: 3, Pairs: new(bool), Layers: []Layer{{Type: "dense", Units: 4, Activation: "tanh"}}},
	"deep & cross":          {Factors: 2, Pairs: new(bool), Layers: []Layer{{Type: "cross"}, {Type: "cross"}, {Type: "dense", Units: 4, Activation: "tanh"}}},
}

// tableBatch returns random parameters and records with random categories for a model.
func tableBatch(m *Model, random *rand.Rand) (params []float32, b Batch) {
	const rows, indices = 7, 6
	params = make([]float32, m.NumParameters())
	b = Batch{
		Rows: rows, Features: make([]float32, rows*m.NumFeatures()), Labels: make([]int32, rows),
		Categories: make([]uint32, rows*3), Table: make([]float32, indices*m.Tables()[0].Dimension),
	}
	for _, values := range [][]float32{params, b.Features, b.Table} {
		for i := range values {
			values[i] = random.Float32()*2 - 1
		}
	}
	for i := range b.Categories {
		b.Categories[i] = random.Uint32N(indices)
	}
	for i := range b.Labels {
		b.Labels[i] = random.Int32N(max(int32(m.NumClasses()), 1))
	}
	if m.NumClasses() == 0 {
		b.Labels, b.Targets = nil, make([]float32, rows)
		for i := range b.Targets {
			b.Targets[i] = random.Float32()
		}
	}
	return params, b
}

func TestTableGradientAgainstFiniteDifferences(t *testing.T) {
	for name, spec := range tableModels {
		for features, schema := range []Schema{tableSchema(0), tableSchema(1), tableSchema(2)} {
			switch {
			case features == 1: // regression
				schema.Classes, schema.Target = nil, &Feature{Scale: 1}
			case features == 2 && name != "factorization machine":
				schema.Classes = []string{"no", "a little", "yes"}
			}
			t.Run(fmt.Sprintf("%s with %d features", name, features), func(t *testing.T) {
				m, err := New(spec, schema)
				if err != nil {
					t.Fatal(err)
				}
				params, b := tableBatch(m, rand.New(rand.NewPCG(1, 2)))
				checkTableGradient(t, m, params, b)
				checkTableGradient(t, m, params, withLists(b))
			})
		}
	}
}

// checkTableGradient compares all gradients of a batch with finite differences of the loss.
func checkTableGradient(t *testing.T, m *Model, params []float32, b Batch) {
	t.Helper()
	ws, grad := NewWorkspace(), make([]float32, len(params))
	m.Gradient(ws, params, b, grad)
	for subject, pair := range map[string][2][]float32{"parameter": {params, grad}, "table value": {b.Table, ws.TableGradient()}} {
		values, gradient := pair[0], append([]float32(nil), pair[1]...)
		if len(values) != len(gradient) {
			t.Fatalf("%d gradients for %d of %s", len(gradient), len(values), subject)
		}
		for i, v := range values {
			slope := func(h float32) float64 {
				values[i] = v + h
				lossPlus, _, _ := m.Score(NewWorkspace(), params, b)
				values[i] = v - h
				lossMinus, _, _ := m.Score(NewWorkspace(), params, b)
				values[i] = v
				return (lossPlus - lossMinus) / float64(2*h)
			}
			// The loss is of order 10 with 24 bits of precision, which requires large steps. Richardson extrapolation
			// cancels the third-order error.
			if want := (4*slope(1.0/64) - slope(1.0/32)) / 3; math.Abs(float64(gradient[i])-want) > 2e-3*(1+math.Abs(want)) {
				t.Errorf("%s %d has gradient %v, want %v", subject, i, gradient[i], want)
			}
		}
	}
}

func TestPredictionsWithCategoriesAddUpToOne(t *testing.T) {
	m, err := New(tableModels["deep"], tableSchema(1))
	if err != nil {
		t.Fatal(err)
	}
	params, b := tableBatch(m, rand.New(rand.NewPCG(3, 4)))
	out := make([]float32, 2*b.Rows)
	m.Predict(NewWorkspace(), params, b, out)
	loss := 0.0
	for r, label := range b.Labels {
		if sum := out[2*r] + out[2*r+1]; sum != 1 {
			t.Errorf("probabilities %v and %v", out[2*r], out[2*r+1])
		}
		loss -= math.Log(float64(out[2*r+int(label)]))
	}
	if got, _, _ := m.Score(NewWorkspace(), params, b); math.Abs(got-loss) > 1e-5*loss {
		t.Errorf("got loss %v, want %v from the probabilities", got, loss)
	}
}

func TestInvalidEmbeddingSettings(t *testing.T) {
	layer := []Layer{{Type: "dense", Units: 2}}
	threeClasses := tableSchema(0)
	threeClasses.Classes = []string{"a", "b", "c"}
	pairs := true
	for want, test := range map[string]struct {
		spec   Spec
		schema Schema
	}{
		"the data has none": {Spec{Factors: 2}, Schema{Features: []Feature{{Name: "x"}}, Classes: []string{"a", "b"}}},
		"set 'factors' (for example to 8), or remove 'pairs'": {Spec{Pairs: &pairs}, tableSchema(1)},
		"no effect unless 'pairs' or 'layers' is set":         {Spec{Factors: 2, Pairs: new(bool)}, tableSchema(1)},
		"'pairs' requires 2 classes or a numeric label":       {Spec{Factors: 2, Pairs: &pairs, Layers: layer}, threeClasses},
		"set 'factors'":             {Spec{Layers: layer}, tableSchema(1)},
		"'factors' must be between": {Spec{Factors: -1}, tableSchema(1)},
		"data has no features":      {Spec{}, Schema{Classes: []string{"a", "b"}}},
		"or remove 'factors'":       {Spec{Factors: 1}, threeClasses},
		"between 0 and 1024, got 1": {Spec{Factors: 10_000}, tableSchema(1)},
	} {
		if _, err := New(test.spec, test.schema); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want %q", err, want)
		}
	}
}

func TestInitialRowDependsOnSeedAndKey(t *testing.T) {
	m, err := New(Spec{Factors: 4}, tableSchema(0))
	if err != nil {
		t.Fatal(err)
	}
	row := func(key, seed uint64) string {
		dst := make([]float32, 5)
		m.InitializeRow(dst, key, seed)
		return fmt.Sprint(dst)
	}
	first, second := row(1, 1), row(1, 1)
	if first != second || first == row(2, 1) || first == row(1, 2) {
		t.Error("the initial row is not determined by, or does not vary with, seed and key")
	}
	if !strings.HasPrefix(row(9, 9), "[0 ") {
		t.Errorf("row %s, want weight 0", row(9, 9))
	}
}

func TestCategoryParseAndFormat(t *testing.T) {
	for text, want := range map[string]string{
		"origin": "origin", " origin*dest ": "origin * dest", "bin( distance ,100)": "bin(distance, 100)", "hour(date) * weekday(date)": "hour(date) * weekday(date)",
		`each( genres )`: "each(genres)", `each(genres, "|")`: "each(genres)", `user * each(genres,';')`: `user * each(genres, ";")`, `each(genres, ",")`: `each(genres, ",")`,
		"bucket(age,18, 25.50)": "bucket(age, 18, 25.5)", "hash( user ,100) * year(date)": "hash(user, 100) * year(date)", "log(x)": "log(x)",
		`vocabulary(city, "Rome", New York, "a, b", "x * y")`: `vocabulary(city, Rome, New York, "a, b", "x * y")`,
		`hash(each(tags, "*"), 50) * user`:                    `hash(each(tags, "*"), 50) * user`, "bin(each(prices), 10)": "bin(each(prices), 10)", `each(user's) * b`: `each(user's) * b`,
	} {
		if c, err := ParseCategory(text); err != nil || c.String() != want {
			t.Errorf("%q parses as %q, %v; want %q", text, c, err, want)
		}
	}
	for text, want := range map[string]string{
		"": "is not a column", "a * ": "is not a column", "hour(date": "not a function", "hour()": "not a function", "hour(a, 2)": "must be a date order",
		"bin(x)": "width", "bin(x, 0)": "width", "second(x)": `unknown function "second"`,
		"each(x, ;)": "quoted separator", `each(x, "")`: "quoted separator", "each(x) * each(y)": "has two lists",
		"bucket(x)": "needs bucket boundaries", "bucket(x, 1, 1)": "strictly ascending order", "bucket(x, a)": `invalid boundary "a"`, "bin(x, 1, 2)": "width", "log(x, 2)": "one column",
		"hash(x)": "number of hash buckets", "hash(x, 1)": "number of hash buckets", "hash(a * b, 100)": "expects a single column", "hour(hour(x))": "expects a single column",
		"vocabulary(x)": "needs a list of values", "vocabulary(x, a,)": "an empty value", strings.Repeat("a*", 10) + "a": "limit is 8",
	} {
		if _, err := ParseCategory(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: error %v, want %q", text, err, want)
		}
	}
}

const pinnedKey = 0x79baf0ae6a5a5233

// Keys address the rows of trained tables, so they must not change.
func TestKeysArePinned(t *testing.T) {
	key := func(text string, fields ...string) uint64 {
		t.Helper()
		c, err := ParseCategory(text)
		if err != nil {
			t.Fatal(err)
		}
		categories := []Category{c}
		keys, err := BindCategories(categories, func(name string) (int, error) { return slices.Index(Columns(categories), name), nil })
		if err != nil {
			t.Fatal(err)
		}
		read, _, err := keys.Read(nil, fields)
		if err != nil {
			t.Fatal(err)
		}
		return read[0]
	}
	if got := key("origin", "ORD"); got != pinnedKey {
		t.Errorf("key %#x, want %#x", got, uint64(pinnedKey))
	}
	if key("origin", "ORD") == key("dest", "ORD") || key("a * b", "x", "y") == key("a * b", "y", "x") {
		t.Error("different categories or values share a key")
	}
	if key("hour(date)", "2001-01-14 21:55") != key("hour(date)", "2001/01/02 21:00") || key("bin(x, 10)", "19.5") != key("bin(x, 10)", "10") {
		t.Error("equal values have different keys")
	}
	for _, field := range []string{"2001-02-30 10:00", "2001-02-03 24:00", "2001-02-03 10:60", "2001-02-03T10:00", "20010-2-03 10:00"} {
		hour := Term{Function: "hour"}
		if v, err := hour.Text(field); err == nil {
			t.Errorf("%s has hour %d", field, v)
		}
	}
	date := Term{Function: "weekday"}
	if text, err := date.Text("2001-01-14"); err != nil || text != 0 || date.Time(time.Date(2001, 1, 14, 0, 0, 0, 0, time.UTC)) != 0 {
		t.Errorf("got weekday %d, %v for a Sunday, want 0", text, err)
	}
}

func TestAddWeightsKeepsTheOrder(t *testing.T) {
	rng := rand.New(rand.NewPCG(9, 10))
	table := []float32{1e8, -1e8, 1, 0.1, -3e-5, 1e-45, float32(math.Copysign(0, -1))}
	for rows := range 8 {
		for n := 1; n < 6; n++ {
			got, indices := make([]float32, rows), make([]uint32, rows*n)
			for r := range got {
				got[r] = table[rng.IntN(len(table))]
			}
			want := slices.Clone(got)
			for i := range indices {
				indices[i] = rng.Uint32N(uint32(len(table)))
				want[i/n] += table[indices[i]]
			}
			addWeights(got, table, indices, n)
			checkSameBits(t, fmt.Sprintf("%d rows of %d weights", rows, n), got, want)
		}
	}
}

// checkSameBits fails unless got and want have the same bits. All NaNs are equal.
func checkSameBits(t *testing.T, subject string, got, want []float32) {
	t.Helper()
	for i, x := range got {
		if math.Float32bits(x) != math.Float32bits(want[i]) && (!math.IsNaN(float64(x)) || !math.IsNaN(float64(want[i]))) {
			t.Fatalf("%s: value %d is %x, want %x", subject, i, x, want[i])
		}
	}
}
