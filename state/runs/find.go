package runs

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// ErrNotFound is returned for a run that is not in the archive.
var ErrNotFound = errors.New("finished run not found")

// ID returns the id of the archived run with the given number.
func (a *Archive) ID(ctx context.Context, number uint64) (id string, err error) {
	err = a.reader().QueryRowContext(ctx, "SELECT id FROM run WHERE batch > 0 AND number = ?", int64(number)).Scan(&id)
	return id, a.lookupError(err)
}

// Last returns the id and number of the newest archived run that user submitted, or that any user submitted if user is
// empty. Runs without a user match every user.
func (a *Archive) Last(ctx context.Context, user string) (id string, number uint64, err error) {
	// Prefer runs with a request id. Scheduled runs and runs from the first release have none.
	for _, condition := range []string{"request IS NOT NULL AND", ""} {
		err = a.reader().QueryRowContext(ctx,
			`SELECT id, number FROM run WHERE `+condition+` batch > 0 AND parent IS NULL AND (? = '' OR user IS NULL OR user = ?)
			ORDER BY number DESC LIMIT 1`, user, user).Scan(&id, &number)
		if err == nil {
			break
		}
	}
	return id, number, a.lookupError(err)
}

// IDByRequest returns the id of the archived run that a request created. It takes a few microseconds.
func (a *Archive) IDByRequest(request string) (id string, err error) {
	a.mu.RLock()
	statement := a.byRequest
	a.mu.RUnlock()
	err = statement.QueryRow(request).Scan(&id)
	return id, a.lookupError(err)
}

// lookupError converts the error of a single-row query to this package's errors.
func (a *Archive) lookupError(err error) error {
	if errors.Is(err, sql.ErrNoRows) {
		return ErrNotFound
	}
	if err != nil {
		return a.readError(err)
	}
	return nil
}

// IDsWithPrefix returns the first limit ids of archived runs that start with prefix.
func (a *Archive) IDsWithPrefix(ctx context.Context, prefix string, limit int) (ids []string, err error) {
	// Ids consist of digits and uppercase letters, which all sort before "z".
	ids, err = scanStrings(a.reader().QueryContext(ctx,
		"SELECT id FROM run WHERE batch > 0 AND id >= ? AND id < ? ORDER BY id LIMIT ?", prefix, prefix+"z", limit))
	if err != nil {
		return nil, a.readError(err)
	}
	return ids, nil
}

// Ended returns the ids of the earliest archived runs that ended in [from, until), and the end of the interval that
// they cover. It exceeds limit only to include all runs that ended in the same millisecond as the last.
func (a *Archive) Ended(ctx context.Context, from, until time.Time, limit int) (ids []string, covered time.Time, err error) {
	var last int64
	err = a.reader().QueryRowContext(ctx, `SELECT coalesce(max(ended), 0) FROM
		(SELECT ended FROM run WHERE batch > 0 AND ended >= ? AND ended < ? ORDER BY ended LIMIT ?)`, from.UnixMilli(), until.UnixMilli(), limit).Scan(&last)
	if err != nil || last == 0 {
		return nil, until, a.lookupError(err)
	}
	ids, err = scanStrings(a.reader().QueryContext(ctx, "SELECT id FROM run WHERE batch > 0 AND ended >= ? AND ended <= ?", from.UnixMilli(), last))
	return ids, time.UnixMilli(last + 1), a.lookupError(err)
}

// Window selects archived runs.
type Window struct {
	// After restricts the runs to those with a greater number.
	After uint64
	// Selected runs ended at or after EndedSince, and were submitted at or before SubmittedUntil.
	EndedSince, SubmittedUntil time.Time
	// Users restricts the runs to these users; empty means all.
	Users []string
}

// Within returns the ids of the first limit archived runs in a window, ordered by number.
func (a *Archive) Within(ctx context.Context, w Window, limit int) (ids []string, err error) {
	query := "SELECT id FROM run WHERE batch > 0 AND +number > ? AND ended >= ? AND submitted <= ?" // The unary + makes SQLite use the index on ended.
	args := []any{int64(min(w.After, math.MaxInt64)), w.EndedSince.UnixMilli(), w.SubmittedUntil.UnixMilli()}
	if len(w.Users) > 0 {
		query += " AND +user IN (NULL" + strings.Repeat(", ?", len(w.Users)) + ")"
		for _, user := range w.Users {
			args = append(args, user)
		}
	}
	ids, err = scanStrings(a.reader().QueryContext(ctx, query+" ORDER BY +number LIMIT ?", append(args, limit)...))
	return ids, a.lookupError(err)
}

// Record returns the full record of an archived run.
func (a *Archive) Record(ctx context.Context, id string) (*weirv1.RunRecord, error) {
	records, err := a.Records(ctx, []string{id})
	if err == nil && records[id] == nil {
		err = ErrNotFound
	}
	return records[id], err
}

// Records returns the records of archived runs by id, omitting unknown ids. It reads each batch at most once.
func (a *Archive) Records(ctx context.Context, ids []string) (map[string]*weirv1.RunRecord, error) {
	return a.records(ctx, ids, true)
}

// RecordsUncached is Records for a caller that reads many records once. It does not add them to the cache.
func (a *Archive) RecordsUncached(ctx context.Context, ids []string) (map[string]*weirv1.RunRecord, error) {
	return a.records(ctx, ids, false)
}

func (a *Archive) records(ctx context.Context, ids []string, cache bool) (map[string]*weirv1.RunRecord, error) {
	offsets := make(map[Head]map[string]int)
	records := make(map[string]*weirv1.RunRecord)
	for _, id := range ids {
		var h Head
		var offset int
		const query = "SELECT batch.number, batch.digest, run.place FROM run JOIN batch ON batch.number = run.batch WHERE run.id = ?"
		err := a.lookupError(a.reader().QueryRowContext(ctx, query, id).Scan(&h.Number, &h.Digest, &offset))
		if err == ErrNotFound {
			continue
		} else if err != nil {
			return nil, err
		}
		if known := a.cache.get(h, id); known != nil {
			records[id] = known
			continue
		}
		if offsets[h] == nil {
			offsets[h] = make(map[string]int)
		}
		offsets[h][id] = offset
	}
	for h, byID := range offsets {
		batch, err := a.read(ctx, h)
		if err != nil {
			return nil, err
		}
		for id, offset := range byID {
			if offset >= len(batch.Records) || batch.Records[offset].GetRun().GetId() != id {
				return nil, fmt.Errorf("runs: %s does not contain run %s at the position recorded in the index", h.Key(), id)
			}
			records[id] = batch.Records[offset]
			if cache {
				a.cache.put(h, id, batch.Records[offset])
			}
		}
	}
	return records, nil
}
