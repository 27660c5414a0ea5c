// Package scope restricts work done on behalf of a team to that team's data.
//
// Workers, parameter servers, agents and the leader hold the cluster's credentials, and follow references that a user
// can write by hand, assemble in an expression, or emit from a command. Validating a spec cannot find all of those
// references, so each is checked when it is opened: keys and digests by Store, local paths by Private, and bucket URLs
// by the policy that Buckets returns. The leader decides what a task may access (weirv1.TaskScope); this package
// enforces it. Start with ForTask. Confined applies the same limits to a process that is not trusted to check them.
package scope

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// Store is a blob store that hides the keys outside a scope. Content-addressed objects are accessible only through
// cas.New, which uses the Store as a cas.Guard. It is safe for concurrent use.
type Store struct {
	blobs blob.Store
	scope *weirv1.TaskScope

	mu      sync.Mutex      // guards the fields below
	allowed map[string]bool // digests that need no further lookup
	// readable and shared start with the values in scope, and grow with extend.
	readable []string
	shared   []*weirv1.SharedObjects
}

var (
	_ blob.Store = (*Store)(nil)
	_ cas.Guard  = (*Store)(nil)
)

// New limits a store to a scope. A nil scope is that of a process outside a cluster, and sets no limit.
func New(blobs blob.Store, scope *weirv1.TaskScope) *Store {
	if scope == nil {
		scope = &weirv1.TaskScope{OnlyTeam: true, Writable: []string{""}}
	}
	return &Store{blobs: blobs, scope: scope, allowed: make(map[string]bool), readable: slices.Clip(scope.Readable), shared: slices.Clip(scope.Shared)}
}

// ForTask limits a store to the scope of a task, plus the code and files that were submitted with its run.
func ForTask(blobs blob.Store, spec *weirv1.TaskSpec) *Store {
	s := New(blobs, spec.GetScope())
	s.Allow(spec.GetFolder().GetCode().GetDigest())
	s.Allow(spec.GetPythonLock().GetDigest())
	s.Allow(spec.GetFileList().GetDigest())
	s.AllowFiles(spec.GetFiles())
	return s
}

// AllowFiles makes the stored input files of a run readable. The leader has checked them against the submitter's teams.
func (s *Store) AllowFiles(files []*weirv1.InputFile) {
	for _, file := range files {
		if file.GetStored() {
			s.Allow(file.GetSha256())
		}
	}
}

// ResolveTask calls cas.Store.ResolveTask and makes the task's input files readable.
func (s *Store) ResolveTask(ctx context.Context, spec *weirv1.TaskSpec) error {
	if err := cas.New(s).ResolveTask(ctx, spec); err != nil {
		return err
	}
	s.AllowFiles(spec.GetFiles())
	return nil
}

// Allow makes an object readable without a lookup.
func (s *Store) Allow(digest string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.allowed[digest] = true
}

func (s *Store) isAllowed(digest string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.allowed[digest]
}

// hasAnyPrefix reports whether key starts with one of the prefixes. A string comparison suffices, because the
// underlying store rejects keys with ".." segments.
func hasAnyPrefix(key string, prefixes []string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
}

// Decoded is the directory of decoded files (D22). Each team has its own, because their names follow from digests alone.
const Decoded = blob.BlockCachePrefix

// DecodedPrefix returns the directory of a team's decoded files.
func DecodedPrefix(team string) string { return Decoded + cmp.Or(team, DefaultTeam) + "/" }

// MayRead reports whether a scope includes a key that is not a content-addressed object.
func MayRead(scope *weirv1.TaskScope, key string) bool {
	return hasAnyPrefix(key, scope.GetReadable()) || hasAnyPrefix(key, scope.GetWritable())
}

func (s *Store) mayRead(key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return hasAnyPrefix(key, s.readable) || hasAnyPrefix(key, s.scope.Writable)
}

// extend adds what another scope may read.
func (s *Store) extend(more *weirv1.TaskScope) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.readable = append(s.readable, more.GetReadable()...)
	s.shared = append(s.shared, more.GetShared()...)
}

func (s *Store) sharedObjects() []*weirv1.SharedObjects {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.shared
}

func (s *Store) checkWrite(key string) error {
	if !hasAnyPrefix(key, s.scope.Writable) {
		return fmt.Errorf("blob: write %s: the name does not belong to team %s; choose another name", key, s.scope.Team)
	}
	return nil
}

// Get implements blob.Store.
func (s *Store) Get(ctx context.Context, key string, limit int64) ([]byte, error) {
	if !s.mayRead(key) {
		return nil, blob.NotFound(key)
	}
	return s.blobs.Get(ctx, key, limit)
}

// List implements blob.Store. A prefix that extends beyond the scope lists nothing.
func (s *Store) List(ctx context.Context, prefix string) ([]blob.Object, error) {
	if !s.mayRead(prefix) {
		return nil, nil
	}
	return s.blobs.List(ctx, prefix)
}

// Touch implements blob.Store.
func (s *Store) Touch(ctx context.Context, key string) (bool, error) {
	if !s.mayRead(key) {
		return false, nil
	}
	return s.blobs.Touch(ctx, key)
}

// Put implements blob.Store.
func (s *Store) Put(ctx context.Context, key string, content []byte) error {
	if err := s.checkWrite(key); err != nil {
		return err
	}
	return s.blobs.Put(ctx, key, content)
}

// PutUnsynced implements blob.Store.
func (s *Store) PutUnsynced(ctx context.Context, key string, content []byte) error {
	if err := s.checkWrite(key); err != nil {
		return err
	}
	return s.blobs.PutUnsynced(ctx, key, content)
}

// Create implements blob.Store.
func (s *Store) Create(ctx context.Context, key string, content []byte) (bool, error) {
	if err := s.checkWrite(key); err != nil {
		return false, err
	}
	return s.blobs.Create(ctx, key, content)
}

// Delete implements blob.Store.
func (s *Store) Delete(ctx context.Context, key string) error {
	if err := s.checkWrite(key); err != nil {
		return err
	}
	return s.blobs.Delete(ctx, key)
}

// DeleteBatch implements blob.BatchDeleter. It deletes nothing unless all keys are writable.
func (s *Store) DeleteBatch(ctx context.Context, keys []string) error {
	for _, key := range keys {
		if err := s.checkWrite(key); err != nil {
			return err
		}
	}
	return blob.DeleteKeys(ctx, s.blobs, keys)
}

// Close does nothing, because s does not own the underlying store.
func (s *Store) Close() error { return nil }
