package coordinator

import (
	"archive/tar"
	"errors"
	"path"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/serve/route"
)

// maxKeptFileBytes is more than a table of kept requests has.
const maxKeptFileBytes = 1 << 30

// readRequests sends the tables of requests that a deployment has kept, as a folder. Those of one that was removed are still there.
func (s *controlService) readRequests(deployment string, since time.Time, stream weirv1.Control_ReadFileServer) error {
	ctx := stream.Context()
	folder := route.KeptRequests(deployment) + "/"
	if err := blob.CheckPrefix(folder); err != nil {
		return status.Errorf(codes.InvalidArgument, "invalid deployment name %q", deployment)
	}
	if t := callOf(ctx).term; t != nil && t.store.teams != nil { // Another team may have had the name before.
		var d *weirv1.Deployment
		var missing error
		if err := t.read(ctx, func(m *state.Machine) { d, missing = m.FindDeployment(deployment) }); err != nil || missing != nil {
			return errors.Join(err, missing)
		}
		since = later(since, d.CreatedAt.AsTime())
	}
	objects, err := s.blobs.List(ctx, folder)
	if err != nil {
		return err
	}
	sent := false
	archive := tar.NewWriter(sentContent{stream})
	for _, found := range objects {
		if found.Modified.Before(since) {
			continue
		}
		if !sent {
			if err := stream.Send(&weirv1.ReadFileResponse{Name: deployment + "-requests", Folder: true}); err != nil {
				return err
			}
			sent = true
		}
		content, err := s.blobs.Get(ctx, found.Key, maxKeptFileBytes)
		if err != nil {
			return err
		}
		header := &tar.Header{Typeflag: tar.TypeReg, Name: path.Base(found.Key), Size: int64(len(content)), Mode: 0o644, ModTime: cas.ArchiveTime, Format: tar.FormatPAX}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		if _, err := archive.Write(content); err != nil {
			return err
		}
	}
	if !sent {
		return status.Errorf(codes.NotFound, "no logged requests for %s in that period: %s", deployment, whyNoRequests(callOf(ctx).term, deployment))
	}
	return archive.Close()
}

// whyNoRequests explains an empty request log.
func whyNoRequests(t *term, deployment string) string {
	var d *weirv1.Deployment
	if t != nil {
		t.store.view(func(m *state.Machine) { d, _ = m.FindDeployment(deployment) }) // It may have been removed.
	}
	if d.GetSettings().GetLog() > 0 {
		return "the request log is enabled and is written once a minute; send requests and try again after a minute"
	}
	return "enable the request log by setting a sampling rate such as 'log: 0.1', then wait a minute"
}
