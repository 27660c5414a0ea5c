package runs

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state/runs/filter"
	"github.com/weir-ml/weir/state/runs/summary"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// testRecord returns the record of a finished training run whose settings are derived from its number.
func testRecord(number int) *weirv1.RunRecord {
	at := func(seconds int) *timestamppb.Timestamp {
		return timestamppb.New(time.Unix(1_700_000_000+int64(60*number+seconds), 0))
	}
	rate, units, auc := []float64{0.01, 0.03, 0.1, 0.3}[number%4], 16<<(number%3), float64(number*7919%1000)/1000
	run := &weirv1.Run{
		Id: fmt.Sprintf("01J%023d", number), Number: uint64(number), Workflow: []string{"digits", "clicks"}[number%2],
		State: weirv1.RunState_RUN_STATE_SUCCEEDED, User: []string{"ann", "bob", "eve"}[number%3], RequestId: fmt.Sprint("request ", number),
		SubmittedAt: at(0), StartedAt: at(1), EndedAt: at(30), Inputs: map[string]string{"data": `"/data/table.csv"`},
		Steps: []*weirv1.Step{
			{Name: "split", Operator: "split", EndedAt: at(2), Config: `{"data":"/data/table.csv","label":"y","holdout":0.2,"hold_out":"random","normalize":"standard"}`},
			{
				Name: "train", Operator: "train", EndedAt: at(20), Config: fmt.Sprintf(`{"data":{"$object":"%064d"},"model":{"layers":[{"type":"dense","units":%d}]},"optimizer":{"name":"sgd","rate":%g},"replicas":4,"partitions":6,"workers":2,"servers":2,"batch":32,"epochs":10,"order":"shuffled","checkpoint_every":100,"checkpoint_keep":3,"non_finite":"fail","mode":"sync","codec":"none","verify_versions":false}`, number, units, rate),
				Outputs: map[string]string{"loss": fmt.Sprint(1 - auc), "digest": `"abc"`, "versions": "1000", "skipped": "0", "lost": "0", "rows": "0"},
			},
			{Name: "evaluate", Operator: "evaluate", EndedAt: at(25), Outputs: map[string]string{"auc": fmt.Sprint(auc), "accuracy": "0.5", "log_loss": "0.7", "records": "200"}},
			{Name: "export", Operator: "export", EndedAt: at(30), Config: `{"name":"digits"}`},
		},
	}
	if number%10 == 0 {
		run.Tags = map[string]string{"team": "ads", "build": "007"}
	}
	return &weirv1.RunRecord{Run: run}
}

func testRecords(from, to int) (records []*weirv1.RunRecord) {
	for i := from; i <= to; i++ {
		records = append(records, testRecord(i))
	}
	return records
}

// open opens an archive and closes it when the test ends.
func open(t testing.TB, path string, store blob.Store) *Archive {
	t.Helper()
	a, err := Open(path, store, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { a.Close() })
	return a
}

func newStore(t testing.TB) blob.Store {
	t.Helper()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	return store
}

// write stores records in batches of the given size and returns the last head.
func write(t testing.TB, a *Archive, prev Head, size int, records []*weirv1.RunRecord) Head {
	t.Helper()
	for part := range slices.Chunk(records, size) {
		var err error
		if prev, err = a.Write(t.Context(), prev, part); err != nil {
			t.Fatal(err)
		}
	}
	return prev
}

func follow(t testing.TB, a *Archive, head Head) {
	t.Helper()
	if err := a.Follow(t.Context(), head); err != nil {
		t.Fatal(err)
	}
}

// digest returns a hash of all archived runs in an index.
func digest(t testing.TB, a *Archive) string {
	t.Helper()
	hash := sha256.New()
	for _, query := range []string{
		"SELECT number || ' ' || digest FROM batch ORDER BY number",
		"SELECT format('%d %s %d %d %s %s', number, id, batch, place, request, hex(content)) FROM run JOIN summary USING (number) WHERE batch > 0 ORDER BY number",
		"SELECT format('%d %s %s %s', run, kind, name.name, quote(value)) FROM value JOIN name ON name.id = value.name WHERE run IN (SELECT number FROM run WHERE batch > 0) ORDER BY run, kind, name.name",
	} {
		if err := forEachRow(a.database().Query(query))(func(scan func(...any) error) error {
			var line string
			err := scan(&line)
			fmt.Fprintln(hash, line)
			return err
		}); err != nil {
			t.Fatal(err)
		}
	}
	return fmt.Sprintf("%x", hash.Sum(nil))
}

// matchingNumbers returns the run numbers that match a filter.
func matchingNumbers(t testing.TB, a *Archive, text string) (list []int) {
	t.Helper()
	f, err := filter.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	page, err := a.List(t.Context(), Query{Filter: f, Limit: 1000, Bytes: 1 << 30})
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	for _, run := range page.Runs {
		list = append(list, int(run.Number))
	}
	if len(list) != page.Total {
		t.Errorf("%s: %d runs of %d", text, len(list), page.Total)
	}
	return list
}

func TestFiltersFindRuns(t *testing.T) {
	a := open(t, "", newStore(t))
	follow(t, a, write(t, a, Head{}, 7, testRecords(1, 40)))
	for text, want := range map[string][]int{
		"number > 37":                      {40, 39, 38},
		"number in (3, 5) order by number": {3, 5},
		"params.rate = 0.1 and params.train.optimizer.rate = '0.1' and number < 12": {10, 6, 2},
		"tags.team = 'ads'": {40, 30, 20, 10},
		"tags.build = 7":    nil,
		"params.learning_rate = 0.1 and params.train.optimizer.learning_rate = 0.1 and number < 12":     {10, 6, 2},
		"tags.build = '007' and tags.team != 'ads'":                                                     nil,
		"tags.team is null and number <= 2":                                                             {2, 1},
		"tags.team is not null and workflow = 'digits' and user = 'bob'":                                {40, 10},
		"workflow like 'Dig%'":                                                                          nil,
		"run_name ilike 'Dig%' and number < 5":                                                          {4, 2},
		"metrics.auc >= 0.9 order by metrics.auc desc":                                                  {25, 13, 38, 1},
		"metrics.evaluate.auc > 0.9 and params.mode = 'sync' and params.label='y' order by metrics.auc": {1, 38, 13, 25},
		// Two settings end in "name".
		"params.name = 'digits' and params.name = 'sgd' and number = 1": {1},
		"params.verify_versions = true":                                 nil,
		"params.verify_versions = false and number = 9":                 {9},
		"metrics.unheard_of > 1":                                        nil,
		"ended < '2023-11-14 22:15'":                                    {1},
		"duration > 30":                                                 nil,
		"state = 'FINISHED' and number = 4":                             {4},
		"params.label > 3 and number = 1":                               nil,
		"params.label > 'a' and number = 1":                             {1},
		"id = 'x'' OR 1=1 --'":                                          nil,
	} {
		if got := matchingNumbers(t, a, text); !slices.Equal(got, want) {
			t.Errorf("%s: %v, want %v", text, got, want)
		}
		if got := matchingNumbers(t, a.For(rbac.Teams{rbac.DefaultTeam}), text); !slices.Equal(got, want) {
			t.Errorf("%s, as a member: %v, want %v", text, got, want)
		}
	}
}

// An index that is missing, corrupt, behind or from another cluster converges to the same content.
func TestIndexIsRebuiltFromStore(t *testing.T) {
	store := newStore(t)
	reference := open(t, "", store)
	first := write(t, reference, Head{}, 5, testRecords(1, 50))
	follow(t, reference, first)
	rearchived := testRecord(17)
	rearchived.Run.Tags = map[string]string{"seen": "twice"}                            // archived a second time
	if _, err := reference.Write(t.Context(), first, testRecords(90, 95)); err != nil { // an orphan from a deposed leader
		t.Fatal(err)
	}
	last := write(t, reference, first, 5, append(testRecords(51, 80), rearchived))
	follow(t, reference, last)
	want := digest(t, reference)

	path := filepath.Join(t.TempDir(), "runs.db")
	lagging := open(t, path, store)
	follow(t, lagging, first)
	follow(t, lagging, last)
	if digest(t, lagging) != want {
		t.Error("an index that was behind differs")
	}
	follow(t, lagging, first) // A restarting coordinator starts from an older state.
	if digest(t, lagging) != want {
		t.Error("an older state has changed the index")
	}
	lagging.Close()

	other := newStore(t)
	otherCluster := open(t, path, other)
	foreignHead := write(t, otherCluster, Head{}, 5, testRecords(1, 10))
	follow(t, otherCluster, foreignHead)
	if got := matchingNumbers(t, otherCluster, ""); len(got) != 10 {
		t.Errorf("index rebuilt for another cluster lists %v, want 10 runs", got)
	}
	otherCluster.Close()
	follow(t, open(t, path, store), last)

	for name, content := range map[string][]byte{"no database": []byte("this is none"), "empty": nil} {
		path := filepath.Join(t.TempDir(), "runs.db")
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		rebuilt := open(t, path, store)
		follow(t, rebuilt, last)
		if digest(t, rebuilt) != want {
			t.Errorf("%s: the new index differs", name)
		}
	}
}

// A lost batch hides only its own runs, and only until it is restored.
func TestLostBatchHidesOnlyItsRuns(t *testing.T) {
	ctx, store := t.Context(), newStore(t)
	reference := open(t, "", store)
	last := write(t, reference, Head{}, 5, testRecords(1, 30))
	follow(t, reference, last)
	objects, err := store.List(ctx, keyPrefix)
	if err != nil {
		t.Fatal(err)
	}
	missing, corrupt := objects[1].Key, objects[3].Key
	saved := make(map[string][]byte)
	for _, key := range []string{missing, corrupt} {
		if saved[key], err = store.Get(ctx, key, maxBatchBytes); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(store.Delete(ctx, missing), store.Put(ctx, corrupt, []byte("damaged"))); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "runs.db")
	a := open(t, path, store)
	follow(t, a, last)
	if got := matchingNumbers(t, a, "number < 22"); !slices.Equal(got, []int{21, 15, 14, 13, 12, 11, 5, 4, 3, 2, 1}) {
		t.Errorf("without two batches the list is %v", got)
	}
	a.Close()
	for key, content := range saved {
		if err := store.Put(ctx, key, content); err != nil {
			t.Fatal(err)
		}
	}
	a = open(t, path, store)
	follow(t, a, last)
	if digest(t, a) != digest(t, reference) {
		t.Error("index differs after the batches were restored")
	}
}

// A query that hits corruption returns an error, and the next Follow rebuilds the index.
func TestCorruptIndexIsRebuilt(t *testing.T) {
	store, path := newStore(t), filepath.Join(t.TempDir(), "runs.db")
	a := open(t, path, store)
	last := write(t, a, Head{}, 50, testRecords(1, 500))
	follow(t, a, last)
	want := digest(t, a)
	var page int64
	if err := a.database().QueryRow("SELECT rootpage FROM sqlite_master WHERE name = 'value'").Scan(&page); err != nil {
		t.Fatal(err)
	}
	a.Close()
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err == nil {
		_, err = file.WriteAt(make([]byte, 4096), 4096*(page-1))
	}
	if err := errors.Join(err, file.Close()); err != nil {
		t.Fatal(err)
	}
	a = open(t, path, store)
	f, err := filter.Parse("metrics.auc > 0 order by params.rate")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := a.List(t.Context(), Query{Filter: f, Limit: 1000, Bytes: 1 << 30}); !errors.Is(err, ErrCorrupt) {
		t.Errorf("List on corrupt pages: got %v, want the corruption error", err)
	}
	follow(t, a, last)
	if digest(t, a) != want {
		t.Error("the new index differs")
	}
}

func TestOpenFailsWithoutDirectory(t *testing.T) {
	if _, err := Open(filepath.Join(t.TempDir(), "missing", "runs.db"), newStore(t), slog.New(slog.DiscardHandler)); err == nil {
		t.Error("Open succeeded in a directory that does not exist")
	}
}

func TestLookUpArchivedRun(t *testing.T) {
	ctx := t.Context()
	a := open(t, "", newStore(t))
	scheduled := testRecord(21) // owned by ann, like run 18
	scheduled.Run.RequestId = ""
	follow(t, a, write(t, a, Head{}, 7, append(testRecords(1, 20), scheduled)))
	id, err := a.ID(ctx, 13)
	if err != nil {
		t.Fatal(err)
	}
	record, err := a.Record(ctx, id)
	if err != nil || record.Run.Number != 13 || record.Run.Inputs["data"] != `"/data/table.csv"` {
		t.Errorf("the record is %v, %v", record, err)
	}
	for name, find := range map[string]func() (string, error){
		"by request": func() (string, error) { return a.IDByRequest("request 13") },
		"last of ann": func() (string, error) {
			id, _, err := a.Last(ctx, "ann")
			return map[string]string{testRecord(18).Run.Id: testRecord(13).Run.Id}[id], err
		},
		"by its beginning": func() (string, error) {
			ids, err := a.IDsWithPrefix(ctx, id[:len(id)-1], 20)
			if len(ids) != 10 {
				t.Errorf("got %d ids with the prefix, want 10", len(ids))
			}
			return ids[3], err
		},
	} {
		if got, err := find(); err != nil || got != id {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
	if _, err := a.Record(ctx, "x"); err != ErrNotFound {
		t.Error(err)
	}
}

// Live runs are listed with their current state, and active runs come first.
func TestLiveRunsAreListed(t *testing.T) {
	a := open(t, "", newStore(t))
	head := write(t, a, Head{}, 7, testRecords(1, 5))
	follow(t, a, head)
	live := testRecord(3).Run // resumed after it was archived
	live.EndedAt, live.State = nil, weirv1.RunState_RUN_STATE_RUNNING
	syncLive := func(l Live) {
		t.Helper()
		if err := a.SyncLive(t.Context(), func(map[string]uint64) Live { return l }); err != nil {
			t.Fatal(err)
		}
	}
	syncLive(Live{Changed: []*weirv1.Run{live, testRecord(6).Run}, Revisions: []uint64{9, 9}})
	if got := matchingNumbers(t, a, ""); !slices.Equal(got, []int{3, 6, 5, 4, 2, 1}) {
		t.Errorf("the list is %v", got)
	}
	follow(t, a, write(t, a, head, 7, []*weirv1.RunRecord{testRecord(3)}))
	syncLive(Live{Gone: []string{testRecord(3).Run.Id, testRecord(6).Run.Id}})
	if got := matchingNumbers(t, a, ""); !slices.Equal(got, []int{5, 4, 3, 2, 1}) {
		t.Errorf("after one run was archived and one dropped, got %v", got)
	}
}

// A run leaves the state before the index has its record, and must stay listed in between.
func TestRunsStayListedDuringArchiving(t *testing.T) {
	a := open(t, "", newStore(t))
	head := write(t, a, Head{}, 7, testRecords(1, 5))
	follow(t, a, head)
	next := write(t, a, head, 7, testRecords(6, 7))
	for _, live := range []Live{
		{Changed: []*weirv1.Run{testRecord(6).Run, testRecord(7).Run}, Revisions: []uint64{8, 9}, Head: head},
		{Gone: []string{testRecord(6).Run.Id, testRecord(7).Run.Id}, Head: next},
	} {
		if err := a.SyncLive(t.Context(), func(map[string]uint64) Live { return live }); err != nil {
			t.Fatal(err)
		}
		if got := matchingNumbers(t, a, ""); !slices.Equal(got, []int{7, 6, 5, 4, 3, 2, 1}) {
			t.Errorf("the list is %v", got)
		}
	}
}

// A write transaction must lock up front, because SQLite does not wait for the lock once a transaction has read.
func TestWriteTransactionLocksImmediately(t *testing.T) {
	a := open(t, filepath.Join(t.TempDir(), "index"), newStore(t))
	other, err := a.database().Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if _, err := other.ExecContext(t.Context(), "PRAGMA busy_timeout = 0"); err != nil {
		t.Fatal(err)
	}
	err = a.write(t.Context(), func(w *writer) error {
		if _, err := other.ExecContext(t.Context(), "DELETE FROM run"); err == nil {
			t.Error("another connection could write before the transaction's first write")
		}
		return w.put(row{summary: summary.Of(testRecord(1).Run)})
	})
	if err != nil {
		t.Fatal(err)
	}
	if got := matchingNumbers(t, a, ""); !slices.Equal(got, []int{1}) {
		t.Errorf("the list is %v", got)
	}
}

var (
	benchRuns  = flag.Int("runs", 10_000, "number of archived runs in the benchmark")
	benchIndex = flag.String("index", "", "path of an index to reuse or create for the benchmark")
)

// cpuTime returns the CPU time of this process, which is more stable than wall time on a busy machine.
func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// BenchmarkIndex measures rebuilding the index, listing runs and completing filters.
func BenchmarkIndex(b *testing.B) {
	measure := func(name string, f func(b *testing.B)) {
		b.Run(name, func(b *testing.B) {
			start := cpuTime(b)
			for b.Loop() {
				f(b)
			}
			b.ReportMetric(float64((cpuTime(b)-start).Microseconds())/1000/float64(b.N), "cpu-ms/op")
		})
	}
	path := cmp.Or(*benchIndex, filepath.Join(b.TempDir(), "runs.db"))
	store := newStore(b)
	a := open(b, path, store)
	if a.head.Number == 0 {
		head := write(b, a, Head{}, 200, testRecords(1, *benchRuns))
		measure("make", func(b *testing.B) {
			if err := a.lockAndReset(b.Context(), nil); err != nil {
				b.Fatal(err)
			}
			follow(b, a, head)
		})
	}
	measure("request", func(b *testing.B) {
		if _, err := a.IDByRequest("none"); err != ErrNotFound {
			b.Fatal(err)
		}
	})
	for _, text := range []string{
		"", "order by number desc", "metrics.auc > 0.7 and params.rate = 0.1 and tags.team = 'ads'", "order by metrics.auc desc", "params.label = 'y' order by params.rate",
		"user = 'ann' and workflow like 'cl%'", "number = 77", "metrics.auc > 0.99 order by metrics.loss",
	} {
		f, err := filter.Parse(text)
		if err != nil {
			b.Fatal(err)
		}
		measure(text, func(b *testing.B) {
			if _, err := a.List(b.Context(), Query{Filter: f, Limit: 100, Bytes: 1 << 20}); err != nil {
				b.Fatal(err)
			}
		})
		measure("of a team: "+text, func(b *testing.B) {
			if _, err := a.For(rbac.Teams{rbac.DefaultTeam}).List(b.Context(), Query{Filter: f, Limit: 100, Bytes: 1 << 20}); err != nil {
				b.Fatal(err)
			}
		})
	}
	for _, text := range []string{"", "cl", "metrics.auc > ", "params.rate = "} {
		measure("propose after "+text, func(b *testing.B) {
			if _, err := a.Complete(b.Context(), filter.ParseDraft(text), time.Now(), 8); err != nil {
				b.Fatal(err)
			}
		})
		measure("for a team propose after "+text, func(b *testing.B) {
			if _, err := a.For(rbac.Teams{rbac.DefaultTeam}).Complete(b.Context(), filter.ParseDraft(text), time.Now(), 8); err != nil {
				b.Fatal(err)
			}
		})
	}
}
