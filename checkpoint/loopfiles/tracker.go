package loopfiles

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/host/uid"
)

// Config describes the output files of a script.
type Config struct {
	Training string // "<run>/<step>"
	// Dir is the script's directory. Paths are its output files and directories, absolute or relative to Dir.
	Dir   string
	Paths []string
	// User has the privileges with which files are read and written. It may be nil.
	User *uid.User
}

// Tracker stores and restores the output files of one script. It is not safe for concurrent use, and the script must be
// waiting or stopped during each call.
//
// Most changes are stored in the step that makes them. Changes to a volatile file, which is a log or a file that every step
// rewrites, are stored with each checkpoint and otherwise within a time budget. Until then, the snapshot lists the file as
// behind.
type Tracker struct {
	cfg     Config
	store   blob.Store
	watcher *watcher

	files     map[string]*file // as last observed
	omitted   []string         // paths that the last scan had to leave out
	pending   map[string]bool  // paths that were changed, created or deleted since they were stored
	leftovers map[string]bool  // paths that an earlier script has left behind

	saved     Point    // the point of the latest call of Save
	stored    snapshot // the latest snapshot that this tracker has written
	mustStore bool     // The next Save writes a snapshot even if nothing has changed.
	budget    budget
}

// New returns a Tracker, which the caller must close.
func New(cfg Config, store blob.Store) *Tracker {
	cfg.Paths = slices.Clone(cfg.Paths)
	for i, path := range cfg.Paths {
		cfg.Paths[i] = filepath.Clean(path)
	}
	return &Tracker{cfg: cfg, store: store, watcher: newWatcher(), pending: make(map[string]bool), mustStore: true}
}

// Close stops watching the files.
func (t *Tracker) Close() { t.watcher.close() }

// Save records the files for a version, before the gradient that leads to that version is pushed. If exact is set, it
// stores all changes, even those to volatile files.
func (t *Tracker) Save(ctx context.Context, at Point, exact bool) error {
	t.mustStore = t.mustStore || at.Lineage != t.saved.Lineage
	t.saved = at
	if err := t.observe(exact || t.mustStore); err != nil {
		return err
	}
	if len(t.pending) == 0 && !t.mustStore {
		return nil
	}
	changed := slices.Sorted(maps.Keys(t.pending))
	isUrgent := slices.ContainsFunc(changed, func(name string) bool { return !t.files[name].isVolatile(at.Version) })
	if exact || t.mustStore || isUrgent {
		return t.storeAll(ctx)
	}
	if start := time.Now(); t.budget.allows(start) {
		defer func() { t.budget.spend(start, time.Since(start)) }()
		return t.storeAll(ctx)
	}
	if slices.Equal(changed, t.stored.Behind) {
		return nil
	}
	next := t.stored
	next.Behind = changed
	return t.write(ctx, next)
}

// BeforeStart must be called before each start of the script. If an earlier script has left logs with changes that are
// not stored yet, BeforeStart stores the logs as they were at the last Save, because the new script may truncate them.
func (t *Tracker) BeforeStart(ctx context.Context) error {
	if t.files == nil {
		return nil
	}
	if len(t.stored.Behind) > 0 && !t.mustStore && t.arePendingIntact() {
		if err := t.storeAll(ctx); err != nil {
			return err
		}
	}
	t.mustStore = true
	if err := t.observe(true); err != nil {
		return err
	}
	t.leftovers = make(map[string]bool)
	for name := range t.files {
		t.leftovers[name] = true
	}
	return nil
}

// storeAll uploads the pending files, and writes an exact snapshot.
func (t *Tracker) storeAll(ctx context.Context) error {
	next := snapshot{Entries: make(map[string]entry, len(t.files)), Exact: t.saved.Version, Omitted: slices.Clone(t.omitted)}
	for name, f := range t.files {
		if f.Mode.IsRegular() && f.Upload == "" {
			if err := t.upload(ctx, name, f); err != nil {
				return fmt.Errorf("store the output file %s: %w", name, err)
			}
		}
		if f.Mode.IsRegular() && f.Upload == "" {
			next.Omitted = append(next.Omitted, name)
		} else {
			next.Entries[name] = f.entry
		}
	}
	if err := t.write(ctx, next); err != nil {
		return err
	}
	clear(t.pending)
	t.mustStore = false
	return nil
}

// upload stores as many bytes of a file as it had when it was observed. It skips a file that cannot be opened.
func (t *Tracker) upload(ctx context.Context, name string, f *file) error {
	source, err := t.cfg.User.OpenRegular(t.path(name))
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return nil
	} else if err != nil {
		return err
	}
	defer source.Close() // read-only
	w := contents(t.store, t.cfg.Training, t.saved.String()).Writer(ctx)
	if _, err := io.Copy(w, io.LimitReader(source, f.info.Size())); err != nil {
		return err
	}
	ref, err := w.Close()
	if err != nil {
		return err
	}
	f.Bytes, f.Digest, f.Upload = ref.Bytes, ref.Digest, t.saved.String()
	return nil
}

func (t *Tracker) write(ctx context.Context, s snapshot) error {
	content, err := json.Marshal(s)
	if err != nil {
		return err
	}
	if err := t.store.Put(ctx, snapshotKey(t.cfg.Training, t.saved), content); err != nil {
		return fmt.Errorf("store the list of output files: %w", err)
	}
	t.stored = s
	return nil
}

func (t *Tracker) path(name string) string {
	if filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(t.cfg.Dir, name)
}

// budget limits the uploads of volatile files to a small share of the time, after a burst of about a dozen.
type budget struct {
	repaidAt time.Time
}

const (
	budgetFactor = 200 // An upload is repaid after this multiple of its duration.
	minCost      = 20 * time.Millisecond
	maxDebt      = 12 * minCost * budgetFactor
)

func (b *budget) allows(now time.Time) bool { return b.repaidAt.Before(now.Add(maxDebt)) }

func (b *budget) spend(now time.Time, cost time.Duration) {
	if b.repaidAt.Before(now) {
		b.repaidAt = now
	}
	b.repaidAt = b.repaidAt.Add(max(cost, minCost) * budgetFactor)
}
