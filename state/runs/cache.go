package runs

import (
	"sync"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"google.golang.org/protobuf/proto"
)

// recordCache caches recently read records. A run's page in the console requests the same record several times, and
// each miss reads a batch of up to a thousand runs. The zero value is an empty cache.
type recordCache struct {
	mu      sync.Mutex // guards the fields below
	records map[recordKey]*weirv1.RunRecord
	bytes   int
}

// recordKey identifies an immutable record, so entries never need invalidation.
type recordKey struct {
	batch Head
	id    string
}

// maxCacheBytes limits the encoded size of the cached records. When it is exceeded, the cache is cleared.
const maxCacheBytes = 32 << 20

// get returns a copy of a cached record, or nil.
func (r *recordCache) get(batch Head, id string) *weirv1.RunRecord {
	r.mu.Lock()
	known := r.records[recordKey{batch, id}]
	r.mu.Unlock()
	return proto.CloneOf(known)
}

func (r *recordCache) put(batch Head, id string, record *weirv1.RunRecord) {
	size := proto.Size(record)
	if size > maxCacheBytes {
		return
	}
	record = proto.CloneOf(record)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.records == nil || r.bytes+size > maxCacheBytes {
		r.records, r.bytes = make(map[recordKey]*weirv1.RunRecord), 0
	}
	if r.records[recordKey{batch, id}] == nil {
		r.records[recordKey{batch, id}] = record
		r.bytes += size
	}
}
