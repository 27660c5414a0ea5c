package access

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/internal/security/rbac"
)

// NewTeamCommand returns the command 'weir team'.
func NewTeamCommand() *cobra.Command {
	list := func(ctx context.Context, client weirv1.ControlClient, _ []string) (output.List, error) {
		response, err := client.ListTeams(ctx, &weirv1.ListTeamsRequest{})
		return listTeams(response), err
	}
	cmd := cmdline.NewGroup("team", "Manage teams, their members and roles (RBAC)",
		cmdline.WithExamples(cmdline.NewList("ls", "List teams and their members", cobra.NoArgs, list), "weir team ls"),
		newTeamAddCommand(), newTeamSetCommand(), newTeamRemoveCommand())
	cmd.Long = `Manage teams and role-based access control (RBAC).

Every run, model, dataset, deployment, schedule and secret belongs to a team and is hidden
from other teams. Resources that were created before teams were introduced belong to the
team named "` + rbac.DefaultTeam + `".

Each member has one role in a team. Each role includes the ones listed before it:
  viewer       read everything except secrets
  submitter    run workflows and modify their own work
  operator     modify other members' work, and deploy models
  admin        manage the team's members and secrets

To grant a cluster-wide (global) role, use the reserved team name "` + rbac.Cluster + `".
A cluster-wide role covers all teams, nodes, users and storage.

With single sign-on, you can also grant membership by OpenID Connect claim. For example, add
'groups=ml' as a member to include everyone in the identity provider's "ml" group.`
	return cmd
}

func listTeams(response *weirv1.ListTeamsResponse) output.List {
	l := output.List{Value: output.Messages(response.GetTeams()), EmptyMessage: "you are not a member of any team", Header: []string{"TEAM", "MEMBER", "ROLE"}}
	inTeam := make(map[string]bool)
	for _, team := range response.GetTeams() {
		for _, member := range slices.Sorted(maps.Keys(team.GetMembers())) {
			inTeam[member] = true
			l.Rows = append(l.Rows, []string{team.GetName(), member, rbac.Role(team.Members[member]).String()})
		}
		if len(team.GetMembers()) == 0 {
			l.Rows = append(l.Rows, []string{team.GetName(), "-", "-"})
		}
	}
	for _, user := range response.GetPeople() {
		if !inTeam[user.GetName()] {
			l.Rows = append(l.Rows, []string{"-", user.GetName(), "-"})
		}
	}
	return l
}

// changeMembers assigns a role in a team to each member and prints the result.
func changeMembers(cmd *cobra.Command, team string, members []string, role rbac.Role) error {
	return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		for _, member := range members {
			response, err := client.ChangeTeam(ctx, &weirv1.ChangeTeamRequest{Team: team, Member: member, Right: weirv1.Right(role)})
			if err != nil {
				return err
			}
			fmt.Fprintf(cmd.OutOrStdout(), "%s is now %s in %s\n%s", member, role, team, describeSuspended(response.GetSuspendedSchedules()))
		}
		return nil
	})
}

// describeSuspended returns a line for each schedule that a change of roles has suspended.
func describeSuspended(schedules []string) string {
	var text strings.Builder
	for _, name := range schedules {
		fmt.Fprintf(&text, "  schedule %s is suspended; a team member can restart it with 'weir schedule take-over %[1]s'\n", name)
	}
	return text.String()
}

func newTeamAddCommand() *cobra.Command {
	var opts teamAddOptions
	cmd := &cobra.Command{
		Use:   "add TEAM [MEMBER...]",
		Short: "Create a team, or add groups or existing users to it",
		Example: `  weir team add vision
  weir team add vision anna bob
  weir team add vision groups=vision-leads --role admin`,
		Args: cobra.MinimumNArgs(1),
		RunE: opts.run,
	}
	cmd.Flags().StringVar(&opts.role, "role", rbac.Submitter.String(), "role of the new members: viewer, submitter, operator or admin")
	return cmd
}

type teamAddOptions struct{ role string }

func (opts *teamAddOptions) run(cmd *cobra.Command, args []string) error {
	parsed, err := rbac.ParseRole(opts.role)
	if err != nil {
		return exitcode.Usagef("--role: %w", err)
	}
	if len(args) > 1 {
		return changeMembers(cmd, args[0], args[1:], parsed)
	}
	return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		if _, err := client.ChangeTeam(ctx, &weirv1.ChangeTeamRequest{Team: args[0]}); err != nil {
			return err
		}
		return output.Printf(cmd.OutOrStdout(), "team %s is ready\n  add an existing user   weir team add %[1]s NAME\n"+
			"  add a new user         weir token create --user NAME --team %[1]s\n", args[0])
	})
}

func newTeamSetCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "set TEAM MEMBER ROLE",
		Short:   "Change a member's role",
		Example: "  weir team set vision anna operator\n  weir team set " + rbac.Cluster + " anna admin",
		Args:    cobra.ExactArgs(3),
		RunE: func(cmd *cobra.Command, args []string) error {
			role, err := rbac.ParseRole(args[2])
			if err != nil {
				return exitcode.Usagef("%w", err)
			}
			return changeMembers(cmd, args[0], args[1:2], role)
		},
	}
}

func newTeamRemoveCommand() *cobra.Command {
	var opts teamRemoveOptions
	cmd := &cobra.Command{
		Use:   "rm TEAM [MEMBER...]",
		Short: "Remove members from a team, or remove a team or a user",
		Long: `Remove members from a team. If you specify no members, the team itself is removed. Its
resources are kept, but only cluster admins can see them until a team with the same name is
created.

With --user, remove a user from all teams and from the cluster, and revoke their tokens
and the join tokens that they have created.

Schedules of removed members are suspended until a team member takes them over; the output
lists them.`,
		Example: `  weir team rm vision bob
  weir team rm vision
  weir team rm --user bob`,
		RunE: opts.run,
	}
	cmd.Flags().StringVar(&opts.user, "user", "", "user to remove from the cluster")
	cmd.Flags().BoolVar(&opts.keepJoinTokens, "keep-join-tokens", false, "with --user: keep the user's join tokens valid, such as those in machine images")
	return cmd
}

type teamRemoveOptions struct {
	user           string
	keepJoinTokens bool
}

func (opts *teamRemoveOptions) run(cmd *cobra.Command, args []string) error {
	if (len(args) == 0) == (opts.user == "") {
		return exitcode.Usagef("pass either a team or --user NAME")
	}
	return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		out := cmd.OutOrStdout()
		if opts.user != "" {
			response, err := client.RemovePerson(ctx, &weirv1.RemovePersonRequest{Person: opts.user, KeepJoinTokens: opts.keepJoinTokens})
			if err != nil {
				return err
			}
			return output.Printf(out, "removed user %s\n%s%s",
				opts.user, describeSuspended(response.GetSuspendedSchedules()), describeJoinTokens(response))
		}
		if len(args) == 1 {
			response, err := client.ChangeTeam(ctx, &weirv1.ChangeTeamRequest{Team: args[0], Removed: true})
			if err != nil {
				return err
			}
			return output.Printf(out, "removed team %s\n%s", args[0], describeSuspended(response.GetSuspendedSchedules()))
		}
		var suspended []string
		for _, member := range args[1:] {
			response, err := client.ChangeTeam(ctx, &weirv1.ChangeTeamRequest{Team: args[0], Member: member, Removed: true})
			if err != nil {
				fmt.Fprint(out, describeSuspended(suspended))
				return err
			}
			suspended = append(suspended, response.GetSuspendedSchedules()...)
		}
		return output.Printf(out, "removed %s from team %s\n%s", strings.Join(args[1:], ", "), args[0], describeSuspended(suspended))
	})
}

// describeJoinTokens returns a line about the join tokens that a removed user has created, or "".
func describeJoinTokens(response *weirv1.RemovePersonResponse) string {
	if revoked := response.GetRevokedJoinTokens(); len(revoked) > 0 {
		return fmt.Sprintf("revoked the user's join tokens %s; machines that have joined stay\n", strings.Join(revoked, ", "))
	}
	if kept := response.GetJoinTokens(); len(kept) > 0 {
		return fmt.Sprintf("machines can still join with the user's join tokens; revoke them with 'weir token rm %s'\n", strings.Join(kept, " "))
	}
	return ""
}
