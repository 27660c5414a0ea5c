package serving

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/cli/transfer"
	"github.com/weir-ml/weir/internal/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/login"
	"github.com/weir-ml/weir/internal/shell"
)

// NewPredictCommand returns the command 'weir predict'.
func NewPredictCommand() *cobra.Command {
	var opts predictOptions
	cmd := &cobra.Command{
		Use:   "predict DEPLOYMENT|MODEL@VERSION [VALUES...]",
		Short: "Get predictions from a deployment or a model version",
		Long: `Send records to a model and print one prediction per record. Pass a deployment name, or
MODEL@VERSION for any registered version, deployed or not. VERSION is a number, an alias
or a digest.

On the command line, pass each record as comma-separated values: first the numeric features,
in the column order of the training data, then the raw categorical values.
'weir model show' lists the inputs in this order.

--file accepts the same formats as training data, of any size. Columns are matched by name,
in any order, and extra columns are ignored. A file without a header must use the order
above.

If a record is invalid, the command prints the predictions for the preceding records and
exits with a non-zero code.`,
		Example: `  weir predict flights "ORD,2001-01-14 21:55"

  # Use a specific version, even if it is not deployed
  weir predict flights@3 "ORD,2001-01-14 21:55"

  # Batch prediction
  weir predict digits --file records.csv`,
		Args: cobra.MinimumNArgs(1),
		RunE: opts.run,
	}
	cmd.Flags().StringVarP(&opts.from.file, "file", "f", "", "file with records, such as a CSV file; - reads standard input")
	output.AddFlag(cmd, &opts.format)
	return cmd
}

type predictOptions struct {
	from   recordSource
	format output.Format
}

func (opts *predictOptions) run(cmd *cobra.Command, args []string) error {
	opts.from.values, opts.from.stdin, opts.from.out = args[1:], cmd.InOrStdin(), cmd.OutOrStdout()
	if opts.from.file == "" && len(opts.from.values) == 0 {
		return exitcode.Usagef("no records; pass them as arguments or with --file")
	}
	if opts.from.file != "" && len(opts.from.values) > 0 {
		return exitcode.Usagef("pass records either as arguments or with --file, not both")
	}
	opts.from.progress.Out, opts.from.progress.Files = cmd.ErrOrStderr(), 1
	if err := opts.format.Validate(); err != nil {
		return err
	}
	return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		p, err := newPredictor(ctx, client, args[0])
		if err != nil {
			return err
		}
		return opts.from.predictAll(ctx, p, &predictionWriter{out: cmd.OutOrStdout(), format: opts.format})
	})
}

// recordSource are records to ask about: values of the command line, or a file.
type recordSource struct {
	values   []string
	file     string
	stdin    io.Reader
	out      io.Writer
	progress transfer.ReadProgress
}

// predictAll sends the records in portions, in their order, and writes the answers as they come.
func (q *recordSource) predictAll(ctx context.Context, p *predictor, to *predictionWriter) error {
	next := p.newBatch()
	send := func() error {
		answer, err := p.predict(ctx, next)
		switch {
		case err != nil:
		case answer.records() != next.records:
			err = fmt.Errorf("sent %d records but received %d predictions", next.records, answer.records())
		default:
			next = p.newBatch()
			q.progress.Clear()
			return to.add(answer)
		}
		if to.records > 0 {
			err = fmt.Errorf("after the first %s: %w", humanize.Amount(to.records, "record"), err)
		}
		return err
	}
	unsent := error(nil) // the error of a request, and not of the file
	err := q.read(ctx, p.columns(), func(fields []string, wrong func(int, error) error) error {
		if field, err := next.add(fields); err != nil {
			return wrong(field, err)
		}
		if p.isFull(next) {
			unsent = send()
		}
		return unsent
	})
	q.progress.Clear()
	if unsent != nil {
		return unsent
	}
	if next.records > 0 { // Those before a wrong one have answers, too.
		if unsent = send(); unsent != nil {
			return errors.Join(err, unsent)
		}
	}
	if err != nil {
		if len(q.values) == 1 {
			if info, missing := os.Stat(q.values[0]); missing == nil && info.Mode().IsRegular() {
				err = fmt.Errorf("%s is a file; to read records from a file, use --file %s", q.values[0], shell.Quote(q.values[0]))
			}
		}
		return exitcode.Wrap(exitcode.Usage, err)
	}
	if to.records == 0 {
		return exitcode.Usagef("%s: no records", q.file)
	}
	return to.flush()
}

// read visits the records. Those of the command line have no header.
func (q *recordSource) read(ctx context.Context, columns []string, visit func(fields []string, wrong func(int, error) error) error) error {
	path, open := q.file, q.open
	if q.values != nil && q.file == "" {
		path, open = "values", func(context.Context, string) (dataloader.Input, error) {
			return newStreamInput(strings.NewReader(strings.Join(q.values, "\n"))), nil
		}
	}
	warn := func(note string) { fmt.Fprintln(q.progress.Out, "warning:", note) }
	return dataloader.ReadRecordsWithNotes(ctx, open, path, columns, q.file == "", warn, visit)
}

// open opens the file. Its progress is shown where the answers do not show it.
func (q *recordSource) open(ctx context.Context, path string) (dataloader.Input, error) {
	if path == "-" {
		return newStreamInput(q.stdin), nil
	}
	if !bucket.IsURL(path) {
		if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() && !info.IsDir() { // such as <(a command)
			file, err := os.Open(path)
			return newStreamInput(file), err
		}
	}
	if output.IsTerminal(q.out) {
		return source.Open(ctx, path)
	}
	return q.progress.Open(ctx, path)
}

// streamInput is an input that can only be read from front to back.
type streamInput struct{ *bufio.Reader }

func newStreamInput(r io.Reader) streamInput { return streamInput{bufio.NewReader(r)} }

// ReadAt implements io.ReaderAt.
func (streamInput) ReadAt([]byte, int64) (int, error) {
	return 0, errors.New("this format must be read from a file, not from a stream")
}

// Size implements dataloader.Input. Nothing knows it.
func (streamInput) Size() int64 { return -1 }

// Close implements io.Closer.
func (streamInput) Close() error { return nil }
