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

// Partition 0 keeps what people want to know of all: whose work went into the versions, and how the loss went.

// Counts has leaves by the index of the worker that computed them.
type Counts map[uint32]uint64

const countBytes = 4 + 8

// countWork notes whose work an update is, for partition 0, and returns it encoded for those who follow.
func (p *Partition) countWork(contributions []shard.Name) (work []byte) {
	if p.index() != 0 {
		return nil
	}
	for _, c := range contributions {
		worker, _ := training.TaskIndex(c.Source) // The shell has checked the name.
		leaves := uint64(c.Hi - c.Lo)
		p.counts[worker] += leaves
		if len(p.followers) > 0 {
			work = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint32(work, worker), leaves)
		}
	}
	return work
}

// add counts what Encode or countWork has written.
func (c Counts) add(b []byte) {
	for ; len(b) >= countBytes; b = b[countBytes:] {
		c[binary.LittleEndian.Uint32(b)] += binary.LittleEndian.Uint64(b[4:])
	}
}

// Encode has workers in ascending order.
func (c Counts) Encode() []byte {
	b := make([]byte, 0, countBytes*len(c))
	for _, worker := range slices.Sorted(maps.Keys(c)) {
		b = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint32(b, worker), c[worker])
	}
	return b
}

// PointBytes is the size of an encoded point: version, records, loss and nanoseconds since 1970, 8 bytes each.
const PointBytes = 4 * 8

// MaxPointsBytes bounds an answer with points.
const MaxPointsBytes = 1 << 20

// Point tells of the training step that made a version.
type Point struct {
	Version uint64
	// Records is their number, and Loss its sum over them; both are 0 if the step changed nothing.
	Records uint64
	Loss    float64
	// Time is when the version was made, by the server's clock.
	Time time.Time
}

// note keeps a point of the newest version, if it is time for one.
func (p *Partition) note() {
	version, every := p.state.Version(), p.cfg.PointEvery
	if p.index() == 0 && every > 0 && version%every == 0 {
		records, loss := p.state.Learned()
		p.points = append(p.points, Point{Version: version, Records: uint64(records), Loss: loss, Time: p.cfg.Now()})
	}
}

// EncodePoints returns those behind a version.
func EncodePoints(points []Point, after uint64) []byte {
	first := sort.Search(len(points), func(i int) bool { return points[i].Version > after })
	news := points[first:]
	news = news[:min(len(news), MaxPointsBytes/PointBytes)]
	b := make([]byte, 0, PointBytes*len(news))
	for _, point := range news {
		b = binary.LittleEndian.AppendUint64(b, point.Version)
		b = binary.LittleEndian.AppendUint64(b, point.Records)
		b = binary.LittleEndian.AppendUint64(b, math.Float64bits(point.Loss))
		b = binary.LittleEndian.AppendUint64(b, uint64(point.Time.UnixNano()))
	}
	return b
}

// DecodePoint reads the first of them from at least PointBytes.
func DecodePoint(b []byte) Point {
	field := func(i int) uint64 { return binary.LittleEndian.Uint64(b[8*i:]) }
	return Point{Version: field(0), Records: field(1), Loss: math.Float64frombits(field(2)), Time: time.Unix(0, int64(field(3)))}
}
