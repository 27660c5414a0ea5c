package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/enroll"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/shell"
)

func newLoginCommand() *cobra.Command {
	var opts loginOptions
	cmd := &cobra.Command{
		Use:   "login [TOKEN@HOST | HOST | CLUSTER]",
		Short: "Log in to a cluster, or switch between clusters",
		Long: `Log in to a cluster and make it the current cluster for all other commands.

With TOKEN@HOST, use a token that an admin created with 'weir token create --user NAME'.
With only HOST, log in through your browser with single sign-on (SSO), if the cluster has an
OpenID Connect provider. An SSO session lasts 12 hours.

Each cluster is saved under its host name, or under the name given with --as. To switch to
a saved cluster, pass its name. Without arguments, the command lists the saved clusters.

The environment variables WEIR_ADDR and WEIR_TOKEN override the current cluster and token.`,
		Example: `  # Log in with a token, and save the cluster as "prod"
  weir login TOKEN@10.0.0.1 --as prod

  # Log in with single sign-on
  weir login weir.example.com

  # Switch back to the local development cluster
  weir login dev`,
		Args: cobra.MaximumNArgs(1),
		RunE: opts.run,
	}
	cmd.Flags().StringVar(&opts.name, "as", "", "name under which to save the cluster (default: the host name)")
	return cmd
}

type loginOptions struct{ name string }

func (opts *loginOptions) run(cmd *cobra.Command, args []string) error {
	out := cmd.OutOrStdout()
	known, err := knownClusters()
	if err != nil {
		return err
	}
	if len(args) == 0 {
		return tellClusters(out, known)
	}
	if opts.name != "" {
		if err := checkClusterName(opts.name); err != nil {
			return err
		}
	}
	c, found := known[args[0]]
	if !found {
		if c, err = contextFor(cmd, args[0]); err != nil {
			return err
		}
	}
	c.Name = opts.name
	c.Name = c.label()
	if found && opts.name == "" {
		c.Name = args[0]
	}
	return c.with(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		cluster, err := client.GetCluster(ctx, &weirv1.GetClusterRequest{})
		if err != nil {
			return err
		}
		c.Addresses = addressesOf(c, cluster)
		caller, err := client.GetCaller(ctx, &weirv1.GetCallerRequest{})
		if err != nil {
			return err
		}
		if err := c.use(); err != nil {
			return err
		}
		fmt.Fprintf(out, "The current cluster is now %s.\n", c.Name)
		return tellCaller(out, c, caller)
	})
}

func tellClusters(out io.Writer, known map[string]clusterContext) error {
	current, err := loadContext()
	if err != nil {
		return err
	}
	if len(known) == 0 && len(current.Addresses) == 0 {
		return errNoCluster(current)
	}
	if len(current.Addresses) > 0 {
		known[current.label()] = current
	}
	rows := [][]string{{"", "CLUSTER", "ADDRESS"}}
	for _, name := range slices.Sorted(maps.Keys(known)) {
		mark := ""
		if name == current.label() && len(current.Addresses) > 0 {
			mark = "*"
		}
		rows = append(rows, []string{mark, name, strings.Join(known[name].Addresses, ", ")})
	}
	return table(out, rows)
}

// contextFor returns the cluster that an argument of login names.
func contextFor(cmd *cobra.Command, target string) (clusterContext, error) {
	before, hosts, given := strings.Cut(target, "@")
	if !given {
		before, hosts = "", target
	}
	var c clusterContext
	for host := range strings.SplitSeq(hosts, ",") {
		if host == "" {
			return c, usageError("missing host; pass TOKEN@HOST as printed by 'weir token create'")
		}
		if _, _, err := net.SplitHostPort(host); err != nil {
			host = net.JoinHostPort(strings.Trim(host, "[]"), enroll.Port)
		}
		c.Addresses = append(c.Addresses, host)
	}
	if authority, err := pki.ParseDigest(before); err == nil && given {
		c.Token, err = signIn(cmd, c.Addresses[0], authority)
		return c, err
	}
	if !given {
		var err error
		c.Token, err = signIn(cmd, c.Addresses[0], "")
		return c, err
	}
	c.Token = before
	return c, nil
}

func newLogoutCommand() *cobra.Command {
	var opts logoutOptions
	cmd := &cobra.Command{
		Use:   "logout",
		Short: "Log out of the current cluster",
		Long: `Delete the token that 'weir login' saved on this machine. The token stays valid on other
machines unless you pass --revoke.`,
		Example: `  weir logout
  weir logout --revoke`,
		Args: cobra.NoArgs,
		RunE: opts.run,
	}
	cmd.Flags().BoolVar(&opts.end, "revoke", false, "also revoke the token")
	aliasFlag(cmd.Flags(), "revoke", "end")
	return cmd
}

type logoutOptions struct{ end bool }

func (opts *logoutOptions) run(cmd *cobra.Command, _ []string) error {
	path, err := contextPath()
	if err != nil {
		return err
	}
	c, err := readContext(path)
	if errors.Is(err, os.ErrNotExist) || err == nil && c.Name == "" {
		return usageError("not logged in")
	} else if err != nil {
		return err
	}
	if token, err := pki.ParseToken(c.Token); err == nil && opts.end {
		if err := c.with(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
			_, err := client.RemoveToken(ctx, &weirv1.RemoveTokenRequest{Id: token.ID})
			return err
		}); err != nil {
			return err
		}
	}
	folder, err := clustersFolder()
	if err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(folder, c.Name+".json")); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err := os.Remove(path); err != nil {
		return err
	}
	fmt.Fprintf(cmd.OutOrStdout(), "logged out of %s\n", c.Name)
	others, err := knownClusters()
	for _, name := range slices.Sorted(maps.Keys(others)) {
		fmt.Fprintf(cmd.OutOrStdout(), "  switch cluster   weir login %s\n", shell.Quote(name))
	}
	return err
}

func newWhoamiCommand() *cobra.Command {
	var format outputFormat
	cmd := &cobra.Command{
		Use:     "whoami",
		Short:   "Show the current user, cluster and roles",
		Example: "  weir whoami",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := loadContext()
			if err != nil {
				return err
			}
			return c.with(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
				caller, err := client.GetCaller(ctx, &weirv1.GetCallerRequest{})
				if err != nil {
					return err
				}
				return format.write(cmd.OutOrStdout(), caller, func(w io.Writer) error { return tellCaller(w, c, caller) })
			})
		},
	}
	addOutputFlag(cmd, &format)
	return cmd
}

func tellCaller(w io.Writer, c clusterContext, caller *weirv1.GetCallerResponse) error {
	rows := [][]string{{"user", orDash(caller.GetUser())}, {"cluster", c.label() + " at " + strings.Join(c.Addresses, ", ")}}
	if token, err := pki.ParseToken(c.Token); err == nil {
		rows = append(rows, []string{"cluster key", string(token.Authority)})
	}
	if caller.GetToken() == "" {
		rows = append(rows, []string{"token", "the cluster secret"})
	} else {
		rows = append(rows, []string{"token", caller.Token + ", valid " + formatExpiry(caller.GetExpiresAt())})
	}
	if caller.GetEverywhere() > 0 {
		rows = append(rows, []string{rbac.Cluster, rbac.Right(caller.Everywhere).String()})
	}
	for _, team := range slices.Sorted(maps.Keys(caller.GetRights())) {
		rows = append(rows, []string{"team " + team, rbac.Right(caller.Rights[team]).String()})
	}
	if caller.GetEverywhere() == 0 && len(caller.GetRights()) == 0 {
		rows = append(rows, []string{"teams", "none; ask an admin to run 'weir team add TEAM " + caller.GetUser() + "'"})
	}
	return table(w, rows)
}
