package paramserver

import (
	"fmt"
	"log/slog"
	"testing"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/checkpoint/tablestore"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/paramserver/internal/rowplan"
)

func TestPartitionsShareInheritedChunksWithOneHold(t *testing.T) {
	const partitions = 5
	parent, own := tablestore.DirOf("default", "1/train"), tablestore.DirOf("default", "2/train")
	manifest := checkpoint.Key("1/train", 9, 1)
	store, err := blob.Open(t.Context(), "mem://")
	if err == nil {
		err = store.Put(t.Context(), manifest, nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	shards := make([]loadedShard, partitions+1) // The last one is on another server.
	for i := range partitions {
		chunk := checkpoint.Chunk{Dir: string(parent), Born: 9, SHA256: fmt.Sprint(i)}
		shards[i].layouts = []rowplan.Layout{{rowplan.NewStored(chunk, []uint32{1})}}
	}
	s := &host{ctx: t.Context(), cfg: Config{Store: store, Logger: slog.New(slog.DiscardHandler)}}
	s.shareInherited(manifest, own, shards)
	if held, err := parent.Held(t.Context(), store); err != nil || len(held) != partitions+1 || shards[0].layouts == nil {
		t.Errorf("held %v, want one hold and %d chunks: %v", held, partitions, err)
	}

	if err := store.Delete(t.Context(), manifest); err != nil {
		t.Fatal(err)
	}
	s.shareInherited(manifest, own, shards)
	for i, loaded := range shards {
		if loaded.layouts != nil {
			t.Errorf("partition %d keeps chunks of a deleted checkpoint", i)
		}
	}
}
