package stepcache

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/weir-ml/weir/coordinator/internal/core/changefeed"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// An entry is used only while everything that it references is stored and not about to expire.
func TestEntryRequiresReferencedObjects(t *testing.T) {
	blobs, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer blobs.Close()
	term := leader.New(t.Context(), leader.Config{Keep: time.Hour}, leader.Deps{Store: fsm.New(changefeed.New(), nil), Blobs: &blob.Watched{Store: blobs}})
	ref, err := cas.New(blobs).Put(t.Context(), make([]byte, cas.ChunkBytes+1))
	if err != nil {
		t.Fatal(err)
	}
	const checkpoint = "checkpoints/R/train/1.json"
	entry := func(key string, age time.Duration) {
		t.Helper()
		content, err := json.Marshal(cacheEntry{From: "1/a", Made: time.Now().Add(-age), Outputs: map[string]string{
			"table": fmt.Sprintf(`{"$file":"a.csv","bytes":%d,"object":%q}`, ref.Bytes, ref.Digest), "model": `{"checkpoint":"` + checkpoint + `"}`,
		}})
		if err != nil {
			t.Fatal(err)
		}
		if err := blobs.Put(t.Context(), keyPrefix+key, content); err != nil {
			t.Fatal(err)
		}
	}
	entry("young", time.Minute)
	entry("old", 40*time.Minute)
	find := func(key string) bool {
		t.Helper()
		found, err := findResult(t.Context(), term, key)
		if err != nil {
			t.Fatal(err)
		}
		return found != nil
	}
	if find("young") {
		t.Error("used an entry whose checkpoint is missing")
	}
	if err := blobs.Put(t.Context(), checkpoint, []byte("{}")); err != nil {
		t.Fatal(err)
	}
	if !find("young") || find("old") || find("unknown") {
		t.Errorf("young: %v, old: %v, unknown: %v", find("young"), find("old"), find("unknown"))
	}
	chunks, _, err := cas.New(blobs).Needs(t.Context(), ref.Digest)
	if err != nil || len(chunks) == 0 {
		t.Fatal(chunks, err)
	}
	if err := blobs.Delete(t.Context(), cas.Prefix+chunks[0]); err != nil {
		t.Fatal(err)
	}
	if find("young") {
		t.Error("used an entry whose file lacks a chunk")
	}
}
