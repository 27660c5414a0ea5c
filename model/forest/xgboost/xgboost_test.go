package xgboost

import (
	_ "embed"
	"math"
	"reflect"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/model/forest"
)

// The same model in both formats.
var (
	//go:embed testdata/model.json
	sample string
	//go:embed testdata/model.ubj
	binarySample string
)

func TestUnknownKeysAreListed(t *testing.T) {
	m, err := Load([]byte(strings.NewReplacer("boost_from_average", "output_scale", `"parents"`, `"leaf_offsets"`).Replace(sample)))
	if err != nil || !reflect.DeepEqual(m.UnknownKeys, []string{"leaf_offsets", "output_scale"}) {
		t.Errorf("got %+v; %v", m, err)
	}
}

func TestFormatsAgree(t *testing.T) {
	m, err := Load([]byte(sample))
	if err != nil {
		t.Fatal(err)
	}
	age, city, store := m.Features[0], m.Features[1], m.Features[2]
	if age.Name != "age" || age.Categorical || !city.Categorical || city.Categories[1] != "Oslo" || store.Categories[2] != "35" || m.NumClasses() != 2 {
		t.Errorf("got %+v and %d classes", m.Features, m.NumClasses())
	}
	for name, content := range map[string]string{
		"UBJSON":                binarySample,
		"reformatted":           "\ufeff" + strings.NewReplacer("{", "{\r\n\t", `":`, `" : `, "]}", "] }").Replace(sample) + "\r\n",
		"NaN at category split": strings.ReplaceAll(sample, "1E-45", "NaN"),
		"boolean directions":    strings.ReplaceAll(sample, `"default_left":[1,1,0`, `"default_left":[true,true,false`),
		"scalar base score":     edit.First(sample, `"[6.45E-1]"`, `"6.45E-1"`),
	} {
		if got, err := Load([]byte(content)); err != nil || !reflect.DeepEqual(got, m) {
			t.Errorf("%s: the model differs: %v", name, err)
		}
		if isBinary := name == "UBJSON"; DetectUBJSON([]byte(content[:64])) != isBinary || DetectJSON([]byte(content[:64])) == isBinary {
			t.Errorf("%s: the format is not detected", name)
		}
	}
}

func TestTruncatedFilesAreRejected(t *testing.T) {
	for _, content := range []string{sample, binarySample} {
		for size := range len(content) {
			if _, err := Load([]byte(content[:size])); err == nil || !strings.Contains(err.Error(), "damaged or truncated") {
				t.Fatalf("%d bytes: got error %v", size, err)
			}
		}
	}
}

func TestRejections(t *testing.T) {
	for _, c := range []struct{ old, new, want string }{
		{`"name":"gbtree"`, `"name":"gblinear"`, `booster "gblinear" is not supported`},
		{"binary:logistic", "binary:hinge", `objective "binary:hinge" is not supported`},
		{`"size_leaf_vector":"1"`, `"size_leaf_vector":"2"`, "multi_output_tree is not supported"},
		{"[76,105", "[-61,-87", `column "city": XGBoost does not store non-ASCII`},
		{"[10,20,35]", "[10,20,9007199254740993]", "integer categories from 2^53"},
		{"[0,4,8,12]", "[0,4,8,13]", "offsets of the category names"},
		{`"num_trees":"2"`, `"num_trees":"3"`, "2 trees instead of 3"},
		{`"tree_info":[0,0]`, `"tree_info":[0,1]`, "output that does not exist"},
		{`"left_children":[1,3`, `"left_children":[1,0`, "tree 0: node 0 does not exist or has two parents"},
		{`"split_indices":[2,1,0,0`, `"split_indices":[2,1,0,7`, "feature 7"},
		{`"categories_sizes":[1,1]`, `"categories_sizes":[1,5]`, "categories of node 1 are out of range"},
		{`"sum_hessian"`, `"other"`, "sum_hessian is missing"},
		{`["age","city","store"]`, `["age"]`, "do not match num_feature 3"},
		{"[6.45E-1]", "[1.5]", "not finite"},
		{"[3,2,0]}", "[3,2,0]}{", "unexpected data after the model"},
		{"[3,2,0]", strings.Repeat("[", 1000), "nested too deeply"},
	} {
		if _, err := Load([]byte(edit.First(sample, c.old, c.new))); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.40s: got %v, want an error that contains %q", c.new, err, c.want)
		}
	}
}

func TestQuantilesAreSortedIfTheirReleaseSortsThem(t *testing.T) {
	quantiles := edit.First(edit.First(sample, "binary:logistic", "reg:quantileerror"), `"num_target":"1"`, `"num_target":"3"`)
	for release, want := range map[string]forest.Link{
		"[2,5,0]": forest.Identity, "[3,3,9]": forest.Identity, "[3,4,0]": forest.Sorted, "[4,0,0]": forest.Sorted,
	} {
		if m, err := Load([]byte(edit.First(quantiles, "[3,2,0]", release))); err != nil || m.Link != want {
			t.Errorf("%s: got %+v, %v; want the link %d", release, m, err, want)
		}
	}
}

func TestBestIteration(t *testing.T) {
	for attributes, want := range map[string]struct{ trees, notes int }{
		`"best_iteration":"0"`:                     {2, 1},
		`"best_iteration":"1"`:                     {2, 0},
		`"best_iteration":"0","scikit_learn":"{}"`: {1, 0},
	} {
		content := edit.First(sample, `"attributes":{`, `"attributes":{`+attributes)
		for _, content := range []string{content, edit.First(content, "iteration_indptr", "unused")} {
			if m, err := Load([]byte(content)); err != nil || len(m.Trees) != want.trees || len(m.Notes) != want.notes {
				t.Errorf("%s: got %+v, %v", attributes, m, err)
			}
		}
	}
}

func TestThresholdBelow(t *testing.T) {
	for _, limit := range []float32{0, 1, 1.0000001, -1, -1.0000001, 0.1, 1e-45, math.MaxFloat32} {
		if x := thresholdBelow(limit); float32(x) >= limit || float32(math.Nextafter(x, math.Inf(1))) < limit {
			t.Errorf("%v is not the largest number that rounds to less than %v", x, limit)
		}
	}
}

func FuzzLoad(f *testing.F) {
	f.Add(sample)
	f.Add(binarySample)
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
