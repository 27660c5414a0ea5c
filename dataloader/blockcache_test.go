package dataloader

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/model"
)

// memoryBlocks is a BlockStore in memory. beforePut, if not nil, may fail a write.
type memoryBlocks struct {
	mu        sync.Mutex
	objects   map[string][]byte
	beforePut func(key string) error
}

func newMemoryBlocks() *memoryBlocks { return &memoryBlocks{objects: make(map[string][]byte)} }

func (s *memoryBlocks) Get(_ context.Context, key string) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.objects[key], nil
}

func (s *memoryBlocks) Put(_ context.Context, key string, content []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.beforePut != nil {
		if err := s.beforePut(key); err != nil {
			return err
		}
	}
	s.objects[key] = bytes.Clone(content)
	return nil
}

func (s *memoryBlocks) Touch(ctx context.Context, key string) (bool, error) {
	content, err := s.Get(ctx, key)
	return content != nil, err
}

func (s *memoryBlocks) DeleteAll(_ context.Context, prefix string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.objects, func(key string, _ []byte) bool { return strings.HasPrefix(key, prefix) })
	return nil
}

// memoryFiles holds input files, and counts the bytes that are read from them in sequence.
type memoryFiles struct {
	contents map[string][]byte
	read     atomic.Int64
}

func (m *memoryFiles) add(name string, content []byte) File {
	if m.contents == nil {
		m.contents = make(map[string][]byte)
	}
	m.contents[name] = content
	return File{Path: name, SHA256: fmt.Sprintf("%x", sha256.Sum256(content)), Bytes: int64(len(content))}
}

func (m *memoryFiles) open(_ context.Context, path string) (Input, error) {
	return countedInput{memoryFile{bytes.NewReader(m.contents[path])}, &m.read}, nil
}

func refuseFiles(_ context.Context, path string) (Input, error) {
	return nil, errors.New(path + " was opened again")
}

// useSmallBlocks makes every dataset large, with blocks of a few dozen records.
func useSmallBlocks(t *testing.T) {
	small, size, progress, outlines := maxSmallBytes, blockBytes, progressBlocks, outlineBlocks
	maxSmallBytes, blockBytes, progressBlocks, outlineBlocks = 0, 4<<10, 4, 2
	t.Cleanup(func() { maxSmallBytes, blockBytes, progressBlocks, outlineBlocks = small, size, progress, outlines })
}

// ordersCSV returns records with every kind of column. Some flaws make a file unfit for parsing in chunks, or invalid.
func ordersCSV(random *rand.Rand, records int, flaw string) []byte {
	var text bytes.Buffer
	pick := func(values ...string) string { return values[random.IntN(len(values))] }
	lineEnd := pick("\n", "\r\n")
	text.WriteString("bought,price,age,user,city,tags,stars,time,size,visit" + lineEnd)
	for i := range records {
		price, city, tags := fmt.Sprint(random.IntN(9000)), pick("Rome", "Oslo", "", `"Paris, TX"`, "7", "7.0"), []string{}
		for range random.IntN(4) {
			tags = append(tags, pick("new", "sale", "gift", "large", "red"))
		}
		if i == records/2 {
			switch flaw {
			case "two lines":
				city = "\"New\nYork\""
			case "stray quotes": // They may be in different blocks.
				city = "\"Rome" + strings.Repeat(",,,2024-01-01 00:00:00,1,v1,extra\n1,1,1,u1,Oslo", 1+random.IntN(150)) + "\""
			case "windows-1252":
				city = "Z\xfcrich"
			case "empty line":
				text.WriteString(lineEnd)
			case "invalid":
				price = "cheap"
				text.WriteString(",1,1,u1,Rome,,,2024-01-01 00:00:00,1,v1" + lineEnd + "1,2" + lineEnd)
				text.WriteString("maybe,1,1,u1,Rome,,,2024-01-01 00:00:00,1," + lineEnd)
			}
		}
		fmt.Fprintf(&text, "%s,%s,%s,u%d,%s,%s,%s,2024-%02d-11 %02d:30:00,%s,v%d%s", pick("1", "0", "0", "1.0"), price, pick("", "31", "47.5", "NA"),
			random.IntN(100_000), city, strings.Join(tags, "|"), strings.Join(slices.Repeat([]string{pick("1", "2.5")}, len(tags)), "|"),
			1+random.IntN(12), random.IntN(24), pick("1", "2", "3", pick("4", "?")), i/5, lineEnd)
	}
	return text.Bytes()
}

// randomOrders returns a split of ordersCSV with random settings, in a random format.
func randomOrders(t *testing.T, random *rand.Rand, files *memoryFiles) (d Description, flaw string) {
	d = Description{
		Edition: edition.Newest, Label: "bought", Holdout: 0.2, Seed: random.Uint64(), Missing: map[string]string{"age": "mean"},
		Ignore: []string{"user", "city", "tags", "stars", "time", "size", "visit"},
	}
	for _, category := range []string{
		"user", "city", "log(price)", "city * hour(time)", "elapsed(time)", "size", "each(tags)", "mean(each(tags), stars)", "hash(user, 50)",
	} {
		if random.IntN(2) == 0 {
			d.Categories = append(d.Categories, category)
		}
	}
	d.Ignore = slices.DeleteFunc(d.Ignore, func(column string) bool { return strings.Contains(strings.Join(d.Categories, " "), column) })
	[]func(){
		func() {},
		func() { d.Label, d.Predict, d.Ignore = "price", "number", append(d.Ignore, "bought") },
		func() { d.Label, d.Threshold, d.Ignore = "price", new(float32(4000)), append(d.Ignore, "bought") },
		func() { d.Classes, d.Normalize, d.MissingIndicator = []string{"1", "0"}, normalizeRobust, true },
		func() { d.Weight = "price / 100" },
	}[random.IntN(5)]()
	if d.Label == "price" {
		d.Categories = slices.DeleteFunc(d.Categories, func(category string) bool { return category == "log(price)" })
	}
	extension := []string{".csv", ".csv", ".csv.gz", ".jsonl", ".parquet"}[random.IntN(5)]
	if strings.HasPrefix(extension, ".csv") {
		flaw = []string{"", "stray quotes", "two lines", "windows-1252", "empty line", "invalid", "invalid"}[random.IntN(7)]
	}
	if flaw == "invalid" {
		d.BadRecords = 100
	}
	newFile := func(name string) File {
		content := ordersCSV(random, 200+random.IntN(700), flaw)
		if extension == ".csv.gz" {
			content = gzipped(t, content)
		} else if extension != ".csv" {
			source, open := preparedSource(t, ".csv", content)
			var err error
			if content, _, err = copyTable(t.Context(), open, source, name+extension); err != nil {
				t.Fatal(err)
			}
		}
		return files.add(name+extension, content)
	}
	for i := range 1 + random.IntN(3) {
		d.Files = append(d.Files, newFile(fmt.Sprint("day", i)))
	}
	[]func(){
		func() {},
		func() { d.Test, d.Holdout = []File{newFile("test")}, 0 },
		func() { d.HoldOut, d.Validation = "last", 0.1 },
		func() { d.Stratify, d.Validation = true, 0.1 },
		func() { d.Folds, d.Fold, d.Holdout = 3, 2, 0 },
		func() {
			d.Group, d.Ignore = "visit", slices.DeleteFunc(d.Ignore, func(column string) bool { return column == "visit" })
		},
	}[random.IntN(6)]()
	return d, flaw
}

// divideToJSON returns the parts of a split as a later step receives them, and their text with the split's reports.
func divideToJSON(t *testing.T, open Opener, d Description, cache *BlockCache) (parts Parts, text string) {
	t.Helper()
	var reports []string
	d.Blocks = cache
	d.Merged = func(column string, values int, _ [2]string) { reports = append(reports, fmt.Sprint(column, values)) }
	d.Foreign = func(file string, line int) { reports = append(reports, fmt.Sprint(file, line)) }
	d.Joined = func(warning string) { reports = append(reports, warning) }
	d.LeftOut = func(err error) { reports = append(reports, err.Error()) }
	divided, err := Divide(t.Context(), open, d)
	if err != nil {
		t.Fatal(err)
	}
	content, err := json.Marshal(divided)
	if err := errors.Join(err, json.Unmarshal(content, &parts)); err != nil {
		t.Fatal(err)
	}
	return parts, fmt.Sprint(string(content), reports)
}

// keyedBatch is a batch whose categories are replaced by their keys.
func keyedBatch(b model.Batch, keys []uint64) string {
	var used []uint64
	for _, index := range b.Categories {
		used = append(used, keys[index])
	}
	return fmt.Sprint(b.Rows, b.Features, b.Labels, b.Targets, b.Weights, b.Groups, b.Bags, b.ListWeights, used)
}

// checkBlockTable compares random batches of a dataset's blocks with those of its parsed table.
func checkBlockTable(t *testing.T, random *rand.Rand, open Opener, cached Dataset, want *Table) {
	t.Helper()
	table, err := cached.OpenBlocks(t.Context(), open)
	if err != nil || table == nil || table.Records() != want.Records() {
		t.Fatalf("OpenBlocks = %v, %v; want %d records", table, err, want.Records())
	}
	defer table.Close()
	var got, expected model.Batch
	for range 5 {
		records := make([]int, 1+random.IntN(60))
		for i := range records {
			records[i] = random.IntN(want.Records())
		}
		keys, err := table.Batch(records, &got, nil)
		want.Batch(records, &expected)
		if got, want := keyedBatch(got, keys), keyedBatch(expected, want.Keys()); err != nil || got != want {
			t.Fatalf("records %v: got %s, %v\nwant %s", records, got, err, want)
		}
	}
}

func mustOpen(t *testing.T, open Opener, d Dataset) *Table {
	t.Helper()
	table, err := Open(t.Context(), open, d)
	if err != nil {
		t.Fatal(err)
	}
	return table
}

// D22, D23, D25: blocks change no result, whatever the format, the settings, the threads and the content of the cache.
func TestBlocksEqualParsing(t *testing.T) {
	useSmallBlocks(t)
	for seed := range uint64(150) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random, files, store := rand.New(rand.NewPCG(seed, 1)), new(memoryFiles), newMemoryBlocks()
			newCache := func() *BlockCache { return &BlockCache{Store: store, Threads: 1 + random.IntN(12)} }
			d, flaw := randomOrders(t, random, files)
			_, want := divideToJSON(t, files.open, d, nil)
			if len(d.Files) > 1 && random.IntN(2) == 0 { // The split continues from the statistics of an earlier one.
				earlier := d
				earlier.Files = d.Files[:len(d.Files)-1]
				divideToJSON(t, files.open, earlier, newCache())
			}
			parts, got := divideToJSON(t, files.open, d, newCache())
			if _, again := divideToJSON(t, files.open, d, newCache()); got != want || again != want {
				t.Fatalf("%+v with flaw %q:\nwith blocks: %s\nagain: %s\nparsed: %s", d, flaw, got, again, want)
			}
			if strings.Contains(got, "quotes join lines") != (flaw == "stray quotes") {
				t.Errorf("the warning of stray quotes does not match the flaw %q", flaw)
			}
			sets := []Dataset{parts.Train, parts.Test}
			if parts.Train.Schema.Classes != nil && random.IntN(2) == 0 {
				downsampled, err := parts.Train.Downsampled(t.Context(), files.open, map[string]float64{parts.Train.Schema.Classes[0]: 0.5}, 1)
				if err != nil {
					t.Fatal(err)
				}
				sets = append(sets, downsampled)
			}
			if !parts.Train.Selection.DependsOnAllRecords() {
				sets = append(sets, parts.Train.Without([]int{70, 0, 0}))
			}
			isDamaged := false
			for _, set := range sets {
				parsed, open := mustOpen(t, files.open, set), Opener(files.open)
				if random.IntN(4) == 0 {
					damage(random, store)
					isDamaged = true
				}
				if !isDamaged && !slices.Contains(d.Categories, "size") { // Its placeholders need a second decoding.
					open = refuseFiles
				}
				compareTables(t, parsed, mustOpen(t, open, set.WithBlocks(newCache())), random)
				checkBlockTable(t, random, open, set.WithBlocks(newCache()), parsed)
				if !slices.Equal(fingerprintsOf(t, open, set.WithBlocks(newCache())), fingerprintsOf(t, files.open, set)) {
					t.Fatal("the fingerprints differ")
				}
			}
		})
	}
}

// damage removes or truncates some objects.
func damage(random *rand.Rand, store *memoryBlocks) {
	for _, key := range slices.Sorted(maps.Keys(store.objects)) {
		switch random.IntN(10) {
		case 0:
			delete(store.objects, key)
		case 1:
			store.objects[key] = store.objects[key][:len(store.objects[key])/2]
		}
	}
}

func ordersOf(files ...File) Description {
	return Description{
		Edition: edition.Newest, Files: files, Label: "bought", Holdout: 0.2, Missing: map[string]string{"age": "mean"},
		Categories: []string{"user", "city", "each(tags)"}, Ignore: []string{"stars", "time", "size", "visit"},
	}
}

// D23: a split of one more file parses that file, and reads no block of the others.
func TestSplitReadsOnlyNewFiles(t *testing.T) {
	useSmallBlocks(t)
	random, files, store := rand.New(rand.NewPCG(1, 2)), new(memoryFiles), newMemoryBlocks()
	old, added := files.add("1.csv", ordersCSV(random, 20_000, "")), files.add("2.csv", ordersCSV(random, 200, ""))
	oldest := files.add("0.csv", ordersCSV(random, 200, "")) // A single file has other sets (D8).
	first, second := &BlockCache{Store: store}, &BlockCache{Store: store}
	divideToJSON(t, files.open, ordersOf(oldest, old), first)
	divideToJSON(t, files.open, ordersOf(oldest, old, added), second)
	if first.BytesDecoded() != oldest.Bytes+old.Bytes || second.BytesDecoded() != added.Bytes || second.BytesFetched() > first.BytesFetched()/50 {
		t.Errorf("decoded %d and %d bytes of files with %d and %d, and fetched %d and %d",
			first.BytesDecoded(), second.BytesDecoded(), old.Bytes, added.Bytes, first.BytesFetched(), second.BytesFetched())
	}
}

// A Source skips the lines that its caller does not need, and yields the same fields and places for the others.
func TestSourceReadsNeededRecords(t *testing.T) {
	for seed := range uint64(30) {
		random, files := rand.New(rand.NewPCG(seed, 2)), new(memoryFiles)
		d, _ := randomOrders(t, random, files)
		parts, _ := divideToJSON(t, files.open, d, nil)
		read := func(needs func(int) bool) (records []string) {
			source, index := parts.Test.Source(), 0
			source.Needs = needs
			if err := source.Read(t.Context(), files.open, []string{"user", "city"}, func(fields []string, at *Place) error {
				if index%7 == 0 {
					records = append(records, fmt.Sprint(fields, at.Where(0)))
				}
				index++
				return nil
			}); err != nil {
				t.Fatal(err)
			}
			return records
		}
		if got, want := read(func(record int) bool { return record%7 == 0 }), read(nil); len(want) == 0 || !slices.Equal(got, want) {
			t.Fatalf("seed %d: got %q, want %q", seed, got, want)
		}
	}
}

// The outputs of steps have no digests, and get blocks all the same.
func TestFilesWithoutDigestsAreIdentified(t *testing.T) {
	files := new(memoryFiles)
	want := files.add("1.csv", ordersCSV(rand.New(rand.NewPCG(1, 2)), 200, ""))
	for minBytes, want := range map[int64]File{want.Bytes: want, want.Bytes + 1: {Path: want.Path}} {
		d := ordersOf(File{Path: want.Path})
		d.Blocks = &BlockCache{MinBytes: minBytes}
		if got, err := d.Identified(t.Context(), files.open); err != nil || got.Files[0] != want {
			t.Errorf("from %d bytes: got %+v, %v; want %+v", minBytes, got.Files, err, want)
		}
	}
}

// D22: a decoder that is killed repeats only the blocks since its last progress.
func TestKilledDecoderContinues(t *testing.T) {
	useSmallBlocks(t)
	files, store := new(memoryFiles), newMemoryBlocks()
	d := ordersOf(files.add("1.csv", ordersCSV(rand.New(rand.NewPCG(1, 2)), 3000, "")))
	ctx, kill := context.WithCancel(t.Context())
	defer kill()
	writes := make(map[string]int)
	store.beforePut = func(key string) error {
		writes[key]++
		if len(writes) == 60 {
			kill()
		}
		return nil
	}
	d.Blocks = &BlockCache{Store: store, Threads: 2}
	if _, err := Divide(ctx, files.open, d); !errors.Is(err, context.Canceled) {
		t.Fatalf("the first split ended with %v", err)
	}
	parts, got := divideToJSON(t, files.open, d, &BlockCache{Store: store, Threads: 2})
	if _, want := divideToJSON(t, files.open, d, nil); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	maps.DeleteFunc(writes, func(_ string, n int) bool { return n == 1 })
	if len(writes) > 3*(progressBlocks+progressBlocks/outlineBlocks) { // Up to three rounds are in flight.
		t.Errorf("%d objects were written again", len(writes))
	}
	resumed, fresh := sampleKeysOf(t, files.open, parts.Train, store), sampleKeysOf(t, files.open, parts.Train, newMemoryBlocks())
	if !reflect.DeepEqual(resumed, fresh) {
		t.Error("the sample of keys differs from that of one pass")
	}
}

func sampleKeysOf(t *testing.T, open Opener, d Dataset, store BlockStore) KeySample {
	t.Helper()
	table, err := d.WithBlocks(&BlockCache{Store: store, Threads: 3}).OpenBlocks(t.Context(), open)
	if err != nil {
		t.Fatal(err)
	}
	defer table.Close()
	sample, err := table.SampleKeys(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return sample
}

func TestKeySampleEstimatesDistinctKeys(t *testing.T) {
	random, files := rand.New(rand.NewPCG(1, 2)), new(memoryFiles)
	useSmallBlocks(t)
	progressBlocks = 1000
	d := ordersOf(files.add("1.csv", ordersCSV(random, 30_000, "")), files.add("2.csv", ordersCSV(random, 30_000, "")))
	d.Holdout = 0
	parts, _ := divideToJSON(t, files.open, d, nil)
	sample, want := sampleKeysOf(t, files.open, parts.Train, newMemoryBlocks()), float64(len(mustOpen(t, files.open, parts.Train).Keys()))
	if got := sample.Scale * float64(len(sample.Uses[0])+len(sample.Uses[1])+len(sample.Uses[2])); sample.Scale == 1 || got < 0.94*want || got > 1.06*want {
		t.Errorf("estimated %v keys at scale %v, want %v", got, sample.Scale, want)
	}
}

// D22: the workers of a split decode each file once between them.
func TestSharesCoverTheBacklog(t *testing.T) {
	useSmallBlocks(t)
	random, files, store := rand.New(rand.NewPCG(1, 2)), new(memoryFiles), newMemoryBlocks()
	d := ordersOf()
	var total, decoded int64
	for i := range 7 {
		d.Files = append(d.Files, files.add(fmt.Sprint(i, ".csv"), ordersCSV(random, 100+random.IntN(300), "")))
		total += d.Files[i].Bytes
	}
	const workers = 3
	for worker := range workers {
		d.Blocks = &BlockCache{Store: store}
		backlog, err := FindBacklog(t.Context(), files.open, d)
		if err != nil {
			t.Fatal(err)
		}
		if _, bytes := backlog.Size(); bytes != total-decoded {
			t.Errorf("worker %d finds a backlog of %d bytes, want %d", worker, bytes, total-decoded)
		}
		backlog.DecodeShare(t.Context(), worker, workers)
		decoded += d.Blocks.BytesDecoded()
		if d.Blocks.BytesDecoded() > total/2 {
			t.Errorf("worker %d decoded %d of %d bytes", worker, d.Blocks.BytesDecoded(), total)
		}
	}
	last := &BlockCache{Store: store}
	divideToJSON(t, files.open, d, last)
	if decoded != total || last.BytesDecoded() > 0 {
		t.Errorf("the workers decoded %d of %d bytes, and the split %d more", decoded, total, last.BytesDecoded())
	}
}

// A file that differs from its digest leaves nothing that a later reader would use, wherever it was changed, and whenever a
// decoder has read it.
func TestChangedFileIsNotCached(t *testing.T) {
	useSmallBlocks(t)
	random := rand.New(rand.NewPCG(1, 2))
	original := ordersCSV(random, 2000, "")
	edits := map[string][]byte{
		"all records": ordersCSV(random, 2000, ""),
		"one record":  edit.First(original, "Rome", "Bonn"),
		"header":      edit.First(original, "user,city", "city,user"),
	}
	for name, edited := range edits {
		for _, when := range []string{"first decoding", "killed decoding", "rebuild"} {
			t.Run(name+"/"+when, func(t *testing.T) {
				files, store := new(memoryFiles), newMemoryBlocks()
				d := ordersOf(files.add("1.csv", original))
				parts, want := divideToJSON(t, files.open, d, nil)
				ctx, kill := context.WithCancel(t.Context())
				defer kill()
				switch when {
				case "killed decoding":
					store.beforePut = func(string) error {
						if len(store.objects) > 20 {
							kill()
						}
						return nil
					}
				case "rebuild":
					divideToJSON(t, files.open, d, &BlockCache{Store: store})
					maps.DeleteFunc(store.objects, func(key string, _ []byte) bool {
						return strings.Contains(key, "/000003-") || strings.HasSuffix(key, "/statistics")
					})
				}
				files.contents["1.csv"], d.Blocks = edited, &BlockCache{Store: store}
				if _, err := Divide(ctx, files.open, d); err == nil || (ctx.Err() == nil && !strings.Contains(err.Error(), "changed during the run")) {
					t.Fatalf("got %v", err)
				}
				files.contents["1.csv"] = original
				if _, got := divideToJSON(t, files.open, d, &BlockCache{Store: store}); got != want {
					t.Errorf("got %.300s, want %.300s", got, want)
				}
				checkBlockTable(t, random, files.open, parts.Train.WithBlocks(&BlockCache{Store: store}), mustOpen(t, files.open, parts.Train))
			})
		}
	}
}

// A store that fills up costs time, not the split, and gets its space back.
func TestSplitInFullStore(t *testing.T) {
	useSmallBlocks(t)
	for _, capacity := range []int{0, 10} {
		files, store := new(memoryFiles), newMemoryBlocks()
		store.beforePut = func(string) error {
			if len(store.objects) >= capacity {
				return errors.New("no space left")
			}
			return nil
		}
		d := ordersOf(files.add("1.csv", ordersCSV(rand.New(rand.NewPCG(1, 2)), 500, "")))
		cache := &BlockCache{Store: store}
		_, got := divideToJSON(t, files.open, d, cache)
		reason := cache.Bypassed()["1.csv"]
		if _, want := divideToJSON(t, files.open, d, nil); got != want || !strings.Contains(reason, "no space left") {
			t.Errorf("got %s because of %v, want %s", got, reason, want)
		}
		if len(store.objects) > 1 { // The statistics may stay.
			t.Errorf("%d objects remain", len(store.objects))
		}
	}
}

// A reader that cannot replace a lost block fails, but the next one parses the file.
func TestLostBlockInFullStore(t *testing.T) {
	useSmallBlocks(t)
	random, files, store := rand.New(rand.NewPCG(1, 2)), new(memoryFiles), newMemoryBlocks()
	parts, _ := divideToJSON(t, files.open, ordersOf(files.add("1.csv", ordersCSV(random, 500, ""))), &BlockCache{Store: store})
	maps.DeleteFunc(store.objects, func(key string, _ []byte) bool { return strings.Contains(key, "/000003-") })
	store.beforePut = func(string) error { return errors.New("no space left") }
	if _, err := Open(t.Context(), files.open, parts.Train.WithBlocks(&BlockCache{Store: store})); !errors.As(err, new(*StoreError)) {
		t.Fatalf("got %v, want an error that is retried", err)
	}
	compareTables(t, mustOpen(t, files.open, parts.Train), mustOpen(t, files.open, parts.Train.WithBlocks(&BlockCache{Store: store})), random)
}
