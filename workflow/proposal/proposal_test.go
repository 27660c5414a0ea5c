package proposal

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/workflow"
)

// table returns a profile with the given records and columns. The last column is the label.
func table(records int, columns ...dataloader.Column) *dataloader.Profile {
	return &dataloader.Profile{Format: "csv", Records: records, Columns: columns}
}

func numberColumn(name string, missing int) dataloader.Column {
	return dataloader.Column{Name: name, Type: dataloader.TypeNumber, Missing: missing, Distinct: 100, Numbers: &dataloader.Numbers{Max: 1, Deviation: 0.3}}
}

func integerColumn(name string, distinct int) dataloader.Column {
	return dataloader.Column{Name: name, Type: dataloader.TypeInteger, Distinct: distinct, Numbers: &dataloader.Numbers{Max: float64(distinct - 1), Deviation: 2}}
}

func paddedColumn(name string, distinct int) dataloader.Column {
	c := integerColumn(name, distinct)
	c.Padded = true
	return c
}

func textColumn(name string, distinct int, perText float64) dataloader.Column {
	return dataloader.Column{Name: name, Type: dataloader.TypeText, Distinct: distinct, Words: perText}
}

// binaryLabel returns a label with two classes of the given sizes.
func binaryLabel(frequent, rare int) dataloader.Column {
	return dataloader.Column{Name: "answer", Type: dataloader.TypeText, Distinct: 2, Frequent: []dataloader.ValueCount{{Value: "no", Records: frequent}, {Value: "yes", Records: rare}}}
}

// propose returns the proposal for a table and its YAML, which must be a valid workflow.
func propose(t *testing.T, profile *dataloader.Profile) (*Proposal, string) {
	t.Helper()
	p, err := New("orders.csv", profile, "")
	if err != nil {
		t.Fatal(err)
	}
	text := p.Workflow("orders")
	if _, err := workflow.Compile("workflow.yaml", text, workflow.Options{}); err != nil {
		t.Errorf("%v in\n%s", err, text)
	}
	return p, text
}

func TestColumns(t *testing.T) {
	weights := textColumn("weight", 900, 2)
	weights.Frequent = []dataloader.ValueCount{{Value: "71.5 kg", Records: 2}}
	for name, c := range map[string]struct {
		column dataloader.Column
		want   []string // lines of the split
	}{
		"a numeric column with missing values": {numberColumn("weight", 40), []string{"missing: mean #", "missing_indicator: true #"}},
		"imputation for prediction requests":   {numberColumn("weight", 0), []string{"missing: mean #"}},
		"hours are cyclic":                     {integerColumn("pickup_hour", 24), []string{"- pickup_hour"}},
		"weekdays are cyclic":                  {integerColumn("dayOfWeek", 7), []string{"- dayOfWeek"}},
		"ids are categorical":                  {integerColumn("shop_id", 40), []string{"- shop_id"}},
		"a space separates the words of an id": {integerColumn("Customer ID", 1000), []string{"ignore:\n        - Customer ID #"}},
		"spaces separate the words of a cycle": {integerColumn("Day of Week", 7), []string{"- Day of Week"}},
		"zero-padded codes are categorical":    {paddedColumn("zip", 40), []string{"categories: # Each distinct value gets a row in the embedding table.\n        - zip"}},
		"a pandas index is ignored":            {integerColumn("__index_level_0__", 1000), []string{"ignore:\n        - __index_level_0__"}},
		"row numbers are ignored":              {integerColumn("row", 1000), []string{"ignore:\n        - row"}},
		"free text is split into words":        {textColumn("complaint", 900, 12), []string{"- words(complaint)"}},
		"unique strings are ignored":           {textColumn("customer", 900, 2), []string{"ignore:\n        - customer # Most values are unique."}},
		"a column that one file lacks":         {dataloader.Column{Name: "late", Type: dataloader.TypeInteger, Distinct: 9, Without: "2.csv"}, []string{"ignore:\n        - late # Missing from 2.csv."}},
		"quantities with units":                {weights, []string{`- weight # Most values are unique. If values such as "71.5 kg" are quantities, remove the non-numeric characters`}},
		"an almost empty column":               {numberColumn("discount", 995), []string{"ignore:\n        - discount # Present in only 5 records."}},
		"a name that needs quotes in YAML":     {textColumn("?", 4, 1), []string{`- "?"`}},
	} {
		_, text := propose(t, table(1000, c.column, numberColumn("price", 0), binaryLabel(600, 400)))
		for _, line := range c.want {
			if !strings.Contains(text, line) {
				t.Errorf("%s: %q is missing in\n%s", name, line, text)
			}
		}
	}
	embedding := dataloader.Column{Name: "embedding", Type: dataloader.TypeList, Distinct: 900, Length: 64}
	if p, text := propose(t, table(1000, embedding, binaryLabel(600, 400))); p.Features != 64 || strings.Contains(text, "each(") {
		t.Errorf("%d features of 64 in\n%s", p.Features, text)
	}
	// Columns with these names are quantities if their values do not fit the heuristic.
	if p, _ := propose(t, table(1000, integerColumn("hours", 400), integerColumn("month", 90), integerColumn("row", 30), paddedColumn("amount", 900), binaryLabel(600, 400))); p.Features != 4 {
		t.Errorf("%d features, want 4: %v", p.Features, p.Categories)
	}
}

// A column that looks numeric but is read differently must cause a warning.
func TestWarnsOfMisreadNumbers(t *testing.T) {
	price, turnover := textColumn("price", 40, 1), numberColumn("turnover", 0)
	price.Odd, price.FirstOdd = 1000, `a.csv:2: column price: "152,1" is not a number`
	turnover.Thousands = "18.866"
	p, text := propose(t, table(1000, price, turnover, binaryLabel(600, 400)))
	for i, want := range []string{"column price: treated as categorical instead of numeric, because 1000 of 1000 values", "as in 18.866, which is read as a decimal number; if it means 18866,"} {
		if len(p.Warnings) != 2 || !strings.Contains(p.Warnings[i], want) || !strings.Contains(text, want) {
			t.Errorf("warnings %q without %q in\n%s", p.Warnings, want, text)
		}
	}
}

// Before edition 3, the condition for deployment has the baseline as a number.
func TestLabels(t *testing.T) {
	price := integerColumn("price", 160)
	price.Numbers = &dataloader.Numbers{Min: 90_000, Max: 310_000, Deviation: 35_000}
	stars := dataloader.Column{Name: "stars", Type: dataloader.TypeNumber, Distinct: 10, Numbers: &dataloader.Numbers{Min: 0.5, Max: 5, Deviation: 1.06}}
	for name, c := range map[string]struct {
		label    dataloader.Column
		isNumber bool
	}{
		"half stars":         {stars, true},
		"repeated prices":    {price, true},
		"many classes":       {integerColumn("letter", 26), false},
		"balanced classes":   {binaryLabel(500, 500), false},
		"one in a hundred":   {binaryLabel(990, 10), false},
		"eight whole values": {integerColumn("grade", 8), false},
	} {
		_, text := propose(t, table(1000, numberColumn("price", 0), c.label))
		if !strings.Contains(text, "when: steps.evaluate.beats_baseline #") || strings.Contains(text, " predict: number") != c.isNumber {
			t.Errorf("%s: the kind of label or the baseline is wrong in\n%s", name, text)
		}
	}
}

// A table is rejected if many records are unreadable, or if a file lacks the label.
func TestMisreadTablesAreRejected(t *testing.T) {
	broken := table(100, numberColumn("price", 0), binaryLabel(60, 40))
	broken.Unreadable, broken.Errors = 30, []string{"a.csv:3: the record has 4 columns"}
	headerless := table(100, numberColumn("price", 0), binaryLabel(60, 40))
	headerless.Columns[1].Without = "2.csv"
	for want, profile := range map[string]*dataloader.Profile{
		"30 of 130 records cannot be read": broken, "2.csv lacks the column answer, which other files have": headerless,
	} {
		if _, err := New("days", profile, ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestCoordinateIsNotChosenAsLabel(t *testing.T) {
	p, _ := propose(t, table(1000, numberColumn("x", 0), numberColumn("y", 0), numberColumn("z", 0), binaryLabel(600, 400)))
	if p.Label != "answer" {
		t.Errorf("the label is %s", p.Label)
	}
	if p, _ = propose(t, table(1000, numberColumn("x", 0), numberColumn("y", 0), binaryLabel(600, 400))); p.Label != "y" {
		t.Errorf("the label is %s, want y", p.Label)
	}
}

// Ratings often end with the time at which they were given.
func TestTimestampIsNotChosenAsLabel(t *testing.T) {
	stamp := integerColumn("timestamp", 900)
	stamp.Stamps = true
	if p, _ := propose(t, table(1000, integerColumn("userId", 40), numberColumn("rating", 0), stamp)); p.Label != "rating" {
		t.Errorf("the label is %s", p.Label)
	}
}

func TestModels(t *testing.T) {
	for name, c := range map[string]struct {
		profile *dataloader.Profile
		layers  bool
	}{
		"numbers":         {table(150, numberColumn("length", 0), binaryLabel(100, 50)), true},
		"a few cities":    {table(2000, textColumn("city", 30, 1), numberColumn("age", 0), binaryLabel(1500, 500)), true},
		"users and items": {table(100_000, integerColumn("user_id", 4000), integerColumn("item_id", 9000), binaryLabel(80_000, 20_000)), false},
		"clicks are rare": {table(60_000, textColumn("site", 200, 1), integerColumn("ad_id", 34), binaryLabel(59_500, 500)), false},
		"sentences":       {table(5000, textColumn("message", 4900, 15), binaryLabel(4000, 1000)), false},
		"a huge table":    {table(2_000_000_000, numberColumn("price", 0), binaryLabel(1_900_000_000, 100_000_000)), true},
	} {
		p, _ := propose(t, c.profile)
		training := p.Training
		if (len(training.Units) > 0) != c.layers {
			t.Errorf("%s: layers %v", name, training.Units)
		}
		records := c.profile.Records * 8 / 10
		steps := training.Epochs * records / (training.Batch * training.Replicas)
		if steps < 450 || (training.Epochs > 1 && training.Epochs*records > 2*maxRecords) {
			t.Errorf("%s: %d epochs with %d × %d of %d records", name, training.Epochs, training.Replicas, training.Batch, records)
		}
	}
}

// A column that encodes the label yields a model that looks perfect and is useless.
func TestLeakByValue(t *testing.T) {
	label, paid, city := binaryLabel(500, 500), textColumn("paid", 2, 1), textColumn("city", 4, 1)
	for i := range uint64(1000) {
		label.Sample = append(label.Sample, 1+i%2)
		paid.Sample = append(paid.Sample, 7+i%2)
		city.Sample = append(city.Sample, 3+i%5)
	}
	id := integerColumn("row", 1000)
	for i := range uint64(1000) { // Each value occurs with one label only because it is unique.
		id.Sample = append(id.Sample, 1+i)
	}
	p, text := propose(t, table(1000, paid, city, id, label))
	if len(p.Warnings) != 1 || !strings.Contains(p.Warnings[0], "column paid: its value fully determines answer") || !strings.Contains(text, p.Warnings[0]) {
		t.Errorf("warnings %q in\n%s", p.Warnings, text)
	}
}

// Any column name must yield a valid workflow that names the column.
func TestNamesOfColumns(t *testing.T) {
	for _, name := range []string{"?", "-", "a: b", "a #b", "#", "'", `"`, "null", "1", "1e3", "true", "~", "{a", "[", "*x", "&x", "!x", "|", ">", "%", "@", "`", "ä ö", "a\nb", "$", "${x}"} {
		p, err := New("a.csv", table(1000, numberColumn("price", 0), numberColumn(name, 0), binaryLabel(600, 400)), name)
		if err != nil {
			t.Fatal(err)
		}
		compiled, err := workflow.Compile("workflow.yaml", p.Workflow("x"), workflow.Options{})
		if err != nil {
			t.Errorf("%q: %v", name, err)
			continue
		}
		split := compiled.Steps()[slices.IndexFunc(compiled.Steps(), func(s *weirv1.Step) bool { return s.GetOperator() == "split" })]
		var config workflow.SplitConfig
		if err := json.Unmarshal([]byte(split.GetConfig()), &config); err != nil || strings.ReplaceAll(config.Label, "$${", "${") != name { // A run reads $${ as ${.
			t.Errorf("%q: %v, the split has %s", name, err, split.GetConfig())
		}
	}
}

func TestClassesAreListedOnceIfTheirCaseDiffers(t *testing.T) {
	outcome := dataloader.Column{
		Name: "y", Type: dataloader.TypeText, Distinct: 3, Frequent: []dataloader.ValueCount{{Value: "No", Records: 50}, {Value: "Yes", Records: 30}, {Value: "YES", Records: 20}},
		InCase: []string{"YES", "Yes"}, InOneCase: []dataloader.ValueCount{{Value: "No", Records: 50}, {Value: "Yes", Records: 50}},
	}
	x := dataloader.Column{Name: "x", Type: dataloader.TypeNumber, Distinct: 90, Numbers: &dataloader.Numbers{Max: 1, Mean: 0.5, Deviation: 0.3}}
	p, err := Options{Label: "y"}.New("a.csv", table(100, x, outcome))
	if err != nil {
		t.Fatal(err)
	}
	if text := p.Split(); (!strings.Contains(text, "classes: [No, Yes] #") && !strings.Contains(text, `classes: ["No", "Yes"] #`)) || p.Classes != 2 {
		t.Errorf("%d classes in\n%s", p.Classes, text)
	}
}

// Overrides must appear in the workflow as idiomatic YAML.
func TestOverrides(t *testing.T) {
	name := "flats"
	p, err := New("orders.csv", table(1000, numberColumn("price", 0), textColumn("city", 30, 1), binaryLabel(600, 400)), "")
	if err != nil {
		t.Fatal(err)
	}
	text, err := p.WorkflowFor(Overrides{Name: "orders", Class: "net:Net", Deploy: &name, Settings: map[string]string{
		"train.model.arguments": `{"hidden":128}`, "train.epochs": "3", "split.categories": `["each(city)"]`, "train.optimizer": `{"name":"sgd"}`, "train.optimizer.rate": "0.5",
	}})
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{
		`model: {class: "net:Net", arguments: {hidden: 128}}`, "epochs: 3\n", `categories: ["each(city)"]`, "optimizer: {name: sgd, rate: 0.5}",
		"  evaluate:\n    operator: evaluate\n    with: {data: \"${steps.split.test}\", model: \"${steps.train.model}\"}\n\n",
		"deploy:\n    operator: deploy\n    with: {model: \"${steps.export.model}\", name: \"flats\"}\n",
	} {
		if !strings.Contains(text, line) {
			t.Errorf("there is no %q in\n%s", line, text)
		}
	}
	none := ""
	if text, err := p.WorkflowFor(Overrides{Name: "orders", Deploy: &none}); err != nil || strings.Contains(text, "deploy") {
		t.Errorf("%v in\n%s", err, text)
	}
	if _, err := p.WorkflowFor(Overrides{Name: "orders", Settings: map[string]string{"train.epoch": "3"}}); err == nil || !strings.Contains(err.Error(), `did you mean "epochs"?`) {
		t.Errorf("a setting that does not exist: %v", err)
	}
}

func TestWarnsOfARareClass(t *testing.T) {
	three := binaryLabel(600, 390)
	three.Distinct, three.Frequent = 3, append(three.Frequent, dataloader.ValueCount{Value: "maybe", Records: 10})
	x, sorted := numberColumn("x", 0), dataloader.Column{Name: "day", Type: dataloader.TypeDate, Distinct: 9, Sorted: true}
	for _, c := range []struct {
		feature, label dataloader.Column
		want           []string
	}{
		{x, binaryLabel(989, 11), []string{`"yes" is rare (11 of 1000`, "decision_threshold", "stratify"}},
		{sorted, binaryLabel(989, 11), []string{`"yes" is rare (11 of 1000`, "decision_threshold"}},
		{x, three, []string{`"maybe" is rare`, "stratify"}},
		{x, binaryLabel(900, 100), nil},
	} {
		p, _ := propose(t, table(1000, c.feature, c.label))
		for _, s := range append([]string{"decision_threshold", "stratify"}, c.want...) {
			if want := slices.Contains(c.want, s); strings.Contains(strings.Join(p.Warnings, "\n"), s) != want {
				t.Errorf("contains %q: want %t in %q", s, want, p.Warnings)
			}
		}
	}
}
