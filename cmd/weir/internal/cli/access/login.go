// Package access implements the commands that authenticate users and manage their access: login, logout, whoami, token,
// team, secret, console and api.
//
// The saved logins themselves belong to package login.
package access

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
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/host/shell"
	"github.com/weir-ml/weir/internal/security/enroll"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/security/rbac"
)

// NewLoginCommand returns the command 'weir login'.
func NewLoginCommand() *cobra.Command {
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
	saved, err := login.Saved()
	if err != nil {
		return err
	}
	if len(args) == 0 {
		return printClusters(out, saved)
	}
	if opts.name != "" {
		if err := login.CheckName(opts.name); err != nil {
			return err
		}
	}
	c, found := saved[args[0]]
	if !found {
		if c, err = resolveLoginTarget(cmd, args[0]); err != nil {
			return err
		}
	}
	c.Name = opts.name
	c.Name = c.Label()
	if found && opts.name == "" {
		c.Name = args[0]
	}
	return c.With(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		cluster, err := client.GetCluster(ctx, &weirv1.GetClusterRequest{})
		if err != nil {
			return err
		}
		c.Addresses = login.CoordinatorAddresses(c, cluster)
		caller, err := client.GetCaller(ctx, &weirv1.GetCallerRequest{})
		if err != nil {
			return err
		}
		if err := c.MakeCurrent(); err != nil {
			return err
		}
		fmt.Fprintf(out, "The current cluster is now %s.\n", c.Name)
		return printCaller(out, c, caller)
	})
}

func printClusters(out io.Writer, saved map[string]login.Cluster) error {
	current, err := login.Load()
	if err != nil {
		return err
	}
	if len(saved) == 0 && len(current.Addresses) == 0 {
		return login.UnreachableError(current)
	}
	if len(current.Addresses) > 0 {
		saved[current.Label()] = current
	}
	rows := [][]string{{"", "CLUSTER", "ADDRESS"}}
	for _, name := range slices.Sorted(maps.Keys(saved)) {
		marker := ""
		if name == current.Label() && len(current.Addresses) > 0 {
			marker = "*"
		}
		rows = append(rows, []string{marker, name, strings.Join(saved[name].Addresses, ", ")})
	}
	return output.Table(out, rows)
}

// resolveLoginTarget returns the cluster that an argument of login names. If the argument has no token, it obtains one
// through the browser.
func resolveLoginTarget(cmd *cobra.Command, target string) (login.Cluster, error) {
	credential, hosts, hasCredential := strings.Cut(target, "@")
	if !hasCredential {
		credential, hosts = "", target
	}
	var c login.Cluster
	for host := range strings.SplitSeq(hosts, ",") {
		if host == "" {
			return c, exitcode.Usagef("missing host; pass TOKEN@HOST as printed by 'weir token create'")
		}
		if _, _, err := net.SplitHostPort(host); err != nil {
			host = net.JoinHostPort(strings.Trim(host, "[]"), enroll.Port)
		}
		c.Addresses = append(c.Addresses, host)
	}
	if authority, err := pki.ParseDigest(credential); err == nil || !hasCredential { // Without a credential, authority is empty.
		c.Token, err = browserLogin(cmd, c.Addresses[0], authority)
		return c, err
	}
	c.Token = credential
	return c, nil
}

// NewLogoutCommand returns the command 'weir logout'.
func NewLogoutCommand() *cobra.Command {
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
	cmd.Flags().BoolVar(&opts.revoke, "revoke", false, "also revoke the token")
	return cmd
}

type logoutOptions struct{ revoke bool }

func (opts *logoutOptions) run(cmd *cobra.Command, _ []string) error {
	path, err := login.Path()
	if err != nil {
		return err
	}
	c, err := login.Read(path)
	if errors.Is(err, os.ErrNotExist) || (err == nil && c.Name == "") {
		return exitcode.Usagef("not logged in")
	} else if err != nil {
		return err
	}
	if token, err := pki.ParseToken(c.Token); err == nil && opts.revoke {
		if err := c.With(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
			_, err := client.RemoveToken(ctx, &weirv1.RemoveTokenRequest{Id: token.ID})
			return err
		}); err != nil {
			return err
		}
	}
	dir, err := login.SavedDir()
	if err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(dir, c.Name+".json")); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err := os.Remove(path); err != nil {
		return err
	}
	fmt.Fprintf(cmd.OutOrStdout(), "logged out of %s\n", c.Name)
	others, err := login.Saved()
	for _, name := range slices.Sorted(maps.Keys(others)) {
		fmt.Fprintf(cmd.OutOrStdout(), "  switch cluster   weir login %s\n", shell.Quote(name))
	}
	return err
}

// NewWhoamiCommand returns the command 'weir whoami'.
func NewWhoamiCommand() *cobra.Command {
	var format output.Format
	cmd := &cobra.Command{
		Use:     "whoami",
		Short:   "Show the current user, cluster and roles",
		Example: "  weir whoami",
		Args:    cobra.NoArgs,
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, _ []string) error {
			caller, err := client.GetCaller(ctx, &weirv1.GetCallerRequest{})
			if err != nil {
				return err
			}
			return format.Write(cmd.OutOrStdout(), caller, func(w io.Writer) error { return printCaller(w, login.FromContext(ctx), caller) })
		}),
	}
	output.AddFlag(cmd, &format)
	return cmd
}

func printCaller(w io.Writer, c login.Cluster, caller *weirv1.GetCallerResponse) error {
	rows := [][]string{{"user", output.OrDash(caller.GetUser())}, {"cluster", c.Label() + " at " + strings.Join(c.Addresses, ", ")}}
	if token, err := pki.ParseToken(c.Token); err == nil {
		rows = append(rows, []string{"cluster key", string(token.Authority)})
	}
	if caller.GetToken() == "" {
		rows = append(rows, []string{"token", "the cluster secret"})
	} else {
		rows = append(rows, []string{"token", caller.Token + ", valid " + formatExpiry(caller.GetExpiresAt())})
	}
	if caller.GetEverywhere() > 0 {
		rows = append(rows, []string{rbac.Cluster, rbac.Role(caller.Everywhere).String()})
	}
	for _, team := range slices.Sorted(maps.Keys(caller.GetRights())) {
		rows = append(rows, []string{"team " + team, rbac.Role(caller.Rights[team]).String()})
	}
	if caller.GetEverywhere() == 0 && len(caller.GetRights()) == 0 {
		rows = append(rows, []string{"teams", "none; ask an admin to run 'weir team add TEAM " + caller.GetUser() + "'"})
	}
	return output.Table(w, rows)
}
