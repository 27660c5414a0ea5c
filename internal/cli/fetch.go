package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/workflow"
)

func newRunFetchCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "fetch RUN STEP.OUTPUT [PATH]",
		Short: "Download an output file of a run",
		Long: `Download a file or directory that a step produced, such as a table of predictions.
'weir run show' lists the outputs of a run. If a command step or a workflow outputs a
value instead of a file, such as a long list, the value is saved as JSON.

Existing files are never overwritten. If PATH is -, the content is written to stdout.`,
		Example: `  weir run fetch last predict.table
  weir run fetch 12 predict.table monday.csv
  weir run fetch 12 predict.table - | head`,
		Args: cobra.RangeArgs(2, 3),
		RunE: connected(runRunFetch),
	}
}

func runRunFetch(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
	file, content, err := openDownload(ctx, client, &weirv1.ReadFileRequest{Run: args[0], Output: args[1]})
	if err != nil {
		return err
	}
	path := filepath.Base(file.GetName())
	if len(args) > 2 {
		path = args[2]
	}
	if path == "-" {
		_, err := io.Copy(cmd.OutOrStdout(), content)
		return err
	}
	if err := keepFile(file, content, path); err != nil {
		return err
	}
	_, err = fmt.Fprintln(cmd.OutOrStdout(), path)
	return err
}

// fetchLargeOutputs puts into a run the outputs that were too large for the response that described it. One that
// cannot be read stays a reference, with a warning.
func fetchLargeOutputs(ctx context.Context, client weirv1.ControlClient, run *weirv1.Run, stderr io.Writer) {
	fetch := func(prefix string, outputs map[string]string) {
		for name, value := range outputs {
			if !workflow.IsStored(value) {
				continue
			}
			var content []byte
			stream, err := client.ReadFile(ctx, &weirv1.ReadFileRequest{Run: run.GetId(), Output: prefix + name})
			if err == nil {
				content, err = io.ReadAll(newStreamReader(stream.Recv, (*weirv1.ReadFileResponse).GetContent))
			}
			if err != nil {
				fmt.Fprintf(stderr, "warning: output %s%s is shown as a reference, because its value cannot be read: %v\n", prefix, name, err)
				continue
			}
			outputs[name] = string(content)
		}
	}
	for _, step := range run.GetSteps() {
		fetch(step.GetName()+".", step.GetOutputs())
	}
	fetch("", run.GetOutputs())
}

// keepFile writes a file or folder where nothing is. After a break nothing is left of it.
func keepFile(file *weirv1.ReadFileResponse, content io.Reader, path string) (err error) {
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return usageError("%s already exists; choose another path", path)
	}
	part := path + ".part"
	defer func() {
		if err != nil {
			err = errors.Join(err, os.RemoveAll(part))
		}
	}()
	if file.GetFolder() {
		if err := os.Mkdir(part, 0o755); err != nil {
			return err
		}
		if err := cas.Unpack(content, part); err != nil {
			return err
		}
		return os.Rename(part, path)
	}
	mode := os.FileMode(0o644)
	if file.GetExecutable() {
		mode = 0o755
	}
	out, err := os.OpenFile(part, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, mode)
	if err != nil {
		return err
	}
	n, err := io.Copy(out, content)
	if err := errors.Join(err, out.Close()); err != nil {
		return err
	}
	if n != int64(file.GetBytes()) {
		return fmt.Errorf("incomplete download: received %d of %d bytes of %s", n, file.GetBytes(), file.GetName())
	}
	return os.Rename(part, path)
}

// openDownload starts a download and returns the file's description and content.
func openDownload(ctx context.Context, client weirv1.ControlClient, request *weirv1.ReadFileRequest) (*weirv1.ReadFileResponse, io.Reader, error) {
	stream, err := client.ReadFile(ctx, request)
	if err != nil {
		return nil, nil, err
	}
	file, err := stream.Recv()
	return file, newStreamReader(stream.Recv, (*weirv1.ReadFileResponse).GetContent), err
}

// newStreamReader returns a reader of the concatenated payloads of a gRPC stream's messages.
func newStreamReader[M any](recv func() (M, error), payload func(M) []byte) io.Reader {
	return &streamReader[M]{recv: recv, payload: payload}
}

type streamReader[M any] struct {
	recv    func() (M, error)
	payload func(M) []byte
	unread  []byte
}

func (r *streamReader[M]) Read(p []byte) (int, error) {
	for len(r.unread) == 0 {
		message, err := r.recv()
		if err != nil {
			return 0, err // io.EOF at the end
		}
		r.unread = r.payload(message)
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}
