package checkpoint_test

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/blob"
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
func (h *simulation) stateOf(version uint64, server int) checkpoint.State {
	value := float32(version * uint64(server+1) % 3)
	return checkpoint.State{
		Training: training, Lineage: h.lineage, Version: version, Partition: uint32(server), First: server,
		Slots: [][]float32{{value}, {7}, {float32(version)}},
	}
}

func (h *simulation) newest() *weirv1.Checkpoint {
	if len(h.committed) == 0 {
		return nil
	}
	return h.committed[len(h.committed)-1]
}

// freeze starts a checkpoint of a later version, even if an earlier one is in flight.
func (h *simulation) freeze(t *rapid.T) {
	h.last += uint64(rapid.IntRange(1, 3).Draw(t, "steps"))
	h.frozen[h.last] = make([]*checkpoint.Part, numServers)
}

func (h *simulation) drawFrozen(t *rapid.T) uint64 {
	var versions []uint64
	for version := range h.frozen {
		versions = append(versions, version)
	}
	if len(versions) == 0 {
		t.Skip("no version is frozen")
	}
	slices.Sort(versions)
	return rapid.SampledFrom(versions).Draw(t, "version")
}

// write has a random server write its part, possibly again.
func (h *simulation) write(t *rapid.T) {
	h.writePart(t, h.drawFrozen(t), rapid.IntRange(0, numServers-1).Draw(t, "server"))
}

// checkpoint writes and commits a checkpoint without interleaving. Others may be in flight.
func (h *simulation) checkpoint(t *rapid.T) {
	h.freeze(t)
	for server := range numServers {
		h.writePart(t, h.last, server)
	}
	h.commit(t, h.last)
}

func (h *simulation) writePart(t *rapid.T, version uint64, server int) {
	writer, err := checkpoint.NewWriter(h.store)
	if err != nil {
		t.Fatal(err)
	}
	writer.MostNamed = rapid.SampledFrom([]int{1, 4}).Draw(t, "most chunks in the manifest") // A part has three.
	part, err := writer.WritePart(t.Context(), h.stateOf(version, server), h.known[server].GetManifest())
	if err != nil {
		t.Fatal(err)
	}
	if h.frozen[version][server] == nil { // the first report counts
		h.frozen[version][server] = &part
	}
}

// notifyServer informs a server of a committed checkpoint, not necessarily the latest.
func (h *simulation) notifyServer(t *rapid.T) {
	if len(h.committed) == 0 {
		t.Skip("there is no checkpoint")
	}
	server := rapid.IntRange(0, numServers-1).Draw(t, "server")
	if c := rapid.SampledFrom(h.committed).Draw(t, "checkpoint"); c.Version > h.known[server].GetVersion() {
		h.known[server] = c
	}
}

// commit acts as the leader once all parts of a version are reported.
func (h *simulation) commit(t *rapid.T, version uint64) {
	if version <= h.newest().GetVersion() {
		delete(h.frozen, version) // superseded by a later checkpoint
		return
	}
	m := checkpoint.Manifest{Training: training, Lineage: h.lineage, Version: version, ModelDigest: modelDigest}
	for _, part := range h.frozen[version] {
		if part == nil {
			t.Skip("a part is missing")
		}
		m.Parts = append(m.Parts, *part)
	}
	key, err := checkpoint.Commit(t.Context(), h.store, m)
	if err != nil {
		t.Fatal(err)
	}
	if rapid.IntRange(0, 4).Draw(t, "leader dies") == 0 {
		return // the manifest is written, but not recorded in the Raft log
	}
	delete(h.frozen, version)
	h.committed = state.KeepCheckpoints(append(h.committed, &weirv1.Checkpoint{Version: version, Manifest: key, Base: m.Base()}), h.keep)
}

// rollBack simulates replacing a server: all servers restore the latest checkpoint.
func (h *simulation) rollBack(*rapid.T) {
	h.lineage++
	h.last = h.newest().GetVersion()
	clear(h.frozen)
	for server := range h.known {
		h.known[server] = h.newest()
	}
}

func (h *simulation) recordList(*rapid.T) { h.lists = append(h.lists, h.manifests()) }

func (h *simulation) manifests() []string {
	var keys []string
	for _, c := range h.committed {
		keys = append(keys, c.Manifest)
	}
	return keys
}

// sweep runs Sweep with a possibly stale list. That may fail if a later sweep deleted one of the listed manifests.
func (h *simulation) sweep(t *rapid.T) {
	if len(h.lists) == 0 {
		t.Skip("no list has been recorded")
	}
	list := rapid.SampledFrom(h.lists).Draw(t, "list")
	if _, err := checkpoint.Sweep(t.Context(), h.store, training, list); err != nil && !strings.Contains(err.Error(), blob.ErrNotFound.Error()) {
		t.Fatal(err)
	}
	h.check(t)
}

// check verifies that every retained checkpoint can be restored.
func (h *simulation) check(t *rapid.T) {
	for _, c := range h.committed {
		m, err := checkpoint.Read(t.Context(), h.store, c.Manifest)
		if err != nil {
			t.Fatal(err)
		}
		for server := range numServers {
			got, err := m.ReadPart(t.Context(), h.store, uint32(server))
			if err != nil {
				t.Fatalf("version %d: %v", c.Version, err)
			}
			if want := h.stateOf(c.Version, server); !reflect.DeepEqual(got.Slots, want.Slots) {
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
		h := &simulation{
			store: store, keep: rapid.IntRange(1, 3).Draw(t, "keep"), lineage: 1,
			frozen: make(map[uint64][]*checkpoint.Part), known: make([]*weirv1.Checkpoint, numServers),
		}
		t.Repeat(map[string]func(*rapid.T){
			"freeze": h.freeze, "write": h.write, "notify": h.notifyServer, "checkpoint": h.checkpoint,
			"commit":    func(t *rapid.T) { h.commit(t, h.drawFrozen(t)) },
			"roll back": h.rollBack, "record list": h.recordList, "sweep": h.sweep,
		})
		if len(h.committed) == 0 {
			return
		}
		if _, err := checkpoint.Sweep(t.Context(), store, training, h.manifests()); err != nil {
			t.Fatal(err)
		}
		h.check(t)
		left, err := checkpoint.List(t.Context(), store, "checkpoints/")
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range left {
			if m.Version <= h.newest().Version && !slices.Contains(h.manifests(), m.Key()) {
				t.Errorf("version %d was not deleted", m.Version)
			}
		}
	})
}
