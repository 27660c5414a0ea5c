package admin

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/host/exitcode"
)

func newStoreRetireCommand() *cobra.Command {
	var timeline string
	cmd := &cobra.Command{
		Use:   "retire URL",
		Short: "Abandon one of two timelines that have written to a blob store",
		Long: `If a restored cluster and its original have both written to the store, neither deletes any
files, and 'weir doctor' names their timelines. Stop the coordinators of one, and retire its
timeline. The other then applies its revocations, such as removed tokens and users, and collects
garbage again, including the files that only the retired timeline refers to. If the retired
timeline is written again, the alarm returns.

The command writes to the store directly. Run it as the coordinators' user, or with the
bucket's credentials in the environment.`,
		Example: `  weir store retire file:///mnt/weir --timeline k3xq7hbm2a-2-f5tw6ydn4c`,
		Args:    cobra.ExactArgs(1),
		RunE:    func(cmd *cobra.Command, args []string) error { return retireTimeline(cmd, args[0], timeline) },
	}
	cmd.Flags().StringVar(&timeline, "timeline", "", "ID of the timeline to abandon (required)")
	return cmd
}

func retireTimeline(cmd *cobra.Command, url, timeline string) error {
	if timeline == "" {
		return exitcode.Usagef("--timeline is not set; copy it from the alarm in 'weir doctor'")
	}
	store, err := openExistingStore(cmd.Context(), url)
	if err != nil {
		return err
	}
	if store == nil {
		return fmt.Errorf("blob store %s does not exist; mount it or correct the URL", url)
	}
	defer store.Close()
	remaining, err := coordinator.RetireTimeline(cmd.Context(), store, timeline)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "retired timeline %s; remaining: %s\n"+
		"Within 30 seconds, the leader updates its alarm and starts to apply the revocations of the retired timeline.\n",
		timeline, strings.Join(remaining, ", "))
	return err
}
