package model

import (
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
)

// batchOf returns the batch of one record with the columns item, history and ratings, whose row i is {i+1}.
func batchOf(t *testing.T, s Schema, fields ...string) (Batch, []uint64, error) {
	t.Helper()
	categories, err := s.ParseCategories(s.Categories)
	if err != nil {
		t.Fatal(err)
	}
	k, _ := BindCategories(categories, func(name string) (int, error) { return slices.Index([]string{"item", "history", "ratings"}, name), nil })
	keys, _, err := k.Read(nil, fields)
	b := Batch{Rows: 1, Labels: []int32{1}, Bags: []uint32{0}, ListWeights: k.AppendWeights(nil)}
	for i, n := range k.AppendCounts(nil) {
		b.Bags = append(b.Bags, b.Bags[i]+n)
	}
	for i := range keys {
		b.Categories, b.Table = append(b.Categories, uint32(i)), append(b.Table, float32(i+1))
	}
	return b, keys, err
}

func TestPooling(t *testing.T) {
	for category, factors := range map[string][]float32{
		"each(history)": {0.5, 0.5}, "sum(each(history))": {1, 1},
		"sum(each(history), ratings)": {3, 0, -1}, "mean(each(history), ratings)": {0.75, 0, -0.25},
	} {
		s := Schema{Edition: edition.Newest, Label: "y", Classes: []string{"0", "1"}, Categories: []string{category}}
		m, err := New(Spec{}, s)
		if err != nil {
			t.Fatal(err)
		}
		b, _, err := batchOf(t, s, "", "a||b", "3|7|-1")
		if err != nil {
			t.Fatal(err)
		}
		ws, want := NewWorkspace(), float32(0)
		for i, factor := range factors {
			want += factor * b.Table[i]
		}
		if got := m.gather(ws, b).Table[0]; got != want {
			t.Errorf("%s: pooled %v, want %v", category, got, want)
		}
		ws.table = []float32{1}
		m.scatter(ws, b)
		if !slices.Equal(ws.table, factors) {
			t.Errorf("%s: gradient %v, want %v", category, ws.table, factors)
		}
	}
	for _, ratings := range []string{"", "1", "1|2|3", "1|", "1|x"} {
		if _, _, err := batchOf(t, Schema{Categories: []string{"sum(each(history), ratings)"}}, "", "a|b", ratings); err == nil {
			t.Errorf("the weights %q were accepted for two values", ratings)
		}
	}
}

func TestSharedRowsAndGaps(t *testing.T) {
	embeddings := []Embedding{{Name: "h", Category: "history", Dimension: 1, Length: 4}, {Name: "i", Category: "item", Dimension: 1}}
	s := Schema{Edition: edition.Newest, Categories: []string{"item", "each(history) as item"}}.Reading(embeddings)
	b, keys, err := batchOf(t, s, "b", "a||b")
	if err != nil || keys[0] != keys[3] || keys[0] == keys[1] {
		t.Fatalf("keys %v, error %v", keys, err)
	}
	m := &Model{categories: 2}
	if err := m.addEmbeddings(embeddings, s); err != nil {
		t.Fatal(err)
	}
	values, mask := make([]float32, 4), make([]float32, 4)
	m.Embed(0, m.Shorten(b, new(Batch)), values, mask)
	if !slices.Equal(values, []float32{0, 2, 0, 4}) || !slices.Equal(mask, []float32{0, 1, 0, 1}) {
		t.Errorf("values %v, mask %v", values, mask)
	}
}

func TestResolveShared(t *testing.T) {
	isColumn := func(name string) bool { return name == "sold as item" }
	got, err := ResolveShared([]string{"item", "last as item", "sold as item", "known as x"}, isColumn)
	if want := []string{"item", "(last) as item", "sold as item", "known as x"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v", got, err)
	}
	for _, category := range []string{"each(h) as itme", "hash(each(h), 9) as item", "sum(item)", "sum(each(h)) * item", "sum(words(h), w)"} {
		if _, err := ResolveShared([]string{"item", category}, isColumn); err == nil {
			t.Errorf("%q was accepted", category)
		}
	}
}
