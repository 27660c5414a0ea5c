package runs

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/checksum"
	"github.com/weir-ml/weir/state/runs/filter"
	"github.com/weir-ml/weir/state/runs/summary"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// schema creates the tables of the index. Times are Unix milliseconds, and missing values are NULL.
//
// Settings, metrics and tags share the table value, which is clustered by family. A family is the set of names of one
// kind that have the same last component. This lets params.rate match train.optimizer.rate, and a condition reads only
// the rows of its own field.
const schema = `
CREATE TABLE batch (
	number INTEGER PRIMARY KEY,
	digest TEXT NOT NULL,
	lost INTEGER NOT NULL -- set if the batch was unreadable, so its runs are missing
);
CREATE TABLE run (
	number INTEGER PRIMARY KEY,
	id TEXT NOT NULL UNIQUE,
	batch INTEGER NOT NULL, -- 0 for a run in the state
	place INTEGER NOT NULL, -- offset of the record in the batch
	going INTEGER NOT NULL, -- set while the run is active
	workflow TEXT, state TEXT, user TEXT, note TEXT, parent TEXT, request TEXT,
	submitted INTEGER, started INTEGER, ended INTEGER,
	name TEXT, -- defaults to the workflow name
	deleted INTEGER NOT NULL,
	team TEXT NOT NULL,
	schedule TEXT,
	interval INTEGER, -- see intervalOf
	time INTEGER -- logical time of a scheduled run, in Unix seconds
);
CREATE INDEX run_order ON run (going, number);
CREATE INDEX run_team ON run (team, going, number);
CREATE INDEX run_request ON run (request) WHERE request IS NOT NULL;
CREATE INDEX run_user ON run (user, number);
CREATE INDEX run_ended ON run (ended);
CREATE INDEX run_workflow ON run (workflow);
CREATE INDEX run_schedule ON run (schedule, team, time) WHERE schedule IS NOT NULL;
CREATE INDEX run_failed ON run (ended) WHERE state = 'failed' AND parent IS NULL;
CREATE INDEX run_succeeded ON run (team, workflow, number) WHERE state = 'succeeded' AND parent IS NULL;
CREATE INDEX run_interval ON run (team, workflow, interval, number) WHERE state = 'succeeded' AND interval IS NOT NULL;
CREATE INDEX run_parent ON run (parent) WHERE parent IS NOT NULL;
CREATE TABLE summary (number INTEGER PRIMARY KEY, content BLOB NOT NULL, checksum TEXT NOT NULL);
CREATE TABLE name (id INTEGER PRIMARY KEY, kind TEXT NOT NULL, name TEXT NOT NULL, family INTEGER NOT NULL, UNIQUE (kind, name));
CREATE TABLE value (
	family INTEGER, run INTEGER, name INTEGER, value,
	text TEXT, -- original spelling of a numeric setting: 1.10 and 1.1 are different strings
	PRIMARY KEY (family, run, name)
) WITHOUT ROWID;
`

// shadowedParam is the kind of the names in RunSummary.shadowed_params.
const shadowedParam filter.Kind = "shadowed"

// name identifies a setting, metric or tag.
type name struct {
	kind filter.Kind
	name string
}

type nameID struct{ id, family int64 }

// family returns the last component of n, which represents all names that end with it. Tags are not split.
func (n name) family() name {
	if n.kind == filter.Tag {
		return n
	}
	return name{n.kind, n.name[strings.LastIndexByte(n.name, '.')+1:]}
}

// load creates the tables if necessary and initializes the in-memory state. The caller must hold writeLock or have
// exclusive access.
func (a *Archive) load() error {
	db := a.database()
	a.head = Head{}
	a.seen = make(map[string]uint64)
	a.names = make(map[name]nameID)
	var found int
	if err := db.QueryRow("PRAGMA user_version").Scan(&found); err != nil {
		return err
	}
	if found == 0 {
		_, err := db.Exec(fmt.Sprintf("BEGIN; %s PRAGMA user_version = %d; COMMIT", schema, schemaVersion))
		return err
	}
	if found != schemaVersion {
		return fmt.Errorf("run index schema version mismatch: got %d, expected %d", found, schemaVersion)
	}
	lost := false
	if err := db.QueryRow("SELECT EXISTS (SELECT 1 FROM batch WHERE lost)").Scan(&lost); err != nil {
		return err
	}
	if lost {
		return errLost // Rebuild, because an operator may have restored the lost batches.
	}
	err := db.QueryRow("SELECT number, digest FROM batch ORDER BY number DESC LIMIT 1").Scan(&a.head.Number, &a.head.Digest)
	if err != nil && err != sql.ErrNoRows {
		return err
	}
	if err := forEachRow(db.Query("SELECT id FROM run WHERE batch = 0"))(func(scan func(...any) error) error {
		var id string
		err := scan(&id)
		a.seen[id] = 0
		return err
	}); err != nil {
		return err
	}
	return forEachRow(db.Query("SELECT kind, name, id, family FROM name"))(func(scan func(...any) error) error {
		var n name
		var id nameID
		err := scan(&n.kind, &n.name, &id.id, &id.family)
		a.names[n] = id
		return err
	})
}

// forEachRow returns a function that calls f for every row of a query result and then closes it.
func forEachRow(rows *sql.Rows, err error) func(func(scan func(...any) error) error) error {
	return func(f func(scan func(...any) error) error) error {
		if err != nil {
			return err
		}
		defer rows.Close()
		for rows.Next() {
			if err := f(rows.Scan); err != nil {
				return err
			}
		}
		return rows.Err()
	}
}

// scanStrings returns the values of a query result that has one string column, and closes it.
func scanStrings(rows *sql.Rows, err error) ([]string, error) {
	var values []string
	err = forEachRow(rows, err)(func(scan func(...any) error) error {
		var value string
		err := scan(&value)
		values = append(values, value)
		return err
	})
	return values, err
}

// writer modifies rows in one transaction. Its statements are short and take no context, because a cancelable context
// costs a goroutine per statement.
type writer struct {
	tx    *sql.Tx
	names map[name]nameID
	stmts map[string]*sql.Stmt
	// values buffers rows so that flush can insert them in key order, which is several times faster than run by run.
	values []value
}

// value is a row of the table value.
type value struct {
	nameID
	run         uint64
	value, text any
}

// write runs f in a transaction, and rolls back on error. The caller must hold writeLock.
func (a *Archive) write(ctx context.Context, f func(w *writer) error) error {
	tx, err := a.database().BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	w := &writer{tx: tx, names: a.names, stmts: make(map[string]*sql.Stmt)}
	known := len(a.names)
	if err = f(w); err == nil {
		err = w.flush()
	}
	if err == nil {
		err = tx.Commit()
	} else {
		_ = tx.Rollback() // The first error is more informative.
	}
	if err != nil && len(a.names) > known {
		return errors.Join(err, a.load())
	}
	return err
}

// prepare returns a prepared statement, which is cached for the transaction.
func (w *writer) prepare(statement string) (stmt *sql.Stmt, err error) {
	stmt = w.stmts[statement]
	if stmt == nil {
		stmt, err = w.tx.Prepare(statement)
		w.stmts[statement] = stmt
	}
	return stmt, err
}

func (w *writer) exec(statement string, args ...any) error {
	stmt, err := w.prepare(statement)
	if err == nil {
		_, err = stmt.Exec(args...)
	}
	return err
}

// valuesPerInsert is the number of rows per INSERT statement.
const valuesPerInsert = 64

var insertValues = "INSERT INTO value VALUES (?,?,?,?,?)" + strings.Repeat(",(?,?,?,?,?)", valuesPerInsert-1)

func (w *writer) flush() error {
	slices.SortFunc(w.values, func(a, b value) int {
		return cmp.Or(cmp.Compare(a.family, b.family), cmp.Compare(a.run, b.run), cmp.Compare(a.id, b.id))
	})
	args := make([]any, 0, 5*valuesPerInsert)
	for part := range slices.Chunk(w.values, valuesPerInsert) {
		args = args[:0]
		for _, v := range part {
			args = append(args, v.family, v.run, v.id, v.value, v.text)
		}
		statement := insertValues
		if len(part) < valuesPerInsert {
			statement = "INSERT INTO value VALUES (?,?,?,?,?)" + strings.Repeat(",(?,?,?,?,?)", len(part)-1)
		}
		if err := w.exec(statement, args...); err != nil {
			return err
		}
	}
	w.values = w.values[:0]
	return nil
}

// row is the indexed form of a run.
type row struct {
	summary *weirv1.RunSummary
	request string
	// batch and offset locate the run's record. They are 0 for a live run.
	batch  uint64
	offset int
}

// put inserts or replaces a run.
func (w *writer) put(r row) error {
	s := r.summary
	if err := w.remove(s.Number); err != nil {
		return err
	}
	active := s.EndedAt == nil
	if err := w.exec("INSERT INTO run VALUES (?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?)", s.Number, s.Id, r.batch, r.offset, active,
		nullIfEmpty(s.Workflow), summary.State(s.State), nullIfEmpty(s.User), nullIfEmpty(s.Note), nullIfEmpty(s.Parent), nullIfEmpty(r.request),
		unixMillis(s.SubmittedAt), unixMillis(s.StartedAt), unixMillis(s.EndedAt), nullIfEmpty(cmp.Or(s.Name, s.Workflow)), s.Deleted, s.Team,
		nullIfEmpty(s.Schedule), intervalOf(s), logicalSeconds(s)); err != nil {
		return err
	}
	content, err := proto.MarshalOptions{Deterministic: true}.Marshal(s)
	if err != nil {
		return err
	}
	if err := w.exec("INSERT INTO summary VALUES (?, ?, ?)", s.Number, content, string(checksum.Of(content))); err != nil {
		return err
	}
	return w.forEachValue(s, func(id nameID, v, text any) error {
		w.values = append(w.values, value{id, s.Number, v, text})
		return nil
	})
}

// remove deletes all rows of a run.
func (w *writer) remove(number uint64) error {
	find, err := w.prepare(selectSummary)
	if err != nil {
		return err
	}
	s, err := scanSummary(find.QueryRow(number))
	if err == sql.ErrNoRows {
		return nil
	} else if err != nil {
		return err
	}
	if err := w.flush(); err != nil { // The buffer may contain values of this run.
		return err
	}
	if err := w.forEachValue(s, func(id nameID, _, _ any) error {
		return w.exec("DELETE FROM value WHERE family = ? AND run = ? AND name = ?", id.family, number, id.id)
	}); err != nil {
		return err
	}
	if err := w.exec("DELETE FROM summary WHERE number = ?", number); err != nil {
		return err
	}
	return w.exec("DELETE FROM run WHERE number = ?", number)
}

// forEachValue calls f for every setting, metric and tag of a run, in a deterministic order.
func (w *writer) forEachValue(s *weirv1.RunSummary, f func(id nameID, value, text any) error) error {
	visit := func(kind filter.Kind, key string, value, text any) error {
		id, err := w.nameID(name{kind, key})
		if err != nil {
			return err
		}
		return f(id, value, text)
	}
	for _, key := range slices.Sorted(maps.Keys(s.Params)) {
		value, written := indexValue(s.Params[key]), any(nil)
		if _, isNumber := value.(float64); isNumber {
			written = s.Params[key]
		}
		kind := filter.Param
		if slices.Contains(s.ShadowedParams, key) {
			kind = shadowedParam
		}
		if err := visit(kind, key, value, written); err != nil {
			return err
		}
	}
	for _, key := range slices.Sorted(maps.Keys(s.Metrics)) {
		if err := visit(filter.Metric, key, s.Metrics[key], nil); err != nil {
			return err
		}
	}
	for _, key := range slices.Sorted(maps.Keys(s.Tags)) {
		if err := visit(filter.Tag, key, s.Tags[key], nil); err != nil {
			return err
		}
	}
	for i, digest := range s.EvaluatedModels {
		if err := visit(filter.EvaluatedModel.Kind, fmt.Sprintf("%d.%s", i, filter.EvaluatedModel.Name), digest, nil); err != nil {
			return err
		}
	}
	if parent, ok := summary.MLflowParent(s.Parent, s.Tags); ok {
		return visit(filter.MLflowParent.Kind, filter.MLflowParent.Name, parent, nil)
	}
	return nil
}

// nameID returns the id of a name, and allocates one if the name is new.
func (w *writer) nameID(n name) (nameID, error) {
	if id, ok := w.names[n]; ok {
		return id, nil
	}
	id := nameID{id: int64(len(w.names) + 1)}
	id.family = id.id
	if family := n.family(); family != n {
		first, err := w.nameID(family)
		if err != nil {
			return id, err
		}
		id = nameID{int64(len(w.names) + 1), first.id}
	}
	if err := w.exec("INSERT INTO name VALUES (?,?,?,?)", id.id, string(n.kind), n.name, id.family); err != nil {
		return id, err
	}
	w.names[n] = id
	return id, nil
}

// indexValue converts a JSON value to its indexed form: a number if the value is numeric, and a string otherwise.
func indexValue(value string) any {
	var v any
	if json.Unmarshal([]byte(value), &v) != nil {
		return value
	}
	switch v := v.(type) {
	case string, float64:
		return v
	}
	return value
}

// nullIfEmpty converts an empty string to NULL.
func nullIfEmpty(s string) any {
	if s == "" {
		return nil
	}
	return s
}

func unixMillis(t *timestamppb.Timestamp) any {
	if t == nil {
		return nil
	}
	return t.AsTime().UnixMilli()
}
