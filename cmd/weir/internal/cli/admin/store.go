package admin

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/workflow"
)

// maxShownShares is the number of runs and models that are listed without --all.
const maxShownShares = 20

// NewStoreCommand returns the command 'weir store'.
func NewStoreCommand() *cobra.Command {
	var (
		format output.Format
		all    bool
	)
	cmd := &cobra.Command{
		Use:   "store",
		Short: "Show blob store usage",
		Long: `Show the blob store's usage by run and model, and each team's usage and quota.

The store holds checkpoints, logs, exported models and objects. Dataset files and the
inputs and outputs of steps are listed as "objects". Identical content is stored once.
The block cache is listed as "decoded", and counts toward no team's usage.`,
		Example: `  weir store
  weir store --all -o json`,
		Args: cobra.NoArgs,
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, _ []string) error {
			response, err := client.ShowStore(ctx, &weirv1.ShowStoreRequest{})
			if err != nil {
				return err
			}
			return format.Write(cmd.OutOrStdout(), response, func(w io.Writer) error {
				shown := response.GetShares()
				if !all {
					shown = shown[:min(len(shown), maxShownShares)]
				}
				return printStore(ctx, w, client, response, shown)
			})
		}),
	}
	cmd.Flags().BoolVar(&all, "all", false, "list every run and model, not only the largest")
	output.AddFlag(cmd, &format)
	cmd.AddCommand(newStoreCheckCommand(), newPruneCommand(), newStoreQuotaCommand(), newStoreAdoptCommand(), newStoreRetireCommand())
	return cmd
}

func printStore(ctx context.Context, w io.Writer, client weirv1.ControlClient, response *weirv1.ShowStoreResponse, shown []*weirv1.StoreShare) error {
	total := uint64(0)
	for _, share := range response.GetShares() {
		total += share.GetBytes()
	}
	rows := [][]string{{"KIND", "OWNER", "OBJECTS", "SIZE"}}
	for _, share := range shown {
		rows = append(rows, []string{
			share.GetKind(), ownerName(ctx, client, share), strconv.FormatUint(share.GetObjects(), 10), humanize.Bytes(share.GetBytes()),
		})
	}
	if err := output.Table(w, rows); err != nil {
		return err
	}
	if omitted := len(response.GetShares()) - len(shown); omitted > 0 {
		fmt.Fprintf(w, "and %d smaller entries; list them with --all\n", omitted)
	}
	if err := printTeamUsage(w, response.GetTeams()); err != nil {
		return err
	}
	fmt.Fprintf(w, "\n%s in total", humanize.Bytes(total))
	if garbage := response.GetGarbageBytes(); garbage > 0 {
		fmt.Fprintf(w, ", of which %s is unreferenced or cached; delete it with 'weir store prune'", humanize.Bytes(garbage))
	}
	return output.Println(w)
}

func printTeamUsage(w io.Writer, teams []*weirv1.TeamStoreUsage) error {
	if len(teams) == 0 {
		return nil
	}
	rows := [][]string{{"TEAM", "OBJECTS", "SIZE", "QUOTA"}}
	for _, team := range teams {
		quota := "none"
		if limit := team.GetQuotaBytes(); limit > 0 {
			quota = humanize.Bytes(limit)
			if team.GetBytes() >= limit {
				quota += " (exceeded)"
			}
		}
		rows = append(rows, []string{team.GetTeam(), strconv.FormatUint(team.GetObjects(), 10), humanize.Bytes(team.GetBytes()), quota})
	}
	fmt.Fprintln(w)
	return output.Table(w, rows)
}

func newStoreQuotaCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "quota TEAM SIZE",
		Short: "Set a team's storage quota",
		Long: `Limit a team's usage of the blob store. A team that has reached its quota cannot submit or
retry runs or add versions until it frees space. Running work is not affected, so usage can
exceed the quota. The size "none" removes the quota; 'weir store' shows the usage.`,
		Example: "  weir store quota vision 500GiB\n  weir store quota vision none",
		Args:    cobra.ExactArgs(2),
		RunE:    setStoreQuota,
	}
}

func setStoreQuota(cmd *cobra.Command, args []string) error {
	request := &weirv1.SetStoreQuotaRequest{RequestId: cmdline.NewRequestID(), Team: args[0]}
	result := "has no store quota"
	if args[1] != "none" {
		size, ok := workflow.ParseSize(args[1])
		if !ok || size < 1 {
			return exitcode.Usagef("quota %q: not a positive size; write a number with one of the case-sensitive units "+
				"B, kB, MB, GB, TB, KiB, MiB, GiB or TiB, such as 1.5GB, or none", args[1])
		}
		request.Bytes = uint64(size)
		result = "has a store quota of " + humanize.Bytes(request.Bytes)
	}
	return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		if _, err := client.SetStoreQuota(ctx, request); err != nil {
			return err
		}
		return output.Printf(cmd.OutOrStdout(), "team %s %s\n", request.Team, result)
	})
}

// ownerName returns a display name for the run or model that owns a share of the store.
func ownerName(ctx context.Context, client weirv1.ControlClient, share *weirv1.StoreShare) string {
	if !slices.Contains([]string{"checkpoints", "logs", "points", "history", "artifacts", "usage"}, share.GetKind()) {
		return share.GetOwner()
	}
	response, err := client.GetRun(ctx, &weirv1.GetRunRequest{Run: share.GetOwner()})
	if err != nil { // not a run, such as for deployment logs
		return share.GetOwner()
	}
	return fmt.Sprintf("run %d (%s)", response.GetRun().GetNumber(), response.GetRun().GetWorkflow())
}

func newPruneCommand() *cobra.Command {
	var opts pruneOptions
	cmd := &cobra.Command{
		Use:   "prune",
		Short: "Delete unreferenced data from the blob store",
		Long: `Run garbage collection now; the cluster also runs it every six hours. It deletes data that
is not referenced by any run, model, dataset, deployment or schedule: files, removed models,
old cache entries and the logs of removed deployments.

Data is deleted only after it has been unused for the retention period
('weir coordinator --keep-files'), or for three days if it belonged to a removed run.
On a full store, unreferenced files are kept for only a minute.

This command also empties the block cache ("decoded"), which later steps fill again. It spares
the recently used blocks of teams that have an unfinished run, unless the store is full.`,
		Example: `  weir store prune --dry-run
  weir store prune`,
		Args: cobra.NoArgs,
		RunE: cmdline.Connected(opts.run),
	}
	cmd.Flags().BoolVar(&opts.dryRun, "dry-run", false, "list what would be deleted, without deleting it")
	return cmd
}

type pruneOptions struct{ dryRun bool }

func (opts *pruneOptions) run(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, _ []string) error {
	var objects []*weirv1.StoredObject
	var count, bytes uint64
	verb := "deleted"
	if opts.dryRun {
		response, err := client.ShowStore(ctx, &weirv1.ShowStoreRequest{})
		if err != nil {
			return err
		}
		objects, verb = response.GetDoomed(), "would be deleted"
		count, bytes = response.GetGarbageObjects(), response.GetGarbageBytes()
	} else {
		response, err := client.PruneStore(ctx, &weirv1.PruneStoreRequest{})
		if err != nil {
			return err
		}
		objects, count, bytes = response.GetDeleted(), response.GetDeletedObjects(), response.GetDeletedBytes()
	}
	total := uint64(0)
	for _, o := range objects {
		total += o.GetBytes()
		name := o.GetDigest()
		if !strings.Contains(name, "/") {
			name = output.ShortDigest(name)
		}
		fmt.Fprintf(cmd.OutOrStdout(), "%s  %s  last used %s\n", name, humanize.Bytes(o.GetBytes()), o.GetUsedAt().AsTime().Local().Format("2006-01-02"))
	}
	if bytes > total {
		fmt.Fprintf(cmd.OutOrStdout(), "and %s not listed above\n", humanize.Bytes(bytes-total))
	}
	return output.Printf(cmd.OutOrStdout(), "%s %s, %s\n", humanize.Amount(int(count), "object"), verb, humanize.Bytes(bytes))
}
