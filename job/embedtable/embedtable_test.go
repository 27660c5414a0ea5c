package embedtable

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/optim"
)

// embeddingsOf parses embeddings of the form name:column:dimension, with the optional suffixes :frozen and :zeros.
func embeddingsOf(text string) (embeddings []model.Embedding) {
	for field := range strings.FieldsSeq(text) {
		var e model.Embedding
		_, _ = fmt.Sscan(strings.ReplaceAll(field, ":", " "), &e.Name, &e.Category, &e.Dimension) // model.New validates the result.
		e.Frozen = strings.Contains(field, ":frozen")
		if strings.Contains(field, ":zeros") {
			e.Initializer.Distribution = "uniform"
		}
		embeddings = append(embeddings, e)
	}
	return embeddings
}

func newModel(t *testing.T, embeddings []model.Embedding) *model.Model {
	t.Helper()
	schema := model.Schema{Edition: edition.Newest, Label: "click", Classes: []string{"0", "1"}, Categories: []string{"user", "item", "(last) as item"}}
	layout := &model.Layout{Tensors: []model.TensorShape{{Name: "bias", Shape: []int{1}}}, Embeddings: embeddings}
	m, err := model.New(model.Spec{Program: &model.Program{Class: "net:Net", Layout: layout}}, schema.Reading(embeddings))
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func assigned(t *testing.T, text string, earlier *model.Model) *model.Model {
	t.Helper()
	embeddings, _, err := Assign(newModel(t, embeddingsOf(text)), earlier, nil, edition.Newest)
	if err != nil {
		t.Fatal(err)
	}
	return newModel(t, embeddings)
}

func TestAssign(t *testing.T) {
	ftrl := training.Embedding{Optimizer: optim.Spec{Name: "ftrl", Rate: 1}}
	for name, test := range map[string]struct {
		embeddings string
		settings   training.Embeddings
		want       string // table and variant of each embedding, followed by the notes; or the error
	}{
		"equal widths share a table":      {"a:user:8 b:item:8", nil, "0.0 0.0 []"},
		"another width":                   {"a:user:8 b:item:128", nil, "0.0 1.0 []"},
		"wide and deep":                   {"a:user:1 b:item:1 c:user:8 d:item:8", nil, "0.1 0.1 1.0 1.0 []"},
		"one column twice":                {"a:user:8 b:user:8", nil, "0.0 1.1 []"},
		"frozen and initialized":          {"a:user:8 b:item:8:frozen c:user:4 d:item:4:zeros", nil, "0.0 1.0 2.1 3.1 []"},
		"optimizer of a submodule":        {"wide.0:user:8 wider:item:8", training.Embeddings{"wide": ftrl}, "0.0 1.0 []"},
		"shared through as":               {"a:item:8 b:last:8:zeros", training.Embeddings{"a": ftrl}, "0.0 0.0 []"},
		"shared beside a wide table":      {"a:item:1 b:item:8 c:last:8", nil, "0.1 1.0 1.0 []"},
		"as with another width":           {"a:item:4 b:last:8", nil, "0.1 1.0 [the embeddings that read item through 'as' have 2 separate tables: (a), (b);"},
		"as with two candidates":          {"a:item:8 b:item:8 c:last:8", nil, "0.0 1.1 0.0 [the embeddings that read item through 'as' have 2 separate tables: (a, c), (b);"},
		"shared and partly frozen":        {"a:item:8 b:last:8:frozen", nil, "embeddings a and b share their rows through 'as', but only one is frozen"},
		"optimizer of a frozen embedding": {"a:item:8:frozen", training.Embeddings{"a": ftrl}, "embeddings.a.optimizer: the module freezes"},
		"unknown name":                    {"wide:item:8", training.Embeddings{"wid": ftrl}, "embeddings.wid: the model has no embedding of that name"},
	} {
		t.Run(name, func(t *testing.T) {
			embeddings, notes, err := Assign(newModel(t, embeddingsOf(test.embeddings)), nil, test.settings, edition.Newest)
			var got string
			for _, e := range embeddings {
				got += fmt.Sprintf("%d.%d ", e.Table, e.Variant)
			}
			got += fmt.Sprint(notes)
			if err != nil {
				got = err.Error()
			}
			if !strings.HasPrefix(got, test.want) {
				t.Errorf("got %q, want %q", got, test.want)
			}
		})
	}
}

func TestEachTableInheritsTheRowsOfItsEmbeddings(t *testing.T) {
	earlier := assigned(t, "a:user:8 b:item:8 c:item:1", nil)
	m := assigned(t, "c:item:1 new:item:4 renamed:item:8:frozen", earlier)
	const user, item = 1, 2 // The item is the only category of m.
	count := func(owner sparse.Owner) uint64 { return uint64(sparse.Total(9).WithOwner(owner)) }
	if in, exists := Inherit(m, 0, earlier, edition.Newest); !exists || in.Source != 1 || !in.KeepsState {
		t.Errorf("the narrow table inherits %+v", in)
	}
	if _, exists := Inherit(m, 1, earlier, edition.Newest); exists {
		t.Error("a new embedding inherits rows")
	}
	in, exists := Inherit(m, 2, earlier, edition.Newest)
	if !exists || in.Source != 0 || in.KeepsState {
		t.Errorf("the frozen table inherits %+v", in)
	}
	if next, keeps := in.Row(count(item)); !keeps || next != count(1) {
		t.Errorf("a row of an item becomes %#x, %t", next, keeps)
	}
	if _, keeps := in.Row(count(user)); keeps {
		t.Error("a row of the dropped category stays")
	}
	if next, keeps := in.Row(count(sparse.NoOwner)); !keeps || next != count(sparse.NoOwner) {
		t.Errorf("a row without an owner becomes %#x, %t", next, keeps)
	}
}

func TestTablesOfDifferentSourcesStayApart(t *testing.T) {
	earlier := assigned(t, "a:user:8 b:item:8:frozen", nil)
	if tables := assigned(t, "a:user:8 b:item:8", earlier).Tables(); len(tables) != 2 {
		t.Errorf("got the tables %v, want one for each source", tables)
	}
}

func TestNotesReportTheCostOfRowsWithoutOwners(t *testing.T) {
	earlier := newModel(t, embeddingsOf("a:item:8 b:item:1 c:user:8")) // One table, as before edition 8.
	m := assigned(t, "a:item:8 b:item:1", earlier)
	notes := strings.Join(WarmStartNotes(m, Earlier{Model: earlier, HasUnownedRows: true}, edition.Newest), "\n")
	for _, want := range []string{"such rows of user stay in the table", "2 tables each start with a copy of them: 9 values per key instead of 8"} {
		if !strings.Contains(notes, want) {
			t.Errorf("the notes lack %q:\n%s", want, notes)
		}
	}
	if notes := WarmStartNotes(m, Earlier{Model: earlier}, edition.Newest); notes != nil {
		t.Errorf("got notes although all rows have owners: %v", notes)
	}
}

func TestEmbeddingsNeverTakeTheRowsOfASibling(t *testing.T) {
	for name, test := range map[string]struct {
		earlier, now string
		want         string // the earlier table of each embedding; or the error
	}{
		"renamed":                 {"gmf:item:4 mlp:item:4", "gmf:item:4 tower:item:4", "[0 1]"},
		"renamed to sort first":   {"gmf:item:4 mlp:item:4", "deep:item:4 gmf:item:4", "[1 0]"},
		"added":                   {"gmf:item:4", "extra:item:4 gmf:item:4", "[-1 0]"},
		"moved into submodules":   {"gmf:item:4 mlp:item:4", "a.mlp:item:4 b.gmf:item:4", "[1 0]"},
		"one of two is frozen":    {"a:item:4 b:item:4:frozen", "c:item:4:frozen d:item:4", "[1 0]"},
		"shared rows stay shared": {"a:item:4 b:item:4 c:last:4", "b:item:4 c:last:4 z:item:4", "[1 0 0]"},
		"added beside shared":     {"b:item:4 c:last:4", "a:item:4 b:item:4 c:last:4", "[-1 0 0]"},
		"added with as":           {"b:item:4", "a:last:4 b:item:4", "[0 0]"},
		"two renamed at once":     {"a:item:4 b:item:4", "c:item:4 d:item:4", "from: cannot tell which of the earlier embeddings (a, b) was renamed to which"},
	} {
		t.Run(name, func(t *testing.T) {
			earlier := assigned(t, test.earlier, nil)
			embeddings, _, err := Assign(newModel(t, embeddingsOf(test.now)), earlier, nil, edition.Newest)
			var sources []int
			for _, e := range embeddings {
				in, _ := Inherit(newModel(t, embeddings), e.Table, earlier, edition.Newest)
				sources = append(sources, in.Source)
			}
			got := fmt.Sprint(sources)
			if err != nil {
				got = err.Error()
			}
			if !strings.HasPrefix(got, test.want) {
				t.Errorf("got %q, want %q", got, test.want)
			}
		})
	}
}

func TestEdition8KeepsItsRuleForRenamedEmbeddings(t *testing.T) {
	earlier := assigned(t, "gmf:item:4 mlp:item:4", nil)
	sources, err := sourcesOf(newModel(t, embeddingsOf("gmf:item:4 tower:item:4")), earlier, 8)
	if fmt.Sprint(sources) != "[0 0]" || err != nil {
		t.Errorf("got the sources %v and the error %v, want the first table twice", sources, err)
	}
}
