package sqlquery

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"math/bits"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/sqlquery/sqlite"
)

// Result holds the rows of a query in a file. SQLite types values and not columns, so the type of a column is known
// only after the last row, whereas an output file needs it before the first.
type Result struct {
	Fields  []dataloader.Field
	Records int

	file    *os.File
	columns []*resultColumn
}

// resultColumn finds the type of a column of the result (SQ4).
type resultColumn struct {
	name string
	// candidates are the types that hold all values so far, in order of preference.
	candidates []Type
	// isDeclared is set if the step declares the only candidate, and copied is the type of the input column, if any.
	isDeclared bool
	copied     Type
	first      sqlite.Value // the first value that is not NULL
	hasOffset  bool         // some value is a time with an offset
}

func (d *database) newResultColumn(name, declared string) *resultColumn {
	if typeName, ok := d.query.Types[name]; ok {
		return &resultColumn{name: name, candidates: []Type{namedTypes[typeName]}, isDeclared: true}
	}
	nanoseconds := timestampType
	nanoseconds.Decimals = 9
	c := &resultColumn{name: name, candidates: []Type{integerType, doubleType, dateType, timestampType, nanoseconds, textType}}
	// A UNION can add values that the type of the copied column does not hold, so the other candidates remain.
	if copied, ok := d.declared[declared]; ok {
		c.copied, c.candidates = copied, slices.Insert(c.candidates, 0, copied)
	}
	return c
}

// observe removes the candidates that cannot hold v.
func (c *resultColumn) observe(v sqlite.Value) error {
	switch {
	case v.Class == sqlite.Null:
		return nil
	case v.Class == sqlite.Blob:
		return errors.New("a table cannot hold a blob; convert it with hex()")
	case c.first.Class == sqlite.Null:
		c.first = v
	}
	if c.isDeclared {
		if _, ok := c.candidates[0].format(v, true); !ok {
			return fmt.Errorf("%s is not of the declared type %s; convert it in the query, or change 'types'", quote(v), c.candidates[0])
		}
		return nil
	}
	c.candidates = slices.DeleteFunc(c.candidates, func(t Type) bool { return !t.holds(v) })
	if len(c.candidates) == 0 {
		return fmt.Errorf("no type holds all of its values exactly, such as %s and %s; convert them with CAST, or declare a type under 'types'",
			quote(c.first), quote(v))
	}
	if !c.hasOffset && c.candidates[0].Storage == dataloader.StoreTime {
		m, _ := parseMoment(v.Text)
		c.hasOffset = m.isInstant
	}
	return nil
}

// holds reports whether a type holds a value exactly. It avoids formatting in the most common cases.
func (t Type) holds(v sqlite.Value) bool {
	switch {
	case t == integerType:
		return v.Class == sqlite.Integer
	case t == doubleType && (v.Class == sqlite.Real || (v.Class == sqlite.Integer && v.Int == int64(int32(v.Int)))):
		return true
	}
	_, ok := t.format(v, false)
	return ok
}

// conclude returns the type of a column after its last value.
func (d *database) conclude(c *resultColumn) Type {
	t := c.candidates[0]
	switch {
	case c.isDeclared, t == c.copied:
	case c.first.Class == sqlite.Null:
		return textType
	case t.Storage == dataloader.StoreTime:
		t.Instant = c.hasOffset || c.copied.Instant || d.computesInstants(c.name)
	}
	return t
}

// computesInstants reports whether a computed column of times holds instants, which SQLite does not track. It infers this
// from the times that the query reads, and warns if they include both instants and local times.
func (d *database) computesInstants(name string) bool {
	hasInstants := d.tokens.has("to_utc")
	hasLocal := d.tokens.has("to_local")
	for c := range d.usedColumns() {
		if c.timeType.Storage == dataloader.StoreTime {
			hasInstants = hasInstants || c.timeType.Instant
			hasLocal = hasLocal || !c.timeType.Instant
		}
	}
	for _, m := range d.timeParameters {
		hasInstants = hasInstants || m.isInstant
	}
	if hasInstants && hasLocal {
		d.host.Warnf("result column %s: it is written without a time zone, but may hold instants in UTC; "+
			"declare it as timestamp or timestamptz under 'types'", name)
	}
	return hasInstants && !hasLocal
}

// execute runs the query on the loaded tables.
func (d *database) execute() (*Result, error) {
	text := markTimes(d.query.Text, d.tokens, func(name string) bool {
		_, isTime := d.timeParameters[name]
		return isTime
	})
	s, err := d.prepare(text)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	d.logPlan(text)
	var values []sqlite.Value
	for _, name := range s.Parameters() {
		values = append(values, d.parameters[name[1:]])
	}
	if err := s.Bind(values); err != nil {
		return nil, err
	}
	r := new(Result)
	for i, c := range s.Columns() {
		r.columns = append(r.columns, d.newResultColumn(d.resultNames[i], c.Declared))
	}
	if r.file, err = os.Create(filepath.Join(d.host.Dir, "result")); err != nil {
		return nil, err
	}
	s.Strict(d.indexes)
	d.isExecuting = true
	if err := r.fill(s); err != nil {
		r.Close()
		return nil, err
	}
	for _, c := range r.columns {
		field := dataloader.Field(d.conclude(c))
		field.Name = c.name
		r.Fields = append(r.Fields, field)
	}
	return r, nil
}

// logPlan logs how SQLite will run a query, which shows whether it uses the indexes.
func (d *database) logPlan(text string) {
	s, _, err := d.conn.Prepare("EXPLAIN QUERY PLAN " + text)
	if err != nil {
		return // The plan is only a diagnostic.
	}
	defer s.Close()
	const detailColumn, maxLines = 3, 100
	var lines []string
	for more, _ := s.Step(); more && len(lines) < maxLines; more, _ = s.Step() {
		lines = append(lines, s.Value(detailColumn).Text)
	}
	d.host.Logger.Info("running the query", "plan", strings.Join(lines, "; "))
}

// tick counts the work of the query. It logs progress at doubling intervals, and warns of work that grows faster than
// the input. Counting instructions instead of seconds makes the warning the same on every machine.
func (d *database) tick() {
	if !d.isExecuting {
		return
	}
	const (
		firstReport      = 1 << 14 // ticks
		maxWorkPerRecord = 5000    // instructions; a query with several windows and joins needs a few hundred
	)
	d.ticks++
	if d.ticks < firstReport || bits.OnesCount64(uint64(d.ticks)) != 1 {
		return
	}
	d.host.Logger.Info("the query is still running", "instructions", d.ticks*sqlite.ProgressInterval)
	if d.ticks*sqlite.ProgressInterval > maxWorkPerRecord*d.records {
		d.host.Warnf("query: it does far more work than its input suggests, so it probably scans a table for each record; " +
			"add the columns of its joins and subqueries to 'indexes'")
	}
}

// fill writes the rows of a statement to the file. Each value is its class, followed by 8 bytes unless it is NULL: the
// number, or the length of the string that follows.
func (r *Result) fill(s *sqlite.Statement) error {
	w := bufio.NewWriterSize(r.file, 1<<16)
	var row []byte
	for {
		if more, err := s.Step(); err != nil {
			return err
		} else if !more {
			return w.Flush()
		}
		r.Records++
		row = row[:0]
		for i, c := range r.columns {
			v := s.Value(i)
			if err := c.observe(v); err != nil {
				return fmt.Errorf("result column %s, record %d: %w", c.name, r.Records, err)
			}
			row = append(row, byte(v.Class))
			switch v.Class {
			case sqlite.Integer:
				row = binary.LittleEndian.AppendUint64(row, uint64(v.Int))
			case sqlite.Real:
				row = binary.LittleEndian.AppendUint64(row, math.Float64bits(v.Float))
			case sqlite.Text:
				row = append(binary.LittleEndian.AppendUint64(row, uint64(len(v.Text))), v.Text...)
			}
		}
		if _, err := w.Write(row); err != nil {
			return err
		}
	}
}

// Each calls visit with every record, as the strings that a dataloader.Encoder takes. The slice is valid until visit
// returns.
func (r *Result) Each(ctx context.Context, visit func(record []string) error) error {
	in := bufio.NewReaderSize(io.NewSectionReader(r.file, 0, math.MaxInt64), 1<<16)
	record := make([]string, len(r.Fields))
	for range r.Records {
		for i, c := range r.columns {
			v, err := readValue(in)
			if err != nil {
				return fmt.Errorf("read the result: %w", err)
			}
			record[i], _ = Type(r.Fields[i]).format(v, c.isDeclared) // observe has checked it.
		}
		if err := errors.Join(context.Cause(ctx), visit(record)); err != nil {
			return err
		}
	}
	return nil
}

func readValue(in *bufio.Reader) (v sqlite.Value, err error) {
	class, err := in.ReadByte()
	if err != nil || sqlite.Class(class) == sqlite.Null {
		return v, err
	}
	word, err := in.Peek(8)
	if err != nil {
		return v, err
	}
	x := binary.LittleEndian.Uint64(word)
	_, _ = in.Discard(len(word)) // Peek has buffered it.
	switch sqlite.Class(class) {
	case sqlite.Integer:
		return sqlite.IntegerOf(int64(x)), nil
	case sqlite.Real:
		return sqlite.RealOf(math.Float64frombits(x)), nil
	}
	text := make([]byte, min(x, sqlite.MaxValueBytes))
	_, err = io.ReadFull(in, text)
	return sqlite.TextOf(string(text)), err
}

// Close releases the file.
func (r *Result) Close() {
	_ = r.file.Close() // Nothing reads it again.
}
