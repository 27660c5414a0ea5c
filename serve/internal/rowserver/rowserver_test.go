package rowserver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/serve/mux"
)

const dimension = 3

// storeTable stores a random table in seven files. It returns a query, in which every other key has no row.
func storeTable(t *testing.T) (store blob.Store, table *rowfile.Table, query []uint64, want []float32) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	r := rand.New(rand.NewPCG(1, 2))
	var keys []uint64
	for range 500 {
		key := r.Uint64()
		keys, query = append(keys, key), append(query, key, r.Uint64())
		want = append(append(want, rowOf(key)...), 0, 0, 0)
	}
	slices.Sort(keys)
	table = &rowfile.Table{Dimension: dimension}
	for i := range 7 {
		own := slices.DeleteFunc(slices.Clone(keys), func(key uint64) bool { return !(rowfile.Part{Index: i, Count: 7}).Has(key) })
		var values []float32
		for _, key := range own {
			values = append(values, rowOf(key)...)
		}
		content, encodeErr := rowfile.Encode(own, values, dimension)
		entry, err := rowfile.Describe(content)
		if err := errors.Join(encodeErr, err, store.Put(t.Context(), "m/"+new(rowfile.Table).Name(i), content)); err != nil {
			t.Fatal(err)
		}
		table.Files = append(table.Files, entry)
	}
	return store, table, query, want
}

func rowOf(key uint64) []float32 { return []float32{float32(key >> 40), float32(key & 0xffff), 1} }

type responder struct {
	rows model.RowReader
	part rowfile.Part
}

func (s responder) Answer(ctx context.Context, r *protocol.Request) *protocol.Answer {
	a, err := Respond(ctx, []model.RowReader{s.rows}, []model.Table{{Dimension: dimension}}, s.part, r.Body)
	if err != nil {
		return protocol.Errorf(http.StatusBadRequest, "%v", err).Response()
	}
	return a
}

func TestRowsComeFromAnyCopyOrNotAtAll(t *testing.T) {
	const shards = 3
	store, table, query, want := storeTable(t)
	cache := NewFileCache(t.TempDir(), store)
	var processes []*weirv1.ServingProcess
	var locals []model.RowReader
	var kill []func()
	for slot := range 2 * shards {
		part := rowfile.Part{Index: slot % shards, Count: shards}
		files, release, err := cache.Open(t.Context(), "m", table, part)
		if err != nil {
			t.Fatal(err)
		}
		defer release()
		frames := mux.NewServer(mux.ServerConfig{Handler: responder{files, part}, Limiter: mux.NewMemoryLimiter(1 << 20), Logger: slog.New(slog.DiscardHandler)})
		server := httptest.NewServer(frames)
		kill = append(kill, func() {
			server.Close()
			expired, cancel := context.WithCancel(t.Context())
			cancel()
			_ = frames.Shutdown(expired) // It closes all connections at once.
		})
		defer kill[slot]()
		locals = append(locals, files)
		processes = append(processes, &weirv1.ServingProcess{TaskId: fmt.Sprintf("deployment/d/1/serve/%d/1", slot), Address: server.Listener.Addr().String()})
	}
	peers := NewPeers(nil)
	defer peers.Close()
	peers.Update(processes[0].TaskId, processes)
	sharded := &Table{Peers: peers, Version: &weirv1.ServedVersion{Shards: shards}, Part: rowfile.Part{Index: 0, Count: shards}, Local: locals[0], Dimension: dimension}
	for _, victim := range []int{1, 4} {
		got, unknown := make([]float32, len(want)), 0
		err := sharded.ReadRows(t.Context(), got, query, func(i int) {
			if i != 2*unknown+1 {
				t.Errorf("key %d is reported as unknown", i)
			}
			unknown++
		})
		if err != nil || !slices.Equal(got, want) || unknown != len(query)/2 {
			t.Fatalf("before process %d fails: error %v, %d unknown keys, equal rows: %v", victim, err, unknown, slices.Equal(got, want))
		}
		kill[victim]()
	}
	err := sharded.ReadRows(t.Context(), make([]float32, len(want)), query, func(int) {})
	if status, ok := errors.AsType[*protocol.StatusError](err); !ok || status.Code != http.StatusServiceUnavailable {
		t.Errorf("without a copy of shard 1: got %v, want status 503", err)
	}
}

func TestInvalidLookupsAreRefused(t *testing.T) {
	for name, request := range map[string][]byte{"partial key": make([]byte, 7), "key of another shard": make([]byte, 8)} {
		if _, err := Respond(t.Context(), []model.RowReader{nil}, []model.Table{{Dimension: dimension}}, rowfile.Part{Index: 1, Count: 2}, request); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}

func TestDamagedCopyIsReplacedAndLastUserRemovesIt(t *testing.T) {
	store, table, query, want := storeTable(t)
	cache := NewFileCache(t.TempDir(), store)
	_, releaseFirst, err := cache.Open(t.Context(), "m", table, rowfile.Part{Index: 0, Count: 1})
	if err != nil {
		t.Fatal(err)
	}
	copies, _ := filepath.Glob(filepath.Join(cache.dir, "*"))
	if err := errors.Join(os.Remove(copies[0]), os.WriteFile(copies[0], []byte("damaged"), 0o600)); err != nil {
		t.Fatal(err)
	}
	files, release, err := cache.Open(t.Context(), "m", table, rowfile.Part{Index: 0, Count: 1})
	if err != nil {
		t.Fatal(err)
	}
	releaseFirst()
	got := make([]float32, len(want))
	if err := files.ReadRows(t.Context(), got, query, func(int) {}); err != nil || !slices.Equal(got, want) {
		t.Errorf("rows differ; error %v", err)
	}
	inUse, _ := os.ReadDir(cache.dir)
	release()
	if left, _ := os.ReadDir(cache.dir); len(inUse) != len(table.Files) || len(left) != 0 {
		t.Errorf("%d copies while in use and %d afterward, want %d and 0", len(inUse), len(left), len(table.Files))
	}
}
