package serve

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/serve/internal/rowserver"
)

// servedRows is this process's part of a model's embedding tables, if they are large or sharded.
type servedRows struct {
	local  []model.RowReader // parallel to tables
	tables []model.Table
	part   rowfile.Part
	// unmap has a function for each table in row files.
	unmap []func()
	// chunked is the same as local for a checkpoint, and nil for an exported version.
	chunked []*reader.Chunked
	// sharedBytes is the memory that a checkpoint shares with its predecessor. Only the newer one is charged for it.
	sharedBytes int64
	predecessor cacheKey
}

// release unmaps the row files.
func (r *servedRows) release() {
	for _, unmap := range r.unmap {
		unmap()
	}
}

// partOf returns the part of a version's table that this process holds.
func (c *modelCache) partOf(version *weirv1.ServedVersion, m *model.Model) (rowfile.Part, error) {
	if version.GetShards() < 2 || len(m.Tables()) == 0 {
		return rowfile.Part{Count: 1}, nil
	}
	return c.peers.Part(int(version.Shards))
}

// withTableSize annotates a *memoryError with the sizes that the leader needs to choose a number of shards.
func withTableSize(err error, tableBytes, fixedBytes int64) error {
	if memErr, ok := errors.AsType[*memoryError](err); ok {
		memErr.tableBytes, memErr.fixedBytes = tableBytes, fixedBytes
	}
	return err
}

// newExported is newNative for an exported version whose table is large or sharded.
func (c *modelCache) newExported(
	ctx context.Context, version *weirv1.ServedVersion, part rowfile.Part, b *model.Bundle, m *model.Model,
) (_ *loadedModel, err error) {
	rows := &servedRows{part: part}
	for _, table := range b.AllRows() { // Small tables are one file with the dense parameters, so every process has all of them.
		rows.local = append(rows.local, table)
	}
	for _, table := range b.AllRowFiles() {
		files, unmap, err := c.rowFiles.Open(ctx, version.GetPrefix(), table, part)
		if err != nil {
			rows.release()
			return nil, err
		}
		rows.local, rows.unmap = append(rows.local, files), append(rows.unmap, unmap)
	}
	l, err := c.newWithRows(ctx, version, version.GetPrefix(), rows, b, m)
	if err != nil {
		rows.release()
	}
	return l, err
}

// newWithRows is newNative for a model that reads its table from rows and from the other shards.
func (c *modelCache) newWithRows(
	ctx context.Context, version *weirv1.ServedVersion, dir string, rows *servedRows, b *model.Bundle, m *model.Model,
) (*loadedModel, error) {
	rows.tables = m.Tables()
	readers := slices.Clone(rows.local)
	if rows.part.Count > 1 {
		for i, table := range rows.tables {
			readers[i] = &rowserver.Table{Peers: c.peers, Version: version, Part: rows.part, Local: rows.local[i], Index: i, Dimension: table.Dimension}
		}
	}
	b.SetRows(nil)
	b.SetRowReaders(readers)
	l, err := c.newNative(ctx, version, dir, b, m)
	if err == nil {
		l.rows = rows
	}
	return l, err
}

// readChunked is readCheckpoint for a table that is large or sharded.
func (c *modelCache) readChunked(
	ctx context.Context, version *weirv1.ServedVersion, part rowfile.Part, point reader.Checkpoint, reserve func(neededBytes int64) error,
) (*loadedModel, int64, error) {
	b := point.Bundle
	if b.Spec.Catalog != nil && part.Count > 1 { // To compute the item vectors, each shard would wait for all others to load.
		return nil, 0, errors.New("shards: a checkpoint of a model with a catalog cannot be sharded; export the model, and deploy that version")
	}
	fixedBytes := entryOverheadBytes + 4*int64(point.Manifest.NumParameters()) + program.InferenceBytes(b.Spec.Program) + catalogBytes(b, point.Model)
	rows := &servedRows{part: part}
	var earlier []*reader.Chunked
	if v := c.acquireLatest(b.Training, part); v != nil {
		defer c.release(v)
		earlier, rows.predecessor = v.rows.chunked, v.key
	}
	var bytes int64
	tables, err := point.ReadChunked(ctx, c.store, part, earlier, func(size reader.ChunkedSize) error {
		bytes = fixedBytes + size.Part
		rows.sharedBytes = min(size.Shared, size.Part)
		return withTableSize(reserve(bytes-rows.sharedBytes), size.Whole, fixedBytes)
	})
	if err != nil {
		return nil, 0, asNotFound(err)
	}
	rows.chunked = tables
	for _, table := range tables {
		rows.local = append(rows.local, table)
	}
	l, err := c.newWithRows(ctx, version, "", rows, b, point.Model)
	if err != nil {
		return nil, 0, err
	}
	l.workflow, l.trainingJob = b.Name, b.Training
	return l, bytes, nil
}

// acquireLatest returns a training job's newest loaded checkpoint that holds the given part of the table in chunks, or
// nil. The caller must release the entry.
func (c *modelCache) acquireLatest(trainingJob string, part rowfile.Part) (latest *cacheEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var newest model.Point
	for _, v := range c.entries {
		isLoadedCheckpoint := v.key.point != "" && wait.IsClosed(v.done) && v.err == nil
		if !isLoadedCheckpoint || v.rows == nil || v.trainingJob != trainingJob || v.rows.part != part {
			continue
		}
		if point, _ := model.ParsePoint(v.key.point); latest == nil || point.Compare(newest) > 0 {
			latest, newest = v, point
		}
	}
	if latest != nil {
		c.adjust(latest, 1, 0)
	}
	return latest
}

// moveSharedBytes subtracts the memory that a checkpoint shares with its predecessor from the predecessor's charge (sign
// -1), or adds it back (sign 1). The caller holds mu.
func (c *modelCache) moveSharedBytes(rows *servedRows, sign int64) {
	v := c.entries[rows.predecessor]
	if rows.sharedBytes == 0 || v == nil || !wait.IsClosed(v.done) {
		return
	}
	delta := max(sign*rows.sharedBytes, -v.bytes)
	v.bytes, c.models = v.bytes+delta, c.models+delta
	if v.users == 0 {
		c.idleBytes[v.listIndex()] += delta
	}
}

// shardLoadWait is how long a request or a lookup waits for a shard to load. Another copy may be ready.
const shardLoadWait = 50 * time.Millisecond

// acquire returns a version for a request, loading it if necessary.
func (p *Process) acquire(ctx context.Context, version *weirv1.ServedVersion) (*cacheEntry, error) {
	if version.GetShards() == 0 {
		entry, err := p.cache.acquire(ctx, version, !version.GetUndeployed())
		return entry, asRefusal(version, err)
	}
	// A sharded version never evicts a pinned version, because all other shards depend on the pinned one.
	if p.cache.find(version) != nil {
		return p.cache.acquire(ctx, version, false)
	}
	waitCtx, cancel := context.WithTimeout(ctx, shardLoadWait)
	defer cancel()
	v, err := p.cache.acquire(waitCtx, version, false)
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		return nil, errors.New("the shard is still loading")
	}
	return v, err
}

// lookup returns embedding rows to another process. It does not take a batcher slot, because every slot may be held by a
// request that is itself waiting for a lookup.
func (p *Process) lookup(ctx context.Context, r *protocol.Request) (*protocol.Answer, error) {
	v, err := p.acquire(ctx, r.Version)
	if err != nil {
		return nil, wrapLoading(r.Version, err)
	}
	defer p.cache.release(v)
	if v.rows == nil {
		return nil, protocol.Errorf(http.StatusBadRequest, "lookup: version %d is not sharded", r.Version.GetVersion())
	}
	return rowserver.Respond(ctx, v.rows.local, v.rows.tables, v.rows.part, r.Body)
}
