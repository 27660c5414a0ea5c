package cmdline

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/internal/exitcode"
)

// NewRequestID returns a random idempotency key, so that a retried request takes effect only once.
func NewRequestID() string { return rand.Text() }

// PrepareWorkflow calls client.Prepare and marks its errors as usage errors.
func PrepareWorkflow(ctx context.Context, path string, parameters []string) (*client.Submission, error) {
	submission, err := client.Prepare(ctx, path, parameters)
	if err != nil {
		err = exitcode.Wrap(exitcode.Usage, err)
	}
	return submission, err
}

// PrintWarnings prints the warnings of a submission.
func PrintWarnings(out io.Writer, submission *client.Submission) {
	for _, warning := range submission.Warnings() {
		fmt.Fprintln(out, "warning:", warning)
	}
}

// RunHelp is the help text of an optional RUN argument.
const RunHelp = "RUN is a run number, an ID or an ID prefix. The default is the last run that you submitted."

// RunOrLast returns the optional RUN argument, or "last" if there is none.
func RunOrLast(args []string) string {
	if len(args) == 0 {
		return "last"
	}
	return args[0]
}

// TailLog returns the last n log lines of a task, or all lines if n is 0.
func TailLog(ctx context.Context, client weirv1.ControlClient, run, task string, n uint32) ([]*weirv1.LogLine, error) {
	stream, err := client.ReadLogs(ctx, &weirv1.ReadLogsRequest{Run: run, TaskId: task, Tail: n})
	if err != nil {
		return nil, err
	}
	var lines []*weirv1.LogLine
	for {
		response, err := stream.Recv()
		if err == io.EOF {
			return lines, nil
		}
		if err != nil {
			return nil, err
		}
		lines = append(lines, response.GetLines()...)
	}
}
