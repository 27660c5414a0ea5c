package sqlite

import (
	"errors"
	"slices"
	"unsafe"

	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"
)

// SQLite has no hook for the operands of an instruction, so probes work like the breakpoints of a debugger. A probed
// instruction is replaced by a jump to a copy of it after the end of the program. There, an IsType tests each probed
// register, and a ResultRow returns control to Step unless the value's class passes. This relies on the bytecode
// (https://sqlite.org/opcode.html), which is not a stable interface; strict_test.go checks it after an upgrade. The set
// of probes is frozen, because a new probe would break queries that work today. Users who need other semantics can use
// DuckDB.

type instruction = lib.TVdbeOp

// classes is a set of storage classes, in the encoding of IsType.
type classes uint16

const (
	numberClasses classes = 0x03
	textClass     classes = 0x04
	nullClass     classes = 0x10
	allClasses    classes = 0x1f
)

// probe inspects the values that a register holds at one instruction.
type probe struct {
	register int32
	// stopsAt has the classes for which check is called. check may remove some.
	stopsAt classes
	isAfter bool // The probe runs after the instruction, not before.
	check   func(p *probe, v Value) error
}

// probedProgram is a copy of a statement's program with probes.
type probedProgram struct {
	original, address uintptr
	code              []instruction
	moved             map[int]int      // the new address of each probed instruction
	stops             map[int32]*probe // by the address at which the program resumes
}

// view returns n values of SQLite's memory.
func view[T any](address uintptr, n int) []T {
	var element T
	return unsafe.Slice((*T)(unsafe.Pointer(unsafe.SliceData(libc.GoBytes(address, n*int(unsafe.Sizeof(element)))))), n)
}

func (s *Statement) machine() *lib.TVdbe { return &view[lib.TVdbe](s.p, 1)[0] }

// register returns the value of a register. It reads a copy, because reading can change a value's representation.
func (s *Statement) register(index int32) Value {
	var layout lib.TMem
	p := lib.Xsqlite3_value_dup(s.c.tls, s.machine().FaMem+uintptr(index)*unsafe.Sizeof(layout))
	defer lib.Xsqlite3_value_free(s.c.tls, p)
	return valueAt(s.c.tls, p)
}

// attach makes the statement run with probes, which are listed by the address of their instruction.
func (s *Statement) attach(program []instruction, probes [][]*probe) {
	p := &probedProgram{original: s.machine().FaOp, moved: make(map[int]int), stops: make(map[int32]*probe)}
	code := slices.Clone(program)
	jump := func(to int) instruction { return instruction{Fopcode: lib.OP_Goto, Fp2: int32(to)} }
	emit := func(list []*probe, isAfter bool) {
		for _, each := range list {
			next := int32(len(code) + 2)
			if each.isAfter == isAfter {
				p.stops[next] = each
				code = append(code, instruction{Fopcode: lib.OP_IsType, Fp1: -1, Fp2: next, Fp3: each.register, Fp5: uint16(allClasses &^ each.stopsAt)},
					instruction{Fopcode: lib.OP_ResultRow, Fp1: each.register})
			}
		}
	}
	for i, list := range probes {
		if len(list) == 0 {
			continue
		}
		code[i] = jump(len(code))
		emit(list, false)
		p.moved[i], code = len(code), append(code, program[i])
		emit(list, true)
		code = append(code, jump(i+1), jump(i+2)) // A seek for equality skips the next instruction.
	}
	p.address = libc.Xmalloc(s.c.tls, uint64(len(code))*uint64(unsafe.Sizeof(code[0])))
	if p.address == 0 {
		panic("sqlite: out of memory")
	}
	p.code = view[instruction](p.address, len(code))
	copy(p.code, code)
	s.probed, s.machine().FaOp = p, p.address
}

// detach restores the original program. When instructions first run, they allocate memory that SQLite frees through their
// operands, so detach copies the instructions back.
func (s *Statement) detach() {
	p, m := s.probed, s.machine()
	for original, moved := range p.moved {
		p.code[original] = p.code[moved]
	}
	copy(view[instruction](p.original, int(m.FnOp)), p.code)
	s.probed, m.FaOp = nil, p.original
	libc.Xfree(s.c.tls, p.address)
}

// runProbe runs the probe at which the statement has stopped. It reports false if the statement has a row instead.
func (s *Statement) runProbe() (bool, error) {
	resume := s.machine().Fpc
	if resume <= s.machine().FnOp {
		return false, nil
	}
	p := s.probed.stops[resume]
	if p == nil {
		return true, errors.New("sqlite: the program stopped outside a probe; report this as a bug")
	}
	err := p.check(p, s.register(p.register))
	s.probed.code[resume-2].Fp5 = uint16(allClasses &^ p.stopsAt)
	return true, err
}
