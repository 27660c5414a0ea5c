package coordinator

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/workflow"
)

// readModel sends the files of a model version as a folder.
func (s *controlService) readModel(written string, stream weirv1.Control_ReadFileServer) error {
	ctx := stream.Context()
	name, ok := workflow.ParseName(written)
	if !ok {
		return status.Errorf(codes.InvalidArgument, "invalid model version %q; use a form such as digits@3, digits@latest or digits@champion", written)
	}
	var use *weirv1.NameUse
	var version *weirv1.ModelVersion
	var missing error
	err := callOf(ctx).term.read(ctx, func(m *state.Machine) {
		if use, missing = m.Find(state.KindModel, name); missing != nil {
			return
		}
		for _, v := range m.Models(name.Base) {
			if v.GetVersion() == use.GetVersion() {
				version = v
			}
		}
	})
	if err = errors.Join(err, missing); err != nil {
		return err
	}
	folder := fmt.Sprintf("%s-%d", version.GetModel(), version.GetVersion())
	if err := stream.Send(&weirv1.ReadFileResponse{Name: folder, Folder: true}); err != nil {
		return err
	}
	archive := tar.NewWriter(sentContent{stream})
	if err := writeModel(ctx, s.blobs, version, archive); err != nil {
		return fmt.Errorf("read %s: %w", version.GetPrefix(), err)
	}
	return archive.Close()
}

// writeModel writes the files of a version: those in its folder, and those that the description of a model from elsewhere lists.
func writeModel(ctx context.Context, store blob.Store, version *weirv1.ModelVersion, archive *tar.Writer) error {
	add := func(name string, size int64, content io.Reader) error {
		header := &tar.Header{Typeflag: tar.TypeReg, Name: name, Size: size, Mode: 0o644, ModTime: cas.ArchiveTime, Format: tar.FormatPAX}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		_, err := io.Copy(archive, content)
		return err
	}
	objects, err := store.List(ctx, version.GetPrefix()+"/")
	if err != nil {
		return err
	}
	for _, found := range objects {
		content, err := store.Get(ctx, found.Key, model.MaxWeightsBytes)
		if err != nil {
			return err
		}
		if err := add(strings.TrimPrefix(found.Key, version.GetPrefix()+"/"), int64(len(content)), bytes.NewReader(content)); err != nil {
			return err
		}
	}
	if version.GetRuntime() == "" {
		return nil
	}
	d, err := foreign.Read(ctx, store, version.GetPrefix())
	if err != nil {
		return err
	}
	for name, file := range d.Files {
		content, err := cas.In(store).Open(ctx, file.Digest)
		if err != nil {
			return err
		}
		if err := add(name, content.Size(), content); err != nil {
			return err
		}
	}
	return nil
}

// sentContent sends what is written to it, some of it at a time.
type sentContent struct{ stream weirv1.Control_ReadFileServer }

func (s sentContent) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		n := min(len(rest), sentAtOnce)
		if err := s.stream.Send(&weirv1.ReadFileResponse{Content: rest[:n]}); err != nil {
			return 0, err
		}
		rest = rest[n:]
	}
	return len(p), nil
}
