package operator_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

const people = `id,age,city,joined,left
1,34,Rome,2024-01-05,2024-02-01
2,212,Oslo,2024-03-01,2024-02-01
3,,Rome,2024-01-05,
2,41,Paris,2024-01-05,2024-01-06
5,n/k,Rome,2024-01-05,2024-02-01
`

func TestCheckReportsLineAndValue(t *testing.T) {
	path := filepath.Join(t.TempDir(), "people.csv")
	if err := os.WriteFile(path, []byte(people), 0o600); err != nil {
		t.Fatal(err)
	}
	for expect, want := range map[string]string{
		"id >= 1":                                "",
		"count() in 5..10":                       "",
		"share(missing(left)) <= 0.2":            "",
		"unique(id, city)":                       "",
		"city != left":                           "",
		"left >= joined":                         `left >= joined: 1 of 5 records fail the check; the first is at people.csv:3: left is "2024-02-01", joined is "2024-03-01"`,
		"age <= 120":                             `age <= 120: 2 of 5 records fail the check; the first is at people.csv:3: age is 212`,
		"mean(age) < 100":                        `mean(age) < 100: 1 of 5 records fail the check; the first is at people.csv:6: column age: "n/k" is not a number`,
		`city in ["Rome", "Oslo"]`:               `1 of 5 records fail the check; the first is at people.csv:5: city is "Paris"`,
		"count() > 1000 and max(joined) < \"a\"": `count() is 5, max(joined) is "2024-03-01"`,
		"unique(id)":                             `unique(id): people.csv:5: id is "2", as in people.csv:3`,
		"size > 3":                               `people.csv has no column "size"`,
	} {
		config := workflow.CheckConfig{Data: path, Expect: []string{expect}, Otherwise: "fail"}
		outputs, err := operator.Check(t.Context(), newStep(t, nil, config))
		if want == "" {
			if err != nil || outputs["passed"] != true || outputs["records"] != 5 {
				t.Errorf("%s: %v, %v", expect, outputs, err)
			}
			continue
		}
		if err == nil || !operator.IsPermanent(err) || !strings.HasSuffix(strings.Split(err.Error(), " (")[0], want) {
			t.Errorf("%s: %v", expect, err)
		}
	}
	outputs, err := operator.Check(t.Context(), newStep(t, nil, workflow.CheckConfig{Data: path, Expect: []string{"unique(id)", "id > 0", "age > 0"}, Otherwise: "warn"}))
	if err != nil || outputs["passed"] != false || len(outputs["failures"].([]string)) != 2 {
		t.Fatalf("otherwise: warn: got %v, %v", outputs, err)
	}
	if stored := outputs["failures"].([]string)[1]; !strings.Contains(stored, "1 of 5 records do not fit, the first is ") {
		t.Errorf("the stored wording changed: %s", stored)
	}
}

func TestCheckFindsDrift(t *testing.T) {
	path := filepath.Join(t.TempDir(), "people.csv")
	if err := os.WriteFile(path, []byte("age,city\n60,Rome\n62,Oslo\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	newBaseline := func(feature string, mean float32, category string) *dataloader.Dataset {
		return &dataloader.Dataset{Schema: model.Schema{Features: []model.Feature{{Name: feature, Offset: mean, Scale: 0.1}}, Categories: []string{category}}}
	}
	for name, c := range map[string]struct {
		baseline *dataloader.Dataset
		want     string
	}{
		"the same":         {newBaseline("age", 58, "city"), ""},
		"another mean":     {newBaseline("age", 40, "city"), "the mean of age is 61, but was 40 (standard deviation 10) in the reference data"},
		"no such number":   {newBaseline("height", 40, "city"), `has no column "height"`},
		"no such category": {newBaseline("age", 58, "street"), `has no column "street"`},
	} {
		_, err := operator.Check(t.Context(), newStep(t, nil, workflow.CheckConfig{Data: path, Like: c.baseline, Drift: 0.5}))
		if (c.want == "" && err != nil) || (c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want))) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
