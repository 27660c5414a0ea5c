package dataloader

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/weir-ml/weir/internal/edition"
)

// member is the logical content of a record, independent of its spelling in a file.
type member struct {
	user   *int64
	active bool
	city   string
	late   bool
}

var cities = []string{"Zürich", "Köln", "Málaga", "Oslo", "naïve – €"}

// spell returns the record's values in randomly chosen spellings that programs produce.
func (m member) spell(random *rand.Rand) (user, active, city, late string) {
	pick := func(values ...string) string { return values[random.IntN(len(values))] }
	spellBool := func(b bool) string {
		if b {
			return pick("true", "True", "TRUE", "1", "1.0")
		}
		return pick("false", "False", "FALSE", "0", "0.0", "-0")
	}
	if m.user != nil {
		user = fmt.Sprint(*m.user) + pick("", ".0", ".00", ".")
	}
	decomposed := strings.NewReplacer("ü", "u\u0308", "ö", "o\u0308", "á", "a\u0301", "ï", "i\u0308").Replace(m.city)
	cp1252 := strings.NewReplacer("ü", "\xfc", "ö", "\xf6", "á", "\xe1", "ï", "\xef", "–", "\x96", "€", "\x80").Replace(m.city)
	return user, spellBool(m.active), pick(m.city, " "+m.city, decomposed, cp1252), spellBool(m.late)
}

func parquetOf[R, T any](t *testing.T, members []R, row func(R) T) []byte {
	t.Helper()
	var content bytes.Buffer
	rows := make([]T, len(members))
	for i, m := range members {
		rows[i] = row(m)
	}
	if err := parquet.Write(&content, rows); err != nil {
		t.Fatal(err)
	}
	return content.Bytes()
}

// The same records in many spellings and formats must yield bit-identical tables.
func TestSpellingsAndFormatsYieldIdenticalTables(t *testing.T) {
	const seed = 7
	random := rand.New(rand.NewPCG(seed, 0))
	members := make([]member, 2000)
	for i := range members {
		if user := random.Int64N(300) + 1<<40; user%10 > 0 {
			members[i].user = &user
		}
		members[i].active, members[i].city, members[i].late = random.IntN(2) == 0, cities[random.IntN(len(cities))], random.IntN(3) == 0
	}
	float := func(x *int64) *float64 {
		if x == nil {
			return nil
		}
		return new(float64(*x))
	}
	boolToInt := func(b bool) int64 {
		if b {
			return 1
		}
		return 0
	}
	type stringRow struct {
		User, Active, City, Late string
	}
	type integers struct {
		User   *int64
		Active int64
		City   string
		Late   int64
	}
	type floats struct {
		User   *float64
		Active float64
		City   string
		Late   float64
	}
	type booleans struct {
		User         *int64
		Active, Late bool
		City         string
	}
	var mixed, plain, lines strings.Builder
	mixed.WriteString("User,Active,City,Late\n")
	plain.WriteString("City,Late,User,Active\n")
	spelled := make([]stringRow, len(members))
	spellingCounts := map[string]int{} // spellings by user
	for i, m := range members {
		s := &spelled[i]
		s.User, s.Active, s.City, s.Late = m.spell(random)
		if m.user != nil && spellingCounts[s.User] == 0 {
			spellingCounts[s.User] = 1
			spellingCounts[fmt.Sprint("user ", *m.user)]++
		}
		fmt.Fprintf(&mixed, "%s,%s,%s,%s\n", s.User, s.Active, s.City, s.Late)
		user := ""
		if m.user != nil {
			user = fmt.Sprint(*m.user)
		}
		fmt.Fprintf(&plain, "%s,%t,%s,%d\n", m.city, m.late, user, boolToInt(m.active))
		switch {
		case m.user == nil:
			user = "null"
		case i%2 == 0:
			user += ".0"
		}
		fmt.Fprintf(&lines, `{"City": %q, "User": %s, "Late": %d.0, "Active": %t}`+"\n", m.city, user, boolToInt(m.late), m.active)
	}
	files := map[string][]byte{
		"plain.csv": []byte(plain.String()), "mixed.csv": []byte(mixed.String()), "a.jsonl": []byte(lines.String()),
		"texts.parquet":    parquetOf(t, spelled, func(s stringRow) stringRow { return s }),
		"integers.parquet": parquetOf(t, members, func(m member) integers { return integers{m.user, boolToInt(m.active), m.city, boolToInt(m.late)} }),
		"floats.parquet": parquetOf(t, members, func(m member) floats {
			return floats{float(m.user), float64(boolToInt(m.active)), m.city, float64(boolToInt(m.late))}
		}),
		"truths.parquet": parquetOf(t, members, func(m member) booleans { return booleans{m.user, m.active, m.late, m.city} }),
	}
	d := Description{
		Edition: edition.Newest, Label: "Late", Holdout: 0.2, Seed: 1,
		Categories: []string{"User", "hash(Active, 1000)", "City", "vocabulary(City, Zürich, Köln)", "vocabulary(Active, True)", "Active * City"},
	}
	maps.DeleteFunc(spellingCounts, func(name string, spellings int) bool { return spellings < 2 })
	var want *Table
	for _, name := range slices.Sorted(maps.Keys(files)) {
		d.Files = []File{{Path: name}}
		merged := make(map[string]int)
		d.Merged = func(column string, values int, _ [2]string) { merged[column] = values }
		train, _, err := Describe(t.Context(), openBytes(files[name]), d)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if classes := fmt.Sprint(train.Schema.Classes); classes != "[0 1]" && classes != "[false true]" && classes != "[-0 1]" {
			t.Errorf("%s: classes %s", name, classes)
		}
		wantMerged := map[string]int{}
		if name == "mixed.csv" || name == "texts.parquet" {
			wantMerged = map[string]int{"User": len(spellingCounts), "Active": 2, "City": 4, "Late": 2}
		}
		if !maps.Equal(merged, wantMerged) {
			t.Errorf("%s: values with several spellings: %v, want %v", name, merged, wantMerged)
		}
		table, err := Open(t.Context(), openBytes(files[name]), train)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if want == nil {
			want = table
		}
		if !slices.Equal(table.keys, want.keys) || !slices.Equal(table.categories, want.categories) || !slices.Equal(table.labels, want.labels) {
			t.Errorf("seed %d: %s differs from the first file: %d keys, want %d", seed, name, len(table.keys), len(want.keys))
		}
	}
	// Edition 1 does not merge spellings.
	d.Edition, d.Files = 1, []File{{Path: "mixed.csv"}}
	content := bytes.ReplaceAll(bytes.ReplaceAll(files["mixed.csv"], []byte("True"), []byte("1")), []byte("False"), []byte("0"))
	train, _, err := Describe(t.Context(), openBytes(bytes.ToValidUTF8(content, nil)), d)
	if err != nil || len(train.Schema.Classes) < 4 {
		t.Errorf("edition 1: classes %v, %v", train.Schema.Classes, err)
	}
}

// Long numbers are compared by their digits, even in formats with a numeric type.
func TestLongNumbersStayDistinct(t *testing.T) {
	const a, b = "12345678901234567890", "12345678901234567891"
	var want []uint64
	for name, content := range map[string]string{
		"a.csv":    fmt.Sprintf("f1,label\n%s,1\n%s.0,0\n%s,1\n%s.00,0\n", a, b, b, a),
		"a.jsonl":  fmt.Sprintf(`{"f1":%s.0,"label":1}`+"\n"+`{"f1":%s,"label":0}`+"\n"+`{"f1":%s.0,"label":1}`+"\n"+`{"f1":%s.0,"label":0}`, a, b, b, a),
		"a.libsvm": fmt.Sprintf("+1 1:%s\n0 1:%s\n+1 1:%s.0\n0 1:%s\n", a, b, b, a),
	} {
		d := Description{Edition: edition.Newest, Files: []File{{Path: name}}, Label: "label", Categories: []string{"f1"}, Holdout: 0.25, HoldOut: "last"}
		train, _, err := Describe(t.Context(), openBytes([]byte(content)), d)
		if err != nil {
			t.Fatal(err)
		}
		table, err := Open(t.Context(), openBytes([]byte(content)), train)
		if err != nil {
			t.Fatal(err)
		}
		if want == nil {
			want = table.keys
		}
		if len(want) != 2 || !slices.Equal(table.keys, want) || !slices.Equal(train.Schema.Classes, []string{"0", "1"}) || !slices.Equal(table.labels, []int32{1, 0, 1}) {
			t.Errorf("%s: keys %x, want %x; classes %q, labels %v", name, table.keys, want, train.Schema.Classes, table.labels)
		}
	}
}

// Only features that lose significant precision as float32 are reported.
func TestPrecisionLossIsReported(t *testing.T) {
	var text strings.Builder
	text.WriteString("seconds,metres,latitude,year,number,constant,label\n")
	for i := range 200 {
		fmt.Fprintf(&text, "%d,%.2f,%.5f,%d,%d,1700000001,%d\n", 1_700_000_000+i*7, 5_334_567+float64(i)/100, 52+float64(i)/1000, 2000+i%20, 5_000_000+i%20, i%2)
	}
	var reported []string
	d := Description{Files: []File{writeFile(t, "a.csv", text.String())}, Label: "label", Holdout: 0.5}
	d.Coarse = func(column string, step float64) { reported = append(reported, fmt.Sprint(column, " ", step)) }
	load(t, d)
	if want := []string{"seconds 128", "metres 0.5"}; !slices.Equal(reported, want) {
		t.Errorf("reported %q, want %q", reported, want)
	}
}

func TestTotalPrecisionLossIsReported(t *testing.T) {
	for name, format := range map[string]struct{ header, record string }{
		"a.csv":   {"reading,constant,sum,label\n", "%.3f,50000001,%s,%.3f\n"},
		"a.jsonl": {"", `{"reading": %.3f, "constant": 50000001, "sum": %s, "label": %.3f}` + "\n"},
	} {
		for _, labelRange := range []float64{1, 20} { // The label rounds to one value, or to a few.
			text := []byte(format.header)
			for i := range 100 {
				share := float64(i) / 100
				text = fmt.Appendf(text, format.record, 5e7+share, []string{"0.3", "0.30000000000000004"}[i%2], -1e8+labelRange*share)
			}
			var reported []string
			d := Description{Edition: edition.Newest, Files: []File{writeFile(t, name, string(text))}, Label: "label", Predict: "number", Holdout: 0.5}
			d.Coarse = func(column string, step float64) { reported = append(reported, fmt.Sprint(column, " ", step)) }
			load(t, d)
			if want := []string{"reading 4", "label 8"}; !slices.Equal(reported, want) {
				t.Errorf("%s, labels within %v: reported %q, want %q", name, labelRange, reported, want)
			}
		}
	}
}
