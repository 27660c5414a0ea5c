package dataloader

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// In every format, an embedding is equivalent to one numeric column per element.
func TestVectorsAreColumnsOfNumbers(t *testing.T) {
	type embedded struct {
		N      int64     `parquet:"n" json:"n"`
		Vector []float64 `parquet:"vector,list" json:"vector"`
		Tags   []int64   `parquet:"tags,list" json:"tags"`
		Y      int64     `parquet:"y" json:"y"`
	}
	type nullable struct {
		N      int64      `parquet:"n"`
		Vector []*float32 `parquet:"vector,list"`
		Tags   []int64    `parquet:"tags,list"`
		Y      int64      `parquet:"y"`
	}
	seed := rand.Uint64()
	random := rand.New(rand.NewPCG(seed, 0))
	var rows []embedded
	var pointers []nullable
	plain, lines := strings.Builder{}, bytes.Buffer{}
	plain.WriteString("n,vector0,vector1,vector2,tags,y\n")
	for i := range 3 * tabular.BlockRows {
		r := embedded{int64(i), []float64{float64(random.IntN(900)) / 8, float64(random.IntN(9)), 0.5}, []int64{1, int64(i % 3)}, int64(i % 2)}
		var vector []*float32
		for _, x := range r.Vector {
			x32 := float32(x) // exact, because all values are multiples of 1/8
			vector = append(vector, &x32)
		}
		rows, pointers = append(rows, r), append(pointers, nullable{r.N, vector, r.Tags, r.Y})
		fmt.Fprintf(&plain, "%d,%v,%v,%v,1|%d,%d\n", i, r.Vector[0], r.Vector[1], r.Vector[2], i%3, i%2)
		if err := json.NewEncoder(&lines).Encode(r); err != nil {
			t.Fatal(err)
		}
	}
	var doubles, floats bytes.Buffer
	if err := parquet.Write(&doubles, rows, parquet.PageBufferSize(999)); err != nil {
		t.Fatal(err)
	}
	if err := parquet.Write(&floats, pointers); err != nil {
		t.Fatal(err)
	}
	files := []struct{ name, content string }{
		{"a.csv", plain.String()}, {"a.jsonl", lines.String()}, {"a.parquet", doubles.String()}, {"b.parquet", floats.String()},
	}
	for _, categories := range [][]string{nil, {"each(tags)"}} {
		var want *Table
		for _, f := range files {
			d := Description{Files: []File{{Path: f.name}}, Label: "y", Categories: categories, Holdout: 0.2}
			if categories == nil {
				d.Ignore = []string{"tags"}
			}
			train, _, err := Describe(t.Context(), openBytes([]byte(f.content)), d)
			if err != nil {
				t.Fatalf("%s: %v", f.name, err)
			}
			var names []string
			for _, feature := range train.Schema.Features {
				names = append(names, feature.Name)
			}
			if want := []string{"n", "vector0", "vector1", "vector2"}; !slices.Equal(names, want) {
				t.Fatalf("%s: features %v, want %v", f.name, names, want)
			}
			got, err := Open(t.Context(), openBytes([]byte(f.content)), train)
			if err != nil {
				t.Fatalf("%s: %v", f.name, err)
			}
			if want == nil {
				want = got
			}
			if !reflect.DeepEqual(got, want) {
				t.Errorf("seed %d: %s yields a different table", seed, f.name)
			}
		}
	}
}

// ReadRecords, which reads prediction input, also finds vector elements by name.
func TestReadRecordsFindsVectorElements(t *testing.T) {
	type record struct {
		N int64     `parquet:"n" json:"n"`
		V []float64 `parquet:"v,list" json:"v"`
	}
	rows := []record{{7, []float64{1.5, 2, 3}}, {8, []float64{4, 5.5, 6}}, {9, nil}}
	var lines, columns bytes.Buffer
	for _, r := range rows {
		if err := json.NewEncoder(&lines).Encode(r); err != nil {
			t.Fatal(err)
		}
	}
	if err := parquet.Write(&columns, rows); err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string][]byte{"a.jsonl": lines.Bytes(), "a.parquet": columns.Bytes()} {
		var got []string
		err := ReadRecords(t.Context(), openBytes(content), name, []string{"v2", "n", "v0", "v1"}, nil, nil, false, func(string) {}, func(fields []string, _ func(int, error) error) error {
			got = append(got, strings.Join(fields, " "))
			return nil
		})
		if want := []string{"3 7 1.5 2", "6 8 4 5.5", " 9  "}; err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: %q, %v, want %q", name, got, err, want)
		}
	}
}

func TestInvalidVectorsAreRejected(t *testing.T) {
	type record struct {
		V []float64 `parquet:"v,list"`
		Y int64     `parquet:"y"`
	}
	var short, missing bytes.Buffer
	for content, rows := range map[*bytes.Buffer][]record{
		&short: {{[]float64{1, 2.5}, 0}, {[]float64{1}, 1}}, &missing: {{[]float64{1, 2.5}, 0}, {nil, 1}},
	} {
		if err := parquet.Write(content, rows); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct{ name, content, want string }{
		{"a.parquet", short.String(), "row 1 (row group 0): column v: the list has 1 values, but the lists in other records have 2; only fixed-length lists"},
		{"a.parquet", missing.String(), "row 1 (row group 0): column v: the value is missing"},
		{"a.jsonl", `{"v": [1, 2.5], "y": 0}` + "\n" + `{"v": [1], "y": 1}`, "expected a number, got a list"},
		{"a.jsonl", `{"v": [1, 2], "y": 0}` + "\n" + `{"v": [1, 4], "y": 1}`, "expected a number, got a list"},
	} {
		_, _, err := Describe(t.Context(), openBytes([]byte(c.content)), Description{Files: []File{{Path: c.name}}, Label: "y", Holdout: 0.5})
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %s", c.name, err, c.want)
		}
	}
}
