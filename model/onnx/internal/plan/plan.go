// Package plan compiles computations on float32 arrays of fixed shapes into a list of calls of vector kernels. Start with
// Builder; DESIGN.md explains the layouts and what they must not affect.
//
// Invalid shapes are programming errors, and panic.
package plan

import (
	"cmp"
	"slices"
)

// buffer is the memory behind some arrays.
type buffer struct {
	// data is set for a constant, and for a temporary buffer until Builder.Finish has given it a place.
	data []float32
	// place is an index into Frame.bound if isBound is set, and otherwise the offset in Frame.arena.
	place                int
	isBound, isTemporary bool
	// isShared is set if the values are the same in all blocks of a request.
	isShared bool
	size     int // of a temporary buffer
}

// instruction is a step of a plan.
type instruction struct {
	run   func(*Frame)
	label any
	reads []*buffer
	// writes is nil for an instruction that has other effects, and so always runs.
	writes *buffer
	// replaces lists the buffers whose memory the result may take.
	replaces []*buffer
}

// Frame is the memory of a running plan. It serves any plan, but only one goroutine at a time.
type Frame struct {
	// Owner is for the functions that the caller passes to Builder.Call, Builder.Bind and Builder.Take.
	Owner any
	// Label is the Builder.Label of the running instruction.
	Label any

	arena   []float32
	bound   [][]float32
	offsets []int // for Take
	// primed is the plan whose shared buffers are valid.
	primed *Plan
}

// Reset ends a request. The frame forgets its shared results, and the caller's slices.
func (f *Frame) Reset() {
	f.primed = nil
	clear(f.bound)
}

// at returns the memory of an array from its first element on.
func (f *Frame) at(a *Array) []float32 {
	switch b := a.buffer; {
	case b.isBound:
		return f.bound[b.place][a.offset:]
	case b.data != nil:
		return b.data[a.offset:]
	default:
		return f.arena[b.place+a.offset:]
	}
}

// Values returns the elements of a result of Builder.Dense. They are valid until the running instruction ends.
func (f *Frame) Values(a *Array) []float32 {
	if a.isEmpty() {
		return nil
	}
	n := size(a.shape)
	return f.at(a)[:n:n]
}

// Builder records a plan, and runs each instruction as it records it. The caller may thus look at results to decide what follows.
type Builder struct {
	// Label describes the following instructions, for errors.
	Label any
	// Learns makes Linear choose the segments of its Weights. No other plan may use them yet.
	Learns bool

	frame        *Frame
	instructions []instruction
	numBound     int
}

// NewBuilder returns a builder that runs in the given frame.
func NewBuilder(f *Frame) *Builder {
	f.primed = nil
	return &Builder{frame: f}
}

// emit adds an instruction that writes to result.
func (b *Builder) emit(result *Array, run func(*Frame), reads ...*Array) *instruction {
	in := instruction{run: run, label: b.Label}
	if result != nil {
		in.writes = result.buffer
	}
	for _, a := range reads {
		in.reads = append(in.reads, a.buffer)
	}
	b.instructions = append(b.instructions, in)
	run(b.frame)
	return &b.instructions[len(b.instructions)-1]
}

// Call adds a function that runs in every block. It may pass the given results of Dense to Frame.Values.
func (b *Builder) Call(run func(*Frame), reads ...*Array) { b.emit(nil, run, reads...) }

// Bind returns an array whose elements get provides, in row-major order. If isShared is set, get returns the same in all blocks.
func (b *Builder) Bind(shape []int, isShared bool, get func(*Frame) []float32) *Array {
	if size(shape) == 0 {
		return Constant(shape, nil)
	}
	place := b.numBound
	b.numBound++
	b.frame.bound = grown(b.frame.bound, b.numBound)
	a := &Array{shape: shape, dims: rowMajor(shape), buffer: &buffer{place: place, isBound: true, isShared: isShared}}
	b.emit(a, func(f *Frame) { f.bound[place] = get(f)[:size(shape)] })
	return a
}

// allocate returns an array in a new buffer, which the caller fills from the given arrays.
func (b *Builder) allocate(shape []int, dims []dimension, sources ...*Array) *Array {
	n := 1
	for _, d := range dims {
		for _, x := range d {
			n += (x.size - 1) * x.stride
		}
	}
	isShared := !slices.ContainsFunc(sources, func(a *Array) bool { return !a.isShared() })
	return &Array{shape: shape, dims: dims, buffer: &buffer{data: make([]float32, n), size: n, isTemporary: true, isShared: isShared}}
}

func grown[T any](list []T, n int) []T {
	if len(list) >= n {
		return list
	}
	return append(list, make([]T, n-len(list))...)
}

// Plan is a finished list of instructions. It is safe for concurrent use.
type Plan struct {
	instructions []instruction
	// repeated are the instructions whose results are not shared.
	repeated             []instruction
	numBound             int
	numShared, numValues int // in the arena
}

// Finish drops the instructions whose results are unused, and lets buffers share memory.
func (b *Builder) Finish() *Plan {
	p := &Plan{numBound: b.numBound}
	isRead := make(map[*buffer]bool)
	for _, in := range slices.Backward(b.instructions) {
		if in.writes == nil || isRead[in.writes] {
			p.instructions = append(p.instructions, in)
			for _, read := range in.reads {
				isRead[read] = true
			}
		}
	}
	slices.Reverse(p.instructions)
	p.placeBuffers()
	for _, in := range p.instructions {
		if in.writes == nil || !in.writes.isShared {
			p.repeated = append(p.repeated, in)
		}
	}
	return p
}

// paddedSize keeps buffers aligned to cache lines. The gap keeps those of equal sizes out of the same cache sets.
func (b *buffer) paddedSize() int { return (b.size+15)/16*16 + 48 }

// placeBuffers gives each temporary buffer an offset in the arena. Shared ones come first, and keep their memory. Each other gets
// the lowest gap among the buffers that are still needed, so that a block touches little memory.
func (p *Plan) placeBuffers() {
	lastUse := make(map[*buffer]int)
	for i, in := range p.instructions {
		for _, read := range in.reads {
			lastUse[read] = i
		}
		if b := in.writes; b != nil && b.isTemporary && b.isShared && b.data != nil {
			b.data, b.place = nil, p.numShared
			p.numShared += b.paddedSize()
		}
	}
	p.numValues = p.numShared
	var live []*buffer // by place
	for i, in := range p.instructions {
		b := in.writes
		if b == nil || !b.isTemporary || b.data == nil {
			continue
		}
		live = slices.DeleteFunc(live, func(other *buffer) bool { return lastUse[other] < i })
		b.data, b.place = nil, p.numShared
		if j := slices.IndexFunc(live, func(other *buffer) bool { return lastUse[other] == i && slices.Contains(in.replaces, other) }); j >= 0 {
			b.place, live[j] = live[j].place, b
			continue
		}
		for _, other := range live {
			if b.place+b.paddedSize() <= other.place {
				break
			}
			b.place = other.place + other.paddedSize()
		}
		live = append(live, b)
		slices.SortFunc(live, func(x, y *buffer) int { return cmp.Compare(x.place, y.place) })
		p.numValues = max(p.numValues, b.place+b.paddedSize())
	}
}

// Len returns the number of instructions.
func (p *Plan) Len() int { return len(p.instructions) }

// BlockBytes returns the memory that the plan writes in every block.
func (p *Plan) BlockBytes() int { return 4 * (p.numValues - p.numShared) }

// Run runs the plan for a block. It skips the shared instructions if the frame has just run the same plan.
func (p *Plan) Run(f *Frame) {
	instructions := p.repeated
	if f.primed != p {
		instructions = p.instructions
		f.bound = grown(f.bound, p.numBound)
		if len(f.arena) < p.numValues {
			f.arena = make([]float32, p.numValues)
		}
	}
	f.primed = nil // An instruction may panic.
	for i := range instructions {
		f.Label = instructions[i].label
		instructions[i].run(f)
	}
	f.primed = p
}
