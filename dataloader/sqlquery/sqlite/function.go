package sqlite

import (
	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"
)

// Function is a deterministic scalar function.
type Function struct {
	Name string
	// Arity is the number of arguments, or -1 for any.
	Arity int
	Call  func(args []Value) (Value, error)
}

// Define adds a function to the connection, or replaces a built-in one.
func (c *Conn) Define(f Function) error {
	name := newString(c.tls, f.Name)
	defer libc.Xfree(c.tls, name)
	c.functions = append(c.functions, f)
	const flags = lib.SQLITE_UTF8 | lib.SQLITE_DETERMINISTIC
	return c.check(lib.Xsqlite3_create_function_v2(c.tls, c.db, name, int32(f.Arity), flags, uintptr(len(c.functions)-1), callback(onCall), 0, 0, 0))
}

func onCall(tls *libc.TLS, call uintptr, count int32, array uintptr) {
	args := make([]Value, count)
	for i := range args {
		args[i] = valueAt(tls, pointerAt(array+uintptr(i)*pointerBytes))
	}
	f := &connOf(tls).functions[lib.Xsqlite3_user_data(tls, call)]
	v, err := f.Call(args)
	if err != nil {
		setError(tls, call, f.Name, err)
		return
	}
	setResult(tls, call, v)
}

func setError(tls *libc.TLS, call uintptr, function string, err error) {
	message := function + "(): " + err.Error()
	lib.Xsqlite3_result_error(tls, call, push(tls, message), int32(len(message)))
	pop(tls, message)
}

func setResult(tls *libc.TLS, call uintptr, v Value) {
	switch v.Class {
	case Null:
		lib.Xsqlite3_result_null(tls, call)
	case Integer:
		lib.Xsqlite3_result_int64(tls, call, v.Int)
	case Real:
		lib.Xsqlite3_result_double(tls, call, v.Float)
	default:
		lib.Xsqlite3_result_text(tls, call, push(tls, v.Text), int32(len(v.Text)), lib.SQLITE_TRANSIENT)
		pop(tls, v.Text)
	}
}

// Accumulator is the state of an aggregate function for one group or window.
type Accumulator interface {
	Add(Value) error
	// Remove undoes Add for a value that leaves the window.
	Remove(Value)
	Result() Value
}

type aggregate struct {
	name  string
	start func() Accumulator
}

// DefineAggregate adds an aggregate function of one argument, which is also a window function.
func (c *Conn) DefineAggregate(name string, start func() Accumulator) error {
	cName := newString(c.tls, name)
	defer libc.Xfree(c.tls, cName)
	c.aggregates = append(c.aggregates, aggregate{name, start})
	return c.check(lib.Xsqlite3_create_window_function(c.tls, c.db, cName, 1, lib.SQLITE_UTF8|lib.SQLITE_DETERMINISTIC,
		uintptr(len(c.aggregates)-1), callback(onAdd), callback(onFinal), callback(onResult), callback(onRemove), 0))
}

// accumulatorOf returns the state of the group to which a call belongs.
func accumulatorOf(tls *libc.TLS, call uintptr) Accumulator {
	c, key := connOf(tls), lib.Xsqlite3_aggregate_context(tls, call, 1)
	if c.groups[key] == nil {
		c.groups[key] = c.aggregates[lib.Xsqlite3_user_data(tls, call)].start()
	}
	return c.groups[key]
}

func onAdd(tls *libc.TLS, call uintptr, _ int32, args uintptr) {
	if err := accumulatorOf(tls, call).Add(valueAt(tls, pointerAt(args))); err != nil {
		setError(tls, call, connOf(tls).aggregates[lib.Xsqlite3_user_data(tls, call)].name, err)
	}
}

func onRemove(tls *libc.TLS, call uintptr, _ int32, args uintptr) {
	accumulatorOf(tls, call).Remove(valueAt(tls, pointerAt(args)))
}

func onResult(tls *libc.TLS, call uintptr) { setResult(tls, call, accumulatorOf(tls, call).Result()) }

func onFinal(tls *libc.TLS, call uintptr) {
	onResult(tls, call)
	delete(connOf(tls).groups, lib.Xsqlite3_aggregate_context(tls, call, 1))
}

// DefineCollation adds an order of strings. compare must not keep or modify its arguments.
func (c *Conn) DefineCollation(name string, compare func(a, b []byte) int) error {
	cName := newString(c.tls, name)
	defer libc.Xfree(c.tls, cName)
	c.collations = append(c.collations, compare)
	return c.check(lib.Xsqlite3_create_collation_v2(c.tls, c.db, cName, lib.SQLITE_UTF8, uintptr(len(c.collations)-1), callback(onCompare), 0))
}

func onCompare(tls *libc.TLS, index uintptr, aBytes int32, a uintptr, bBytes int32, b uintptr) int32 {
	return int32(connOf(tls).collations[index](libc.GoBytes(a, int(aBytes)), libc.GoBytes(b, int(bBytes))))
}
