package scoring

import (
	"bytes"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/model"
)

// lightGBM returns a model of age, city and store that predicts its second class in Oslo.
func lightGBM(t *testing.T) string {
	content, err := os.ReadFile("../../model/forest/lightgbm/testdata/model.txt")
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

func writeFile(t *testing.T, name, content string) string {
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func inspect(t *testing.T, content string, names imported.Names) *imported.Found {
	path := writeFile(t, "model.txt", content)
	found, err := imported.Inspect(t.Context(), path, "")
	if err == nil {
		err = found.Name(path, names)
	}
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func TestReferenceTableIsScored(t *testing.T) {
	complete := lightGBM(t)
	truncated, _, _ := strings.Cut(complete, "pandas_categorical")
	// The records are sorted by label, so the first ones do not reveal the order of the classes.
	records := strings.Repeat("True,Rome,10,no\n", 1500) + strings.Repeat("false,Oslo,10,yes\n", 1500)
	const header = "age,city,store,left\n"
	for name, c := range map[string]struct{ model, header, classes, want string }{
		"right order":       {complete, header, "no,yes", ""},
		"wrong order":       {complete, header, "yes,no", `error: the model is worse than chance on this table: its auc for the class "yes" is 0.00; its classes are named in the order yes, no;`},
		"no label":          {complete, "age,city,store,other\n", "yes,no", ""},
		"no category names": {truncated, header, "no,yes", "error: the model cannot score this table: "},
		"space in a name":   {edit.First(complete, "=age ", "=my_age "), "my " + header, "no,yes", "specify 'columns' (my age,city,store)"},
	} {
		found := inspect(t, c.model, imported.Names{Label: "left", Classes: strings.Split(c.classes, ",")})
		table, err := dataloader.NewSource([]dataloader.File{{Path: writeFile(t, "a.csv", c.header+records)}}, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		var got string
		if err := UseReference(t.Context(), found, table, source.Open); err != nil {
			got = fmt.Sprint("error: ", err)
		} else if found.Description.Baseline == nil {
			t.Errorf("%s: no baseline", name)
		}
		if !strings.Contains(got, c.want) || (c.want == "" && got != "") {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestModelThatPredictsOneClassIsRefused(t *testing.T) {
	records := "age,city,store,left\n" + strings.Repeat("1,Rome,10,no\n1,Rome,10,yes\n1,Rome,10,no\n", 100)
	table := must(dataloader.NewSource([]dataloader.File{{Path: writeFile(t, "a.csv", records)}}, nil, nil))
	found := inspect(t, lightGBM(t), imported.Names{Label: "left", Classes: []string{"no", "yes"}})
	if err := UseReference(t.Context(), found, table, source.Open); !strings.Contains(fmt.Sprint(err), `"no" for all 300 scored records`) {
		t.Errorf("got %v, want a refusal", err)
	}
}

func TestModelOfARareEventMayPredictOneClass(t *testing.T) {
	for name, c := range map[string]struct {
		numPositives int     // of 1,000 records
		probability  float64 // of the positive class, on average
		isRefused    bool
	}{
		"calibrated":         {30, 0.03, false},
		"weak":               {400, 0.35, false},
		"too few to tell":    {5, 1e-6, false},
		"sampled negatives":  {20, 0.2, false},
		"saturated":          {300, 1e-6, true},
		"balanced":           {500, 0.3, true},
		"always the rare":    {30, 0.8, true},
		"one label is given": {1000, 0.03, false},
	} {
		s, labels := new(sample), make([]int, 1000)
		for record := range labels {
			p := c.probability * (0.9 + 0.2*float64(record%2))
			s.add(Predictions{Values: []float64{1 - p, p}, Classes: []int32{int32(math.Round(p))}}, 2)
			if record < c.numPositives {
				labels[record] = 1
			}
		}
		if err := checkSingleClass(Info{Classes: []string{"no", "yes"}}, s, labels); (err != nil) != c.isRefused {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestImportedTreesCountUnseenCategories(t *testing.T) {
	found := inspect(t, lightGBM(t), imported.Names{Label: "left"})
	loaded, err := found.Load(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	m, err := Imported(loaded, found.Description.Signature)
	if err != nil {
		t.Fatal(err)
	}
	p, err := m.Predict(t.Context(), Batch{Rows: 4, Columns: []Column{
		{Numbers: make([]float64, 4)}, {Strings: []string{"Oslo", "OSLO", "", "NA"}}, {Strings: []string{"10", "20.0", "35", "11"}},
	}})
	if err != nil || p.Categorical != 8 || p.Unknown != 2 {
		t.Errorf("got %d unseen values of %d (%v), want 2 of 8", p.Unknown, p.Categorical, err)
	}
}

func TestAdviceNamesTheOrderOfTheModel(t *testing.T) {
	m, err := WithClasses(ascending{"stayed", "left"}, []string{"left", "stayed"})
	if err != nil {
		t.Fatal(err)
	}
	if advice := ClassOrderAdvice(m); !strings.Contains(advice, "stayed, left") {
		t.Error(advice)
	}
}

func TestImportedModelGetsStringsUnchangedFromEveryFormat(t *testing.T) {
	const common = " Oslo  "
	cities := append(slices.Repeat([]string{common}, 300), "12:30:45.678", " ", "007")
	found := inspect(t, lightGBM(t), imported.Names{})
	loaded := must(found.Load(t.Context()))
	defer loaded.Close()
	info := must(Imported(loaded, found.Description.Signature)).Info()
	for _, name := range []string{"a.csv", "a.jsonl", "a.parquet"} {
		path := writeCities(t, name, cities)
		table, builder := must(dataloader.NewSource([]dataloader.File{{Path: path}}, nil, nil)), NewBatchBuilder(info, model.Markers{})
		if err := table.Read(t.Context(), source.Open, info.Columns(), builder.Add); err != nil {
			t.Fatal(err)
		}
		if got := builder.Take().Columns[1].Strings; !slices.Equal(got, cities) {
			t.Errorf("%s: the last values are %q", name, got[len(got)-4:])
		}
		if got := must(readReference(t.Context(), found.Description.Signature, table, source.Open)).baseline().Typical["city"]; got != common {
			t.Errorf("%s: the typical value is %q", name, got)
		}
	}
}

// writeCities writes a table for the model of lightGBM, in the format of its name.
func writeCities(t *testing.T, name string, cities []string) string {
	var content bytes.Buffer
	type row struct {
		Age   int    `parquet:"age"`
		City  string `parquet:"city"`
		Store int    `parquet:"store"`
	}
	var rows []row
	if name == "a.csv" {
		content.WriteString("age,city,store\n")
	}
	for _, city := range cities {
		rows = append(rows, row{30, city, 10})
		switch name {
		case "a.csv":
			fmt.Fprintf(&content, "30,%s,10\n", city)
		case "a.jsonl":
			fmt.Fprintf(&content, `{"age": 30, "city": %q, "store": 10}`+"\n", city)
		}
	}
	if name == "a.parquet" {
		if err := parquet.Write(&content, rows); err != nil {
			t.Fatal(err)
		}
	}
	return writeFile(t, name, content.String())
}
