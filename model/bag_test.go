package model

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// withLists turns the categories of a batch into lists of 0 to 3 values. The first list is empty.
func withLists(b Batch) Batch {
	indices := b.Categories
	b.Categories, b.Bags = nil, []uint32{0}
	for i := range indices {
		for j := range i % 4 {
			b.Categories = append(b.Categories, indices[(i+j)%len(indices)])
		}
		b.Bags = append(b.Bags, uint32(len(b.Categories)))
	}
	return b
}

// Single-element lists give bit-for-bit the same predictions and gradient as plain values, whatever the offset of Bags.
func TestSingleElementListsEqualPlainValues(t *testing.T) {
	m, err := New(tableModels["deep"], tableSchema(1))
	if err != nil {
		t.Fatal(err)
	}
	params, b := tableBatch(m, rand.New(rand.NewPCG(5, 6)))
	results := make([][]float32, 2)
	for i := range results {
		ws, grad := NewWorkspace(), make([]float32, len(params))
		m.Gradient(ws, params, b, grad)
		out := make([]float32, b.Rows*2)
		m.Predict(ws, params, b, out)
		results[i] = slices.Concat(grad, out)
		for index := range len(b.Categories) + 1 {
			b.Bags = append(b.Bags, uint32(1000+index))
		}
	}
	if !slices.Equal(results[0], results[1]) {
		t.Errorf("without lists: %v; with lists: %v", results[0], results[1])
	}
}

// bindKeys returns the Keys of categories over the columns user, genres and tags.
func bindKeys(t *testing.T, values ...string) *Keys {
	t.Helper()
	categories, err := ParseCategories(values)
	if err != nil {
		t.Fatal(err)
	}
	keys, err := BindCategories(categories, func(name string) (int, error) { return slices.Index([]string{"user", "genres", "tags"}, name), nil })
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

func TestListHasOneKeyPerElement(t *testing.T) {
	keys := bindKeys(t, "user", "each(genres)", "user * each(genres)", `each(tags, ", ")`, `each(genres, " ")`)
	read := func(fields ...string) (all []uint64, counts []uint32) {
		t.Helper()
		all, _, err := keys.Read(nil, fields)
		if err != nil {
			t.Fatal(err)
		}
		return all, keys.AppendCounts(nil)
	}
	all, counts := read("ann", "comedy| drama ||", "a, b, a")
	if want := []uint32{1, 2, 2, 3, 3}; !slices.Equal(counts, want) || len(all) != 11 {
		t.Fatalf("got %d keys with counts %v, want counts %v", len(all), counts, want)
	}
	if all[5] != all[7] || all[5] == all[6] || all[1] == all[2] || all[3] == all[4] {
		t.Errorf("got keys %x, want one per distinct value", all)
	}
	reordered, _ := read("ann", "drama|comedy", "")
	if reordered[1] != all[2] || reordered[2] != all[1] || reordered[3] != all[4] {
		t.Errorf("keys %x and %x: a value's key depends on its position", all, reordered)
	}
	if _, counts := read("ann", "", ""); !slices.Equal(counts, []uint32{1, 0, 0, 0, 0}) || !keys.HasLists() || bindKeys(t, "user").HasLists() {
		t.Errorf("got key counts %v for empty lists", counts)
	}
	if _, _, err := keys.Read(nil, []string{"", strings.Repeat("x|", MaxListValues+1), ""}); err == nil || !strings.Contains(err.Error(), "more than 10000 values") {
		t.Errorf("error %v for a very long list", err)
	}
}

// Values and Restore round-trip a field for any combination of terms.
func TestRestoreRoundTripsLists(t *testing.T) {
	keys := bindKeys(t, "each(genres)", "genres", `each(genres, "a")`)
	if err := keys.Set(0, "comedy|drama"); err != nil {
		t.Fatal(err)
	}
	want, saved := keys.Append(nil), slices.Clone(keys.Values(0))
	if err := keys.Set(0, ""); err != nil {
		t.Fatal(err)
	}
	keys.Restore(0, saved)
	if got := keys.Append(nil); !slices.Equal(got, want) || len(got) != 5 {
		t.Errorf("keys %x, want %x", got, want)
	}
}

// FuzzParseCategory checks that String and ParseCategory round-trip.
func FuzzParseCategory(f *testing.F) {
	for _, text := range []string{
		"origin * hour(date)", "bin(x, 1e3)", `each(genres, "\t")`, "each(genres)",
		"each(history) as item", "(last) as item", "(a * b) as c * d", "hash(each(h), 9) as hash(item, 9)", "sold as seen", "each(h) as each(g)",
		"sum(each(h))", "mean(each(h))", "sum(words(text))", "sum(each(h) * city)", `mean(each(h, ","), ratings)`, `sum(each(h, " as "), w) as item`,
		"each(h) as", "() as x", "sum()", "sum(each(h), )", "mean(each(h), w, x)", "sum(sum(each(h)))", "each(a) as b as c",
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		c, err := ParseCategory(text)
		if err != nil {
			return
		}
		if reparsed, err := ParseCategory(c.String()); err != nil || !reflect.DeepEqual(reparsed, c) {
			t.Errorf("%q is formatted as %q, which parses as %+v, %v", text, c, reparsed, err)
		}
	})
}
