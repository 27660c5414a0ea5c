package parquet

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model"
)

// FuzzParquet runs checkParquet on arbitrary input.
func FuzzParquet(f *testing.F) {
	for _, seed := range parquetFiles(f) {
		f.Add(seed)
	}
	f.Fuzz(checkParquet)
}

// The test corrupts random bytes of valid files. Their pages have checksums, as those of most writers do.
func TestDamagedParquetFiles(t *testing.T) {
	for i, valid := range parquetFiles(t) {
		rng := rand.New(rand.NewPCG(uint64(i), 1))
		for range 150 {
			corrupt := bytes.Clone(valid)
			for range 1 + rng.IntN(3) {
				corrupt[rng.IntN(len(corrupt))] = byte(rng.Uint32())
			}
			checkParquet(t, corrupt)
		}
	}
}

func BenchmarkRead(b *testing.B) {
	content := numbersInGroups(b, 30_000, -1, 10_000)
	var block tabular.Block
	b.ReportAllocs()
	for b.Loop() {
		r, err := NewReader("a.parquet", memoryFile{bytes.NewReader(content)})
		if err != nil {
			b.Fatal(err)
		}
		if err := r.Bind("label", false, []string{"x", "y"}); err != nil {
			b.Fatal(err)
		}
		r.Classify = func(string) (int32, error) { return 0, nil }
		for err == nil {
			err = r.ReadBlock(&block)
		}
		if !errors.Is(err, io.EOF) {
			b.Fatal(err)
		}
	}
	b.ReportMetric(30_000*float64(b.N)/b.Elapsed().Seconds(), "records/s")
}

func parquetFiles(t testing.TB) [][]byte {
	files := [][]byte{numbersFile(t, 70, -1), numbersFile(t, 0, -1), listFile(t, parquet.Repeated(parquet.String()), randomLists(30))}
	for _, name := range []string{"types.parquet", "lists.parquet", "booleans-v1.parquet", "booleans-v2.parquet"} {
		whole, err := os.ReadFile(filepath.Join("../../../testdata", name))
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, whole)
	}
	return files
}

// checkParquet reads a file, which may be rejected but must not cause a panic or yield a non-finite value. List columns
// become categories, alternately by element and as a whole.
func checkParquet(t *testing.T, content []byte) {
	r, err := NewReader("fuzz.parquet", memoryFile{bytes.NewReader(content)})
	if err != nil {
		return
	}
	r.maxBytes = 1 << 20
	var names, values []string
	for i, column := range r.file.Root().Columns() {
		switch repeated, _, err := listShape(column); {
		case err != nil || r.Header[i] == "label":
		case repeated == nil:
			names = append(names, r.Header[i])
		case len(values)%2 == 0:
			values = append(values, "each("+r.Header[i]+")")
		default:
			values = append(values, r.Header[i])
		}
	}
	categories, err := model.ParseCategories(values)
	if err != nil {
		return
	}
	if r.Bind("label", false, names) != nil || r.BindCategories(categories) != nil {
		return
	}
	r.Classify = func(class string) (int32, error) {
		if class == "" {
			t.Error("empty class accepted")
		}
		return 0, nil
	}
	for {
		var b tabular.Block
		err := r.ReadBlock(&b)
		if err != nil {
			if !errors.Is(err, io.EOF) && !strings.HasPrefix(err.Error(), "fuzz.parquet") {
				t.Errorf("the error does not name the file: %v", err)
			}
			return
		}
		if !kernel.Finite(b.Features) || len(b.Features) != b.Rows*len(names) || len(b.Classes) != b.Rows {
			t.Errorf("invalid block: %d records, %d classes, features %v", b.Rows, len(b.Classes), b.Features)
		}
		keys := b.Rows * len(categories)
		if len(categories) > 0 { // The first category is a list.
			keys = 0
			for _, n := range b.Counts {
				keys += int(n)
			}
		}
		if len(b.Keys) != keys {
			t.Errorf("block of %d records has %d keys, want %d", b.Rows, len(b.Keys), keys)
		}
	}
}

// BenchmarkReadLists reads lists with an average of two elements.
func BenchmarkReadLists(b *testing.B) {
	const records = 50_000
	lists := make([][]string, records)
	for i := range lists {
		for j := range i % 5 {
			lists[i] = append(lists[i], fmt.Sprint("tag", i*(j+1)%1000))
		}
	}
	plain := parquet.String()
	for name, node := range map[string]parquet.Node{"dictionary": parquet.Encoded(plain, &parquet.RLEDictionary), "plain": plain} {
		content := listFile(b, parquet.Optional(parquet.List(parquet.Optional(node))), lists, parquet.PageBufferSize(1<<16), parquet.MaxRowsPerRowGroup(records))
		for _, category := range []string{"each(tags)", "tags"} {
			b.Run(name+"/"+category, func(b *testing.B) {
				categories, err := model.ParseCategories([]string{category})
				if err != nil {
					b.Fatal(err)
				}
				var into tabular.Block
				b.ReportAllocs()
				for b.Loop() {
					r, err := NewReader("a.parquet", memoryFile{bytes.NewReader(content)})
					if err := errors.Join(err, r.Bind("label", true, nil), r.BindCategories(categories)); err != nil {
						b.Fatal(err)
					}
					for err == nil {
						err = r.ReadBlock(&into)
					}
					if !errors.Is(err, io.EOF) {
						b.Fatal(err)
					}
				}
				b.ReportMetric(records*float64(b.N)/b.Elapsed().Seconds(), "records/s")
			})
		}
	}
}

type numberRow struct {
	X     *float64 `parquet:"x,optional"`
	Y     int32    `parquet:"y"`
	Label string   `parquet:"label,dict"`
}

// numbersFile returns a Parquet file with row groups of 30 rows, in which x is null in the row missing.
func numbersFile(t testing.TB, rows, missing int) []byte {
	t.Helper()
	return numbersInGroups(t, rows, missing, 30)
}

func numbersInGroups(t testing.TB, rows, missing int, group int64, options ...parquet.WriterOption) []byte {
	t.Helper()
	var b bytes.Buffer
	options = append(options, parquet.MaxRowsPerRowGroup(group), parquet.PageBufferSize(int(2*group)))
	w := parquet.NewGenericWriter[numberRow](&b, options...)
	for i := range rows {
		x := float64(i) / 3
		row := numberRow{X: &x, Y: int32(i), Label: fmt.Sprint(i % 2)}
		if i == missing {
			row.X = nil
		}
		if _, err := w.Write([]numberRow{row}); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// listFile returns a Parquet file with the columns label and tags, in pages of a few hundred bytes and row groups of
// 400 rows. The label is the row index.
func listFile(t testing.TB, tags parquet.Node, lists [][]string, options ...parquet.WriterOption) []byte {
	t.Helper()
	schema := parquet.NewSchema("lists", parquet.Group{"tags": tags, "label": parquet.Leaf(parquet.DoubleType)})
	leaf, _ := schema.Lookup(schema.Columns()[1]...)
	isOptional := leaf.Node.Optional()
	var content bytes.Buffer
	w := parquet.NewWriter(&content, append([]parquet.WriterOption{schema, parquet.PageBufferSize(300), parquet.MaxRowsPerRowGroup(400)}, options...)...)
	for i, list := range lists {
		row := parquet.Row{parquet.DoubleValue(float64(i)).Level(0, 0, 0)}
		for j, text := range list {
			row = append(row, parquet.ByteArrayValue([]byte(text)).Level(min(j, 1), leaf.MaxDefinitionLevel, 1))
		}
		if len(list) == 0 {
			emptyLevel := leaf.MaxDefinitionLevel - 1
			if isOptional {
				emptyLevel--
			}
			row = append(row, parquet.NullValue().Level(0, emptyLevel, 1))
		}
		if _, err := w.WriteRows([]parquet.Row{row}); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return content.Bytes()
}

// randomLists returns deterministic lists of 0 to 4 strings, with an occasional long one.
func randomLists(records int) [][]string {
	lists := make([][]string, records)
	for i := range lists {
		for j := range i % 5 * (1 + i%97/96*200) {
			lists[i] = append(lists[i], fmt.Sprint("tag", (i*i+j)%(7+i%300)))
		}
	}
	return lists
}

// memoryFile is an input file in memory.
type memoryFile struct{ *bytes.Reader }

func (memoryFile) Close() error { return nil }
