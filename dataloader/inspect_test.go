package dataloader

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

func TestInspect(t *testing.T) {
	var text strings.Builder
	text.WriteString("id,when,price,city,empty\n")
	for i := range 10_000 {
		fmt.Fprintf(&text, "%d,2001-01-%02d 10:00,%.1f,%s,\n", i, 1+i/1000, float64(i%5)/2, []string{"Oslo", "Rome", "Oslo", ""}[i%4])
		if i%4000 == 1 {
			text.WriteString("1,2,3\nshort\n") // two invalid records
		}
	}
	p, err := Inspect(t.Context(), openFile, []string{writeFile(t, "a.csv.gz", text.String()).Path}, 0)
	if err != nil {
		t.Fatal(err)
	}
	if p.Records != 10_000 || p.Unreadable != 6 || len(p.Errors) != tabular.MaxListedErrors || !strings.HasPrefix(p.Errors[1], "a.csv.gz:5: the record has 1 columns") {
		t.Errorf("%d records, %d unreadable: %q", p.Records, p.Unreadable, p.Errors)
	}
	id, when, price, city, empty := p.Columns[0], p.Columns[1], p.Columns[2], p.Columns[3], p.Columns[4]
	if !id.Estimated || math.Abs(float64(id.Distinct)-10_000) > 600 || len(id.Frequent) > 0 { // three deviations
		t.Errorf("about %d ids, the most frequent %v", id.Distinct, id.Frequent)
	}
	if n := id.Numbers; id.Type != TypeInteger || n.Min != 0 || n.Max != 9999 || math.Abs(n.Mean-4999.5) > 1e-9 || math.Abs(n.Deviation-2886.75) > 0.01 {
		t.Errorf("ids: %+v", n)
	}
	if when.Type != TypeTime || !when.Sorted || when.Distinct != 10 || when.Estimated {
		t.Errorf("times: %+v", when)
	}
	if price.Type != TypeNumber || price.Distinct != 5 || price.Numbers.Max != 2 || math.Abs(price.Numbers.Mean-1) > 1e-9 {
		t.Errorf("prices: %+v %+v", price, price.Numbers)
	}
	if city.Type != TypeText || city.Missing != 2500 || !slices.Equal(city.Frequent, []ValueCount{{Value: "Oslo", Records: 5000}, {Value: "Rome", Records: 2500}}) {
		t.Errorf("cities: %+v", city)
	}
	if empty.Type != "" || empty.Missing != 10_000 {
		t.Errorf("empty column: %+v", empty)
	}
}

// All formats yield the same profile for the same records.
func TestInspectFormats(t *testing.T) {
	for _, file := range []string{"types.csv", "types.parquet", "types.jsonl", "types.npz", "types.npy.gz", "types.tfrecord.gz"} {
		p, err := Inspect(t.Context(), openFile, []string{"testdata/" + file}, 0)
		if err != nil {
			t.Fatal(err)
		}
		column := func(name string) Column {
			return p.Columns[slices.IndexFunc(p.Columns, func(c Column) bool { return c.Name == name })]
		}
		if c := column("city"); p.Records != 60 || c.Type != TypeText || c.Missing != 15 || c.Distinct != 3 {
			t.Errorf("%s: %d records, cities %+v", file, p.Records, c)
		}
		if c := column("int8"); c.Type != TypeInteger || c.Numbers.Min != -50 || c.Numbers.Max != 9 || c.Distinct != 60 {
			t.Errorf("%s: %+v %+v", file, c, c.Numbers)
		}
		if c := column("day"); c.Type != TypeDate {
			t.Errorf("%s: %+v", file, c)
		}
		if c := column("when"); c.Type != TypeTime || !c.Sorted {
			t.Errorf("%s: %+v", file, c)
		}
	}
}

// As a string, a one-element list looks like a number and a struct is empty, so the reader must report their types.
func TestInspectDetectsListsAndStructs(t *testing.T) {
	type index struct{ X int64 }
	type record struct {
		IDs   []int64 `parquet:",list"`
		Place index
		Age   int64
	}
	records := []record{{[]int64{5}, index{1}, 7}, {[]int64{6}, index{2}, 8}, {nil, index{3}, 9}}
	var lines, columns bytes.Buffer
	for _, r := range records {
		if err := json.NewEncoder(&lines).Encode(r); err != nil {
			t.Fatal(err)
		}
	}
	if err := parquet.Write(&columns, records); err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string][]byte{"a.jsonl": lines.Bytes(), "a.parquet": columns.Bytes()} {
		p, err := Inspect(t.Context(), openBytes(content), []string{name}, 0)
		if err != nil {
			t.Fatal(err)
		}
		ids, index, age := p.Columns[0], p.Columns[1], p.Columns[2]
		if ids.Type != TypeList || ids.Missing != 1 || ids.Distinct != 2 || ids.Numbers != nil || index.Type != TypeStructure || age.Type != TypeInteger {
			t.Errorf("%s: %+v, %+v, %+v", name, ids, index, age)
		}
	}
}

// A few mismatching values do not change a column's type, wherever they are. The first is reported as in a split.
func TestInspectTypeMismatches(t *testing.T) {
	var text, lines strings.Builder
	text.WriteString("x;day;mixed;price\n")
	for i := range 2000 {
		x, day, mixed := fmt.Sprint(i), fmt.Sprintf("2001-01-%02d", 1+i%28), fmt.Sprint(i)
		switch {
		case i == 0:
			x = "hello"
		case i == 7:
			day = "never"
		case i == 8:
			x = "-inf"
		case i%4 == 1:
			mixed = "some"
		}
		fmt.Fprintf(&text, "%s;%s;%s;1.%03d,5\n", x, day, mixed, i%1000)
		fmt.Fprintf(&lines, `{"x": "%s", "day": "%s", "mixed": "%s", "price": "1.%03d,5"}`+"\n", x, day, mixed, i%1000)
	}
	text.WriteString(";;;\n")
	lines.WriteString("{}\n")
	for name, content := range map[string]string{"a.csv": text.String(), "a.jsonl": lines.String()} {
		p, err := Inspect(t.Context(), openFile, []string{writeFile(t, name, content).Path}, 0)
		if err != nil {
			t.Fatal(err)
		}
		if p.Records != 2000 || strings.Contains(fmt.Sprint(p.Errors), "all values of the record are missing") != (name == "a.jsonl") {
			t.Errorf("%d valid and %d invalid records: %q", p.Records, p.Unreadable, p.Errors)
		}
		for i, want := range []Column{
			{Name: "x", Type: TypeInteger, Odd: 2, FirstOdd: `column x: "hello" is not a number`},
			{Name: "day", Type: TypeDate, Odd: 1, FirstOdd: `column day: "never" is not a time`},
			{Name: "mixed", Type: TypeText, Odd: 500, FirstOdd: `column mixed: "some" is not a number`},
			{Name: "price", Type: TypeText, Odd: 2000, FirstOdd: `column price: "1.000,5" is not a number: use a decimal point`},
		} {
			if name == "a.csv" && want.Name == "price" { // Only CSV files have decimal commas.
				want = Column{Type: TypeNumber}
			}
			if c := p.Columns[i]; c.Type != want.Type || c.Odd != want.Odd || c.Missing != 0 || (c.Odd > 0 && !strings.HasPrefix(c.FirstOdd, name+":")) || !strings.Contains(c.FirstOdd, want.FirstOdd) {
				t.Errorf("%s: %+v, want %+v", name, c, want)
			}
		}
	}
	if n, err := Inspect(t.Context(), openFile, []string{writeFile(t, "a.csv", text.String()).Path}, 10); err != nil || n.Records != 10 || !n.Partial {
		t.Errorf("%+v, %v: want 10 records", n, err)
	}
}

// Parquet rows are read in blocks, and numbered from 0 across them.
func TestInspectReportsParquetRowNumbers(t *testing.T) {
	type record struct{ X string }
	records := make([]record, 2*tabular.BlockRows+9)
	for i := range records {
		records[i].X = "5"
	}
	records[tabular.BlockRows+3].X = "hello"
	var content bytes.Buffer
	if err := parquet.Write(&content, records); err != nil {
		t.Fatal(err)
	}
	p, err := Inspect(t.Context(), openBytes(content.Bytes()), []string{"a.parquet"}, 0)
	if want := fmt.Sprintf(`a.parquet, row %d (row group 0): column X: "hello" is not a number`, tabular.BlockRows+3); err != nil || p.Columns[0].FirstOdd != want {
		t.Errorf("%v, %+v, want %q", err, p, want)
	}
}

// A file without records still reports its columns.
func TestInspectNoRecords(t *testing.T) {
	for name, content := range map[string]string{
		"a.csv": "x,y\n", "b.csv": "x,y\n1\n", "a.npy": npyFile("[('x', '<f4'), ('y', '|u1')]", "0", false, ""), "a.jsonl": "{\n", "a.svm": "", "a.tfrecord": "",
	} {
		p, err := Inspect(t.Context(), openFile, []string{writeFile(t, name, content).Path}, 0)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if hasHeader := !formatNamed(p.Format).has(headerless); p.Records != 0 || hasHeader != (len(p.Columns) == 2) {
			t.Errorf("%s: %+v", name, p)
		}
	}
}

// A frequent value is found among many distinct ones, and a column may first appear late in the file.
func TestInspectManyValues(t *testing.T) {
	var text strings.Builder
	for i := range 20_000 {
		value := fmt.Sprint("v", i)
		if i%3 == 0 {
			value = "often"
		}
		fmt.Fprintf(&text, "1 %d:1 # %s\n", 1+i/10_000, value)
	}
	p, err := Inspect(t.Context(), openFile, []string{writeFile(t, "a.svm", text.String()).Path}, 0)
	if err != nil {
		t.Fatal(err)
	}
	if c := p.Columns[2]; c.Name != "f2" || c.Missing != 0 || math.Abs(c.Numbers.Mean-0.5) > 1e-9 {
		t.Errorf("late feature: %+v %+v", c, c.Numbers)
	}
	counter := newValueCounter(1)
	for line := range strings.Lines(text.String()) {
		counter.add(line[strings.Index(line, "#"):])
	}
	distinct, estimated, frequent := counter.summary(3)
	if !estimated || math.Abs(float64(distinct)-13_334) > 800 || len(frequent) != 1 || frequent[0].Value != "# often\n" || frequent[0].Records < 6600 {
		t.Errorf("about %d values, the most frequent %v", distinct, frequent)
	}
}

func BenchmarkInspect(b *testing.B) {
	content := tableCSV(100_000)
	b.SetBytes(int64(len(content)))
	for b.Loop() {
		if _, err := Inspect(b.Context(), openBytes([]byte(content)), []string{"a.csv"}, 0); err != nil {
			b.Fatal(err)
		}
	}
}

// 1/5/2023 alone is ambiguous, but other values in its column may determine the order.
func TestInspectTimes(t *testing.T) {
	formats := []struct {
		column, layout string
		want           Column
	}{
		{"slashes", "2006/01/02", Column{Type: TypeDate, Sorted: true}},
		{"short", "2006-1-2", Column{Type: TypeDate, Sorted: true}},
		{"minutes", "2006-01-02T15:04", Column{Type: TypeTime, Sorted: true}},
		{"offset", "2006-01-02 15:04:05-07:00", Column{Type: TypeTime, Sorted: true}},
		{"named", "Jan 2, 2006", Column{Type: TypeDate, Sorted: true}},
		{"day first", "2/1/2006", Column{Type: TypeDate, Sorted: true, Orders: []string{"DMY"}}},
		{"month first", "01/02/2006 15:04", Column{Type: TypeTime, Sorted: true, Orders: []string{"MDY"}}},
		{"dots", "02.01.06", Column{Type: TypeDate, Sorted: true, Orders: []string{"DMY"}}},
		{"digits", "20060102", Column{Type: TypeDate, Sorted: true}},
		{"hours", "06010215", Column{Type: TypeTime, Sorted: true}},
		{"seconds", "", Column{Type: TypeInteger, Stamps: true}},
		{"early", "2/1/2006", Column{Type: TypeDate, Orders: []string{"DMY", "MDY"}}},
		{"version", "", Column{Type: TypeText}},
	}
	var header, text []string
	for _, f := range formats {
		header = append(header, f.column)
	}
	for i := range 200 {
		ts := time.Date(2026, 1, 1, 5+i, 30, 0, 0, time.UTC).AddDate(0, 0, i)
		var fields []string
		for _, f := range formats {
			switch f.column {
			case "seconds":
				fields = append(fields, fmt.Sprint(ts.Unix()))
			case "early":
				fields = append(fields, time.Date(2026, time.Month(1+i%12), 1+i%5, 0, 0, 0, 0, time.UTC).Format(f.layout))
			case "version":
				fields = append(fields, fmt.Sprintf("%d.%d.%d", i%3, i%20, i))
			default:
				fields = append(fields, ts.Format(f.layout))
			}
		}
		text = append(text, strings.Join(fields, ";"))
	}
	content := strings.Join(header, ";") + "\n" + strings.Join(text, "\n")
	p, err := Inspect(t.Context(), openBytes([]byte(content)), []string{"a.csv"}, 0)
	if err != nil {
		t.Fatal(err)
	}
	for i, f := range formats {
		c := p.Columns[i]
		if c.Type != f.want.Type || c.Sorted != f.want.Sorted || c.Stamps != f.want.Stamps || !slices.Equal(c.Orders, f.want.Orders) || c.Odd > 0 {
			t.Errorf("%s: %+v", f.column, c)
		}
	}
	if term := p.Columns[6].TimeTerm("month"); term != "month(month first, MDY)" {
		t.Error(term)
	}
}

// Later files may have other columns than the first, which determines the columns of a training job.
func TestInspectFilesWithOtherColumns(t *testing.T) {
	contents := map[string]string{"1.csv": "x,y,label\n1,2,a\n", "2.csv": "label,X,x\nb,3,4\n", "3.csv": "label,x,y\na,5,6\n"}
	open := func(ctx context.Context, path string) (Input, error) {
		return openBytes([]byte(contents[path]))(ctx, path)
	}
	p, err := Inspect(t.Context(), open, []string{"1.csv", "2.csv", "3.csv"}, 0)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, c := range p.Columns {
		got = append(got, fmt.Sprint(c.Name, " ", c.Without, " ", c.Foreign))
	}
	if want := []string{"x  false", "y 2.csv false", "label  false", "X 1.csv true"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

// The error for a record with too many fields suggests the likely cause.
func TestExtraFieldsErrorSuggestsFix(t *testing.T) {
	for content, want := range map[string]string{
		"t,y\n\"say \\\"a, b\\\"\",1\n": `escape a quote inside a quoted field as "", not as \"`,
		"t,y\n1,a,0\n2,b,1\n":           "if the first column holds row names, add a name for it to the header",
		"t,y\na,0\n1,b,1\n":             `unexpected "1" in column 3`,
	} {
		p, err := Inspect(t.Context(), openBytes([]byte(content)), []string{"a.csv"}, 0)
		if err != nil || len(p.Errors) == 0 || !strings.HasSuffix(p.Errors[0], want) {
			t.Errorf("%q: %+v, %v, want %q", content, p, err, want)
		}
	}
}

// The sample is bounded, covers the whole table, and has the same records for all columns.
func TestSampleIsSpreadOverAllRecords(t *testing.T) {
	const records = 10_000
	var text strings.Builder
	text.WriteString("x,double,gap\n")
	for i := range records {
		gap := ""
		if i >= records/2 {
			gap = "late"
		}
		fmt.Fprintf(&text, "%d,%d,%s\n", i, 2*i, gap)
	}
	p, err := Inspect(t.Context(), openFile, []string{writeFile(t, "a.csv", text.String()).Path}, 0)
	if err != nil {
		t.Fatal(err)
	}
	x, double, gap := p.Columns[0].Sample, p.Columns[1].Sample, p.Columns[2].Sample
	if len(x) < maxSampled/2-1 || len(x) > maxSampled || len(double) != len(x) || len(gap) != len(x) {
		t.Fatalf("%d, %d and %d values", len(x), len(double), len(gap))
	}
	numLate := 0
	for _, hash := range gap {
		if hash != 0 {
			numLate++
		}
	}
	if fraction := float64(numLate) / float64(len(gap)); fraction < 0.49 || fraction > 0.51 {
		t.Errorf("fraction with a value is %v, want 0.5", fraction)
	}
}
