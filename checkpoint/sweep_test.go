package checkpoint_test

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/state/retain"
	"pgregory.net/rapid"
)

// simulation models a training job whose servers, leaders and sweeps interleave arbitrarily.
type simulation struct {
	store blob.Store
	// committed holds the retained checkpoints in version order.
	committed []*weirv1.Checkpoint
	keep      int
	lineage   uint32
	// frozen maps each version being checkpointed to the parts reported so far.
	frozen map[uint64][]*checkpoint.Part
	last   uint64 // newest frozen version
	// known is the latest committed checkpoint known to each server, or nil.
	known []*weirv1.Checkpoint
	// lists holds past values of the retained set. A sweep may use any of them.
	lists [][]string
}

const numServers = 2

// stateOf returns a server's partition at a version. Some values recur, which exercises chunk reuse.
func (sim *simulation) stateOf(version uint64, server int) checkpoint.State {
	value := float32(version * uint64(server+1) % 3)
	return checkpoint.State{
		Training: training, Lineage: sim.lineage, Version: version, Partition: uint32(server), First: server,
		Slots: [][]float32{{value}, {7}, {float32(version)}},
	}
}

func (sim *simulation) newest() *weirv1.Checkpoint {
	if len(sim.committed) == 0 {
		return nil
	}
	return sim.committed[len(sim.committed)-1]
}

// freeze starts a checkpoint of a later version, even if an earlier one is in flight.
func (sim *simulation) freeze(t *rapid.T) {
	sim.last += uint64(rapid.IntRange(1, 3).Draw(t, "steps"))
	sim.frozen[sim.last] = make([]*checkpoint.Part, numServers)
}

func (sim *simulation) drawFrozen(t *rapid.T) uint64 {
	var versions []uint64
	for version := range sim.frozen {
		versions = append(versions, version)
	}
	if len(versions) == 0 {
		t.Skip("no version is frozen")
	}
	slices.Sort(versions)
	return rapid.SampledFrom(versions).Draw(t, "version")
}

// write has a random server write its part, possibly again.
func (sim *simulation) write(t *rapid.T) {
	sim.writePart(t, sim.drawFrozen(t), rapid.IntRange(0, numServers-1).Draw(t, "server"))
}

// checkpoint writes and commits a checkpoint without interleaving. Others may be in flight.
func (sim *simulation) checkpoint(t *rapid.T) {
	sim.freeze(t)
	for server := range numServers {
		sim.writePart(t, sim.last, server)
	}
	sim.commit(t, sim.last)
}

func (sim *simulation) writePart(t *rapid.T, version uint64, server int) {
	writer, err := checkpoint.NewWriter(sim.store)
	if err != nil {
		t.Fatal(err)
	}
	writer.MostNamed = rapid.SampledFrom([]int{1, 4}).Draw(t, "most chunks in the manifest") // A part has three.
	part, err := writer.WritePart(t.Context(), sim.stateOf(version, server), sim.known[server].GetManifest())
	if err != nil {
		t.Fatal(err)
	}
	if sim.frozen[version][server] == nil { // the first report counts
		sim.frozen[version][server] = &part
	}
}

// notifyServer informs a server of a committed checkpoint, not necessarily the latest.
func (sim *simulation) notifyServer(t *rapid.T) {
	if len(sim.committed) == 0 {
		t.Skip("there is no checkpoint")
	}
	server := rapid.IntRange(0, numServers-1).Draw(t, "server")
	if c := rapid.SampledFrom(sim.committed).Draw(t, "checkpoint"); c.Version > sim.known[server].GetVersion() {
		sim.known[server] = c
	}
}

// commit acts as the leader once all parts of a version are reported.
func (sim *simulation) commit(t *rapid.T, version uint64) {
	if version <= sim.newest().GetVersion() {
		delete(sim.frozen, version) // superseded by a later checkpoint
		return
	}
	m := checkpoint.Manifest{Training: training, Lineage: sim.lineage, Version: version, ModelDigest: modelDigest}
	for _, part := range sim.frozen[version] {
		if part == nil {
			t.Skip("a part is missing")
		}
		m.Parts = append(m.Parts, *part)
	}
	key, err := checkpoint.Commit(t.Context(), sim.store, m)
	if err != nil {
		t.Fatal(err)
	}
	if rapid.IntRange(0, 4).Draw(t, "leader dies") == 0 {
		return // the manifest is written, but not recorded in the Raft log
	}
	delete(sim.frozen, version)
	sim.committed = retain.KeepCheckpoints(append(sim.committed, &weirv1.Checkpoint{Version: version, Manifest: key, Base: m.Base()}), sim.keep)
}

// rollBack simulates replacing a server: all servers restore the latest checkpoint.
func (sim *simulation) rollBack(*rapid.T) {
	sim.lineage++
	sim.last = sim.newest().GetVersion()
	clear(sim.frozen)
	for server := range sim.known {
		sim.known[server] = sim.newest()
	}
}

func (sim *simulation) recordList(*rapid.T) { sim.lists = append(sim.lists, sim.manifests()) }

func (sim *simulation) manifests() []string {
	var keys []string
	for _, c := range sim.committed {
		keys = append(keys, c.Manifest)
	}
	return keys
}

// sweep runs Sweep with a possibly stale list. That may fail if a later sweep deleted one of the listed manifests.
func (sim *simulation) sweep(t *rapid.T) {
	if len(sim.lists) == 0 {
		t.Skip("no list has been recorded")
	}
	list := rapid.SampledFrom(sim.lists).Draw(t, "list")
	if _, err := checkpoint.Sweep(t.Context(), sim.store, training, list); err != nil && !strings.Contains(err.Error(), blob.ErrNotFound.Error()) {
		t.Fatal(err)
	}
	sim.check(t)
}

// check verifies that every retained checkpoint can be restored.
func (sim *simulation) check(t *rapid.T) {
	for _, c := range sim.committed {
		m, err := checkpoint.Read(t.Context(), sim.store, c.Manifest)
		if err != nil {
			t.Fatal(err)
		}
		for server := range numServers {
			got, err := m.ReadPart(t.Context(), sim.store, uint32(server))
			if err != nil {
				t.Fatalf("version %d: %v", c.Version, err)
			}
			if want := sim.stateOf(c.Version, server); !reflect.DeepEqual(got.Slots, want.Slots) {
				t.Fatalf("version %d, partition %d: %v, want %v", c.Version, server, got.Slots, want.Slots)
			}
		}
	}
}

// Under any interleaving, Sweep never deletes an object that a checkpoint needs or will need, and a final Sweep removes
// all obsolete manifests.
func TestSweepNeverDeletesLiveObjects(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		store, err := blob.Open(t.Context(), "mem://")
		if err != nil {
			t.Fatal(err)
		}
		sim := &simulation{
			store: store, keep: rapid.IntRange(1, 3).Draw(t, "keep"), lineage: 1,
			frozen: make(map[uint64][]*checkpoint.Part), known: make([]*weirv1.Checkpoint, numServers),
		}
		t.Repeat(map[string]func(*rapid.T){
			"freeze": sim.freeze, "write": sim.write, "notify": sim.notifyServer, "checkpoint": sim.checkpoint,
			"commit":    func(t *rapid.T) { sim.commit(t, sim.drawFrozen(t)) },
			"roll back": sim.rollBack, "record list": sim.recordList, "sweep": sim.sweep,
		})
		if len(sim.committed) == 0 {
			return
		}
		if _, err := checkpoint.Sweep(t.Context(), store, training, sim.manifests()); err != nil {
			t.Fatal(err)
		}
		sim.check(t)
		remaining, err := checkpoint.List(t.Context(), store, "checkpoints/")
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range remaining {
			if m.Version <= sim.newest().Version && !slices.Contains(sim.manifests(), m.Key()) {
				t.Errorf("version %d was not deleted", m.Version)
			}
		}
	})
}
