package ownership

import (
	"context"
	"errors"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/security/rbac"
	teamscope "github.com/weir-ml/weir/internal/security/scope"
)

// ObjectsOf returns a store for content that the leader writes on behalf of a team. The team becomes an owner of that
// content. The store does not restrict reads.
func (v View) ObjectsOf(team string) cas.Store {
	if !HasSeveralTeams(v.term) {
		return cas.New(v.term.Blobs())
	}
	return cas.New(teamWriter{v.term.Blobs(), v, team})
}

// teamWriter is a cas.Guard that records the owner of what is stored.
type teamWriter struct {
	blob.Store
	view View
	team string
}

func (w teamWriter) Unguarded() blob.Store { return w.Store }

func (teamWriter) CheckRead(context.Context, string) error { return nil }

func (w teamWriter) Record(ctx context.Context, digest string, exists bool) error {
	if exists && !w.view.registry.IsKnownOwner(digest, w.team) {
		if err := w.view.keepDefaultOwner(ctx, digest); err != nil {
			return err
		}
	}
	return w.view.recordOwner(ctx, digest, w.team)
}

// keepDefaultOwner must be called before a stored object gets an owner. Content that predates teams has no recorded
// owner, and must stay owned by the default team.
func (v View) keepDefaultOwner(ctx context.Context, digest string) error {
	markers, err := v.term.Blobs().List(ctx, ownersPrefix+digest+"/")
	if err != nil || len(markers) > 0 {
		return err
	}
	return errors.Join(v.recordOwner(ctx, digest, teamscope.Unowned), v.recordOwner(ctx, digest, rbac.DefaultTeam))
}
