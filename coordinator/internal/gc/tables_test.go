package gc

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/checkpoint/tablestore"
	"github.com/weir-ml/weir/model/sparse"
)

// commitTable writes a checkpoint with some stored chunks and a new one.
func (c *fakeCluster) commitTable(dir tablestore.Dir, version uint64, kept []checkpoint.Chunk) *checkpoint.Manifest {
	rows := &sparse.Rows{Keys: []uint64{version}, Counts: []uint64{1}, Used: []uint64{1}}
	table := checkpoint.LiveTable{Pieces: 1, Kept: kept, Dir: string(dir), Read: func(int) (*sparse.Rows, error) { return rows, nil }}
	state := checkpoint.State{Training: dir.Training(), Version: version, Live: &checkpoint.Live{Slots: 1, Tables: []checkpoint.LiveTable{table}}}
	part, err := checkpoint.WritePart(c.t.Context(), c.store, state, "")
	m := &checkpoint.Manifest{Training: dir.Training(), Version: version, ModelDigest: strings.Repeat("0", 64), Parts: []checkpoint.Part{part}}
	if err == nil {
		_, err = checkpoint.Commit(c.t.Context(), c.store, *m)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return m
}

// share holds the chunks of a parent for a warm start.
func (c *fakeCluster) share(dir tablestore.Dir, parent *checkpoint.Manifest) bool {
	var keys []string
	for _, chunk := range parent.Parts[0].Tables[0].Chunks {
		keys = append(keys, chunk.Key(""))
	}
	isShared, err := dir.Share(c.t.Context(), c.store, parent.Key(), keys)
	if err != nil {
		c.t.Fatal(err)
	}
	return isShared
}

// H9: jobs start from each other, checkpoint and are deleted in any order. None harms another, and all space returns.
func TestSharedChunksLiveAsLongAsTheirJobs(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			c, r := newFakeCluster(t, "mem://"), rand.New(rand.NewPCG(seed, 1))
			chunks := make(map[uint64][]checkpoint.Chunk) // what each run's next checkpoint may keep
			latest := make(map[uint64]*checkpoint.Manifest)
			dirOf := func(run uint64) tablestore.Dir { return tablestore.DirOf("a", runID(run)+"/train") }
			remove := func(run uint64) (err error) {
				delete(chunks, run)
				delete(latest, run)
				if r.IntN(2) == 0 {
					return new(Sources).Thin(t.Context(), c.store, runID(run), nil)
				}
				return Purge(t.Context(), c.store, &weirv1.RemovedRun{Id: runID(run), Number: run})
			}
			var all []*checkpoint.Manifest
			for step := uint64(2); step < 80; step++ {
				var err error
				runs := slices.Sorted(maps.Keys(chunks))
				switch choice := r.IntN(8); {
				case choice < 2 || runs == nil:
					c.state.Runs, chunks[step] = append(c.state.Runs, runOf(step, "a")), nil
					if all == nil {
						break
					}
					parent := all[max(len(all)-1-r.IntN(4), 0)]
					if isShared := c.share(dirOf(step), parent); isShared != c.has(parent.Key()) {
						t.Fatalf("seed %d: sharing %s returned %v", seed, parent.Key(), isShared)
					} else if isShared {
						chunks[step] = parent.Parts[0].Tables[0].Chunks
					}
				case choice < 6:
					run := runs[r.IntN(len(runs))]
					m := c.commitTable(dirOf(run), step, slices.DeleteFunc(slices.Clone(chunks[run]), func(checkpoint.Chunk) bool { return r.IntN(4) == 0 }))
					all, latest[run], chunks[run] = append(all, m), m, m.Parts[0].Tables[0].Chunks
					_, err = checkpoint.Sweep(t.Context(), c.store, m.Training, []string{m.Key()})
				case choice < 7:
					err = remove(runs[r.IntN(len(runs))])
				default:
					time.Sleep(MinAge + time.Minute)
					c.run(Prune)
				}
				for _, m := range latest {
					if err == nil {
						err = m.Verify(t.Context(), c.store)
					}
				}
				if err != nil {
					t.Fatalf("seed %d, step %d: %v", seed, step, err)
				}
			}
			for _, run := range slices.Sorted(maps.Keys(chunks)) {
				if err := remove(run); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(MinAge + time.Minute)
			c.run(Prune)
			if left, err := c.store.List(t.Context(), tablestore.Root); err != nil || len(left) > 0 {
				t.Errorf("seed %d: left %v, error %v", seed, left, err)
			}
		})
	}
}

// H4 holds for the chunks that no other job shares.
func TestUnsharedChunksAreDeletedWithTheirCheckpoint(t *testing.T) {
	c, dir := newFakeCluster(t, "mem://"), tablestore.DirOf("a", runID(1)+"/train")
	keyOf := func(m *checkpoint.Manifest) string { return m.Parts[0].Tables[0].Chunks[0].Key("") }
	old, kept, uncommitted := c.commitTable(dir, 1, nil), c.commitTable(dir, 2, nil), c.commitTable(dir, 3, nil)
	_, err := checkpoint.Sweep(t.Context(), c.store, dir.Training(), []string{kept.Key()})
	if err != nil || c.has(keyOf(old)) || !c.has(keyOf(kept)) || !c.has(keyOf(uncommitted)) {
		t.Errorf("a sweep did not delete exactly the old chunk: %v", err)
	}
	if err := Purge(t.Context(), c.store, &weirv1.RemovedRun{Id: runID(1), Number: 1}); err != nil || c.has(keyOf(kept)) {
		t.Errorf("the chunk of a removed run remains: %v", err)
	}
}

func TestABaseLivesAsLongAsItsDifferences(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "mem://")
		for version, base := range map[string]string{"a": "", "n": "z", "z": "", "removed": "y", "y": ""} {
			c.write("models/m/"+version+"/model.json", `{"row_files": {"difference": {"base": "`+base+`"}}}`)
		}
		c.write("models/m/layer/model.json", `{"row_files": {"difference": {"base": "a"}}}`)
		c.write("models/m/m/model.json", `{"row_files": {"difference": {"base": "a", "layers": [{"dir": "layer"}]}}}`)
		c.state.Models = []*weirv1.ModelVersion{{Model: "m", Prefix: "models/m/m"}, {Model: "m", Prefix: "models/m/n"}}
		time.Sleep(testRetention + time.Minute)
		for _, want := range [][]string{{"a", "layer", "m", "n", "z"}, {"n", "z"}} {
			c.run(Prune)
			var got []string
			objects, err := c.store.List(t.Context(), "models/")
			for _, o := range objects {
				got = append(got, strings.Split(o.Key, "/")[2])
			}
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("kept %v, want %v; error %v", got, want, err)
			}
			c.state.Models = c.state.Models[1:]
		}
	})
}
