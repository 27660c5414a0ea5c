package schedule

import (
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Resources is an amount of CPU, memory and devices. Values can be compared with ==.
type Resources struct {
	CPUMillis   int64
	MemoryBytes int64
	GPUs        int64
	others      devices
}

// GPU is the device kind that is counted in Resources.GPUs.
const GPU = "gpu"

// FromProto converts p to Resources. A nil p yields the zero value.
func FromProto(p *weirv1.Resources) Resources {
	r := Resources{CPUMillis: int64(p.GetCpuMillis()), MemoryBytes: int64(min(p.GetMemoryBytes(), 1<<62)), GPUs: int64(p.GetGpus())}
	if len(p.GetDevices()) > 0 {
		counts := make(map[string]int64)
		for kind, n := range p.Devices {
			counts[kind] = int64(n)
		}
		r.GPUs += counts[GPU]
		delete(counts, GPU)
		r.others = encodeDevices(counts)
	}
	return r
}

// Proto is the inverse of FromProto. It clamps negative amounts to 0.
func (r Resources) Proto() *weirv1.Resources {
	toUint32 := func(n int64) uint32 { return uint32(min(max(n, 0), math.MaxUint32)) }
	p := &weirv1.Resources{CpuMillis: toUint32(r.CPUMillis), MemoryBytes: uint64(max(r.MemoryBytes, 0)), Gpus: toUint32(r.GPUs)}
	for kind, n := range r.others.all() {
		if n > 0 {
			if p.Devices == nil {
				p.Devices = make(map[string]uint32)
			}
			p.Devices[kind] = toUint32(n)
		}
	}
	return p
}

// Minus returns r - o, which may be negative.
func (r Resources) Minus(o Resources) Resources { return r.plusTimes(o, -1) }

// Plus returns r + o.
func (r Resources) Plus(o Resources) Resources { return r.plusTimes(o, 1) }

func (r Resources) plusTimes(o Resources, n int64) Resources {
	if o.others != "" {
		r.others = r.others.combine(o.others, func(a, b int64) int64 { return a + n*b })
	}
	return Resources{r.CPUMillis + n*o.CPUMillis, r.MemoryBytes + n*o.MemoryBytes, r.GPUs + n*o.GPUs, r.others}
}

// atMost returns the element-wise minimum of r and o, clamped to 0.
func (r Resources) atMost(o Resources) Resources {
	clampedMin := func(a, b int64) int64 { return max(min(a, b), 0) }
	if r.others != "" {
		r.others = r.others.combine(o.others, clampedMin)
	}
	return Resources{clampedMin(r.CPUMillis, o.CPUMillis), clampedMin(r.MemoryBytes, o.MemoryBytes), clampedMin(r.GPUs, o.GPUs), r.others}
}

// Covers reports whether o fits into r.
func (r Resources) Covers(o Resources) bool {
	return r.CPUMillis >= o.CPUMillis && r.MemoryBytes >= o.MemoryBytes && (o.GPUs <= 0 || r.GPUs >= o.GPUs) &&
		(o.others == "" || r.others.fitCount(o.others, 1) == 1)
}

// fitCount returns how many times o fits into r, up to limit.
func (r Resources) fitCount(o Resources, limit int64) int64 {
	if !r.Covers(o) {
		return 0
	}
	if limit == 1 {
		return 1
	}
	for _, pair := range [...][2]int64{{r.CPUMillis, o.CPUMillis}, {r.MemoryBytes, o.MemoryBytes}, {r.GPUs, o.GPUs}} {
		if pair[1] > 0 {
			limit = min(limit, pair[0]/pair[1])
		}
	}
	if o.others != "" {
		return r.others.fitCount(o.others, limit)
	}
	return limit
}

// shortfall returns the largest fraction of any resource of o that r lacks, in thousandths.
func (r Resources) shortfall(o Resources) (most int64) {
	note := func(available, needs int64) {
		if needs > 0 {
			most = max(most, int64(math.Ceil(1000*float64(needs-max(available, 0))/float64(needs))))
		}
	}
	note(r.CPUMillis, o.CPUMillis)
	note(r.MemoryBytes, o.MemoryBytes)
	for kind, n := range o.Devices() {
		note(r.DevicesOf(kind), n)
	}
	return most
}

// isOverdrawn reports whether any amount is negative.
func (r Resources) isOverdrawn() bool { return r.atMost(r) != r }

func (r Resources) hasDevices() bool { return r.GPUs != 0 || r.others != "" }

// Devices yields the nonzero device counts: GPUs first, then the other kinds in sorted order.
func (r Resources) Devices() iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		if (r.GPUs == 0 || yield(GPU, r.GPUs)) && r.others != "" {
			r.others.all()(yield)
		}
	}
}

// DevicesOf returns the number of devices of a kind.
func (r Resources) DevicesOf(kind string) int64 {
	if kind == GPU {
		return r.GPUs
	}
	return r.others.count(kind)
}

// devices encodes nonzero device counts, sorted by kind, as in "fpga=1 tpu=2". It is a string so that Resources is
// comparable.
type devices string

func encodeDevices(counts map[string]int64) devices {
	var text []string
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		if counts[kind] != 0 {
			text = append(text, fmt.Sprintf("%s=%d", kind, counts[kind]))
		}
	}
	return devices(strings.Join(text, " "))
}

func (d devices) all() iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		for device := range strings.FieldsSeq(string(d)) {
			kind, text, _ := strings.Cut(device, "=")
			n, _ := strconv.ParseInt(text, 10, 64) // encodeDevices wrote a valid number
			if !yield(kind, n) {
				return
			}
		}
	}
}

func (d devices) count(kind string) int64 {
	for other, n := range d.all() {
		if other == kind {
			return n
		}
	}
	return 0
}

// combine applies f to the counts of every kind in d or o.
func (d devices) combine(o devices, f func(a, b int64) int64) devices {
	counts := maps.Collect(o.all())
	maps.Insert(counts, d.all())
	for kind := range counts {
		counts[kind] = f(d.count(kind), o.count(kind))
	}
	return encodeDevices(counts)
}

// fitCount returns how many times request fits into d, up to limit.
func (d devices) fitCount(request devices, limit int64) int64 {
	for kind, n := range request.all() {
		if n > 0 {
			limit = min(limit, max(d.count(kind), 0)/n)
		}
	}
	return limit
}
