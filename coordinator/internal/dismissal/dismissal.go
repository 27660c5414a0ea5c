// Package dismissal stores which failures and alerts each user has dismissed from the home page (CO4 in
// coordinator/DESIGN.md). They are in the blob store, one object per user, so they follow the user to other browsers
// and survive leader changes without growing the replicated state. Start with Store.
package dismissal

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/security/rbac"
)

const (
	// maxItems limits the dismissals of a user. The oldest are forgotten first, except for dismissals that cover a whole
	// team.
	maxItems = 5000
	// maxObjectBytes is an upper bound on the size of a user's object.
	maxObjectBytes = 4 << 20
	// maxCachedUsers limits the number of sets in memory. When the limit is reached, the cache is cleared.
	maxCachedUsers = 200
	// storeTimeout keeps the home page responsive while the store is down.
	storeTimeout = 2 * time.Second

	teamPrefix = "team/"
	everyTeam  = teamPrefix + "*"
)

// Run returns the item for the failure of a run.
func Run(id string) string { return "run/" + id }

// Alert returns the item for a deployment alert.
func Alert(id string) string { return "alert/" + id }

// AllRuns returns the items for all failures of some teams; nil means all teams.
func AllRuns(teams rbac.Teams) (items []string) {
	if teams == nil {
		return []string{everyTeam}
	}
	for _, team := range teams {
		items = append(items, teamPrefix+team)
	}
	return items
}

// Set maps a user's items to when they were dismissed, in Unix milliseconds. It is immutable.
type Set map[string]int64

// HidesRun reports whether the failure of a run was dismissed. If a retry of the run fails later, that failure is not
// hidden.
func (s Set) HidesRun(id, team string, ended time.Time) bool {
	return ended.UnixMilli() <= max(s[Run(id)], s[teamPrefix+team], s[everyTeam])
}

// HidesAlert reports whether an alert was dismissed.
func (s Set) HidesAlert(id string) bool { return s[Alert(id)] != 0 }

// with returns a copy of s with further items.
func (s Set) with(items []string, now time.Time) Set {
	next := make(Set, len(s)+len(items))
	maps.Copy(next, s)
	for _, item := range items {
		next[item] = now.UnixMilli()
	}
	if len(next) > maxItems {
		for _, item := range slices.SortedFunc(maps.Keys(next), func(a, b string) int { return cmp.Compare(next[a], next[b]) }) {
			if len(next) > maxItems && !strings.HasPrefix(item, teamPrefix) {
				delete(next, item)
			}
		}
	}
	return next
}

// Store reads and writes dismissals. There is one Store per term, and no other process writes its objects during that
// term. It is safe for concurrent use.
type Store struct {
	blobs blob.Store
	// writing is a semaphore that serializes Add.
	writing chan struct{}

	mu     sync.Mutex // guards the fields below
	byUser map[string]Set
	writes uint64 // lets a slow read notice that it is outdated
}

// NewStore returns a store with an empty cache.
func NewStore(blobs blob.Store) *Store {
	return &Store{blobs: blobs, writing: make(chan struct{}, 1), byUser: make(map[string]Set)}
}

// keyOf hashes the user name, since it need not be a valid key.
func keyOf(user string) string {
	digest := sha256.Sum256([]byte(user))
	return "dismissals/" + hex.EncodeToString(digest[:16])
}

// Get returns the dismissals of a user.
func (s *Store) Get(ctx context.Context, user string) (Set, error) {
	s.mu.Lock()
	set, isCached := s.byUser[user]
	writes := s.writes
	s.mu.Unlock()
	if isCached {
		return set, nil
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	content, err := s.blobs.Get(ctx, keyOf(user), maxObjectBytes)
	if err != nil && !blob.IsLost(err) {
		return nil, fmt.Errorf("read dismissals: %w", err)
	}
	stored := new(weirv1.Dismissals)
	if proto.Unmarshal(content, stored) != nil {
		stored.Reset() // If the object is damaged, the dismissed items reappear.
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.writes == writes {
		s.cache(user, stored.Items)
	}
	return stored.Items, nil
}

// Add durably dismisses items for a user.
func (s *Store) Add(ctx context.Context, user string, items []string, now time.Time) error {
	select {
	case s.writing <- struct{}{}:
		defer func() { <-s.writing }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	set, err := s.Get(ctx, user)
	if err != nil {
		return err
	}
	set = set.with(items, now)
	content, err := proto.Marshal(&weirv1.Dismissals{Items: set})
	if err == nil {
		err = s.blobs.Put(ctx, keyOf(user), content)
	}
	if err != nil {
		return fmt.Errorf("store dismissals: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writes++
	s.cache(user, set)
	return nil
}

// cache remembers a set. The caller holds s.mu.
func (s *Store) cache(user string, set Set) {
	if len(s.byUser) >= maxCachedUsers {
		clear(s.byUser)
	}
	s.byUser[user] = set
}
