package scope

import (
	"context"
	"path"
	"slices"

	"golang.org/x/sync/errgroup"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// Content is deduplicated across teams, so knowing a digest must not grant access. A team owns an object once it has
// supplied the content, by an upload or from a task. Each ownership record is an empty blob, holders/DIGEST/TEAM.
const (
	// OwnersPrefix is the key prefix of ownership records.
	OwnersPrefix = "holders/"
	// OwnedByChunks is a pseudo-team for chunked uploads: any team that owns all chunks owns the object.
	OwnedByChunks = "=chunks"
	// Unowned is a pseudo-team for an object that had no recorded owner until some team supplied the same content.
	Unowned = "=unowned"
	// DefaultTeam owns the objects that have no recorded owner.
	DefaultTeam = "default"

	parallelLookups = 16
)

// Unguarded implements cas.Guard.
func (s *Store) Unguarded() blob.Store { return s.blobs }

// CheckRead implements cas.Guard. Another team's object is indistinguishable from a missing one.
func (s *Store) CheckRead(ctx context.Context, digest string) error {
	if s.scope.OnlyTeam || s.isAllowed(digest) {
		return nil
	}
	ok, err := s.owns(ctx, s.scope.Team, digest, s.scope.UnownedObjects)
	for _, shared := range s.sharedObjects() {
		if !ok && err == nil {
			ok, err = s.isShared(ctx, shared, digest)
		}
	}
	if err != nil {
		return err
	}
	if !ok {
		return blob.NotFound(cas.Prefix + digest)
	}
	s.Allow(digest)
	return nil
}

func (s *Store) owners(ctx context.Context, digest string) ([]string, error) {
	records, err := s.blobs.List(ctx, OwnersPrefix+digest+"/")
	owners := make([]string, len(records))
	for i, record := range records {
		owners[i] = path.Base(record.Key)
	}
	return owners, err
}

// owns reports whether a team owns an object. If includeUnowned is set, objects without a recorded owner count as
// owned.
func (s *Store) owns(ctx context.Context, team, digest string, includeUnowned bool) (bool, error) {
	isOwner := func(owners []string) bool {
		return slices.Contains(owners, team) || ((includeUnowned || team == DefaultTeam) && (len(owners) == 0 || slices.Contains(owners, Unowned)))
	}
	owners, err := s.owners(ctx, digest)
	if err != nil || isOwner(owners) || !slices.Contains(owners, OwnedByChunks) {
		return err == nil && isOwner(owners), err
	}
	chunks, _, err := cas.New(s.blobs).Needs(ctx, digest)
	if err != nil {
		return false, ignoreUnreadable(err)
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelLookups)
	for _, chunk := range chunks {
		group.Go(func() error {
			owners, err := s.owners(ctx, chunk)
			if err == nil && !isOwner(owners) {
				return blob.ErrNotFound
			}
			return err
		})
	}
	err = group.Wait()
	return err == nil && len(chunks) > 0, ignoreUnreadable(err)
}

func ignoreUnreadable(err error) error {
	if blob.IsLost(err) {
		return nil
	}
	return err
}

// isShared reports whether an object is reachable from the shared objects. The sharing team must also own it, because
// that team could have written any digest into the objects it shares.
func (s *Store) isShared(ctx context.Context, shared *weirv1.SharedObjects, digest string) (bool, error) {
	seen := make(map[string]bool)
	for queue := slices.Clone(shared.Digests); !slices.Contains(queue, digest); queue = queue[1:] {
		if len(queue) == 0 {
			return false, nil
		}
		if next := queue[0]; !seen[next] {
			seen[next] = true
			_, deps, err := cas.New(s.blobs).Needs(ctx, next)
			if ignoreUnreadable(err) != nil {
				return false, err
			}
			queue = append(queue, deps...)
		}
	}
	return s.owns(ctx, shared.Team, digest, false)
}

// Record implements cas.Guard.
func (s *Store) Record(ctx context.Context, digest string, exists bool) error {
	if err := s.addOwner(ctx, digest, s.scope.Team, exists); err != nil {
		return err
	}
	s.Allow(digest)
	return nil
}

// addOwner records an owner of an object. existed reports whether the object was stored before that owner supplied it.
func (s *Store) addOwner(ctx context.Context, digest, owner string, existed bool) error {
	if s.scope.OnlyTeam {
		return nil
	}
	add := []string{owner}
	if existed {
		owners, err := s.owners(ctx, digest)
		if err != nil {
			return err
		}
		if len(owners) == 0 { // The first record must not revoke access from teams that could read the unowned object.
			add = []string{Unowned, DefaultTeam, owner}
		}
	}
	for _, owner := range add {
		if _, err := s.blobs.Create(ctx, OwnersPrefix+digest+"/"+owner, nil); err != nil {
			return err
		}
	}
	return nil
}
