package lightgbm

import (
	_ "embed"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/edit"
)

// TestPythonTreesMatchTheirLibraries in package runtime compares predictions with LightGBM's.
//
//go:embed testdata/model.txt
var sample string

func TestLoadReadsColumns(t *testing.T) {
	m, err := Load([]byte(sample))
	if err != nil {
		t.Fatal(err)
	}
	age, city, store := m.Features[0], m.Features[1], m.Features[2]
	if age.Name != "age" || age.Categorical || !city.Categorical || city.Categories[1] != "Oslo" || store.Categories[2] != "35" || m.NumClasses() != 2 {
		t.Errorf("got %+v and %d classes", m.Features, m.NumClasses())
	}
	windows, err := Load([]byte("\ufeff" + strings.ReplaceAll(sample, "\n", "\r\n")))
	if err != nil || !reflect.DeepEqual(windows, m) {
		t.Errorf("a byte order mark and CRLF change the model: %v", err)
	}
}

func TestUnknownKeysAreListed(t *testing.T) {
	m, err := Load([]byte(strings.NewReplacer("label_index=", "base_offset=", "shrinkage=", "leaf_gain=").Replace(sample)))
	if err != nil || !slices.Equal(m.UnknownKeys, []string{"base_offset", "leaf_gain"}) {
		t.Errorf("got %+v; %v", m, err)
	}
}

func TestTruncatedFilesAreRejected(t *testing.T) {
	for size := range len(strings.TrimSpace(sample)) {
		// A file from LightGBM's command line ends with its parameters.
		isComplete := strings.HasSuffix(strings.TrimSpace(sample[:size]), "end of parameters")
		if m, err := Load([]byte(sample[:size])); (err == nil) != isComplete || (isComplete && len(m.Notes) != 1) {
			t.Fatalf("%d bytes: got %+v, %v", size, m, err)
		}
	}
}

func TestRejections(t *testing.T) {
	for _, c := range []struct{ old, new, want string }{
		{"version=v4", "version=v5", `format "v5" is not supported`},
		{"is_linear=0", "is_linear=1", "linear trees are not supported"},
		{"binary sigmoid:1", "magic", `objective "magic" is not supported`},
		{"binary sigmoid:1", "binary sqrt", `option "sqrt"`},
		{"binary sigmoid:1", "multiclass", "does not match num_class=1"},
		{"=1.3723263091221911", "=1.372326309122191", "tree 0 has 549 bytes, but tree_sizes specifies 550"},
		{"550 560", "550 560 570", "tree_sizes has 3 values instead of 2"},
		{"Tree=1", "Tree=2", "tree 1 is missing"},
		{"num_leaves=4", "num_leaves=9", "leaf_value has 4 values instead of 9"},
		{"split_feature=2", "split_feature=3", "feature 3"},
		{"right_child=1 2", "right_child=1 1", "out of range"},
		{"left_child=-1", "left_child=-9", "out of range"},
		{"threshold=0 1", "threshold=0 2", "wrong set of categories"},
		{"cat_boundaries=0 1", "cat_boundaries=0 3", "cat_boundaries"},
		{"max_feature_idx=2", "max_feature_idx=2000000000", "max_feature_idx must be between"},
		{", [10, 20, 35]", "", "which columns its pandas categories belong to"},
	} {
		if _, err := Load([]byte(edit.First(sample, c.old, c.new))); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want an error that contains %q", c.new, err, c.want)
		}
	}
}

func TestMatchCategories(t *testing.T) {
	number := column{minCategories: math.Inf(1)}
	for name, c := range map[string]struct {
		columns     []column
		sizes, want []int
	}{
		"one list per categorical feature":  {[]column{{true, 3}, {false, 2}, {true, 2}}, []int{3, 2}, []int{0, 2}},
		"an ordered category":               {[]column{number, {true, 3}, {false, 9}, {false, 2}}, []int{3, 2}, []int{1, 3}},
		"an ordered category or a flag":     {[]column{{true, 3}, {false, 2}, {false, 2}}, []int{3, 2}, nil},
		"an integer column with high codes": {[]column{{true, 50}, {true, 3}}, []int{3}, []int{1}},
		"an integer column with low codes":  {[]column{{true, 2}, {true, 3}}, []int{3}, nil},
		"more codes than names":             {[]column{{true, 4}}, []int{3}, nil},
		"more lists than columns":           {[]column{{true, 1}}, []int{3, 3}, nil},
	} {
		var lists [][]string
		for _, size := range c.sizes {
			lists = append(lists, make([]string, size))
		}
		if got := matchCategories(c.columns, lists); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func FuzzLoad(f *testing.F) {
	f.Add(sample)
	f.Add(edit.First(sample, "tree_sizes", "unused")) // Otherwise most mutations stop at that check.
	f.Fuzz(func(_ *testing.T, content string) {
		m, err := Load([]byte(content))
		if err != nil {
			return
		}
		if p, err := m.Compile(); err == nil {
			p.Predict(make([]float64, m.Outputs()), make([]float64, len(m.Features)))
		}
	})
}
