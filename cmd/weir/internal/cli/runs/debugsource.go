package runs

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/agent"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/transfer"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/humanize"
)

// announcedBytes is the size threshold for announcing a download.
const announcedBytes = 16 << 20

// readSpec returns the spec of a step. before is as in ReadStepRequest.
func (r remoteStep) readSpec(ctx context.Context, before uint64) (*weirv1.TaskSpec, error) {
	content, err := r.read(ctx, &weirv1.ReadStepRequest{Before: before})
	if err != nil {
		return nil, err
	}
	spec := new(weirv1.TaskSpec)
	return spec, proto.Unmarshal(content, spec)
}

// downloadStep recreates the work directory of a step in dir, and reports its progress to stderr. at may be nil.
func downloadStep(ctx context.Context, cmd *cobra.Command, remote remoteStep, dir string, at *agent.Breakpoint) (*agent.LocalStep, error) {
	spec, err := remote.readSpec(ctx, 0)
	if err != nil {
		return nil, err
	}
	remote.run = fmt.Sprint(spec.RunNumber) // "last" may move on to another run.
	if at != nil {
		if err := rewindTo(ctx, cmd, remote, spec, at); err != nil {
			return nil, err
		}
	}
	w := cmd.ErrOrStderr()
	fetch := func(f cas.File, path string) error {
		if f.Bytes >= announcedBytes {
			fmt.Fprintf(w, "downloading %s (%s)\n", output.OneLine(f.Name), humanize.Bytes(uint64(f.Bytes)))
		}
		content, err := remote.open(ctx, &weirv1.ReadStepRequest{Digest: f.Digest})
		if err != nil {
			return err
		}
		header := &weirv1.ReadFileResponse{Name: f.Name, Bytes: uint64(f.Bytes), Folder: f.Folder, Executable: f.Executable}
		if err := transfer.Save(header, content, path); err != nil {
			return fmt.Errorf("download %s: %w", f.Name, err)
		}
		return nil
	}
	from := agent.StepSource{Fetch: fetch, Checkpoints: remote, Cache: dir, Output: w, Breakpoint: at}
	if cache, err := os.UserCacheDir(); err == nil {
		from.Cache = filepath.Join(cache, "weir")
	}
	return agent.RecreateStep(ctx, spec, dir, from, os.Environ())
}

// remoteStep reads the parts of a step from the cluster. As a blob.Store it has the step's checkpoints, and supports
// only Get.
type remoteStep struct {
	blob.Store
	client    weirv1.ControlClient
	run, step string
}

func (r remoteStep) open(ctx context.Context, request *weirv1.ReadStepRequest) (io.Reader, error) {
	request.Run, request.Step = r.run, r.step
	stream, err := r.client.ReadStep(ctx, request)
	if err != nil {
		return nil, err
	}
	return transfer.NewStreamReader(stream.Recv, (*weirv1.ReadStepResponse).GetContent), nil
}

func (r remoteStep) read(ctx context.Context, request *weirv1.ReadStepRequest) ([]byte, error) {
	content, err := r.open(ctx, request)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(content)
}

func (r remoteStep) Get(ctx context.Context, key string, limit int64) ([]byte, error) {
	content, err := r.read(ctx, &weirv1.ReadStepRequest{CheckpointKey: key})
	switch {
	case status.Code(err) == codes.NotFound:
		return nil, fmt.Errorf("read %s: %w", key, blob.ErrNotFound)
	case int64(len(content)) > limit:
		return nil, fmt.Errorf("read %s: %w", key, blob.ErrTooLarge)
	}
	return content, err
}
