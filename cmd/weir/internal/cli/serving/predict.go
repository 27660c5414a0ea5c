package serving

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/transfer"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/host/shell"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/model"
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
'weir model show' lists the inputs in this order. If the only input is raw text, each argument
is one text. For an input that is a file, such as an image, pass its path.

--file accepts one file in any format of training data, of any size. Columns are matched by name,
in any order, and extra columns are ignored. A file without a header must use the order
above; a warning appears if its first line could be a header with other names. If the model
was trained on files without a header, the file can also have their columns, with or without
the label.

--explain adds each column's contribution to the prediction (SHAP values), for models of
trees. The text shows the five largest; '-o json' has all of them.

--top prints the best items instead. For a model with a catalog, each record is a query
without the item. For any other model, or with --by, the records are the candidates.

If a record is invalid, the command prints the predictions for the preceding records and
exits with a non-zero code.`,
		Example: `  weir predict flights "ORD,2001-01-14 21:55"

  # Use a specific version, even if it is not deployed
  weir predict flights@3 "ORD,2001-01-14 21:55"

  # Classify images
  weir predict shapes photos/*.png

  # Recommend ten items from the model's catalog
  weir predict movies u7 --top 10

  # Batch prediction
  weir predict digits --file records.csv`,
		Args: cobra.MinimumNArgs(1),
		RunE: opts.run,
	}
	cmd.Flags().StringVarP(&opts.source.file, "file", "f", "", "file with records, such as a CSV file; - reads standard input")
	cmd.Flags().BoolVar(&opts.explain, "explain", false, "show how much each column contributes to each prediction; requires a model of trees")
	cmd.Flags().IntVar(&opts.top.Top, "top", 0, "print this many of the best items, with their scores")
	cmd.Flags().StringSliceVar(&opts.top.Exclude, "exclude", nil, "with --top, names of items to omit")
	cmd.Flags().StringVar(&opts.top.By, "by", "", "with --top, column that names the candidates (default item)")
	cmd.Flags().StringVar(&opts.top.Score, "score", "", "with --top, class or label to rank by")
	cmdline.AddReadFlags(cmd, &opts.source.reading.Header, &opts.source.reading.ReadOptions)
	output.AddFlag(cmd, &opts.format)
	return cmd
}

type predictOptions struct {
	source  recordSource
	format  output.Format
	explain bool
	top     topOptions
}

func (opts *predictOptions) run(cmd *cobra.Command, args []string) error {
	opts.source.values, opts.source.stdin, opts.source.out = args[1:], cmd.InOrStdin(), cmd.OutOrStdout()
	if opts.source.file == "" && len(opts.source.values) == 0 {
		return exitcode.Usagef("no records; pass them as arguments or with --file")
	}
	if opts.source.file != "" && len(opts.source.values) > 0 {
		return exitcode.Usagef("pass records either as arguments or with --file, not both")
	}
	if r := opts.source.reading; opts.source.file == "" && (r.Header != nil || r.ReadOptions != dataloader.ReadOptions{}) {
		return exitcode.Usagef("--format, --header and the other flags for reading apply only to --file; remove them")
	}
	switch top := opts.top; {
	case top.Top < 1 && (cmd.Flags().Changed("top") || top.Exclude != nil || top.By != "" || top.Score != ""):
		return exitcode.Usagef("--top: the number of items is missing or below 1; pass a number such as --top 10")
	case top.Top > 0 && opts.explain:
		return exitcode.Usagef("pass either --top or --explain, not both")
	}
	opts.source.progress.Out = cmd.ErrOrStderr()
	opts.source.progress.Files = 1
	if err := opts.format.Validate(); err != nil {
		return err
	}
	return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		p, err := newPredictor(ctx, client, args[0])
		if err != nil {
			return err
		}
		if opts.source.file != "" {
			if opts.source.reading.Trained, err = readSettingsOf(ctx, client, args[0]); err != nil {
				fmt.Fprintf(cmd.ErrOrStderr(), "warning: the file is read without the settings of the model's training files: %v\n", err)
			}
		}
		if opts.top.Top > 0 {
			return opts.predictTop(ctx, p, cmd.OutOrStdout(), cmd.ErrOrStderr())
		}
		p.explain = opts.explain
		return opts.source.predictAll(ctx, p, &predictionWriter{out: cmd.OutOrStdout(), notes: cmd.ErrOrStderr(), format: opts.format})
	})
}

// readSettingsOf returns the settings with which a model's training files were read, or nil.
func readSettingsOf(ctx context.Context, client weirv1.ControlClient, name string) (settings *model.ReadSettings, err error) {
	response, err := client.DescribeModel(ctx, &weirv1.DescribeModelRequest{Model: name, OnlyReadSettings: true})
	if err != nil || response.GetReadSettings() == "" {
		return nil, err
	}
	if err := json.Unmarshal([]byte(response.GetReadSettings()), &settings); err != nil {
		return nil, fmt.Errorf("%s: read settings: %w", name, err)
	}
	return settings, nil
}

// recordSource provides the records to predict: command-line values or a file.
type recordSource struct {
	values   []string
	file     string
	reading  dataloader.Preparation // how to read file
	stdin    io.Reader
	out      io.Writer
	progress transfer.ReadProgress
}

// predictAll sends the records in batches, in order, and writes the predictions as they arrive.
func (s *recordSource) predictAll(ctx context.Context, p *predictor, w *predictionWriter) error {
	next := p.newBatch()
	send := func() error {
		full := next
		next = p.newBatch()
		return s.predictBatch(ctx, p, full, w)
	}
	sendErr := error(nil) // a request error, as opposed to a read error
	err := s.read(ctx, p, func(fields []string, fieldError func(int, error) error) error {
		if field, err := next.add(fields); err != nil {
			return fieldError(field, err)
		}
		if p.isFull(next) {
			sendErr = send()
		}
		return sendErr
	})
	s.progress.Clear()
	if sendErr != nil {
		return sendErr
	}
	if next.records > 0 { // Also predict the records that precede an invalid one.
		if sendErr = send(); sendErr != nil {
			return errors.Join(err, sendErr)
		}
	}
	if err != nil {
		if len(s.values) == 1 && !p.inputs[0].isRaw() {
			if info, statErr := os.Stat(s.values[0]); statErr == nil && info.Mode().IsRegular() {
				err = fmt.Errorf("%s is a file; to read records from a file, use --file %s", s.values[0], shell.Quote(s.values[0]))
			}
		}
		return exitcode.Wrap(exitcode.Usage, err)
	}
	if w.records == 0 {
		return exitcode.Usagef("%s: no records", s.file)
	}
	return w.flush()
}

// predictBatch writes the predictions for a batch. If the model rejects a record, it writes those of the preceding records.
func (s *recordSource) predictBatch(ctx context.Context, p *predictor, b *batch, w *predictionWriter) error {
	predictions, err := p.predict(ctx, b)
	if rejected, ok := b.rejectionOf(err, w.records); ok {
		if rejected.index == 0 {
			return rejected.err
		}
		b.truncate(rejected.index)
		return cmp.Or(s.predictBatch(ctx, p, b, w), rejected.err)
	}
	if err == nil && predictions.records() != b.records {
		err = fmt.Errorf("sent %d records but received %d predictions", b.records, predictions.records())
	}
	if err != nil && w.records > 0 {
		return fmt.Errorf("after the first %s: %w", humanize.Amount(w.records, "record"), err)
	} else if err != nil {
		return err
	}
	s.progress.Clear()
	return w.add(predictions)
}

// read calls visit for each record. Command-line values have no header row.
func (s *recordSource) read(ctx context.Context, p *predictor, visit func(fields []string, fieldError func(int, error) error) error) error {
	if s.file == "" && len(p.inputs) == 1 && p.inputs[0].isRaw() { // Commas and quotes are part of the value.
		for _, value := range s.values {
			if err := visit([]string{value}, func(_ int, err error) error { return err }); err != nil {
				return err
			}
		}
		return nil
	}
	for _, value := range s.values {
		if strings.HasPrefix(strings.TrimLeft(value, "[ \t\r\n"), "{") && json.Valid([]byte(value)) {
			return exitcode.Usagef("record: got JSON, but an argument holds comma-separated values (%s); pass those, or a .jsonl file with --file",
				humanize.Truncate(strings.Join(p.columns(), ","), 200))
		}
	}
	if dataloader.IsImage(s.file) {
		return fmt.Errorf("%s is an image, but --file expects a table; pass the image as an argument: weir predict %s %s",
			s.file, p.deployment, shell.Quote(s.file))
	}
	if info, err := os.Stat(s.file); err == nil && info.IsDir() {
		return fmt.Errorf("%s is a directory, but --file expects one file; score a directory with a 'predict' step, see docs/guides/tables.md", s.file)
	}
	warn := func(note string) { fmt.Fprintln(s.progress.Out, "warning:", cmdline.AsReadFlags(note)) }
	if s.file == "" {
		open := func(context.Context, string) (dataloader.Input, error) {
			return newStreamInput(strings.NewReader(strings.Join(s.values, "\n"))), nil
		}
		visitInOrder := func(fields []string, fieldError func(int, error) error) error {
			return visit(fields, func(field int, err error) error { return fieldError(field, withInputOrder(err, p.columns())) })
		}
		return dataloader.ReadRecords(ctx, open, "values", p.columns(), p.rawColumns(), p.jsonColumns(), true, warn, visitInOrder)
	}
	reading := s.reading
	reading.Inputs, reading.Verbatim = p.columns(), p.rawColumns()
	reading.Lists = p.listColumns()
	return cmdline.WithReadFlags(reading.ReadRecords(ctx, s.open, s.file, p.jsonColumns(), warn, visit))
}

// withInputOrder adds the order of the inputs to the error of a command-line value. It is often not that of the training data.
func withInputOrder(err error, columns []string) error {
	if len(columns) < 2 {
		return err
	}
	return fmt.Errorf("%w; the values must be in the order %s", err, humanize.Truncate(strings.Join(columns, ","), 200))
}

// open opens the input file. It shows read progress unless the predictions already go to a terminal.
func (s *recordSource) open(ctx context.Context, path string) (dataloader.Input, error) {
	if path == "-" {
		return newStreamInput(s.stdin), nil
	}
	if !bucket.IsURL(path) {
		if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() && !info.IsDir() { // a pipe, as from process substitution
			file, err := os.Open(path)
			return newStreamInput(file), err
		}
	}
	if output.IsTerminal(s.out) {
		return source.Open(ctx, path)
	}
	return s.progress.Open(ctx, path)
}

// streamInput is an input that supports only sequential reads.
type streamInput struct{ *bufio.Reader }

func newStreamInput(r io.Reader) streamInput { return streamInput{bufio.NewReader(r)} }

// ReadAt implements io.ReaderAt.
func (streamInput) ReadAt([]byte, int64) (int, error) {
	return 0, errors.New("this format must be read from a file, not from a stream")
}

// Size implements dataloader.Input. The size of a stream is unknown.
func (streamInput) Size() int64 { return -1 }

// Close implements io.Closer.
func (streamInput) Close() error { return nil }
