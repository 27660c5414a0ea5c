package serve

import (
	"container/list"
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/checkpoint/reader"
	"github.com/weir-ml/weir/internal/model/runtime"
	"github.com/weir-ml/weir/serve/protocol"
)

// shelf has the model versions that are in memory. Each is loaded once, however many ask for it, and given up when others need its room:
// those first that nobody has used for longest, and never one that is in use.
type shelf struct {
	store    blob.Store
	runtimes runtime.Config
	// reserve is the part of limit that models leave to requests.
	reserve int64
	tasks   sync.WaitGroup // loading, and ending processes of models
	loads   chan struct{}  // holds a token for each version that is being loaded

	mu       sync.Mutex // guards the fields below
	limit    int64      // of all models, and what requests have claimed
	closed   bool
	volumes  map[volumeKey]*volume
	tables   map[string]*reader.Table // by training, see tableOf
	rows     [2]list.List             // of *volume, the longest unused first: those that are not held, and those that are
	spare    [2]int64                 // bytes of the volumes in these lists that nobody uses
	models   int64                    // bytes of all volumes
	requests int64                    // bytes that requests have claimed
}

// volumeKey names the content of a version, whatever it is called.
type volumeKey struct{ prefix, digest, point string }

func keyOf(v *weirv1.ServedVersion) volumeKey {
	return volumeKey{v.GetPrefix(), v.GetDigest(), v.GetPoint()}
}

// volume is a version on the shelf.
type volume struct {
	key  volumeKey
	done chan struct{} // closed when it is loaded or err is set
	*loaded
	err      error
	strikes  strikes
	suspects suspects

	counting sync.Mutex // guards accounts
	accounts map[shownKey]*account

	// Guarded by the shelf.
	cancel context.CancelFunc // of loading
	bytes  int64
	users  int           // also while it is loaded
	since  time.Time     // when it was used last
	held   int           // how many deployments want it to be in memory
	place  *list.Element // in one of the rows of the shelf; nil if it is not there any more
	// isWanted says that a request waits for it. For its sake held versions may go, for others not.
	isWanted bool
}

const (
	// maxLoads is how many versions are loaded at once.
	maxLoads = 8
	// failureTime is how long a version that could not be loaded is not tried again.
	failureTime = 500 * time.Millisecond
)

func newShelf(store blob.Store, limit int64, runtimes runtime.Config) *shelf {
	return &shelf{
		store: store, runtimes: runtimes, limit: limit, reserve: min(limit/4, 64<<20),
		loads: make(chan struct{}, maxLoads), volumes: make(map[volumeKey]*volume), tables: make(map[string]*reader.Table),
	}
}

// take returns a version, loaded, which is in use until release. isRequest says that a caller waits for it.
func (s *shelf) take(ctx context.Context, version *weirv1.ServedVersion, isRequest bool) (*volume, error) {
	key := keyOf(version)
	s.mu.Lock()
	v := s.volumes[key]
	if v != nil && isRequest && !v.isWanted && v.isRefused() {
		s.remove(v) // A request may have room that was not there for the one before.
		v = nil
	}
	if v == nil {
		if s.closed {
			s.mu.Unlock()
			return nil, errEnding
		}
		// It goes on when the one who asked first has gone: others may have come, and the next one will.
		loading, cancel := context.WithCancel(context.WithoutCancel(ctx))
		v = &volume{key: key, done: make(chan struct{}), cancel: cancel, users: 1}
		s.volumes[key] = v
		v.place = s.rows[0].PushBack(v)
		s.tasks.Go(func() { s.load(loading, version, v) })
	}
	v.isWanted = v.isWanted || isRequest
	s.rest(v, 1, 0)
	s.mu.Unlock()
	select {
	case <-v.done:
	case <-ctx.Done():
		s.release(v)
		return nil, ctx.Err()
	}
	if v.err != nil {
		s.release(v)
		return nil, v.err
	}
	return v, nil
}

// isRefused reports whether it was not loaded for want of room.
func (v *volume) isRefused() bool {
	select {
	case <-v.done:
		return errors.As(v.err, new(*roomError))
	default:
		return false
	}
}

func (v *volume) row() int { return min(v.held, 1) }

// release ends the use of a volume.
func (s *shelf) release(v *volume) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rest(v, -1, 0)
}

// hold says that a deployment wants a volume to stay in memory, or by -1 that it does not want it any more.
func (s *shelf) hold(v *volume, change int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rest(v, 0, change)
}

// rest changes how often a volume is used and held, and puts it where it belongs then.
func (s *shelf) rest(v *volume, users, held int) {
	if v.place == nil {
		v.users, v.held = v.users+users, v.held+held
		return
	}
	before := v.row()
	if v.users == 0 {
		s.spare[before] -= v.bytes
	}
	v.users, v.held = v.users+users, v.held+held
	if users != 0 {
		v.since = time.Now()
	}
	if row := v.row(); row != before {
		s.rows[before].Remove(v.place)
		v.place = s.rows[row].PushBack(v)
	} else {
		s.rows[row].MoveToBack(v.place)
	}
	if v.users == 0 {
		s.spare[v.row()] += v.bytes
	}
}

// account returns what is counted of a volume under a name.
func (v *volume) account(m *metrics, name string, version uint64) *account {
	key := shownKey{name, version}
	v.counting.Lock()
	a := v.accounts[key]
	v.counting.Unlock()
	if a != nil {
		return a
	}
	series := m.seriesOf(name, version) // Not under the lock: metrics.rank takes that while it holds the one of the series.
	v.counting.Lock()
	defer v.counting.Unlock()
	if a = v.accounts[key]; a == nil {
		a = &account{name: name, version: version, model: v.loaded}
		a.series.Store(series)
		if v.accounts == nil {
			v.accounts = make(map[shownKey]*account)
		}
		v.accounts[key] = a
	}
	return a
}

// accounts returns those of all volumes.
func (s *shelf) accounts() []*account {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := make([]*account, 0, len(s.volumes))
	for _, v := range s.volumes {
		v.counting.Lock()
		for _, a := range v.accounts {
			all = append(all, a)
		}
		v.counting.Unlock()
	}
	return all
}

// size returns how many versions there are, and the memory that they take.
func (s *shelf) size() (versions int, bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.volumes), s.models
}

// bytesOf returns the memory that a volume takes.
func (s *shelf) bytesOf(v *volume) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return v.bytes
}

// find returns a version if it is in memory.
func (s *shelf) find(version *weirv1.ServedVersion) *volume {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := s.volumes[keyOf(version)]
	if v == nil {
		return nil
	}
	select {
	case <-v.done:
		if v.err == nil {
			return v
		}
	default:
	}
	return nil
}

// load brings a version into memory.
func (s *shelf) load(ctx context.Context, version *weirv1.ServedVersion, v *volume) {
	defer v.cancel()
	s.loads <- struct{}{}
	loaded, bytes, err := s.read(ctx, version, func(need int64) error { return s.makeRoom(v, need) })
	<-s.loads
	s.mu.Lock()
	defer s.mu.Unlock()
	s.models += bytes - v.bytes
	v.loaded, v.bytes, v.err = loaded, bytes, err
	if err != nil {
		time.AfterFunc(failureTime, func() { s.forget(v) })
	} else if loaded.table != nil {
		s.tables[loaded.training] = loaded.table
	}
	close(v.done)
	s.rest(v, -1, 0)
}

// forget takes a volume from the shelf.
func (s *shelf) forget(v *volume) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.volumes[v.key] == v {
		s.remove(v)
	}
}

func (s *shelf) remove(v *volume) {
	delete(s.volumes, v.key)
	if v.loaded != nil && s.tables[v.training] == v.table {
		delete(s.tables, v.training)
	}
	if v.loaded != nil && !s.closed {
		s.tasks.Go(v.close) // A process of its own takes a while to end.
	}
	if v.users == 0 {
		s.spare[v.row()] -= v.bytes
	}
	s.rows[v.row()].Remove(v.place)
	v.place = nil
	s.models -= v.bytes
	v.bytes = 0
}

// close ends what is being loaded and all models, and waits for them.
func (s *shelf) close() {
	s.mu.Lock()
	s.closed = true
	for _, v := range s.volumes {
		v.cancel()
	}
	s.mu.Unlock()
	s.tasks.Wait()
	s.mu.Lock()
	left := slices.Collect(maps.Values(s.volumes))
	s.mu.Unlock()
	for _, v := range left {
		if v.loaded != nil {
			s.tasks.Go(v.close)
		}
	}
	s.tasks.Wait()
}

var errEnding = protocol.Refuse(http.StatusServiceUnavailable, "this serving process is shutting down; try another replica")
