package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/security/rbac"
	teamscope "github.com/weir-ml/weir/internal/security/scope"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// LocateFiles asks all nodes at once. A file that one of them lacks has to be stored before a run may read it there.
func (s *controlService) LocateFiles(ctx context.Context, request *weirv1.LocateFilesRequest) (*weirv1.LocateFilesResponse, error) {
	t := callOf(ctx).term
	// Clients call this before they upload large files, which a refused submission would waste.
	if err := t.checkStoreQuota(ctx, t.team, ""); err != nil {
		return nil, err
	}
	absent, err := t.lookout.ask(ctx, request.GetFiles())
	return &weirv1.LocateFilesResponse{Absent: absent}, err
}

// storesAtOnce is how many objects of one request are written at the same time.
const storesAtOnce = 8

// StoreObjects takes content in pieces, so that an upload goes on where it was after a break.
func (s *controlService) StoreObjects(ctx context.Context, request *weirv1.StoreObjectsRequest) (*weirv1.StoreObjectsResponse, error) {
	if t := callOf(ctx).term; t != nil && t.severalTeams() {
		return new(weirv1.StoreObjectsResponse), t.takeContent(ctx, request)
	}
	return new(weirv1.StoreObjectsResponse), s.storeContent(ctx, request)
}

func (s *Coordinator) storeContent(ctx context.Context, request *weirv1.StoreObjectsRequest) error {
	objects := cas.In(s.blobs)
	group, storing := errgroup.WithContext(ctx)
	group.SetLimit(storesAtOnce)
	for _, content := range request.GetContents() {
		if len(content) > cas.ChunkBytes {
			return status.Errorf(codes.InvalidArgument, "object is too large: got %d bytes, the limit is %d; upload larger objects in chunks", len(content), cas.ChunkBytes)
		}
		group.Go(func() error {
			_, err := objects.Put(storing, content)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return fmt.Errorf("store uploaded content: %w", err)
	}
	for _, joined := range request.GetJoined() {
		whole := cas.Ref{Digest: joined.GetContent().GetDigest(), Bytes: int64(joined.GetContent().GetBytes())}
		if err := objects.Join(ctx, whole, joined.GetChunks()); err != nil {
			return err
		}
	}
	return nil
}

// takeContent stores what somebody brings, and notes that their team has it.
func (t *term) takeContent(ctx context.Context, request *weirv1.StoreObjectsRequest) error {
	own, team := t.within(t.team), cmp.Or(t.team, rbac.DefaultTeam)
	var brought, joined []string
	for _, content := range request.GetContents() {
		brought = append(brought, cas.Digest(content))
	}
	for _, large := range request.GetJoined() {
		if strange, err := own.strange(ctx, large.GetChunks()); err != nil {
			return err
		} else if len(strange) > 0 {
			return status.Errorf(codes.InvalidArgument, "digest %s not found; upload all chunks first", strange[0])
		}
		joined = append(joined, large.GetContent().GetDigest())
	}
	all := slices.Concat(brought, joined)
	missing, err := cas.In(t.blobs).Missing(ctx, all)
	if err != nil {
		return err
	}
	for _, digest := range all { // What is older than teams stays with the first one.
		holders, err := t.blobs.List(ctx, holdersFolder+digest+"/")
		if err == nil && len(holders) == 0 && !slices.Contains(missing, digest) {
			err = errors.Join(t.hold(ctx, digest, teamscope.Unowned), t.hold(ctx, digest, rbac.DefaultTeam))
		}
		if err != nil {
			return err
		}
	}
	if err := t.storeContent(ctx, request); err != nil {
		return err
	}
	for _, digest := range brought {
		if err := t.hold(ctx, digest, team); err != nil {
			return err
		}
	}
	for _, digest := range joined { // Whose it is follows from its chunks: nobody has read whether they make it.
		if err := t.hold(ctx, digest, inChunks); err != nil {
			return err
		}
	}
	return nil
}

func (s *controlService) FindObjects(ctx context.Context, request *weirv1.FindObjectsRequest) (*weirv1.FindObjectsResponse, error) {
	missing, err := cas.In(s.blobs).Missing(ctx, request.GetDigests())
	if t := callOf(ctx).term; err == nil && t != nil && t.severalTeams() {
		// What another team has is not there for this one, which proves by sending it that it knows more than the digest.
		var strange []string
		strange, err = t.within(t.team).strange(ctx, request.GetDigests())
		missing = slices.Compact(slices.Sorted(slices.Values(slices.Concat(missing, strange))))
	}
	return &weirv1.FindObjectsResponse{Missing: missing}, err
}
