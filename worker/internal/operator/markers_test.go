package operator_test

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/worker/internal/operator"
)

const shipments = `n,cc,amount,sent at
1,NA,2,2025-03-01
2,US,#DIV/0!,2025-03-02
3,,NA,NA
4,null,#REF!,2025-03-04
5,DE,3,2025-03-05
`

func TestQuotedMarkersAreStrings(t *testing.T) {
	tables := newTables(t)
	data := tables.write("a.csv", shipments)
	for _, c := range []struct {
		where, want string
		warns       bool
	}{
		{`cc in ["NA", "US"]`, "1 2", false},
		{`cc not in ["NA", "US"]`, "5", false},
		{`"NA" == cc`, "1", false},
		{`cc != "NA"`, "2 5", false},
		{`text(cc) == "NA"`, "1", false},
		{`text(cc) != "US"`, "1 4 5", false},
		{`code != "US"`, "1 4 5", false},
		{`cc == ""`, "1 3 4", false},
		{`missing(cc)`, "1 3 4", false},
		{`not missing(cc) and cc != "US"`, "5", false},
		{`cc != "US"`, "5", true},
		{`cc + "x" == "NA"`, "", true},
		{`column("sent at") > "2025-03-03"`, "4 5", false},
		{`amount > 1`, "1 5", false},
	} {
		settings := `{"new": {"code": "text(cc)"}, "columns": ["n"], "where": ` + strconv.Quote(c.where) + `}`
		if got, err := tables.column(edition.Newest, data, settings); err != nil || strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %q, error %v; want %s", c.where, got, err, c.want)
		}
		outputs, _ := tables.run(edition.Newest, operator.Transform, data, settings)
		if warns := strings.Contains(fmt.Sprint(outputs["notes"]), "if it is a real value, write text("); warns != c.warns {
			t.Errorf("%s: got notes %q", c.where, outputs["notes"])
		}
	}
	const expect = `{"expect": ["cc != \"NA\""]}`
	if _, err := tables.run(edition.Newest, operator.Check, data, expect); err == nil || !strings.Contains(err.Error(), "1 of 5 records") {
		t.Errorf("check: got error %v", err)
	}
	if _, err := tables.column(2, data, `{"where": "amount > 1"}`); err == nil {
		t.Error("edition 2 reads #DIV/0! as a missing value")
	}
}

func TestAdviceForArithmeticWithTimesWorks(t *testing.T) {
	tables := newTables(t)
	data := tables.write("a.csv", shipments)
	minus := func(x string) string { return `{"new": {"r": ` + strconv.Quote(x+" - "+x) + `}}` }
	_, err := tables.column(edition.Newest, data, minus(`column("sent at")`))
	advice := regexp.MustCompile(`seconds\(.*\)`).FindString(fmt.Sprint(err))
	if got, failure := tables.column(edition.Newest, data, minus(advice)); failure != nil || strings.Join(got, ",") != "0,0,,0,0" {
		t.Errorf("after %v: got %q, error %v", err, got, failure)
	}
}

func TestSplitWarnsOfCodesThatAreMerged(t *testing.T) {
	tables := newTables(t)
	data := tables.write("a.csv", "cc,y\n"+strings.Repeat("NA,1\nEU,2\n,3\n", 20))
	const settings = `{"label": "y", "predict": "number", "categories": ["cc"], "holdout": 0.2`
	outputs, err := tables.run(edition.Newest, operator.Split, data, settings+"}")
	advice := regexp.MustCompile(`set missing_values: (\[.*?\])`).FindStringSubmatch(fmt.Sprint(outputs["notes"]))
	if err != nil || advice == nil {
		t.Fatalf("got notes %q, error %v", outputs["notes"], err)
	}
	outputs, err = tables.run(edition.Newest, operator.Split, data, settings+`, "missing_values": `+advice[1]+"}")
	var train dataloader.Dataset
	if encoded, _ := json.Marshal(outputs["train"]); err != nil || json.Unmarshal(encoded, &train) != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(train.Schema.Vocabulary["cc"]); got != "[EU NA]" || outputs["notes"] != nil {
		t.Errorf("got values %s and notes %q", got, outputs["notes"])
	}
}

func TestCheckLocatesDuplicatesBelowATitle(t *testing.T) {
	tables := newTables(t)
	data := tables.write("a.csv", "Prices\n\nn;p\n1;2,5\n2;2,5\n")
	_, err := tables.run(edition.Newest, operator.Check, data, `{"expect": ["unique(p)"]}`)
	if err == nil || !strings.Contains(err.Error(), "a.csv:5: ") {
		t.Errorf("got error %v", err)
	}
}
