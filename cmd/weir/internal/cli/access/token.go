package access

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/internal/security/rbac"
)

// NewTokenCommand returns the command 'weir token'.
func NewTokenCommand() *cobra.Command {
	list := func(ctx context.Context, client weirv1.ControlClient, args []string) (output.List, error) {
		response, err := client.ListTokens(ctx, &weirv1.ListTokensRequest{Person: cmdline.OptionalArg(args)})
		return listTokens(response.GetTokens(), time.Now()), err
	}
	return cmdline.NewGroup("token", "Manage access tokens for users and service accounts",
		newTokenCreateCommand(),
		cmdline.WithExamples(cmdline.NewList("ls [USER]", "List your tokens and other tokens that you can revoke", cobra.MaximumNArgs(1), list),
			"weir token ls", "weir token ls anna"),
		newTokenRemoveCommand())
}

func newTokenCreateCommand() *cobra.Command {
	var opts tokenCreateOptions
	cmd := &cobra.Command{
		Use:   "create",
		Short: "Create a token for yourself, another user or a service account",
		Long: `Create a token and print a 'weir login' command that contains it. The token is shown only
once. Programs pass the token in the environment variable WEIR_TOKEN.

If the user does not exist yet, the command creates the user and adds them to the team given
by --team, with the role given by --role. For an existing user, these flags limit the token's
scope. Cluster admins can create tokens for anyone. Team admins can create tokens for the
members of their team.

The roles are viewer (read), submitter (run workflows), operator (deploy, and modify other
users' runs) and admin. '--team ` + rbac.Cluster + `' grants the role cluster-wide, including node
and user management.`,
		Example: `  # Add a user to a team
  weir token create --user anna --team vision

  # Create a service account whose token never expires
  weir token create --user nightly --role submitter --ttl never --note "nightly build"

  # Add a cluster admin
  weir token create --user eve --team ` + rbac.Cluster + ` --role admin

  # Create a read-only token for yourself
  weir token create --role viewer --note dashboard`,
		Args: cobra.NoArgs,
		RunE: opts.run,
	}
	flags := cmd.Flags()
	flags.StringVar(&opts.request.Person, "user", "", "user or service account that owns the token (default: you)")
	flags.StringVar(&opts.role, "role", "",
		"viewer, submitter, operator or admin: the role of a new user (default: submitter), or the highest role that an existing user's token can use")
	flags.StringVar(&opts.request.Team, "team", "", "team in which the role applies")
	flags.StringVar(&opts.request.Note, "note", "", "description of the token's purpose")
	flags.Var(&opts.ttl, "ttl", "how long the token is valid, such as 30d, 12h or never")
	output.AddFlag(cmd, &opts.format)
	return cmd
}

type tokenCreateOptions struct {
	request weirv1.CreateTokenRequest
	role    string
	ttl     cmdline.Lifetime
	format  output.Format
}

func (opts *tokenCreateOptions) run(cmd *cobra.Command, _ []string) error {
	if err := opts.format.Validate(); err != nil {
		return err
	}
	if opts.role != "" {
		parsed, err := rbac.ParseRole(opts.role)
		if err != nil {
			return exitcode.Usagef("--role: %w", err)
		}
		opts.request.Right = weirv1.Right(parsed)
	}
	opts.request.Lifetime = opts.ttl.Proto()
	return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		response, err := client.CreateToken(ctx, &opts.request)
		if err != nil {
			return err
		}
		command, err := loginCommandLine(ctx, client, login.FromContext(ctx), response.GetToken())
		if err != nil {
			return err
		}
		out := cmd.OutOrStdout()
		return opts.format.Write(out, response, func(w io.Writer) error {
			info := response.GetAbout()
			return output.Printf(w, "Login command for %s (shown only once):\n\n  %s\n\nToken %s is valid %s.\n",
				info.GetPerson(), command, info.GetId(), formatExpiry(info.GetExpiresAt()))
		})
	})
}

// loginCommandLine returns the 'weir login' command for a token.
func loginCommandLine(ctx context.Context, client weirv1.ControlClient, c login.Cluster, token string) (string, error) {
	cluster, err := client.GetCluster(ctx, &weirv1.GetClusterRequest{})
	if err != nil {
		return "", err
	}
	return "weir login " + token + "@" + strings.Join(login.CoordinatorAddresses(c, cluster), ","), nil
}

func formatExpiry(expiresAt *timestamppb.Timestamp) string {
	if expiresAt == nil {
		return "until revoked"
	}
	return "until " + expiresAt.AsTime().Local().Format("2 January 2006, 15:04")
}

func listTokens(tokens []*weirv1.PersonToken, now time.Time) output.List {
	l := output.List{
		Value: output.Messages(tokens), EmptyMessage: "no tokens; create one with 'weir token create --user NAME'",
		Header: []string{"TOKEN", "USER", "EXPIRES IN", "SCOPE", "NOTE", "AGE", "BY"}, DefaultColumns: 5,
	}
	for _, token := range tokens {
		expiresIn, scope := "never", "all roles"
		if token.GetExpiresAt() != nil {
			expiresIn = output.Duration(token.ExpiresAt.AsTime().Sub(now))
		}
		if token.GetAtMost() > 0 {
			scope = rbac.Role(token.GetAtMost()).String()
		}
		if token.GetTeam() != "" {
			scope += " in " + token.GetTeam()
		}
		l.Rows = append(l.Rows, []string{
			token.GetId(), token.GetPerson(), expiresIn, scope, output.OrDash(token.GetNote()),
			output.Age(token.GetCreatedAt(), now), output.OrDash(token.GetCreatedBy()),
		})
	}
	return l
}

func newTokenRemoveCommand() *cobra.Command {
	var opts tokenRemoveOptions
	cmd := &cobra.Command{
		Use:   "rm [TOKEN...]",
		Short: "Revoke tokens",
		Long: `Revoke tokens by the IDs that 'weir token ls' shows. Clients that use them are disconnected
immediately, even from open log streams. Runs that they started continue.

The IDs from 'weir node token ls' revoke join tokens. Machines that have joined stay.`,
		Example: `  weir token rm k3j2h1g4

  # Revoke all tokens of a user
  weir token rm --user anna`,
		RunE: opts.run,
	}
	cmd.Flags().StringVar(&opts.user, "user", "", "revoke all tokens of this user or service account")
	return cmd
}

type tokenRemoveOptions struct{ user string }

func (opts *tokenRemoveOptions) run(cmd *cobra.Command, args []string) error {
	if len(args) == 0 && opts.user == "" {
		return exitcode.Usagef("missing token ID; list tokens with 'weir token ls'")
	}
	return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		if opts.user != "" {
			response, err := client.ListTokens(ctx, &weirv1.ListTokensRequest{Person: opts.user})
			if err != nil {
				return err
			}
			if len(response.GetTokens()) == 0 {
				return fmt.Errorf("user %q has no tokens that you can revoke; list tokens with 'weir token ls'", opts.user)
			}
			for _, token := range response.GetTokens() {
				args = append(args, token.GetId())
			}
		}
		for _, id := range args {
			if _, err := client.RemoveToken(ctx, &weirv1.RemoveTokenRequest{Id: id}); err != nil {
				return err
			}
			fmt.Fprintf(cmd.OutOrStdout(), "revoked token %s\n", id)
		}
		return nil
	})
}
