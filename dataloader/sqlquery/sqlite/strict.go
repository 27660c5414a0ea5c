package sqlite

import (
	"slices"
	"strconv"
	"strings"
	"unsafe"

	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"
)

// Misuse classifies a TypeError.
type Misuse int

// The misuses, with what SQLite would otherwise do.
const (
	NotNumber   Misuse = iota // It would use the string's numeric prefix, or 0.
	NotTime                   // The date function would return NULL.
	Mismatch                  // It would order numbers before all strings, or compare their digits as a string.
	RangeOfText               // It would ignore the offset of the window frame.
)

// TypeError is returned by a strict statement that uses a value as if it had another type.
type TypeError struct {
	Misuse Misuse
	// Operation is the operator or function, for NotNumber and NotTime.
	Operation string
	// Values has the value, or all arguments for NotTime.
	Values []Value
}

func (e *TypeError) Error() string { return "a value has the wrong type" }

var (
	operators = map[uint8]string{
		lib.OP_Add: "+", lib.OP_Subtract: "-", lib.OP_Multiply: "*", lib.OP_Divide: "/", lib.OP_Remainder: "%", lib.OP_And: "AND", lib.OP_Or: "OR",
		lib.OP_BitAnd: "&", lib.OP_BitOr: "|", lib.OP_ShiftLeft: "<<", lib.OP_ShiftRight: ">>",
	}
	numericFunctions   = strings.Fields("sum total avg abs sign round ceil ceiling floor trunc mod sqrt degrees radians")
	timeFunctions      = strings.Fields("date time datetime julianday unixepoch strftime timediff")
	comparingFunctions = strings.Fields("min max nullif")
)

// Strict makes Step fail with a *TypeError where SQLite would silently misuse a value. It must be called once, before
// the first Step, and the schema and the authorizer must not change until Close, because that recompiles the statement.
// indexes has the class of each key column of the database's indexes, by root page.
func (s *Statement) Strict(indexes map[int64][]Class) {
	m := s.machine()
	t := &typeChecker{s: s, program: view[instruction](m.FaOp, int(m.FnOp)), keys: make(map[keyColumn]*lookup)}
	probes := make([][]*probe, len(t.program))
	for i := range t.program {
		probes[i] = t.operandProbes(i)
	}
	for i, op := range t.program { // The columns that are searched are now known.
		switch op.Fopcode {
		case lib.OP_OpenRead, lib.OP_ReopenIdx:
			for column, class := range indexes[int64(op.Fp2)] {
				if l := t.keys[keyColumn{op.Fp1, int32(column)}]; l != nil {
					l.stored.add(Value{Class: class})
				}
			}
		case lib.OP_FilterAdd:
			probes[i] = t.keyProbes(-op.Fp1, op.Fp3, integerOperand(op))
		case lib.OP_IdxInsert:
			for j := i - 1; j >= 0; j-- {
				if record := t.program[j]; record.Fopcode == lib.OP_MakeRecord && record.Fp3 == op.Fp2 {
					probes[j], probes[i] = affinityProbes(record), t.keyProbes(op.Fp1, record.Fp1, record.Fp2)
					break
				}
			}
		}
	}
	s.attach(t.program, probes)
	s.lookups = t.lookups
}

type typeChecker struct {
	s       *Statement
	program []instruction
	keys    map[keyColumn]*lookup
	lookups []*lookup // in the order of the program
}

// keyColumn is a column of an index or of a Bloom filter. An index is identified by its cursor, and a Bloom filter by its
// negated register.
type keyColumn struct{ index, column int32 }

// operandProbes returns the probes for the operands of an instruction.
func (t *typeChecker) operandProbes(address int) []*probe {
	op, previous := t.program[address], t.program[max(address-1, 0)]
	switch op.Fopcode {
	case lib.OP_If, lib.OP_IfNot, lib.OP_Not, lib.OP_IsTrue:
		return numberProbes("a condition", op.Fp1)
	case lib.OP_Cast:
		if op.Fp2 >= lib.SQLITE_AFF_NUMERIC {
			return numberProbes("CAST", op.Fp1)
		}
	case lib.OP_Eq, lib.OP_Ne, lib.OP_Lt, lib.OP_Le, lib.OP_Gt, lib.OP_Ge:
		affinity := byte(op.Fp5 & lib.SQLITE_AFF_MASK)
		switch {
		case previous.Fopcode == lib.OP_String8 && previous.Fp4type == lib.P4_STATIC && previous.Fp2 == op.Fp1:
			// This is how a RANGE frame tests whether it can add its offset to a value.
			if affinity == 0 {
				return []*probe{{register: op.Fp3, stopsAt: textClass, check: func(_ *probe, v Value) error { return misuse(RangeOfText, "", v) }}}
			}
		case affinity >= lib.SQLITE_AFF_TEXT:
			return []*probe{conversionProbe(affinity, op.Fp1), conversionProbe(affinity, op.Fp3)}
		default:
			return comparisonProbes(op.Fp1, op.Fp3)
		}
	case lib.OP_Affinity:
		return affinityProbes(op)
	case lib.OP_Found, lib.OP_NotFound, lib.OP_SeekGE, lib.OP_SeekGT, lib.OP_SeekLE, lib.OP_SeekLT:
		if previous.Fopcode != lib.OP_SeekScan { // SeekScan reads the operands of the next instruction.
			return t.searchProbes(op.Fp1, op)
		}
	case lib.OP_Filter:
		return t.searchProbes(-op.Fp1, op)
	case lib.OP_AggStep:
		if name := functionName(pointerOperand(op)); slices.Contains(numericFunctions, name) {
			return numberProbes(name+"()", op.Fp2)
		}
	case lib.OP_Function:
		return t.callProbes(op)
	}
	// IN uses BitAnd to propagate NULL through its operands.
	if name := operators[op.Fopcode]; name != "" && (op.Fopcode != lib.OP_BitAnd || (op.Fp1 != op.Fp2 && op.Fp1 != op.Fp3)) {
		return numberProbes("the operator "+name, op.Fp2, op.Fp1)
	}
	return nil
}

func (t *typeChecker) callProbes(op instruction) []*probe {
	call := view[lib.Tsqlite3_context](pointerOperand(op), 1)[0]
	name, args := functionName(call.FpFunc), make([]int32, call.Fargc)
	for i := range args {
		args[i] = op.Fp2 + int32(i)
	}
	switch {
	case slices.Contains(numericFunctions, name):
		return numberProbes(name+"()", args...)
	case slices.Contains(comparingFunctions, name):
		return comparisonProbes(args...)
	case slices.Contains(timeFunctions, name):
		return []*probe{{register: op.Fp3, stopsAt: nullClass, isAfter: true, check: func(*probe, Value) error {
			values := make([]Value, len(args))
			for i, register := range args {
				values[i] = t.s.register(register)
				if values[i].Class == Null {
					return nil
				}
			}
			return misuse(NotTime, name, values...)
		}}}
	}
	return nil
}

// numberProbes require the strings in registers to be numbers.
func numberProbes(operation string, registers ...int32) (probes []*probe) {
	for _, register := range registers {
		probes = append(probes, &probe{register: register, stopsAt: textClass, check: func(_ *probe, v Value) error {
			if isNumeral(v.Text) {
				return nil
			}
			return misuse(NotNumber, operation, v)
		}})
	}
	return probes
}

// conversionProbe checks a value that is converted to the affinity of the column that it is compared with. A string
// may become a number, but a number has many spellings, so it may not become a string.
func conversionProbe(affinity byte, register int32) *probe {
	p := &probe{register: register, stopsAt: textClass, check: func(_ *probe, v Value) error {
		if isNumeral(v.Text) {
			return nil
		}
		return misuse(Mismatch, "", v)
	}}
	if affinity == lib.SQLITE_AFF_TEXT {
		p.stopsAt = numberClasses
	}
	return p
}

// affinityProbes check the conversions of an Affinity or MakeRecord instruction.
func affinityProbes(op instruction) (probes []*probe) {
	if op.Fp4type == lib.P4_NOTUSED {
		return nil
	}
	affinities := libc.GoString(pointerOperand(op))
	for i := range min(int32(len(affinities)), op.Fp2) {
		if affinities[i] >= lib.SQLITE_AFF_TEXT {
			probes = append(probes, conversionProbe(affinities[i], op.Fp1+i))
		}
	}
	return probes
}

// sample has the first number and the first string that were seen, or NULL.
type sample struct{ number, text Value }

// add records a value, and returns the classes that it stands for.
func (s *sample) add(v Value) classes {
	if v.Class == Text {
		s.text = v
		return textClass
	}
	s.number = v
	return numberClasses
}

// probe returns a probe that adds to the sample, and stops only once for each kind of value.
func (s *sample) probe(register int32, check func(Value) error) *probe {
	return &probe{register: register, stopsAt: numberClasses | textClass, check: func(p *probe, v Value) error {
		p.stopsAt &^= s.add(v)
		if check == nil {
			return nil
		}
		return check(v)
	}}
}

// comparisonProbes require registers that are compared without conversion to hold only numbers or only strings.
func comparisonProbes(registers ...int32) (probes []*probe) {
	seen := new(sample)
	for _, register := range registers {
		probes = append(probes, seen.probe(register, func(Value) error {
			if seen.number.Class == Null || seen.text.Class == Null {
				return nil
			}
			return misuse(Mismatch, "", seen.text)
		}))
	}
	return probes
}

// lookup holds the values that are searched for in a column of an index, as for IN or a join, and the values that the
// column stores.
type lookup struct{ searched, stored sample }

// check fails if a search could not have matched. It applies only at the end, because DISTINCT searches for a value
// before it stores it.
func (l *lookup) check() error {
	switch hasNumbers, hasTexts := l.stored.number.Class != Null, l.stored.text.Class != Null; {
	case hasNumbers && !hasTexts && l.searched.text.Class != Null:
		return misuse(Mismatch, "", l.searched.text)
	case hasTexts && !hasNumbers && l.searched.number.Class != Null:
		return misuse(Mismatch, "", l.searched.number)
	}
	return nil
}

func (t *typeChecker) searchProbes(index int32, op instruction) (probes []*probe) {
	for column := range integerOperand(op) {
		key := keyColumn{index, column}
		if t.keys[key] == nil {
			t.keys[key] = new(lookup)
			t.lookups = append(t.lookups, t.keys[key])
		}
		probes = append(probes, t.keys[key].searched.probe(op.Fp3+column, nil))
	}
	return probes
}

func (t *typeChecker) keyProbes(index, first, count int32) (probes []*probe) {
	for column := range count {
		if l := t.keys[keyColumn{index, column}]; l != nil {
			probes = append(probes, l.stored.probe(first+column, nil))
		}
	}
	return probes
}

func misuse(kind Misuse, operation string, values ...Value) error {
	return &TypeError{Misuse: kind, Operation: operation, Values: values}
}

// isNumeral reports whether SQLite converts all of a string to a number.
func isNumeral(text string) bool {
	text = strings.Trim(text, " \t\r\n")
	_, err := strconv.ParseFloat(text, 64)
	return err == nil && !strings.ContainsAny(text, "nNxX_") // Go also accepts inf, NaN and hexadecimal.
}

func functionName(definition uintptr) string {
	return libc.GoString(view[lib.TFuncDef](definition, 1)[0].FzName)
}

func pointerOperand(op instruction) uintptr { return *(*uintptr)(unsafe.Pointer(&op.Fp4)) }

// integerOperand returns P4, or 0 if it is not an integer.
func integerOperand(op instruction) int32 {
	if op.Fp4type != lib.P4_INT32 {
		return 0
	}
	return op.Fp4.Fi
}
