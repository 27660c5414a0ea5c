package sqlite

import (
	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"
)

// Class is the storage class of a value.
type Class uint8

// The storage classes.
const (
	Null Class = iota
	Integer
	Real
	Text
	Blob
)

// Value is a value of any class. The zero value is NULL.
type Value struct {
	Class Class
	Int   int64
	Float float64
	Text  string // the content of a Text or a Blob
}

// IntegerOf returns an integer value.
func IntegerOf(x int64) Value { return Value{Class: Integer, Int: x} }

// RealOf returns a floating-point value. SQLite stores NaN as NULL.
func RealOf(x float64) Value { return Value{Class: Real, Float: x} }

// TextOf returns a string value.
func TextOf(text string) Value { return Value{Class: Text, Text: text} }

// Number returns an integer or a floating-point value as a float64. ok is false for other classes.
func (v Value) Number() (x float64, ok bool) {
	if v.Class == Integer {
		return float64(v.Int), true
	}
	return v.Float, v.Class == Real
}

// valueAt copies an sqlite3_value.
func valueAt(tls *libc.TLS, p uintptr) Value {
	switch class := lib.Xsqlite3_value_type(tls, p); class {
	case lib.SQLITE_NULL:
		return Value{}
	case lib.SQLITE_INTEGER:
		return IntegerOf(lib.Xsqlite3_value_int64(tls, p))
	case lib.SQLITE_FLOAT:
		return RealOf(lib.Xsqlite3_value_double(tls, p))
	default:
		v := TextOf(string(libc.GoBytes(lib.Xsqlite3_value_blob(tls, p), int(lib.Xsqlite3_value_bytes(tls, p)))))
		if class == lib.SQLITE_BLOB {
			v.Class = Blob
		}
		return v
	}
}

// Statement is a compiled statement.
type Statement struct {
	c *Conn
	p uintptr
	// Set by Strict.
	probed  *probedProgram
	lookups []*lookup
}

// Prepare compiles the first statement of text, and returns the text after it. The statement is nil if there is none.
func (c *Conn) Prepare(text string) (s *Statement, rest string, err error) {
	source := newString(c.tls, text)
	defer libc.Xfree(c.tls, source)
	out := c.tls.Alloc(2 * pointerBytes)
	defer c.tls.Free(2 * pointerBytes)
	code := lib.Xsqlite3_prepare_v2(c.tls, c.db, source, -1, out, out+pointerBytes)
	if p := pointerAt(out); p != 0 {
		s = &Statement{c: c, p: p}
	}
	if err := c.check(code); err != nil {
		s.Close()
		return nil, "", err
	}
	return s, text[pointerAt(out+pointerBytes)-source:], nil
}

// Close releases the statement, which may be nil.
func (s *Statement) Close() {
	if s == nil {
		return
	}
	if s.probed != nil {
		s.detach()
	}
	lib.Xsqlite3_finalize(s.c.tls, s.p) // It only repeats the error of the last step.
}

// IsQuery reports whether the statement returns rows, changes nothing, and is not an EXPLAIN.
func (s *Statement) IsQuery() bool {
	tls := s.c.tls
	return lib.Xsqlite3_column_count(tls, s.p) > 0 && lib.Xsqlite3_stmt_readonly(tls, s.p) != 0 && lib.Xsqlite3_stmt_isexplain(tls, s.p) == 0
}

// Column describes a column of a result.
type Column struct {
	Name string
	// Declared is the type of the table column that this result column copies, or "" if the result column is computed. In
	// a compound SELECT, it describes only one of the parts.
	Declared string
}

// Columns returns the columns of the result.
func (s *Statement) Columns() []Column {
	tls := s.c.tls
	columns := make([]Column, lib.Xsqlite3_column_count(tls, s.p))
	for i := range columns {
		columns[i].Name = libc.GoString(lib.Xsqlite3_column_name(tls, s.p, int32(i)))
		columns[i].Declared = libc.GoString(lib.Xsqlite3_column_decltype(tls, s.p, int32(i)))
	}
	return columns
}

// Parameters returns the names of the parameters with their prefix, such as ":day". The name of "?" is empty.
func (s *Statement) Parameters() []string {
	names := make([]string, lib.Xsqlite3_bind_parameter_count(s.c.tls, s.p))
	for i := range names {
		names[i] = libc.GoString(lib.Xsqlite3_bind_parameter_name(s.c.tls, s.p, int32(i+1)))
	}
	return names
}

// Bind rewinds the statement and sets its parameters.
func (s *Statement) Bind(values []Value) error {
	tls := s.c.tls
	lib.Xsqlite3_reset(tls, s.p)
	for i, v := range values {
		var code int32
		index := int32(i + 1)
		switch v.Class {
		case Null:
			code = lib.Xsqlite3_bind_null(tls, s.p, index)
		case Integer:
			code = lib.Xsqlite3_bind_int64(tls, s.p, index, v.Int)
		case Real:
			code = lib.Xsqlite3_bind_double(tls, s.p, index, v.Float)
		default:
			code = lib.Xsqlite3_bind_text64(tls, s.p, index, push(tls, v.Text), uint64(len(v.Text)), lib.SQLITE_TRANSIENT, lib.SQLITE_UTF8)
			pop(tls, v.Text)
		}
		if err := s.c.check(code); err != nil {
			return err
		}
	}
	return nil
}

// push copies text to the C stack, which is cheaper than the heap. The copy is valid until pop.
func push(tls *libc.TLS, text string) uintptr {
	p := tls.Alloc(len(text) + 1) // A null pointer would mean NULL.
	copy(libc.GoBytes(p, len(text)), text)
	return p
}

func pop(tls *libc.TLS, text string) { tls.Free(len(text) + 1) }

// Step advances to the next row of the result, and reports whether there is one.
func (s *Statement) Step() (bool, error) {
	for {
		code := lib.Xsqlite3_step(s.c.tls, s.p)
		if err := s.c.check(code); err != nil {
			return false, err
		}
		if code != lib.SQLITE_ROW {
			break
		}
		if isProbe, err := s.runProbe(); err != nil || !isProbe {
			return err == nil, err
		}
	}
	for _, l := range s.lookups {
		if err := l.check(); err != nil {
			return false, err
		}
	}
	return false, nil
}

// Value returns a column of the current row.
func (s *Statement) Value(column int) Value {
	return valueAt(s.c.tls, lib.Xsqlite3_column_value(s.c.tls, s.p, int32(column)))
}
