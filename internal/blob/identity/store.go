package identity

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/hang"
	"github.com/weir-ml/weir/internal/wait"
)

const (
	// bucketInterval is how long a bucket is used after its marker was found. Unlike a directory, which is checked
	// before every call, a bucket cannot be unmounted, and each check costs a request.
	bucketInterval = time.Minute
	// pollInterval is the pause between the checks of Watch and of a waiting call.
	pollInterval = time.Second
	// writeInterval is the pause between the write probes of Watch, which all machines send to one file server.
	writeInterval = 5 * time.Second
)

// errUnbound is returned by a Store before Bind. Only an agent uses its store that early.
var errUnbound = errors.New("blob store: not verified yet; waiting for the leader to send the cluster's ID")

// Config configures a Store.
type Config struct {
	URL string
	// Open opens the store at URL without any check.
	Open func(ctx context.Context, url string) (blob.Store, error)
	// Timeout is how long a call waits for a missing store. Default: it fails at once.
	Timeout time.Duration
	// FailFast makes all calls fail while a directory hangs. Default: they wait, unless their context is from hang.FailFast.
	FailFast bool
	// Logger reports when the store goes missing and when it returns. Default: none.
	Logger *slog.Logger
}

// Owner is the cluster whose identity a Store requires. Its functions are called concurrently.
type Owner struct {
	// ID returns the cluster's ID. If it is empty, any store is accepted: the cluster is being founded.
	ID func() string
	// Adopt, if set, decides whether a store without the marker may be used, and may mark it. If it returns an empty
	// objection, one call proceeds.
	Adopt func(ctx context.Context, store blob.Store) (objection string, err error)
	// Reject, if set, may object to a store that has the marker, such as an outdated copy. The result is remembered for as
	// long as it is no objection and Generation returns the same value. Generation must not block. While it is 0,
	// there is nothing to object to.
	Reject     func(ctx context.Context, store blob.Store) (objection string, err error)
	Generation func() uint64
}

// Cluster returns an Owner with a fixed ID that adopts no store.
func Cluster(id string) Owner { return Owner{ID: func() string { return id }} }

// Store is a blob.Store that fails with a MissingError while the underlying store lacks its owner's identity.
//
// An open directory stays on its file system, whatever is later mounted at its path. A call uses the same open directory
// in which it has found the marker, so no mount or unmount can come between the check and the write.
type Store struct {
	cfg       Config
	directory string      // empty for a bucket
	guard     *hang.Guard // nil for a bucket, whose client has timeouts
	// probeWrite is blob.ProbeWrite, except in tests.
	probeWrite func(directory string)

	owner   atomic.Pointer[Owner]
	opened  atomic.Pointer[handle]
	missing atomic.Pointer[MissingError] // the result of the last conclusive check
}

// handle is an open underlying store.
type handle struct {
	store blob.Store
	// root identifies the directory that was opened, and is nil for a bucket.
	root fs.FileInfo
	// verifiedAt is when the marker of a bucket was last found.
	verifiedAt atomic.Pointer[time.Time]
	// generation is the last Owner.Generation in which Owner.Reject had no objection.
	generation atomic.Uint64
}

// Open returns a Store that refuses all calls until Bind. It neither creates nor opens a directory yet.
func Open(ctx context.Context, cfg Config) (*Store, error) {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if directory, ok := blob.DirectoryOf(cfg.URL); ok {
		s := &Store{cfg: cfg, directory: directory, probeWrite: blob.ProbeWrite}
		s.guard = hang.NewGuard(s.probe)
		return s, nil
	}
	bucket, err := cfg.Open(ctx, cfg.URL)
	if err != nil {
		return nil, err
	}
	s := &Store{cfg: cfg}
	s.opened.Store(&handle{store: bucket})
	return s, nil
}

// probe looks up a new name in the directory, which no cache can know, and writes, because a frozen file system still
// responds to lookups. Any response will do.
func (s *Store) probe() {
	if h := s.opened.Load(); h != nil {
		_, _ = blob.Stat(context.Background(), h.store, rand.Text())
	} else {
		_, _ = os.Lstat(filepath.Join(s.directory, rand.Text()))
	}
	s.probeWrite(s.directory)
}

// Bind sets the owner of the store.
func (s *Store) Bind(owner Owner) { s.owner.Store(&owner) }

// ClusterID returns the ID of the owner, or "" if it is unknown.
func (s *Store) ClusterID() string {
	if owner := s.owner.Load(); owner != nil {
		return owner.ID()
	}
	return ""
}

// Check returns the error with which a call would be refused now, or nil.
func (s *Store) Check(ctx context.Context) error {
	_, err := hang.Do(hang.FailFast(ctx), s.guard, s.verify)
	return err
}

// Hang returns a channel that is closed when a hang of the directory begins or ends, and hang.ErrHung during one.
func (s *Store) Hang() (changed <-chan struct{}, err error) { return s.guard.State() }

// Fault returns the reason why the store is unusable, or nil. It does not block.
func (s *Store) Fault() error {
	_, err := s.Hang()
	return cmp.Or(err, s.Missing())
}

// Missing returns the MissingError of the last check, or nil. It does not block, even if the file system hangs.
func (s *Store) Missing() error {
	if missing := s.missing.Load(); missing != nil {
		return missing
	}
	return nil
}

// Watch keeps Fault current in an idle process, until ctx is canceled. It sends no requests to a healthy bucket.
func (s *Store) Watch(ctx context.Context) {
	for wroteAt := time.Now(); wait.Sleep(ctx, pollInterval); {
		if s.directory == "" && s.Missing() == nil {
			continue
		}
		if s.Check(ctx) != nil || s.directory == "" || time.Since(wroteAt) < writeInterval {
			continue // Fault has the result.
		}
		// The writes that block may all be those of other processes, such as the tasks of an agent.
		_ = s.run(hang.FailFast(ctx), func(context.Context, blob.Store) error {
			s.probeWrite(s.directory)
			return nil
		})
		wroteAt = time.Now()
	}
}

// await is like verify, but waits up to Config.Timeout for a missing store.
func (s *Store) await(ctx context.Context) (blob.Store, error) {
	deadline := time.Now().Add(s.cfg.Timeout)
	for {
		store, err := s.verify(ctx)
		if !IsMissing(err) || !time.Now().Before(deadline) || !wait.Sleep(ctx, pollInterval) {
			return store, err
		}
	}
}

// verify returns the underlying store if it is the owner's, and records the outcome.
func (s *Store) verify(ctx context.Context) (blob.Store, error) {
	owner := s.owner.Load()
	if owner == nil {
		return nil, errUnbound
	}
	cluster := owner.ID()
	h, err := s.current(ctx, cluster)
	if err == nil && cluster != "" {
		err = s.checkMarker(ctx, h, owner, cluster)
	}
	if err == nil && owner.Reject != nil {
		err = s.checkGeneration(ctx, h, owner, cluster)
	}
	if missing, ok := errors.AsType[*MissingError](err); ok && s.missing.Swap(missing) == nil {
		s.cfg.Logger.Error("waiting for the cluster's blob store", "error", err)
	}
	if err != nil {
		return nil, err
	}
	if s.missing.Swap(nil) != nil {
		s.cfg.Logger.Info("found the cluster's blob store", "url", s.cfg.URL)
	}
	return h.store, nil
}

// current returns the store that the URL refers to now. It reopens the path if a different directory has replaced the one
// that is open.
func (s *Store) current(ctx context.Context, cluster string) (*handle, error) {
	h := s.opened.Load()
	if s.directory == "" {
		return h, nil
	}
	root, _ := os.Stat(s.directory) // If Stat fails, nothing matches, and opening reports the reason.
	if h != nil && os.SameFile(h.root, root) {
		return h, nil
	}
	// Calls in progress may still use the previous directory, so it is left for the garbage collector to close.
	s.opened.CompareAndSwap(h, nil)
	if cluster != "" && isVacant(s.directory) { // Opening would create directories in the mount point.
		return nil, &MissingError{URL: s.cfg.URL, Cluster: cluster, Detail: "no store is at this path"}
	}
	store, err := s.cfg.Open(ctx, s.cfg.URL)
	if err != nil {
		return nil, err
	}
	h = &handle{store: store}
	if after, _ := os.Stat(s.directory); os.SameFile(root, after) { // Otherwise the next call opens it again.
		h.root = root
	}
	s.opened.Store(h)
	return h, nil
}

// isVacant reports whether a directory is neither a store nor a copy of a store. A copy may lack the store's empty
// directories.
func isVacant(directory string) bool {
	_, err := os.Stat(filepath.Join(directory, markerDirectory))
	return errors.Is(err, fs.ErrNotExist) && !blob.IsStore(directory)
}

// checkMarker returns a MissingError if a store lacks the cluster's marker and the owner does not adopt it.
func (s *Store) checkMarker(ctx context.Context, h *handle, owner *Owner, cluster string) error {
	if at := h.verifiedAt.Load(); at != nil && time.Since(*at) < bucketInterval {
		return nil
	}
	marked, err := IsMarked(ctx, h.store, cluster)
	if err != nil {
		return err
	}
	if marked {
		if s.directory == "" {
			h.verifiedAt.Store(new(time.Now()))
		}
		return nil
	}
	missing := &MissingError{URL: s.cfg.URL, Cluster: cluster}
	if owner.Adopt == nil {
		return missing
	}
	missing.Detail, err = owner.Adopt(ctx, h.store)
	if err != nil || missing.Detail == "" {
		return err
	}
	return missing
}

// checkGeneration returns a MissingError if the owner rejects a store.
func (s *Store) checkGeneration(ctx context.Context, h *handle, owner *Owner, cluster string) error {
	generation := owner.Generation()
	if h.generation.Load() == generation {
		return nil
	}
	objection, err := owner.Reject(ctx, h.store)
	if err != nil {
		return err
	}
	if objection != "" {
		return &MissingError{URL: s.cfg.URL, Cluster: cluster, Detail: objection}
	}
	h.generation.Store(generation)
	return nil
}

// Close implements blob.Store.
func (s *Store) Close() error {
	if h := s.opened.Load(); h != nil {
		return h.store.Close()
	}
	return nil
}
