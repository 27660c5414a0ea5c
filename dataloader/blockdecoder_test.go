package dataloader

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
)

// awkwardCSV returns records whose fields differ in their spelling, their length and their last byte.
func awkwardCSV(random *rand.Rand, records int) []byte {
	pick := func(values ...string) string { return values[random.IntN(len(values))] }
	text, ids := []byte("label,x,name,id,count,time\n"), 1<<random.IntN(20)
	for range records {
		name := pick("", " ", "7", "7.0", " 7", "07", "true", "1", "NA", "?", "1e+05", "100000", "é", "e\u0301", "abcdefé", "a", "a\x00", "a\x00\x00",
			"aa", "aaa", "aaaa", "aaaaa", "abcdefgh", "abcdefgi", "abcdefgh1", "abcdefgh2", `"a,b"`, `"a"`, `"say ""a"""`)
		id := strings.Repeat("0", random.IntN(3)*3) + fmt.Sprintf("%x", random.IntN(ids)) + pick("", "", "", ".0")
		text = fmt.Appendf(text, "%s,%s,%s,%s,%s,%s\n", pick("0", "1", "1.0"), pick("1", "", "2.5"), name, id,
			pick("", "?", "-3", "0.5", fmt.Sprint(random.IntN(ids))),
			pick("", "2024-01-02", "2024-01-02T03:04:05+02:00", fmt.Sprintf("2024-03-04 %02d:%02d:00", random.IntN(24), random.IntN(60))))
	}
	return text
}

// D22: decoding chunks by column yields the blocks, the summary and the sample of keys that decoding record by record does.
func TestColumnsEqualRecords(t *testing.T) {
	for seed := range uint64(200) {
		random, files := rand.New(rand.NewPCG(seed, 3)), new(memoryFiles)
		d := &Decoding{BlockRecords: 1 << random.IntN(12), Numbers: []string{"x"}, Optional: []bool{true}, Label: "label"}
		for _, category := range []string{
			"name", "id", "count", "exact(name)", "hash(id, 50)", "log(count)", "vocabulary(name, a, 7)", "name * id", "hour(time) * weekday(time)",
			"elapsed(time)", "bin(count, 10) * name * day(time)",
		} {
			if random.IntN(3) == 0 {
				d.Categories = append(d.Categories, category)
			}
		}
		records := 1 + random.IntN(4*d.BlockRecords)
		if seed == 0 { // Every index of a batch is used.
			d.BlockRecords, d.Categories, records = tabular.MaxBatchRecords, []string{"id"}, 0
		}
		content := awkwardCSV(random, records)
		for i := 0; seed == 0 && i < d.BlockRecords; i++ {
			content = fmt.Appendf(content, "1,1,a,%d,1,\n", i)
		}
		decoder, err := d.parse(edition.Newest)
		if err != nil {
			t.Fatal(err)
		}
		store := newMemoryBlocks()
		cache := &BlockCache{Store: store}
		f := cache.attach([]File{files.add("1.csv", content)}, tabular.Rules{Edition: edition.Newest}, decoder)[0].cached.decodings[0]
		got, err := f.store(t.Context(), files.open, f.linesDecoder(false))
		if err != nil {
			t.Fatalf("seed %d: by column: %v", seed, err)
		}
		want, err := f.store(t.Context(), files.open, f.decodeRecords)
		if err != nil {
			t.Fatalf("seed %d: by record: %v", seed, err)
		}
		for i, hash := range want.Index.Blocks {
			if !bytes.Equal(store.objects[f.blockKey(i, got.Index.Blocks[i])], store.objects[f.blockKey(i, hash)]) {
				t.Fatalf("seed %d: block %d of %q differs", seed, i, d.Categories)
			}
		}
		if got.Keys.ZeroBits != want.Keys.ZeroBits || fmt.Sprint(got.Keys.Uses) != fmt.Sprint(want.Keys.Uses) {
			t.Fatalf("seed %d: the samples of the keys differ", seed)
		}
		if !reflect.DeepEqual(got.Summary.Traits, want.Summary.Traits) {
			t.Fatalf("seed %d: the traits differ", seed)
		}
		for column, want := range want.Summary.Spellings {
			got := got.Summary.Spellings[column]
			if fmt.Sprint(got.Several()) != fmt.Sprint(want.Several()) || !slices.Equal(got.Vocabulary(), want.Vocabulary()) {
				t.Fatalf("seed %d: the spellings of %s differ", seed, column)
			}
		}
	}
}

// An invalid categorical field is reported with its line, although a column has none.
func TestInvalidFieldInColumn(t *testing.T) {
	useSmallBlocks(t)
	files := new(memoryFiles)
	content := append(awkwardCSV(rand.New(rand.NewPCG(1, 2)), 500), "1,1,a,b,many,\n"...)
	d := Description{
		Edition: edition.Newest, Files: []File{files.add("1.csv", content)}, Label: "label", Holdout: 0.2,
		Categories: []string{"log(count)"}, Ignore: []string{"x", "name", "id", "time"}, Blocks: &BlockCache{Store: newMemoryBlocks()},
	}
	if _, err := Divide(t.Context(), files.open, d); err == nil || !strings.Contains(err.Error(), `1.csv:502: column count: "many" is not a number`) {
		t.Errorf("got %v", err)
	}
}
