package dataloader

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

const numVisits = 1200 // more than two blocks

// visits returns a split of a table in which x is the index of the record. A tenth of the records are sick, which is
// spelled in two ways, and each patient has 20 consecutive records.
func visits(t *testing.T) Description {
	var b strings.Builder
	b.WriteString("x,patient,sick\n")
	for i := range numVisits {
		fmt.Fprintf(&b, "%d,%d,%s\n", i, i/20, []string{"0", "1", "1.0"}[max(1-i%10, 0)*(1+i/10%2)])
	}
	return Description{
		Edition: edition.Newest, Files: []File{writeFile(t, "visits.csv", b.String())}, Label: "sick", Normalize: "none", Holdout: 0.2, Seed: 5,
	}
}

// membersOf returns column x of a stored dataset, and checks that all readers select the same records.
func membersOf(t *testing.T, stored Dataset) (members []int) {
	t.Helper()
	var d Dataset
	content, _ := json.Marshal(stored)
	if err := json.Unmarshal(content, &d); err != nil {
		t.Fatal(err)
	}
	table, err := Open(t.Context(), openFile, d)
	if err != nil {
		t.Fatal(err)
	}
	for r := range table.Records() {
		members = append(members, int(table.Block(r, r+1).Features[0]))
	}
	var texts []int
	err = ReadTexts(t.Context(), openFile, d, []string{"x"}, func(fields []string) error {
		x, err := strconv.Atoi(fields[0])
		texts = append(texts, x)
		return err
	})
	if err != nil || !slices.Equal(texts, members) {
		t.Fatalf("ReadTexts returned %v, %v; Open returned %v", texts, err, members)
	}
	if head, err := Head(t.Context(), openFile, d, 1); err != nil || int(head.Features[0]) != members[0] {
		t.Fatalf("Head returned %v, %v; want record %d", head.Features, err, members[0])
	}
	return members
}

// setsOf returns the training, validation and test sets, and checks that each record is in exactly one.
func setsOf(t *testing.T, d Description) (sets [3][]int) {
	t.Helper()
	parts, err := Divide(t.Context(), openFile, d)
	if err != nil {
		t.Fatal(err)
	}
	sets[trainingSet], sets[testSet] = membersOf(t, parts.Train), membersOf(t, parts.Test)
	if parts.Validation != nil {
		sets[validationSet] = membersOf(t, *parts.Validation)
	}
	checkComplete(t, sets[:]...)
	return sets
}

func checkComplete(t *testing.T, sets ...[]int) {
	t.Helper()
	all := slices.Sorted(slices.Values(slices.Concat(sets...)))
	if len(all) != numVisits || len(slices.Compact(all)) != numVisits {
		t.Fatalf("the sets have %d records, want each of %d once", len(all), numVisits)
	}
}

// countBy returns the number of records for each value of key.
func countBy(records []int, key func(int) int) map[int]int {
	counts := make(map[int]int)
	for _, r := range records {
		counts[key(r)]++
	}
	return counts
}

func isSick(record int) int    { return max(1-record%10, 0) }
func patientOf(record int) int { return record / 20 }

func TestStratifiedSetsHaveExactShares(t *testing.T) {
	d := visits(t)
	d.Stratify = true
	withoutValidation := setsOf(t, d)
	d.Validation = 0.1
	sets := setsOf(t, d)
	for set, want := range map[subset]int{trainingSet: 84, validationSet: 12, testSet: 24} {
		if got := countBy(sets[set], isSick); got[1] != want || got[0] != 9*want {
			t.Errorf("set %d has the classes %v, want %d and %d", set, got, 9*want, want)
		}
	}
	if !slices.Equal(sets[testSet], withoutValidation[testSet]) {
		t.Error("the validation set changed the test set")
	}
	d.Classes = []string{"1", "0"}
	if !slices.Equal(sets[testSet], setsOf(t, d)[testSet]) {
		t.Error("the order of the classes changed the test set")
	}
	d.Seed++
	if slices.Equal(sets[testSet], setsOf(t, d)[testSet]) {
		t.Error("the seed did not change the test set")
	}
}

func TestNumericLabelIsStratifiedByDeciles(t *testing.T) {
	d := visits(t)
	d.Label, d.Predict, d.Stratify = "patient", "number", true
	deciles := countBy(setsOf(t, d)[testSet], func(r int) int { return r / 120 })
	for decile := range 10 {
		if deciles[decile] != 24 {
			t.Fatalf("the test set has the deciles %v, want 24 records of each", deciles)
		}
	}
}

func TestGroupedSplits(t *testing.T) {
	for name, c := range map[string]struct {
		groupSplit, holdOut string
		perPatient          [3]int // records in each set, for the patients that occur in it
		isTest              func(record int) bool
	}{
		"together":      {perPatient: [3]int{20, 20, 20}},
		"together last": {holdOut: "last", perPatient: [3]int{20, 20, 20}, isTest: func(r int) bool { return r >= 960 }},
		"within":        {groupSplit: "within", perPatient: [3]int{14, 2, 4}},
		"within last":   {groupSplit: "within", holdOut: "last", perPatient: [3]int{14, 2, 4}, isTest: func(r int) bool { return r%20 >= 16 }},
	} {
		t.Run(name, func(t *testing.T) {
			d := visits(t)
			d.Group, d.GroupSplit, d.HoldOut, d.Validation = "patient", c.groupSplit, c.holdOut, 0.1
			sets := setsOf(t, d)
			for set, size := range [3]int{840, 120, 240} {
				for patient, n := range countBy(sets[set], patientOf) {
					if n != c.perPatient[set] || len(sets[set]) != size {
						t.Fatalf("set %d has %d records, %d of patient %d; want %d and %d", set, len(sets[set]), n, patient, size, c.perPatient[set])
					}
				}
			}
			if c.isTest != nil && slices.ContainsFunc(sets[testSet], func(r int) bool { return !c.isTest(r) }) {
				t.Errorf("the test set %v is not at the end", sets[testSet])
			}
		})
	}
}

func TestIgnoredGroupsDoNotChangeTheSplit(t *testing.T) {
	d := visits(t)
	want := setsOf(t, d)
	d.Group, d.GroupSplit = "patient", "none"
	if got := setsOf(t, d); !slices.Equal(got[testSet], want[testSet]) {
		t.Errorf("test set %v, want %v", got[testSet], want[testSet])
	}
}

func TestFoldsAreDisjointAndComplete(t *testing.T) {
	for _, group := range []string{"", "patient"} {
		for _, stratify := range []bool{false, true} {
			d := visits(t)
			d.Folds, d.Group, d.Stratify, d.Validation = 3, group, stratify, 0.1
			var folds [][]int
			for d.Fold = 1; d.Fold <= d.Folds; d.Fold++ {
				sets := setsOf(t, d)
				test := sets[testSet]
				if len(test) != 400 || len(sets[validationSet]) != 120 || (stratify && countBy(test, isSick)[1] != 40) || (group != "" && len(countBy(test, patientOf)) != 20) {
					t.Errorf("group %q, stratify %v: fold %d is %v", group, stratify, d.Fold, test)
				}
				folds = append(folds, test)
			}
			checkComplete(t, folds...)
		}
	}
}

// A stored dataset does not list its records, so a change of the assignment would move them between the sets of
// existing runs.
func TestAssignmentIsStable(t *testing.T) {
	d := visits(t)
	d.Stratify = true
	stratified := setsOf(t, d)[testSet][:5]
	d.Group, d.Folds, d.Fold = "patient", 20, 1
	grouped := setsOf(t, d)[testSet]
	if got, want := fmt.Sprint(stratified, countBy(grouped, patientOf)), "[0 4 8 9 21] map[47:20 56:20 59:20]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestImpossibleSplitsAreRejected(t *testing.T) {
	for want, change := range map[string]func(*Description){
		`column "patient" has 60 distinct values, but this split needs at least 61`: func(d *Description) { d.Group, d.Folds, d.Fold = "patient", 61, 1 },
		`group: visits.csv has no column "patiant" (did you mean "patient"?`:        func(d *Description) { d.Group = "patiant" },
		`column "sick" is the label`:          func(d *Description) { d.Group = "sick" },
		"must be between 1 and 3, got 4":      func(d *Description) { d.Folds, d.Fold = 3, 4 },
		"conflicts with 'holdout_rows: last'": func(d *Description) { d.Stratify, d.HoldOut = true, "last" },
		"no records are held out":             func(d *Description) { d.Stratify, d.Holdout = true, 0 },
		"neither a column nor a valid":        func(d *Description) { d.Weight = "x +" },
		"cannot use aggregates":               func(d *Description) { d.Weight = "mean(x)" },
		"weight: visits.csv has no column":    func(d *Description) { d.Weight = "2 * w" },
		"is 0 for all":                        func(d *Description) { d.Weight = "0 * x" },
		"visits.csv:2: column x: the weight must be finite and at least 0, got -1": func(d *Description) { d.Weight = "x - 1" },
	} {
		d := visits(t)
		change(&d)
		if _, err := Divide(t.Context(), openFile, d); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// Records that are invalid in their weight, their group or a feature alternate, in every kind of reader.
func TestInvalidRolesAreBadRecords(t *testing.T) {
	fields := []Field{{Name: "x", Storage: StoreInteger}, {Name: "f", Storage: StoreNumber}, {Name: "my weight", Storage: StoreNumber}, {Name: "g"}, {Name: "y", Storage: StoreInteger}}
	var records [][]string
	for i := range numVisits {
		record := []string{strconv.Itoa(i), "0.5", strconv.Itoa(i % 7), "g" + strconv.Itoa(i/30), strconv.Itoa(i / 10 % 2)}
		if kind := i % 10; kind < 4 {
			record[[]int{2, 1, 2, 3}[kind]] = []string{"-1", "", "", ""}[kind]
		}
		records = append(records, record)
	}
	for _, name := range []string{"t.csv", "t.jsonl", "t.parquet"} {
		parts, err := Divide(t.Context(), openFile, Description{
			Edition: edition.Newest, Files: []File{writeFile(t, name, string(encodeAll(t, name, fields, records, 700)))}, Label: "y",
			Normalize: "none", Holdout: 0.25, Weight: "my weight", Group: "g", BadRecords: 480,
		})
		if err != nil {
			t.Fatal(name, err)
		}
		members := membersOf(t, parts.Train)
		if len(members) != 540 || len(parts.Train.Schema.Features) != 2 {
			t.Fatalf("%s: %d training records with the features %v", name, len(members), parts.Train.Schema.Features)
		}
		table, err := Map(writeTable(t, parts.Train))
		if err != nil {
			t.Fatal(err)
		}
		b, classWeights := table.Block(0, len(members)), make([]float64, 2)
		for r, x := range members {
			if x%10 < 4 || b.Weights[r] != float32(x%7) || (r > 0 && (b.Groups[r] == b.Groups[r-1]) != (x/30 == members[r-1]/30)) {
				t.Fatalf("%s: record %d has weight %g and group %x", name, x, b.Weights[r], b.Groups[r])
			}
			classWeights[x/10%2] += float64(x % 7)
		}
		if !slices.Equal(parts.Train.Schema.ClassWeights, classWeights) {
			t.Errorf("%s: class weights %v, want %v", name, parts.Train.Schema.ClassWeights, classWeights)
		}
		var drawn model.Batch
		table.Batch([]int{300, 5}, &drawn)
		if !slices.Equal(drawn.Weights, []float32{b.Weights[300], b.Weights[5]}) || !slices.Equal(drawn.Groups, []uint64{b.Groups[300], b.Groups[5]}) {
			t.Errorf("%s: Batch returned weights %v and groups %x", name, drawn.Weights, drawn.Groups)
		}
		if got := len(table.GroupBy(-1).starts) - 1; got != 30 {
			t.Errorf("%s: GroupBy found %d groups, want 30", name, got)
		}
	}
}

func TestWeightFormulas(t *testing.T) {
	file := writeFile(t, "t.csv", "x,day,city,y\n2,2025-02-28,Rome,true\n4,\"Mar 2, 2025\",Oslo,false\n")
	for weight, want := range map[string][]float32{
		"y == 1 ? 5 : 1": {5, 1}, "y ? 3 : 1": {3, 1}, "1 / x": {0.5, 0.25}, "2": {2, 2},
		`city == "Oslo"`: {0, 1}, `day >= "2025-03-01" ? 2 : 1`: {1, 2},
	} {
		d := Description{Edition: edition.Newest, Files: []File{file}, Label: "y", Ignore: []string{"day", "city"}, Weight: weight}
		parts, err := Divide(t.Context(), openFile, d)
		if err != nil {
			t.Fatal(weight, err)
		}
		table, err := Open(t.Context(), openFile, parts.Train)
		if err != nil {
			t.Fatal(weight, err)
		}
		if got := table.Block(0, 2).Weights; !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", weight, got, want)
		}
	}
}

func TestOtherTablesNeedNoRoleColumns(t *testing.T) {
	schema := model.Schema{Edition: edition.Newest, Features: []model.Feature{{Name: "x", Scale: 1}}, Label: "y", Classes: []string{"a", "b"}, Weight: "w", Group: "g"}
	for content, want := range map[string]string{"x,y\n1,a\n": "", "x,y,w\n1,a,2\n": "w", "x,y,g,w\n1,a,u,2\n": "wg"} {
		d, err := DescribeLike(t.Context(), openFile, []File{writeFile(t, "t.csv", content)}, nil, schema)
		if err != nil || d.Schema.Weight+d.Schema.Group != want {
			t.Errorf("%q: weight %q, group %q, error %v", content, d.Schema.Weight, d.Schema.Group, err)
		}
	}
}

func TestUnscaledKeepsRawValues(t *testing.T) {
	file := writeFile(t, "t.csv", "a,b,y\n10,1,100\n,2,300\n30,,500\n50,4,700\n")
	for _, imputation := range []string{"mean", "keep"} {
		parts, err := Divide(t.Context(), openFile, Description{
			Edition: edition.Newest, Files: []File{file}, Label: "y", Predict: "number", Normalize: "robust",
			Missing: map[string]string{"a": imputation}, MissingIndicator: true, BadRecords: 1,
		})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := model.New(model.Spec{}, parts.Train.Schema); (err != nil) != (imputation == "keep") {
			t.Errorf("missing: %s: a linear model returned %v", imputation, err)
		}
		table, err := Open(t.Context(), openFile, parts.Train.WithSchema(parts.Train.Schema.Unscaled()))
		if err != nil {
			t.Fatal(err)
		}
		b := table.Block(0, table.Records())
		if got, want := fmt.Sprint(b.Features, b.Targets), fmt.Sprint([]float64{10, 1, math.NaN(), 2, 50, 4}, []int{100, 300, 700}); got != want {
			t.Errorf("missing: %s: got %s, want %s", imputation, got, want)
		}
	}
}

func TestPredictionsInALabeledFileAreNotFeatures(t *testing.T) {
	file := writeFile(t, "labeled.csv", "x,weir_prediction,y,"+LabelTimeColumn+"\n"+strings.Repeat("1,0,a,5\n2,1,b,6\n", 20))
	parts, err := Divide(t.Context(), openFile, Description{Edition: edition.Newest, Files: []File{file}, Label: "y", Holdout: 0.5})
	if features := parts.Train.Schema.Features; err != nil || len(features) != 1 || features[0].Name != "x" {
		t.Errorf("features %v, error %v", features, err)
	}
}

func TestIdentifiersOfARequestLogAreNotFeatures(t *testing.T) {
	log := writeFile(t, "log.csv", "x,weir_answer,y,weir_id,weir_record\n"+strings.Repeat("1,,a,order-1,0\n2,,b,,1\n", 20))
	for _, e := range []edition.Edition{edition.First, edition.Newest} {
		parts, err := Divide(t.Context(), openFile, Description{Edition: e, Files: []File{log}, Label: "y", Ignore: []string{"weir_answer"}, Holdout: 0.5})
		if features := parts.Train.Schema.Features; err != nil || len(features) != 1 || features[0].Name != "x" {
			t.Errorf("edition %d: features %v, error %v", e, features, err)
		}
	}
}
