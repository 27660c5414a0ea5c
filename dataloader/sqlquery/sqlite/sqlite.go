// Package sqlite binds the parts of SQLite's C interface that the database/sql driver of modernc.org/sqlite does not
// expose: the authorizer, limits, error offsets, and functions that belong to one connection. A connection has no clock
// and no time zone. It and its statements are used by one goroutine at a time. Start with Open.
//
// The library is C translated to Go. Its pointers are uintptr values into memory that the garbage collector does not
// manage, and this is the only package that handles them.
package sqlite

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"unsafe"

	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"
)

// Conn is a connection to a private database.
type Conn struct {
	tls *libc.TLS
	db  uintptr
	// failure is the error of a callback, which SQLite can report only as a code or a string.
	failure    error
	authorize  func(Action) error
	progress   func() error
	functions  []Function
	aggregates []aggregate
	collations []func(a, b []byte) int
	groups     map[uintptr]Accumulator // by aggregate context
}

// conns maps the *libc.TLS of each open connection to its *Conn. Callbacks cannot be closures, but all get the TLS.
var conns sync.Map

func connOf(tls *libc.TLS) *Conn {
	c, _ := conns.Load(tls)
	return c.(*Conn)
}

// Error is an error from SQLite.
type Error struct {
	Message string
	// Offset is the index of the byte in the statement at which the error was found, or -1.
	Offset int
	// System marks a lack of disk space or an I/O error, which may not occur on another machine.
	System bool
}

func (e *Error) Error() string { return e.Message }

// ErrClock is the error of a statement that asks for the current time.
var ErrClock = errors.New("the current time is not available")

const (
	vfsName = "weir-without-clock"
	// MaxColumns is the number of columns that a table or a result can have.
	MaxColumns = lib.SQLITE_MAX_COLUMN
	// MaxValueBytes limits a string and a row.
	MaxValueBytes = 32 << 20
	// ProgressInterval is the number of virtual machine instructions between two calls of the progress handler.
	ProgressInterval = 10_000
)

// initialize registers a copy of the default file system whose clock fails, and disables the conversion to the
// machine's time zone. SQLite has only a process-wide switch for the latter.
var initialize = sync.OnceFunc(func() {
	lib.PatchIssue199()
	tls := libc.NewTLS()
	defer tls.Close()
	var layout lib.Tsqlite3_vfs
	size := int(unsafe.Sizeof(layout))
	vfs := libc.Xmalloc(tls, uint64(size)) // SQLite keeps it, and its name, until the process ends.
	fields := libc.GoBytes(vfs, size)
	copy(fields, libc.GoBytes(lib.Xsqlite3_vfs_find(tls, 0), size))
	binary.NativeEndian.PutUint64(fields[unsafe.Offsetof(layout.FzName):], uint64(newString(tls, vfsName)))
	binary.NativeEndian.PutUint64(fields[unsafe.Offsetof(layout.FxCurrentTimeInt64):], uint64(callback(onClock)))
	lib.Xsqlite3_vfs_register(tls, vfs, 0)
	args := libc.NewVaList(int32(1))
	defer libc.Xfree(tls, args)
	lib.Xsqlite3_test_control(tls, lib.SQLITE_TESTCTRL_LOCALTIME_FAULT, args)
})

func onClock(tls *libc.TLS, _, _ uintptr) int32 {
	c := connOf(tls)
	c.failure = ErrClock
	lib.Xsqlite3_interrupt(tls, c.db) // The date functions would otherwise return NULL and continue.
	return lib.SQLITE_ERROR
}

// Open creates a database in a file, or in memory if the path is ":memory:". It cannot attach other databases, and has
// no extensions and no virtual tables except json_each and json_tree.
func Open(path string) (*Conn, error) {
	initialize()
	c := &Conn{tls: libc.NewTLS(), groups: make(map[uintptr]Accumulator)}
	conns.Store(c.tls, c)
	name, vfs := newString(c.tls, path), newString(c.tls, vfsName)
	out := c.tls.Alloc(pointerBytes)
	code := lib.Xsqlite3_open_v2(c.tls, name, out, lib.SQLITE_OPEN_READWRITE|lib.SQLITE_OPEN_CREATE|lib.SQLITE_OPEN_NOMUTEX, vfs)
	c.db = pointerAt(out)
	c.tls.Free(pointerBytes)
	libc.Xfree(c.tls, name)
	libc.Xfree(c.tls, vfs)
	if err := c.check(code); err != nil {
		c.Close()
		return nil, err
	}
	lib.Xsqlite3_limit(c.tls, c.db, lib.SQLITE_LIMIT_ATTACHED, 0)
	lib.Xsqlite3_limit(c.tls, c.db, lib.SQLITE_LIMIT_LENGTH, MaxValueBytes)
	lib.Xsqlite3_drop_modules(c.tls, c.db, 0)
	// By default, a misspelled name in double quotes is taken for a string.
	args := libc.NewVaList(int32(0), uintptr(0))
	defer libc.Xfree(c.tls, args)
	lib.Xsqlite3_db_config(c.tls, c.db, lib.SQLITE_DBCONFIG_DQS_DML, args)
	lib.Xsqlite3_db_config(c.tls, c.db, lib.SQLITE_DBCONFIG_DQS_DDL, args)
	// Binding a parameter could otherwise recompile a statement, which would lose its probes.
	lib.Xsqlite3_db_config(c.tls, c.db, lib.SQLITE_DBCONFIG_ENABLE_QPSG, libc.VaList(args, int32(1), uintptr(0)))
	return c, nil
}

// Close closes the connection. Its statements must have been closed.
func (c *Conn) Close() {
	lib.Xsqlite3_close_v2(c.tls, c.db)
	conns.Delete(c.tls)
	c.tls.Close()
}

// check converts a result code to an error.
func (c *Conn) check(code int32) error {
	if failure := c.failure; failure != nil {
		c.failure = nil
		return failure
	}
	if code == lib.SQLITE_OK || code == lib.SQLITE_ROW || code == lib.SQLITE_DONE {
		return nil
	}
	return &Error{
		Message: libc.GoString(lib.Xsqlite3_errmsg(c.tls, c.db)),
		Offset:  int(lib.Xsqlite3_error_offset(c.tls, c.db)),
		System:  code == lib.SQLITE_FULL || code == lib.SQLITE_IOERR || code == lib.SQLITE_CANTOPEN,
	}
}

// Exec runs statements that have no parameters, one in each string.
func (c *Conn) Exec(statements ...string) error {
	for _, text := range statements {
		s, _, err := c.Prepare(text)
		if err != nil {
			return err
		}
		_, err = s.Step()
		s.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

// Watch interrupts statements once ctx has ended. It calls tick every ProgressInterval instructions.
func (c *Conn) Watch(ctx context.Context, tick func()) {
	c.progress = func() error {
		tick()
		return context.Cause(ctx)
	}
	lib.Xsqlite3_progress_handler(c.tls, c.db, ProgressInterval, callback(onProgress), 0)
}

func onProgress(tls *libc.TLS, _ uintptr) int32 {
	c := connOf(tls)
	if err := c.progress(); err != nil {
		c.failure = err
		return 1
	}
	return 0
}

// ActionKind classifies an Action.
type ActionKind int

// The kinds of actions. Other covers everything that a query does not need, such as writes, ATTACH and PRAGMA.
const (
	Other ActionKind = iota
	Select
	Read
	Call
)

// Action is something that a statement is about to do.
type Action struct {
	Kind ActionKind
	// Table and Column are set for Read. Column is empty if the statement uses no column of the table, which can then
	// also be a common table expression. SQLite does not report the columns of a join with USING or NATURAL.
	Table, Column string
	// Function is set for Call.
	Function string
}

// Authorize makes SQLite ask authorize before it compiles each action of a statement. The first error fails the
// statement. nil allows everything.
func (c *Conn) Authorize(authorize func(Action) error) {
	c.authorize = authorize
	lib.Xsqlite3_set_authorizer(c.tls, c.db, callback(onAuthorize), 0)
}

func onAuthorize(tls *libc.TLS, _ uintptr, code int32, first, second, _, _ uintptr) int32 {
	c := connOf(tls)
	if c.authorize == nil {
		return lib.SQLITE_OK
	}
	var action Action
	switch code {
	case lib.SQLITE_SELECT, lib.SQLITE_RECURSIVE:
		action.Kind = Select
	case lib.SQLITE_READ:
		action = Action{Kind: Read, Table: libc.GoString(first), Column: libc.GoString(second)}
	case lib.SQLITE_FUNCTION:
		action = Action{Kind: Call, Function: libc.GoString(second)}
	}
	if c.failure == nil {
		c.failure = c.authorize(action)
	}
	if c.failure != nil {
		return lib.SQLITE_DENY
	}
	return lib.SQLITE_OK
}

// pointerBytes is the size of a pointer on every supported platform.
const pointerBytes = 8

func pointerAt(address uintptr) uintptr {
	return uintptr(binary.NativeEndian.Uint64(libc.GoBytes(address, pointerBytes)))
}

// newString returns a copy of text that ends with a zero byte. The caller frees it.
func newString(tls *libc.TLS, text string) uintptr {
	p := libc.Xmalloc(tls, uint64(len(text)+1))
	if p == 0 {
		panic("sqlite: out of memory")
	}
	memory := libc.GoBytes(p, len(text)+1)
	memory[copy(memory, text)] = 0
	return p
}

// callback returns a function in the form that the translated code calls: the address of its function value. That
// address is constant only for a top-level function, so f must not be a closure or a method value.
func callback[F any](f F) uintptr { return *(*uintptr)(unsafe.Pointer(&f)) }
