package server

import (
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/shard"
)

// Partition 0 keeps the statistics of the whole job: the work done by each worker, and the loss curve.

// Counts maps a worker index to the number of its replica gradients that were applied.
type Counts map[uint32]uint64

const countBytes = 4 + 8

// countWork adds an update's contributions to the counts of partition 0, and returns them encoded for the followers.
func (p *Partition) countWork(contributions []shard.Name) (workCounts []byte) {
	if p.index() != 0 {
		return nil
	}
	count := func(workerIndex uint32, leaves uint64) {
		p.counts[workerIndex] += leaves
		if len(p.followers) > 0 {
			workCounts = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint32(workCounts, workerIndex), leaves)
		}
	}
	for _, c := range contributions {
		if c.Relayed && p.cfg.Workers != nil {
			for _, workerIndex := range p.cfg.Workers()[c.Lo:c.Hi] {
				count(workerIndex, 1)
			}
			continue
		}
		workerIndex, _ := training.TaskIndex(c.Source) // The transport has validated the ID.
		count(workerIndex, uint64(c.Hi-c.Lo))
	}
	return workCounts
}

// add merges counts encoded by Encode or countWork.
func (c Counts) add(b []byte) {
	for ; len(b) >= countBytes; b = b[countBytes:] {
		c[binary.LittleEndian.Uint32(b)] += binary.LittleEndian.Uint64(b[4:])
	}
}

// Encode serializes the counts in ascending order of worker index.
func (c Counts) Encode() []byte {
	b := make([]byte, 0, countBytes*len(c))
	for _, worker := range slices.Sorted(maps.Keys(c)) {
		b = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint32(b, worker), c[worker])
	}
	return b
}

// PointBytes is the size of an encoded point: version, records, loss and nanoseconds since 1970, 8 bytes each.
const PointBytes = 4 * 8

// MaxPointsBytes bounds the payload of a response with points.
const MaxPointsBytes = 1 << 20

// Point is a point of the loss curve. It describes the training step that produced Version.
type Point struct {
	Version uint64
	// Records is the step's record count and Loss the sum of their losses. Both are 0 for a skipped step.
	Records uint64
	Loss    float64
	// Time is when the version was made, by the server's clock.
	Time time.Time
}

// keptPoints is the minimum number of recent points and norms that a partition keeps. The lead worker fetches them well
// before they are dropped (T1).
const keptPoints = MaxPointsBytes / PointBytes

// MaxNormsBytes bounds the encoded NormHistory in a response.
const MaxNormsBytes = keptPoints * shard.MaxNormTermBytes

// NormHistory has a partition's terms of the squared norm of the summed gradient, for consecutive versions (P9).
type NormHistory struct {
	// After is the version before that of Terms[0].
	After uint64
	Terms []shard.NormTerm
}

// At returns the term of a version.
func (h NormHistory) At(version uint64) (term shard.NormTerm, known bool) {
	if version <= h.After || version-h.After > uint64(len(h.Terms)) {
		return term, false
	}
	return h.Terms[version-h.After-1], true
}

func (h *NormHistory) add(version uint64, term shard.NormTerm) {
	switch n := len(h.Terms); {
	case version != h.After+uint64(n)+1: // The partition was restored from a checkpoint.
		h.After, h.Terms = version-1, h.Terms[:0]
	case n == 2*keptPoints:
		h.After, h.Terms = h.After+keptPoints, slices.Delete(h.Terms, 0, keptPoints)
	}
	h.Terms = append(h.Terms, term)
}

// after returns the terms of the versions after the given one. It returns at most keptPoints terms, which is the number
// of points that fit in a response.
func (h NormHistory) after(version uint64) NormHistory {
	first := min(max(version, h.After)-h.After, uint64(len(h.Terms)))
	terms := h.Terms[first:]
	return NormHistory{After: h.After + first, Terms: terms[:min(len(terms), keptPoints)]}
}

// Encode returns the terms in the encoding of shard.NormTerm.
func (h NormHistory) Encode() []byte {
	b := make([]byte, 0, 8*len(h.Terms))
	for _, term := range h.Terms {
		b = term.Append(b)
	}
	return b
}

// DecodeNormHistory is the inverse of Encode. It ignores an incomplete term.
func DecodeNormHistory(after uint64, b []byte) NormHistory {
	h := NormHistory{After: after}
	for {
		term, rest, ok := shard.CutNormTerm(b)
		if !ok {
			return h
		}
		h.Terms = append(h.Terms, term)
		b = rest
	}
}

// NormHistory returns the recent terms, which the caller must not modify or retain.
func (p *Partition) NormHistory() NormHistory { return p.history }

// recordPoint records this partition's term of the latest version's squared norm, and adds that version to the loss curve
// if a point is due.
func (p *Partition) recordPoint(term shard.NormTerm) {
	version, interval := p.state.Version(), p.cfg.PointEvery
	if p.cfg.KeepsNorms {
		p.history.add(version, term)
	}
	if p.index() == 0 && interval > 0 && version%interval == 0 {
		if len(p.points) == 2*keptPoints {
			p.points = slices.Delete(p.points, 0, keptPoints)
		}
		records, loss := p.state.Totals()
		p.points = append(p.points, Point{Version: version, Records: uint64(records), Loss: loss, Time: p.cfg.Now()})
	}
}

// EncodePoints encodes the points after a version, up to MaxPointsBytes.
func EncodePoints(points []Point, after uint64) []byte {
	first := sort.Search(len(points), func(i int) bool { return points[i].Version > after })
	newer := points[first:]
	newer = newer[:min(len(newer), MaxPointsBytes/PointBytes)]
	b := make([]byte, 0, PointBytes*len(newer))
	for _, point := range newer {
		b = binary.LittleEndian.AppendUint64(b, point.Version)
		b = binary.LittleEndian.AppendUint64(b, point.Records)
		b = binary.LittleEndian.AppendUint64(b, math.Float64bits(point.Loss))
		b = binary.LittleEndian.AppendUint64(b, uint64(point.Time.UnixNano()))
	}
	return b
}

// DecodePoint decodes the first point in b, which has at least PointBytes.
func DecodePoint(b []byte) Point {
	field := func(i int) uint64 { return binary.LittleEndian.Uint64(b[8*i:]) }
	return Point{Version: field(0), Records: field(1), Loss: math.Float64frombits(field(2)), Time: time.Unix(0, int64(field(3)))}
}
