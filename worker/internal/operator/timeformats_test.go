package operator_test

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/worker/internal/operator"
)

// transformed returns the number of records and the notes of a transform step.
func (t tables) transformed(e edition.Edition, data, settings string) (records, notes string) {
	t.Helper()
	outputs, err := t.run(e, operator.Transform, data, settings)
	if err != nil {
		t.Fatal(settings, err)
	}
	list, _ := outputs["notes"].([]string)
	return fmt.Sprint(outputs["records"]), strings.Join(list, "\n")
}

// A warning appears exactly if comparing the keys as times gives another result, and following it gives that result.
func TestKeysWarnOfTimesWithSeveralSpellings(t *testing.T) {
	tables, r := newTables(t), rand.New(rand.NewPCG(1, 2))
	layouts := []string{"2006-01-02", "02.01.2006", "2.1.2006", "2006-01-02T15:04:05Z", "20060102"}
	warned := 0
	const rounds = 40
	for range rounds {
		text := "site,sold at\na,31.12.2020\n"
		values, written := map[string]bool{"": true}, map[string]bool{"": true}
		for range 8 {
			site, location := string(rune('a'+r.IntN(2))), time.Date(2024, time.Month(1+r.IntN(4)), 1+r.IntN(4), 0, 0, 0, 0, time.UTC)
			line := site + "," + location.Format(layouts[r.IntN(len(layouts))]) + "\n"
			text, values[site+location.String()], written[line] = text+line, true, true
		}
		data := tables.write("a.csv", text)
		for _, setting := range []string{`"unique": ["site", "sold at"]`, `"group": ["site", "sold at"]`} {
			records, notes := tables.transformed(edition.TimeKeys-1, data, "{"+setting+"}")
			if records != fmt.Sprint(len(written)) || (notes == "") != (len(values) == len(written)) {
				t.Fatalf("%s: %s records, notes %q for\n%s", setting, records, notes, text)
			}
			if notes == "" {
				continue
			}
			warned++
			advice := regexp.MustCompile(`a\.csv:\d+: column sold at: .* add new: (.*)`).FindStringSubmatch(notes)
			if advice == nil {
				t.Fatal(notes)
			}
			records, notes = tables.transformed(edition.Newest, data, "{"+setting+`, "new": `+advice[1]+"}")
			if records != fmt.Sprint(len(values)) || notes != "" {
				t.Fatalf("%s with %s: %s records, notes %q for\n%s", setting, advice[1], records, notes, text)
			}
		}
	}
	if warned == 0 || warned == 2*rounds {
		t.Errorf("%d steps have a warning, want some with and some without", warned)
	}
}

func TestJoinWarnsOfTimesWithSeveralSpellings(t *testing.T) {
	tables := newTables(t)
	for _, c := range []struct{ left, right, want string }{
		{"2024-01-05 2024-03-13", "13.03.2024 2024-01-05", `left.csv:3: column at: the time "2024-03-13"`},
		{"02/01/2024", "2024-02-01", "left.csv:2"}, // The order of day and month is ambiguous.
		{"20240201", "2024-02-01", "left.csv:2"},
		{"2024-02-01", "2024-02-01 2024/2/1", "right.csv:3"},
		{"2024-02-01T10:00:00+02:00", "2024-02-01T08:00:00Z", "left.csv:2"},
		{"02/01/2024 01/02/2024", "01/02/2024", ""},
		{"1700000000000000001 5", "1700000000000000002 5", ""},
	} {
		write := func(name, keys string) string {
			return tables.write(name+".csv", "at,"+name+"\n"+strings.ReplaceAll(keys+" ", " ", ",1\n"))
		}
		settings := fmt.Sprintf(`{"join": [{"data": %q, "on": "at", "otherwise": "keep"}]}`, write("right", c.right))
		_, notes := tables.transformed(edition.TimeKeys-1, write("left", c.left), settings)
		if (notes == "") != (c.want == "") || !strings.Contains(notes, c.want) {
			t.Errorf("%s with %s: got %q, want %q", c.left, c.right, notes, c.want)
		}
	}
}

func TestKeysRejectTimesWithSeveralSpellings(t *testing.T) {
	tables := newTables(t)
	for keys, isRejected := range map[string]bool{
		"2024-03-13 13.03.2024":                          true,
		"02/01/2024 2/1/2024":                            true,
		"2024-02-01T10:00:00+02:00 2024-02-01T08:00:00Z": true,
		"02/01/2024 2024-02-01 2024-03-13 20240313":      true,
		"02/01/2024 2024-02-01":                          false, // They are equal only if the month comes first.
		"2024-03-13 2024-03-13 14.03.2024":               false,
	} {
		values := strings.Fields(keys)
		last := len(values) - 1
		data := tables.write("a.csv", "at,x\n"+strings.Join(values, ",1\n")+",1\n")
		right := tables.write("right.csv", "at,y\n"+values[last-1]+",1\n")
		for _, format := range []string{`{"unique": [%q]}`, `{"group": [%q]}`, `{"join": [{"data": "` + right + `", "on": %q, "otherwise": "keep"}]}`} {
			settings := fmt.Sprintf(format, "at")
			_, err := tables.run(edition.Newest, operator.Transform, data, settings)
			if (err != nil) != isRejected || (isRejected && !strings.Contains(err.Error(), "write exact(at)")) {
				t.Errorf("%s with %s: got %v", keys, settings, err)
			}
			tables.transformed(edition.Newest, data, fmt.Sprintf(format, "exact(at)"))
		}
	}
}
