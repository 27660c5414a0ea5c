package tensorfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// A parsed pickle consists of int64, string, global and *object. All other values are nil.

// global is the qualified name of a class or a function, which is never looked up.
type global string

// object is a container, or the record of a call that Python would make.
type object struct {
	callee global
	// items are the elements of a sequence, or the arguments of the call.
	items []any
	// pairs has the keys and values of a mapping in turn.
	pairs []any
	state any
}

// persistentID is the callee of a reference to data outside the pickle.
const persistentID global = "persistent id"

var errPickle = errors.New("invalid pickle")

// parser reads protocols 2 to 5, as Python's module pickletools specifies them. After an error, its methods return zero values.
type parser struct {
	rest  []byte
	stack []any
	marks []int
	memo  map[uint64]any
	err   error
}

func parsePickle(data []byte) (any, error) {
	p := &parser{rest: data, memo: make(map[uint64]any)}
	for {
		opcode := byte(p.uint(1))
		switch {
		case p.err != nil:
			return nil, p.err
		case opcode == '.': // STOP
			root := p.pop()
			return root, p.err
		case !p.scalar(opcode) && !p.container(opcode) && !p.call(opcode) && !p.bookkeeping(opcode):
			return nil, fmt.Errorf("unsupported pickle opcode %#x", opcode)
		}
	}
}

// scalar handles an opcode if it pushes a constant, and reports whether it has. So do the next methods for their opcodes.
func (p *parser) scalar(opcode byte) bool {
	var value any
	switch opcode {
	case 'N', 0x88, 0x89: // NONE, NEWTRUE, NEWFALSE
	case 'K': // BININT1
		value = int64(p.uint(1))
	case 'M': // BININT2
		value = int64(p.uint(2))
	case 'J': // BININT
		value = int64(int32(p.uint(4)))
	case 0x8a: // LONG1
		if size := p.uint(1); size <= 8 {
			unused := 64 - 8*size
			value = int64(p.uint(size)) << unused >> unused
		} else {
			p.take(size)
		}
	case 'G': // BINFLOAT
		p.take(8)
	case 0x8c: // SHORT_BINUNICODE
		value = string(p.take(p.uint(1)))
	case 'X': // BINUNICODE
		value = string(p.take(p.uint(4)))
	case 'C': // SHORT_BINBYTES
		p.take(p.uint(1))
	case 'B', 0x8b: // BINBYTES, LONG4
		p.take(p.uint(4))
	case 0x96: // BYTEARRAY8
		p.take(p.uint(8))
	default:
		return false
	}
	p.push(value)
	return true
}

func (p *parser) container(opcode byte) bool {
	switch opcode {
	case ')', ']', '}', 0x8f: // EMPTY_TUPLE, EMPTY_LIST, EMPTY_DICT, EMPTY_SET
		p.push(new(object))
	case 0x85, 0x86, 0x87: // TUPLE1, TUPLE2, TUPLE3
		p.push(&object{items: p.popLast(int(opcode - 0x84))})
	case 't', 0x91: // TUPLE, FROZENSET
		p.push(&object{items: p.popMarked()})
	case 'a': // APPEND
		p.extend(p.popLast(1), nil)
	case 'e', 0x90: // APPENDS, ADDITEMS
		p.extend(p.popMarked(), nil)
	case 's': // SETITEM
		p.extend(nil, p.popLast(2))
	case 'u': // SETITEMS
		p.extend(nil, p.popMarked())
	default:
		return false
	}
	return true
}

func (p *parser) call(opcode byte) bool {
	switch opcode {
	case 'c': // GLOBAL
		p.push(global(p.line() + "." + p.line()))
	case 0x93: // STACK_GLOBAL
		name, _ := p.pop().(string)
		module, _ := p.pop().(string)
		p.push(global(module + "." + name))
	case 'R', 0x81, 0x92: // REDUCE, NEWOBJ, NEWOBJ_EX
		result := new(object)
		if opcode == 0x92 {
			result.pairs = slices.Clip(objectOf(p.pop()).pairs)
		}
		result.items = slices.Clip(objectOf(p.pop()).items)
		result.callee, _ = p.pop().(global)
		p.push(result)
	case 'b': // BUILD
		state := p.pop()
		objectOf(p.top()).state = state
	case 'Q': // BINPERSID
		p.push(&object{callee: persistentID, items: slices.Clip(objectOf(p.pop()).items)})
	default:
		return false
	}
	return true
}

func (p *parser) bookkeeping(opcode byte) bool {
	switch opcode {
	case 0x80: // PROTO
		p.take(1)
	case 0x95: // FRAME
		p.take(8)
	case '(': // MARK
		p.marks = append(p.marks, len(p.stack))
	case '0': // POP
		p.pop()
	case '1': // POP_MARK
		p.popMarked()
	case 'q': // BINPUT
		p.memo[p.uint(1)] = p.top()
	case 'r': // LONG_BINPUT
		p.memo[p.uint(4)] = p.top()
	case 0x94: // MEMOIZE
		p.memo[uint64(len(p.memo))] = p.top()
	case 'h': // BINGET
		p.push(p.memo[p.uint(1)])
	case 'j': // LONG_BINGET
		p.push(p.memo[p.uint(4)])
	default:
		return false
	}
	return true
}

// objectOf returns a value if it is an object, or else an empty one.
func objectOf(value any) *object {
	if o, ok := value.(*object); ok {
		return o
	}
	return new(object)
}

func (p *parser) extend(items, pairs []any) {
	o := objectOf(p.top())
	o.items = append(o.items, items...)
	o.pairs = append(o.pairs, pairs...)
}

func (p *parser) take(size uint64) (taken []byte) {
	if size > uint64(len(p.rest)) {
		p.err = errPickle
		return nil
	}
	taken, p.rest = p.rest[:size], p.rest[size:]
	return taken
}

// uint reads a little-endian integer of at most 8 bytes.
func (p *parser) uint(size uint64) uint64 {
	var padded [8]byte
	copy(padded[:], p.take(size))
	return binary.LittleEndian.Uint64(padded[:])
}

func (p *parser) line() string {
	line, rest, _ := bytes.Cut(p.rest, []byte("\n")) // Without a newline, the next opcode is missing.
	p.rest = rest
	return string(line)
}

func (p *parser) push(value any) { p.stack = append(p.stack, value) }

func (p *parser) top() any {
	if len(p.stack) == 0 {
		p.err = errPickle
		return nil
	}
	return p.stack[len(p.stack)-1]
}

func (p *parser) pop() any {
	value := p.top()
	p.popLast(1)
	return value
}

func (p *parser) popLast(count int) []any {
	if count < 0 || count > len(p.stack) {
		p.err = errPickle
		return nil
	}
	first := len(p.stack) - count
	values := slices.Clone(p.stack[first:])
	p.stack = p.stack[:first]
	return values
}

func (p *parser) popMarked() []any {
	if len(p.marks) == 0 {
		p.err = errPickle
		return nil
	}
	mark := p.marks[len(p.marks)-1]
	p.marks = p.marks[:len(p.marks)-1]
	return p.popLast(len(p.stack) - mark)
}
