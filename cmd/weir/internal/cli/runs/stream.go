package runs

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/dataloader/stream"
	"github.com/weir-ml/weir/internal/host/exitcode"
)

const streamStepUsage = "the training step, if the run has several streams"

func newRunSegmentsCommand() *cobra.Command {
	var step string
	var format output.Format
	cmd := &cobra.Command{
		Use:   "segments [RUN]",
		Short: "List the files that a streaming training job reads",
		Long: `List the segments of a stream: its files, in the order in which they are trained on. Broken
segments are listed with the reason why they are skipped. LOSS is the mean loss of a segment's
first batches, before the model was trained on them.

` + cmdline.RunHelp,
		Example: `  weir run segments 12`,
		Args:    cobra.MaximumNArgs(1),
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
			all, err := listSegments(ctx, client, cmdline.RunOrLast(args), step)
			if err != nil {
				return err
			}
			return format.Write(cmd.OutOrStdout(), all.Stream, func(w io.Writer) error { return printSegments(w, all.Stream) })
		}),
	}
	cmd.Flags().StringVar(&step, "step", "", streamStepUsage)
	output.AddFlag(cmd, &format)
	return cmd
}

// listSegments returns a stream with all its segments.
func listSegments(ctx context.Context, client weirv1.ControlClient, run, step string) (*weirv1.ListSegmentsResponse, error) {
	var segments []*weirv1.Segment
	for {
		page, err := client.ListSegments(ctx, &weirv1.ListSegmentsRequest{Run: run, Step: step, After: uint64(len(segments))})
		if err != nil {
			return nil, err
		}
		segments = append(segments, page.Stream.GetSegments()...)
		if uint64(len(segments)) >= page.Stream.GetCount() {
			page.Stream.Segments = segments
			return page, nil
		}
	}
}

func printSegments(w io.Writer, s *weirv1.Stream) error {
	rows := [][]string{{"SEGMENT", "FILE", "ADDED", "RECORDS", "INVALID", "LOSS", "NOTE"}}
	names := stream.ShortNames(s.Segments)
	removed := make(map[string]uint64) // numbers, by digest
	for i, segment := range s.Segments {
		note, loss := "", "-"
		if segment.Loss != nil {
			loss = fmt.Sprintf("%.4g", *segment.Loss)
		}
		spike := slices.IndexFunc(s.Spikes, func(l *weirv1.SegmentLoss) bool {
			return l.FirstSegment <= segment.Number && segment.Number <= l.LastSegment && segment.Records > 0
		})
		switch {
		case slices.Contains(s.Removed, segment.Number):
			note, removed[segment.Digest] = "removed", segment.Number
		case segment.Problem != "":
			note = "broken: " + output.OneLine(segment.Problem)
		case segment.Warning != "":
			note = "warning: " + output.OneLine(segment.Warning)
		case spike >= 0:
			note = fmt.Sprintf("loss spike; the segments before it had %.3g", s.Spikes[spike].Usual)
		case segment.Records > 0 && segment.KnownRecords == 0:
			delete(removed, segment.Digest)
		case segment.Records == 0 && removed[segment.Digest] > 0:
			note = fmt.Sprintf("skipped as a copy of the removed segment %d", removed[segment.Digest])
		case segment.KnownRecords > 0:
			note = fmt.Sprintf("already trained on %d records", segment.KnownRecords)
		}
		rows = append(rows, []string{
			fmt.Sprint(segment.Number), output.OneLine(names[i]), segment.AddedAt.AsTime().Local().Format("2006-01-02 15:04:05"),
			fmt.Sprint(segment.Records), fmt.Sprint(segment.BadRecords), loss, note,
		})
	}
	return output.Table(w, rows)
}

func newRunEndCommand() *cobra.Command {
	var step string
	var watch bool
	cmd := &cobra.Command{
		Use:   "end [RUN]",
		Short: "End the stream of a training job, and keep its model",
		Long: `End a stream. The job trains on the files that exist now and then succeeds, so the steps that
depend on its model run. In contrast, 'weir run cancel' stops the job without a result.

` + cmdline.RunHelp,
		Example: `  weir run end 12 --watch`,
		Args:    cobra.MaximumNArgs(1),
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
			run := cmdline.RunOrLast(args)
			if _, err := client.EndStream(ctx, &weirv1.EndStreamRequest{RequestId: cmdline.NewRequestID(), Run: run, Step: step}); err != nil {
				return err
			}
			if watch {
				return watchToEnd(ctx, cmd, client, run)
			}
			return output.Println(cmd.OutOrStdout(), "the stream ends after the files that exist now")
		}),
	}
	cmd.Flags().StringVar(&step, "step", "", streamStepUsage)
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "show progress until the run finishes, and exit with its status")
	return cmd
}

// prepareRewind adds the segments with the given numbers or file names to a retry. It then cancels the run if it is
// still active, so that a mistyped name stops nothing.
func prepareRewind(ctx context.Context, client weirv1.ControlClient, request *weirv1.RetryRunRequest, names []string) error {
	if len(names) == 0 {
		return nil
	}
	found, err := client.GetRun(ctx, &weirv1.GetRunRequest{Run: request.Run})
	if err != nil {
		return err
	}
	request.Run = found.GetRun().GetId()
	all, err := listSegments(ctx, client, request.Run, request.Step)
	if err != nil {
		return err
	}
	for _, name := range names {
		numbers, err := stream.Find(all.Stream.Segments, name)
		if err == nil && len(numbers) == 0 {
			err = fmt.Errorf("no such segment; see 'weir run segments %d'", found.GetRun().GetNumber())
		}
		if err != nil {
			return exitcode.Wrap(exitcode.Usage, fmt.Errorf("--without %s: %w", name, err))
		}
		request.Without = append(request.Without, numbers...)
	}
	if found.GetRun().GetEndedAt() == nil {
		_, err = client.CancelRun(ctx, &weirv1.CancelRunRequest{RequestId: cmdline.NewRequestID(), Run: request.Run})
	}
	return err
}
