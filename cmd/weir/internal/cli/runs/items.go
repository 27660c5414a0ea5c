package runs

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"hash"
	"io"
	"maps"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/loops"
)

func newRunItemsCommand() *cobra.Command {
	var opts itemsOptions
	cmd := &cobra.Command{
		Use:   "items [RUN]",
		Short: "List the items of a loop",
		Long: `List the items of a loop in the order of its values: each item's child run, state and value,
the outputs that later steps read, and why it failed. Indexes start at 0.

` + cmdline.RunHelp,
		Example: `  weir run items 12 --failed
  weir run items 12 --step resize --start 5000
  weir run items 12 --limit 0 -o json > items.json`,
		Args: cobra.MaximumNArgs(1),
		RunE: cmdline.Connected(opts.run),
	}
	flags := cmd.Flags()
	flags.StringVar(&opts.request.Step, "step", "", "the loop, if the run has several")
	flags.BoolVar(&opts.request.Failed, "failed", false, "list only the items that failed")
	flags.Uint32Var(&opts.request.Start, "start", 0, "begin at this `index`")
	flags.IntVarP(&opts.limit, "limit", "n", 50, "maximum number of items to list; 0 lists all")
	output.AddListFlag(cmd, &opts.format)
	return cmd
}

type itemsOptions struct {
	request weirv1.ListLoopItemsRequest
	limit   int
	format  output.Format
}

func (opts *itemsOptions) run(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
	if opts.limit < 0 {
		return exitcode.Usagef("--limit: must not be negative, got %d", opts.limit)
	}
	request := &opts.request
	request.Run = cmdline.RunOrLast(args)
	var items []*weirv1.Child
	for more := true; more; more = request.Start > 0 && len(items) != opts.limit {
		request.Limit = uint32(min(max(opts.limit-len(items), 0), loops.PageRows))
		response, err := client.ListLoopItems(ctx, request)
		if err != nil {
			return err
		}
		items, request.Start = append(items, response.GetItems()...), response.GetNext()
	}
	list := listItems(items)
	list.EmptyMessage = "no items"
	if request.Failed {
		list.EmptyMessage = "no failed items"
	}
	if err := list.Write(cmd.OutOrStdout(), opts.format); err != nil {
		return err
	}
	if request.Start > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "… and more; continue with --start %d, or use --limit 0 to list all\n", request.Start)
	}
	return nil
}

// listItems returns a table with one row per item. Each item must have its Index set.
func listItems(items []*weirv1.Child) output.List {
	scalars := make(map[string]bool)
	for _, item := range items {
		for name, value := range item.GetOutputs() {
			if isScalar(value) {
				scalars[name] = true
			}
		}
	}
	names := slices.Sorted(maps.Keys(scalars))
	list := output.List{Value: output.Messages(items), Header: slices.Concat([]string{"INDEX", "RUN", "STATE", "EACH"}, names, []string{"REASON"})}
	for _, item := range items {
		row := []string{strconv.Itoa(int(item.GetIndex())), "-", output.Enum(item.GetState()), describeEach(item.GetEach())}
		if item.GetNumber() > 0 {
			row[1] = strconv.FormatUint(item.GetNumber(), 10)
		}
		for _, name := range names {
			row = append(row, roundNumber(output.ShortJSON(item.GetOutputs()[name])))
		}
		list.Rows = append(list.Rows, append(row, output.OneLine(item.GetReason())))
	}
	return list
}

// describeLargeLoop summarizes the progress of a large loop.
func describeLargeLoop(children *weirv1.Children) string {
	if !loops.IsStored(children) {
		return "no items"
	}
	counts := loops.Count(children)
	text := humanize.Amount(counts.Total, "run")
	if done := counts.Succeeded + counts.Failed; done < counts.Total {
		text = fmt.Sprintf("%d of %s finished", done, text)
	}
	if counts.Failed > 0 {
		text += fmt.Sprintf(", %d failed", counts.Failed)
	}
	if best := workflow.BestChild(children); best >= 0 {
		text += ", " + describeBest(children, children.List[best])
	}
	return text
}

// printLargeLoop prints the progress and the first failures of a large loop.
func printLargeLoop(w io.Writer, run *weirv1.Run, step *weirv1.Step) {
	fmt.Fprintf(w, "\n%s: %s\n", step.GetName(), describeLargeLoop(step.Children))
	failures := slices.DeleteFunc(slices.Clone(step.Children.List), func(row *weirv1.Child) bool { return row.State != weirv1.RunState_RUN_STATE_FAILED })
	flag := ""
	if len(failures) > 0 {
		_ = listItems(failures[:min(len(failures), loops.KeptFailures)]).Write(w, "text") // The format is valid.
		flag = " --failed"
	}
	fmt.Fprintf(w, "list the items with 'weir run items %d --step %s%s'\n", run.GetNumber(), step.GetName(), flag)
}

// noteOmittedLogs warns that the log of a run omits most items of its large loops.
func noteOmittedLogs(ctx context.Context, w io.Writer, client weirv1.ControlClient, request *weirv1.ReadLogsRequest) {
	response, _ := client.GetRun(ctx, &weirv1.GetRunRequest{Run: request.GetRun()}) // Reading the log reports the error.
	for _, step := range response.GetRun().GetSteps() {
		if loops.IsLarge(step.Children) && (request.GetStep() == "" || request.GetStep() == step.Name) {
			fmt.Fprintf(w, "note: step %s is a large loop, so only its first failures are included; "+
				"'weir run items %d --step %[1]s' lists the run of each item\n", step.Name, response.Run.Number)
		}
	}
}

// largeLoopResults compares the items of a large loop in two runs. It returns one result per output, with a digest of
// its values in all items.
func largeLoopResults(ctx context.Context, client weirv1.ControlClient, prefix, step string, runs [2]*weirv1.Run) (results []result, err error) {
	digests := make(map[string][2]hash.Hash)
	for i, run := range runs {
		for request, more := (&weirv1.ListLoopItemsRequest{Run: run.GetId(), Step: step}), true; more; more = request.Start > 0 {
			response, err := client.ListLoopItems(ctx, request)
			if err != nil {
				return nil, err
			}
			for _, item := range response.GetItems() {
				for name, value := range item.GetOutputs() {
					if !isScalar(value) {
						continue
					}
					if digests[name][0] == nil {
						digests[name] = [2]hash.Hash{sha256.New(), sha256.New()}
					}
					fmt.Fprintln(digests[name][i], item.GetIndex(), value)
				}
			}
			request.Start = response.GetNext()
		}
	}
	for _, name := range slices.Sorted(maps.Keys(digests)) {
		first, second := digests[name][0].Sum(nil), digests[name][1].Sum(nil)
		results = append(results, result{
			name: prefix + ".*." + name, first: fmt.Sprintf("%.6x", first), second: fmt.Sprintf("%.6x", second), differs: !bytes.Equal(first, second),
		})
	}
	return results, nil
}
