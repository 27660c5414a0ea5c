package operator_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

const (
	orders = `id,customer,amount,at,note
007,a,1.10,2024-03-31T01:30:00+02:00,"say ""hi"", twice"
12,b,20,2024-02-01,
3,a,3.5,2024-02-02," x"
4,c,,2024-01-01,"two
lines"
`
	customers = `key;city;age
a;Rome;41
b;Oslo;
d;Paris;7
`
)

func TestTransform(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	dir := t.TempDir()
	data, other := filepath.Join(dir, "orders.csv"), filepath.Join(dir, "customers.csv")
	for path, text := range map[string]string{data: orders, other: customers} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	join := func(onNoMatch string) []workflow.JoinConfig {
		return []workflow.JoinConfig{{Data: other, On: "customer = key", Otherwise: onNoMatch}}
	}
	for name, c := range map[string]struct {
		config workflow.TransformConfig
		want   string // the table, or the error
	}{
		"nothing": {workflow.TransformConfig{}, orders},
		"new columns use each other": {
			workflow.TransformConfig{New: map[string]string{"a_net": "gross / 1.1", "gross": "amount * 2", "month": "month(at)"}, Columns: []string{"id", "gross", "a_net", "month"}},
			"id,gross,a_net,month\n007,2.2,2,3\n12,40,36.36363636363636,2\n3,7,6.363636363636363,2\n4,,,1\n",
		},
		"a new column replaces an old one": {
			workflow.TransformConfig{New: map[string]string{"amount": "coalesce(amount, 0) + 1"}, Where: "amount < 5", Columns: []string{"amount", "id"}, Rename: map[string]string{"amount": "sum"}},
			"sum,id\n2.1,007\n4.5,3\n1,4\n",
		},
		"a join that keeps":          {workflow.TransformConfig{Join: join("keep"), Columns: []string{"id", "city", "age"}}, "id,city,age\n007,Rome,41\n12,Oslo,\n3,Rome,41\n4,,\n"},
		"a join that drops":          {workflow.TransformConfig{Join: join("drop"), Columns: []string{"id", "city"}}, "id,city\n007,Rome\n12,Oslo\n3,Rome\n"},
		"a join that fails":          {workflow.TransformConfig{Join: join("fail")}, `orders.csv:5: column customer: "c" has no match in customers.csv`},
		"a join with duplicate keys": {workflow.TransformConfig{Join: []workflow.JoinConfig{{Data: data, On: "customer", Columns: []string{}}}}, `orders.csv:4: column customer: duplicate key "a"`},
		"a column name clash":        {workflow.TransformConfig{Join: []workflow.JoinConfig{{Data: data, On: "id"}}}, "both tables have a column customer"},
		"groups": {
			workflow.TransformConfig{New: map[string]string{"total": "sum(amount)", "orders": "count()", "last": "max(at)"}, Group: []string{"customer"}, Sort: []string{"-total"}, Columns: []string{"customer", "orders", "total", "last"}},
			"customer,orders,total,last\nb,1,20,2024-02-01\na,2,4.6,2024-03-31T01:30:00+02:00\nc,1,0,2024-01-01\n",
		},
		"sorted by numbers":   {workflow.TransformConfig{Sort: []string{"id"}, Columns: []string{"id"}}, "id\n3\n4\n007\n12\n"},
		"missing values last": {workflow.TransformConfig{Sort: []string{"-amount"}, Columns: []string{"amount"}}, "amount\n20\n3.5\n1.10\n\"\"\n"},
		"unique":              {workflow.TransformConfig{Unique: []string{"customer"}, Columns: []string{"customer", "id"}}, "customer,id\na,007\nb,12\nc,4\n"},
		"a wrong name":        {workflow.TransformConfig{Where: "amuont > 3"}, `where: amuont > 3: unknown column "amuont" (did you mean "amount"?)`},
		"not a number":        {workflow.TransformConfig{New: map[string]string{"x": "note * 2"}}, `orders.csv:2: column note: "say \"hi\", twice" is not a number`},
		"a cycle":             {workflow.TransformConfig{New: map[string]string{"x": "y + 1", "y": "x + 1"}}, "x and y depend on each other"},
		"no group":            {workflow.TransformConfig{New: map[string]string{"x": "sum(amount)"}}, "sum(amount) is an aggregate and requires the 'group' setting"},
	} {
		c.config.Data, c.config.To = data, "t.csv"
		outputs, err := operator.Transform(t.Context(), newStep(t, store, c.config))
		if err != nil {
			if !strings.Contains(err.Error(), c.want) || !operator.IsPermanent(err) {
				t.Errorf("%s: %v", name, err)
			}
			continue
		}
		if got := string(readObject(t, store, outputs["table"])); got != c.want {
			t.Errorf("%s:\n%s\nwant\n%s", name, got, c.want)
		}
	}
}

func TestTransformEnforcesMemoryLimit(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	path := filepath.Join(t.TempDir(), "long.csv")
	text := "id,text\n"
	for i := range 2000 {
		text += fmt.Sprintf("%d,%s\n", i, strings.Repeat("x", 1000))
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, config := range map[string]workflow.TransformConfig{
		"sort":      {Sort: []string{"id"}},
		"the table": {Join: []workflow.JoinConfig{{Data: path, On: "id", Columns: []string{}}}},
	} {
		config.Data, config.To = path, "t.csv"
		step := newStep(t, store, config)
		step.Spec.Resources = &weirv1.Resources{MemoryBytes: 1 << 20}
		if name == "the table" { // The join holds only its keys.
			step.Spec.Resources.MemoryBytes = 1 << 16
		}
		if _, err := operator.Transform(t.Context(), step); err == nil || !operator.IsPermanent(err) || !strings.Contains(err.Error(), name+" needs more than half of this step's memory") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestSampleIsDeterministic(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	path := filepath.Join(t.TempDir(), "long.csv")
	if err := os.WriteFile(path, []byte("id\n"+strings.Repeat("1\n", 10000)), 0o600); err != nil {
		t.Fatal(err)
	}
	var tables []any
	for range 2 {
		outputs, err := operator.Transform(t.Context(), newStep(t, store, workflow.TransformConfig{Data: path, Sample: 0.2, To: "t.parquet"}))
		if err != nil {
			t.Fatal(err)
		}
		if n := outputs["records"].(int); n < 1850 || n > 2150 {
			t.Errorf("%d of 10000 records", n)
		}
		tables = append(tables, outputs["table"])
	}
	if tables[0] != tables[1] {
		t.Errorf("the same seed gave different samples: %v", tables)
	}
}
