package registry

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// writeLines writes a file with a header, which may be empty, and the given number of lines.
func writeLines(t *testing.T, name, header string, records int, line func(random *rand.Rand) string) string {
	t.Helper()
	var text strings.Builder
	text.WriteString(header)
	random := rand.New(rand.NewPCG(1, 2))
	for range records {
		text.WriteString(line(random) + "\n")
	}
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestInitRecognizesLists(t *testing.T) {
	for _, c := range []struct{ open, separator, close, want string }{
		{"[", ", ", "]", "- each(history)"},
		{"['", "', '", "']", "- each(history)"},
		{"[", " ", "]", "- each(history)"},
		{"{", ",", "}", "- each(history)"},
		{"", " ", "", `each(history, " ")`},
		{"", ",", "", `each(history, ",")`},
		{"", "^", "", `each(history, "^")`},
		{"", ";", "", `each(history, ";")`},
		{"I have seen film ", " and ", " this year.", "- words(history)"},
	} {
		path := writeLines(t, "a.csv", "history,click\n", 300, func(random *rand.Rand) string {
			ids := make([]string, 1+random.IntN(6))
			for i := range ids {
				ids[i] = fmt.Sprint(random.IntN(60))
			}
			return fmt.Sprintf("%q,%d", c.open+strings.Join(ids, c.separator)+c.close, random.IntN(2))
		})
		if text, records := initAndSplit(t, path); !strings.Contains(text, c.want) || records != 300 {
			t.Errorf("%q: %d records; want %s in\n%s", c, records, c.want, text)
		}
	}
}

func TestInitRecognizesIDs(t *testing.T) {
	for _, names := range [][2]string{{"user", "item"}, {"userId", "movieId"}, {"uid", "iid"}, {"userid", "adid"}} {
		for _, base := range []int{0, 1_500_000_000} {
			path := writeLines(t, "a.csv", names[0]+","+names[1]+",channel,click\n", 500, func(random *rand.Rand) string {
				return fmt.Sprintf("%d,%d,c%d,%d", base+random.IntN(20), base+random.IntN(30), random.IntN(3), random.IntN(2))
			})
			if text, _ := initAndSplit(t, path); !strings.Contains(text, "- "+names[0]+"\n        - "+names[1]+"\n        - channel\n") {
				t.Errorf("%s from %d are not categories in\n%s", names, base, text)
			}
		}
	}
}

func TestInitTriesIntegersAsCategories(t *testing.T) {
	path := writeLines(t, "a.csv", "c1,size,click\n", 600, func(random *rand.Rand) string {
		id, size := random.IntN(40), random.IntN(30)
		chance := 0.05 + 0.6*float64(id%2) + 0.01*float64(size)
		return fmt.Sprintf("%d,%d,%t", id, size, random.Float64() < chance)
	})
	directory := filepath.Join(t.TempDir(), "x")
	text, err := run(t, "init", directory, "--data", path, "--model", "linear")
	if err != nil || !strings.Contains(text, "1 numeric column and 1 categorical column") || !strings.Contains(text, "integers of c1 as categories") {
		t.Errorf("%v\n%s", err, text)
	}
}

func TestInitRefusesRecordAsHeader(t *testing.T) {
	for name, c := range map[string]struct {
		line  func(random *rand.Rand) string
		flags string
	}{
		"movielens.tsv": {func(r *rand.Rand) string {
			return fmt.Sprintf("%d\t%d\t%d\t%d", 100+r.IntN(40), 200+r.IntN(30), 1+r.IntN(5), 880_000_000+r.IntN(9_000_000))
		}, "--header user,item,rating,time"},
		"amazon.csv": {func(r *rand.Rand) string {
			return fmt.Sprintf("A%09dX,B%09d,%d.0,%d", r.IntN(40), r.IntN(30), 1+r.IntN(5), 1_300_000_000+86400*r.IntN(900))
		}, "--header user,item,rating,time"},
		"criteo.tsv": {func(r *rand.Rand) string {
			return fmt.Sprintf("%d\t%d\t%d\t%d\tfa%06x", r.IntN(2), r.IntN(2), r.IntN(2), r.IntN(50), r.IntN(30))
		}, "--no-header --label column1"},
		"pairs.csv": {func(r *rand.Rand) string { return fmt.Sprintf("u%d,i%d", r.IntN(40), r.IntN(30)) }, "--header user,item"},
	} {
		path := writeLines(t, name, "", 500, c.line)
		if _, err := run(t, "init", filepath.Join(t.TempDir(), "x"), "--data", path); err == nil || !strings.Contains(err.Error(), c.flags) {
			t.Errorf("%s: got %v, want %s", name, err, c.flags)
		}
		if _, records := initAndSplit(t, path, strings.Fields(c.flags)...); records != 500 {
			t.Errorf("%s: %d records", name, records)
		}
	}
	line := func(r *rand.Rand) string { return fmt.Sprintf("%d,%d,%d", r.IntN(3000), r.IntN(3000), r.IntN(3000)) }
	for header, flags := range map[string][]string{"2019,2021,2023\n": nil, "0,1,2\n": nil, "50,10,99\n": {"--skip-rows", "0"}} {
		if _, records := initAndSplit(t, writeLines(t, "a.csv", header, 200, line), flags...); records != 200 {
			t.Errorf("%s: %d records", header, records)
		}
	}
}
