package admin

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/weir-ml/weir/cmd/weir/internal/bootstrap"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

var clusterIDPattern = lazyregexp.New(`^[a-z2-7]{10}$`)

func newStoreAdoptCommand() *cobra.Command {
	var cluster string
	cmd := &cobra.Command{
		Use:   "adopt URL",
		Short: "Mark a blob store as belonging to a cluster",
		Long: `Give a blob store the identity of a cluster, which then uses it without a restart. The error
"URL is not the store of cluster ID" has both values.

Use this command only if the cluster's store is permanently lost, and this one is empty,
incomplete or an outdated copy; missing data stays missing. If the store is not mounted, mount
it instead. A complete and current copy of a store needs no adoption.

The command writes to the store directly. Run it as the coordinators' user, or with the
bucket's credentials in the environment.`,
		Example: `  weir store adopt file:///mnt/weir --cluster k3xq7hbm2a`,
		Args:    cobra.ExactArgs(1),
		RunE:    func(cmd *cobra.Command, args []string) error { return adoptStore(cmd, args[0], cluster) },
	}
	cmd.Flags().StringVar(&cluster, "cluster", "", "ID of the cluster (required)")
	return cmd
}

func adoptStore(cmd *cobra.Command, url, cluster string) error {
	if !clusterIDPattern().MatchString(cluster) {
		return exitcode.Usagef("--cluster: %q is not a cluster ID; copy it from the store's error in 'weir doctor --cluster'", cluster)
	}
	if err := bootstrap.CheckStorage(cmd.Context(), url); err != nil {
		return fmt.Errorf("cannot use the blob store: %w", err)
	}
	store, err := bucket.Open(cmd.Context(), url)
	if err != nil {
		return err
	}
	defer store.Close()
	if err := coordinator.AdoptStore(cmd.Context(), store, cluster); err != nil {
		return err
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s is now the store of cluster %s\n", url, cluster)
	return err
}
