package rowserver

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/serve/mux"
	"github.com/weir-ml/weir/serve/route"
)

// Peers holds the connections to the other processes of a sharded pool. Its methods are safe for concurrent use, except
// that only one goroutine may call Update and Close.
type Peers struct {
	dial    func(ctx context.Context, address string) (net.Conn, error)
	secrets atomic.Pointer[[]string]
	pool    atomic.Pointer[pool] // nil until the process knows its slot
	closing sync.WaitGroup
}

type pool struct {
	slot  int // the slot of this process
	peers []*peer
}

type peer struct {
	*mux.Client
	taskID, address string
	slot            int
	// skipUntil is the Unix time in nanoseconds before which the peer is not tried again after a failure.
	skipUntil atomic.Int64
}

// NewPeers returns Peers without any process. dial may be nil.
func NewPeers(dial func(ctx context.Context, address string) (net.Conn, error)) *Peers {
	return &Peers{dial: dial}
}

// SetSecrets sets the cluster's serving secrets. The first authenticates new connections.
func (p *Peers) SetSecrets(secrets []string) { p.secrets.Store(&secrets) }

func (p *Peers) secret() string {
	if secrets := p.secrets.Load(); secrets != nil && len(*secrets) > 0 {
		return (*secrets)[0]
	}
	return ""
}

// Update replaces the list of the pool's processes. taskID identifies this process, and is empty in a pool that has never
// been sharded.
func (p *Peers) Update(taskID string, processes []*weirv1.ServingProcess) {
	if taskID == "" {
		return
	}
	var old []*peer
	if current := p.pool.Load(); current != nil {
		old = slices.Clone(current.peers)
	}
	next := &pool{slot: route.Slot(taskID)}
	for _, process := range processes {
		if i := slices.IndexFunc(old, func(o *peer) bool { return o.taskID == process.TaskId && o.address == process.Address }); i >= 0 {
			next.peers = append(next.peers, old[i])
			old = slices.Delete(old, i, i+1)
			continue
		}
		client := mux.NewClient(mux.ClientConfig{Address: process.Address, Certificate: process.Certificate, Secret: p.secret, Dial: p.dial})
		next.peers = append(next.peers, &peer{Client: client, taskID: process.TaskId, address: process.Address, slot: route.Slot(process.TaskId)})
	}
	p.pool.Store(next)
	for _, removed := range old {
		p.closing.Go(removed.Close) // Close may block on a dial in progress.
	}
}

// Close closes all connections.
func (p *Peers) Close() {
	if current := p.pool.Load(); current != nil {
		for _, peer := range current.peers {
			peer.Close()
		}
	}
	p.closing.Wait()
}

// Part returns this process's part of a table that has the given number of shards.
func (p *Peers) Part(shards int) (rowfile.Part, error) {
	current := p.pool.Load()
	if current == nil {
		return rowfile.Part{}, errors.New("this process has not been assigned a shard yet")
	}
	return rowfile.Part{Index: current.slot % shards, Count: shards}, nil
}

// Table is a model.RowReader for a sharded table. It reads its own part from Local and the others from peers.
type Table struct {
	Peers     *Peers
	Version   *weirv1.ServedVersion
	Part      rowfile.Part
	Local     model.RowReader
	Index     int // among the tables of the model
	Dimension int
}

// lookup is the share of one shard in a read.
type lookup struct {
	keys      []uint64
	positions []int // the positions of the keys in the read
	err       error
}

// ReadRows implements model.RowReader with one concurrent lookup for each shard. If no copy of a shard responds, the
// error has status 503.
func (t *Table) ReadRows(ctx context.Context, dst []float32, keys []uint64, unknown func(index int)) error {
	lookups := make([]lookup, t.Part.Count)
	for i, key := range keys {
		l := &lookups[sparse.Partition(key, len(lookups))]
		l.keys, l.positions = append(l.keys, key), append(l.positions, i)
	}
	isUnknown := make([]bool, len(keys))
	var wg sync.WaitGroup
	for shard := range lookups {
		if l := &lookups[shard]; shard != t.Part.Index && len(l.keys) > 0 {
			wg.Go(func() { l.err = t.readRemote(ctx, shard, l, dst, isUnknown) })
		}
	}
	local := &lookups[t.Part.Index]
	local.err = t.readLocal(ctx, local, dst, isUnknown)
	wg.Wait()
	for _, l := range lookups {
		if l.err != nil {
			return l.err
		}
	}
	for i := range keys {
		if isUnknown[i] {
			unknown(i)
		}
	}
	return nil
}

func (t *Table) readLocal(ctx context.Context, l *lookup, dst []float32, isUnknown []bool) error {
	d := t.Dimension
	rows := make([]float32, len(l.keys)*d)
	err := t.Local.ReadRows(ctx, rows, l.keys, func(i int) { isUnknown[l.positions[i]] = true })
	for i, position := range l.positions {
		copy(dst[position*d:][:d], rows[i*d:])
	}
	return err
}

func (t *Table) readRemote(ctx context.Context, shard int, l *lookup, dst []float32, isUnknown []bool) error {
	d, positions := t.Dimension, l.positions
	for keys := range slices.Chunk(l.keys, maxLookupKeys(d)) {
		body, err := t.request(ctx, shard, keys)
		if err != nil {
			return err
		}
		for i, position := range positions[:len(keys)] {
			copy(raw.Bytes(dst[position*d:][:d]), body[4*i*d:])
			isUnknown[position] = body[4*len(keys)*d+i] != 0
		}
		positions = positions[len(keys):]
	}
	return nil
}

// request sends a lookup to the copies of a shard until one responds. It starts with the copy in this process's own
// replica, which spreads the lookups as evenly as the requests.
func (t *Table) request(ctx context.Context, shard int, keys []uint64) ([]byte, error) {
	r := &protocol.Request{Protocol: protocol.Lookup, Version: t.Version, Header: protocol.Header{JSONBytes: -1}, Body: encodeLookup(t.Index, keys)}
	current := t.Peers.pool.Load()
	problem := "no process that holds it is reachable"
	first := max(slices.IndexFunc(current.peers, func(p *peer) bool { return p.slot == current.slot-t.Part.Index+shard }), 0)
	for i := range current.peers {
		p := current.peers[(first+i)%len(current.peers)]
		if p.slot%t.Part.Count != shard {
			continue
		}
		start := time.Now()
		if start.UnixNano() < p.skipUntil.Load() {
			continue
		}
		a, err := p.Answer(ctx, r)
		switch {
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case err != nil: // A hung peer must not stall every request of a batch in turn.
			p.skipUntil.Store(time.Now().Add(time.Since(start)).UnixNano())
		case a.Code == http.StatusOK && len(a.Body) == len(keys)*(4*t.Dimension+1):
			return a.Body, nil
		default:
			problem = mux.ErrorMessage(a)
		}
	}
	return nil, protocol.Errorf(http.StatusServiceUnavailable, "shard %d of %d is unavailable: %s; retry, or add replicas", shard, t.Part.Count, problem)
}
