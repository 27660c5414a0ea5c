package usage

import (
	"crypto/sha256"
	"encoding/hex"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

const (
	// HistoryPrefix holds the histories of the nodes and of the queue.
	HistoryPrefix = "utilization/"
	// NodeSaveInterval is how often an agent stores the history of its node.
	NodeSaveInterval = 5 * time.Minute
	// MaxRecentBuckets limits the buckets that an agent sends to the leader. They cover more than NodeSaveInterval.
	MaxRecentBuckets = 36
)

// NodeKey returns the key of a node's weirv1.GaugeHistory. The name is hashed, since it need not be a valid key.
func NodeKey(node string) string {
	digest := sha256.Sum256([]byte(node))
	return HistoryPrefix + "nodes/" + hex.EncodeToString(digest[:16])
}

// The further gauges of a node.
const (
	reservedCores = memoryBytes + 1 + iota
	reservedBytes
)

var nodeGauges = gauges{cpuCores: sum, memoryBytes: peak, reservedCores: sum, reservedBytes: sum}

// NodeSample holds the resources that the tasks of a node use and reserve. The usage is NaN where it cannot be measured.
type NodeSample struct {
	Cores, Bytes                 float64
	ReservedCores, ReservedBytes float64
}

// Node accumulates the history of a node. The zero value is empty. It is not safe for concurrent use.
type Node struct {
	// history has only complete buckets of the finest tier, so that a copy of it can be extended without overlap.
	history *weirv1.GaugeHistory
	open    weirv1.GaugeSeries
}

// Record adds a sample, and reports whether that completed a bucket.
func (n *Node) Record(at time.Time, s NodeSample) (completed bool) {
	n.open.Interval = uint32(seconds(tiers[0].interval))
	if len(n.open.Buckets) > 0 && uint64(at.Unix())-n.open.Buckets[0].Start >= uint64(n.open.Interval) {
		nodeGauges.record(n.History(), n.open.Buckets[0])
		expire(n.history, at)
		n.open.Buckets, completed = nil, true
	}
	nodeGauges.add(&n.open, sample(at, s.Cores, s.Bytes, s.ReservedCores, s.ReservedBytes))
	return completed
}

// History returns the history, which the next call to Record modifies.
func (n *Node) History() *weirv1.GaugeHistory {
	if n.history == nil {
		n.history = new(weirv1.GaugeHistory)
		normalize(n.history)
	}
	return n.history
}

// Recent returns a copy of the last buckets.
func (n *Node) Recent() *weirv1.GaugeSeries {
	s := n.History().Tiers[0]
	return proto.CloneOf(&weirv1.GaugeSeries{Interval: s.Interval, Buckets: s.Buckets[max(len(s.Buckets)-MaxRecentBuckets, 0):]})
}

// Prepend takes ownership of the history that an earlier agent stored, and puts it before what n has recorded.
func (n *Node) Prepend(stored *weirv1.GaugeHistory) {
	extend(stored, n.History().Tiers[0])
	n.history = stored
}

// extend adds the buckets of recent that h lacks.
func extend(h *weirv1.GaugeHistory, recent *weirv1.GaugeSeries) {
	normalize(h)
	for _, b := range recent.GetBuckets() {
		if bucketAt(h.Tiers[0], b.Start) == nil {
			nodeGauges.record(h, b)
		}
	}
}

// NodeCurves returns the last period of a node's history. It adds the agent's recent buckets to stored.
func NodeCurves(stored *weirv1.GaugeHistory, recent *weirv1.GaugeSeries, period time.Duration, now time.Time) *weirv1.GetNodeUsageResponse {
	extend(stored, recent)
	w := windowOf(stored, period, now)
	s := w.series(stored)
	return &weirv1.GetNodeUsageResponse{
		Times: w.times, Interval: w.interval,
		CpuCores: curve(s, w.times, mean, cpuCores), MemoryBytes: curve(s, w.times, value, memoryBytes),
		ReservedCpuCores: curve(s, w.times, mean, reservedCores), ReservedMemoryBytes: curve(s, w.times, mean, reservedBytes),
	}
}
