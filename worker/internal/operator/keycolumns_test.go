package operator_test

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/worker/internal/operator"
)

// followKeyAdvice returns settings with the replacement that a message suggests.
func followKeyAdvice(t *testing.T, message, settings string) string {
	t.Helper()
	advice := regexp.MustCompile(`write (\S+) instead of (\w+)`).FindStringSubmatch(message)
	if advice == nil {
		t.Fatalf("%s: no advice in %q", settings, message)
	}
	return edit.First(settings, advice[2]+`"`, advice[1]+`"`)
}

// A warning appears exactly if comparing the keys as strings gives another result, and following it gives that result.
func TestKeysWarnOfMergedSpellings(t *testing.T) {
	tables, r := newTables(t), rand.New(rand.NewPCG(3, 4))
	versions := []string{"1.1", "1.10", "1.100", "1.2", "2", "2.0", "3.50"}
	warned := 0
	for range 30 {
		text, values, written := "app,version\n", map[string]bool{}, map[string]bool{}
		for range 5 {
			app, version := string(rune('a'+r.IntN(2))), versions[r.IntN(len(versions))]
			number, _ := strconv.ParseFloat(version, 64)
			text, values[fmt.Sprint(app, number)], written[app+version] = text+app+","+version+"\n", true, true
		}
		data := tables.write("a.csv", text)
		for _, settings := range []string{
			`{"unique": ["app", "version"]}`,
			`{"unique": ["app", "version"], "sort": ["app"], "sort_first": true}`,
			`{"unique": ["app", "label"], "new": {"label": "text(version)"}}`,
			`{"group": ["app", "version"], "new": {"n": "count()"}}`,
		} {
			records, notes := tables.transformed(edition.Newest, data, settings)
			if records != fmt.Sprint(len(values)) || (notes == "") != (len(values) == len(written)) {
				t.Fatalf("%s: %s records, notes %q for\n%s", settings, records, notes, text)
			}
			if notes == "" {
				continue
			}
			warned++
			settings = followKeyAdvice(t, notes, settings)
			if records, notes = tables.transformed(edition.Newest, data, settings); records != fmt.Sprint(len(written)) || notes != "" {
				t.Fatalf("%s: %s records, notes %q for\n%s", settings, records, notes, text)
			}
		}
	}
	if warned == 0 {
		t.Error("no test case merged spellings")
	}
}

func TestJoinWarnsOfMergedSpellings(t *testing.T) {
	tables := newTables(t)
	data := tables.write("a.csv", "version\n1.1\n1.10\n1.2\n")
	join := func(other string) string {
		return fmt.Sprintf(`{"join": [{"on": "version = id", "data": %q, "otherwise": "drop"}]}`, tables.write("b.csv", other))
	}
	settings := join("id,name\n1.1,old\n1.2,new\n")
	records, notes := tables.transformed(edition.Newest, data, settings)
	if records != "3" || !strings.Contains(notes, `"1.1" and "1.10" count as the same key; if they are different, write exact(version)`) {
		t.Errorf("%s records, notes %q", records, notes)
	}
	settings = edit.First(settings, "version =", "exact(version) =")
	if records, notes = tables.transformed(edition.Newest, data, settings); records != "2" || notes != "" {
		t.Errorf("exact: %s records, notes %q", records, notes)
	}

	settings = join("id,name\n1.1,old\n1.10,new\n")
	_, err := tables.run(edition.Newest, operator.Transform, data, settings)
	if records, notes = tables.transformed(edition.Newest, data, followKeyAdvice(t, fmt.Sprint(err), settings)); records != "2" || notes != "" {
		t.Errorf("both spellings in the other table: %s records, notes %q", records, notes)
	}
}

func TestJoinWarnsIfNothingMatches(t *testing.T) {
	tables := newTables(t)
	data := tables.write("a.csv", "zip,n\n,1\n01067,2\n01069,3\n")
	for other, want := range map[string]string{
		"1067,x\n1069,y\n":  `in b.csv on zip: the data has keys such as "01067", and that table has keys such as "1067"`,
		",x\n":              "that table has no complete key",
		"1067,x\n01069,y\n": "",
	} {
		for _, onNoMatch := range []string{"keep", "drop"} {
			settings := fmt.Sprintf(`{"join": [{"on": "zip", "data": %q, "otherwise": %q}]}`, tables.write("b.csv", "zip,city\n"+other), onNoMatch)
			_, notes := tables.transformed(edition.Newest, data, settings)
			if (notes == "") != (want == "") || !strings.Contains(notes, want) || strings.Contains(notes, "\n") {
				t.Errorf("%q, %s: got %q, want %q", other, onNoMatch, notes, want)
			}
		}
	}
}
