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

// keptPoints bounds the loss curve of a stream. The lead worker fetches it at every checkpoint.
const keptPoints = MaxPointsBytes / PointBytes

// recordPoint adds the latest version to the loss curve if a point is due.
func (p *Partition) recordPoint() {
	version, interval := p.state.Version(), p.cfg.PointEvery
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
