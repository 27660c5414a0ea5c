package access

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/workflow/notify"
)

// NewNotifyCommand returns the command 'weir notify'.
func NewNotifyCommand() *cobra.Command {
	list := func(ctx context.Context, client weirv1.ControlClient, _ []string) (output.List, error) {
		response, err := client.ListDestinations(ctx, &weirv1.ListDestinationsRequest{})
		return listDestinations(response.GetDestinations()), err
	}
	return cmdline.NewGroup("notify", "Manage webhook destinations, and inspect notifications",
		newAddDestinationCommand(),
		cmdline.WithExamples(cmdline.NewList("ls", "List the destinations that your teams may use", cobra.NoArgs, list), "weir notify ls"),
		newNotificationLogCommand(),
		&cobra.Command{
			Use: "test NAME", Short: "Send a test message to a destination", Example: "  weir notify test oncall", Args: cobra.ExactArgs(1),
			RunE: cmdline.Connected(testDestination),
		},
		newRemoveDestinationCommand(),
	)
}

type addDestinationOptions struct {
	file, format, consoleURL, secretFile string
	teams                                []string
	sign                                 bool
}

func newAddDestinationCommand() *cobra.Command {
	var opts addDestinationOptions
	cmd := &cobra.Command{
		Use:   "add NAME",
		Short: "Create or replace a webhook destination",
		Long: `Allow notifications to a webhook. This requires the admin role in the whole cluster.
Workflows and deployments then reference the destination by name:

  notify:
    - to: oncall

The URL is read from --file, standard input or a prompt, because it often contains a secret.
It is stored encrypted and is never displayed. Adding an existing name replaces all its
settings, and its pending notifications go to the new URL.`,
		Example: `  weir notify add oncall --format slack
  weir notify add pager --file url.txt --sign --teams vision,ranking`,
		Args: func(cmd *cobra.Command, args []string) error {
			if strings.Contains(strings.Join(args, " "), "://") {
				return exitcode.Usagef("the URL must not be an argument, which other users of this machine can see; " +
					"type it at the prompt, pass --file, or pipe it to standard input")
			}
			return cobra.ExactArgs(1)(cmd, args)
		},
		RunE: opts.run,
	}
	flags := cmd.Flags()
	flags.StringVar(&opts.file, "file", "", "read the URL from this file")
	flags.StringVar(&opts.format, "format", notify.FormatJSON, "payload format: json or slack")
	flags.StringSliceVar(&opts.teams, "teams", nil, "`teams` that may use the destination (default: all)")
	flags.BoolVar(&opts.sign, "sign", false, "sign requests with HMAC-SHA256 (Standard Webhooks), and print the new signing secret once")
	flags.StringVar(&opts.secretFile, "signing-secret-file", "", "sign requests with the existing secret (whsec_...) in this file")
	flags.StringVar(&opts.consoleURL, "console-url", "", "base URL of the links in messages, such as https://weir.example.com (default: the leader's address)")
	cmd.MarkFlagsMutuallyExclusive("sign", "signing-secret-file")
	return cmd
}

func (opts *addDestinationOptions) run(cmd *cobra.Command, args []string) error {
	url, err := readSecret(cmd, "the URL of "+args[0], opts.file)
	if err != nil {
		return err
	}
	request := &weirv1.PutDestinationRequest{
		RequestId: cmdline.NewRequestID(), Name: args[0], Url: strings.TrimSpace(string(url)),
		Format: opts.format, Teams: opts.teams, ConsoleUrl: opts.consoleURL,
	}
	if opts.sign {
		key := make([]byte, 32)
		_, _ = rand.Read(key) // never fails
		request.SigningSecret = notify.SecretPrefix + base64.StdEncoding.EncodeToString(key)
	} else if opts.secretFile != "" {
		secret, err := readSecret(cmd, "the signing secret", opts.secretFile)
		if err != nil {
			return err
		}
		request.SigningSecret = string(secret)
	}
	return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		response, err := client.PutDestination(ctx, request)
		if err != nil {
			return err
		}
		outcome := "created"
		if response.GetReplaced() {
			outcome = "replaced"
		}
		text := fmt.Sprintf("%s destination %s; try it with 'weir notify test %[2]s', and use it with 'notify: [{to: %[2]s}]'", outcome, args[0])
		if opts.sign {
			text += "\nsigning secret (shown only once): " + request.SigningSecret
		}
		return output.Println(cmd.OutOrStdout(), text)
	})
}

func listDestinations(destinations []*weirv1.Destination) output.List {
	l := output.List{
		Value: output.Messages(destinations), EmptyMessage: "no destinations; an admin creates one with 'weir notify add NAME'",
		Header: []string{"DESTINATION", "FORMAT", "TEAMS", "PENDING", "DELIVERED", "FAILED", "DROPPED", "HOST", "PROBLEM"},
	}
	for _, d := range destinations {
		format, teams, problem := d.GetFormat(), "all", d.GetError()
		if d.GetSigned() {
			format += ", signed"
		}
		if d.GetRestricted() {
			teams = cmp.Or(strings.Join(d.GetTeams(), ","), "none")
		}
		if d.GetLost() {
			problem = "the URL was lost; add it again"
		}
		row := []string{d.GetName(), format, teams, strconv.Itoa(int(d.GetPending())), "-", "-", "-", "-", output.OrDash(problem)}
		if d.GetOrigin() != "" { // Only callers with a cluster-wide role get the origin.
			copy(row[4:], []string{humanize.Count(d.GetDelivered()), humanize.Count(d.GetFailed()), humanize.Count(d.GetDropped()), d.GetOrigin()})
		}
		l.Rows = append(l.Rows, row)
	}
	return l
}

func newNotificationLogCommand() *cobra.Command {
	request := new(weirv1.ListNotificationsRequest)
	var cmd *cobra.Command
	list := func(ctx context.Context, client weirv1.ControlClient, args []string) (output.List, error) {
		request.Destination = cmp.Or(args...)
		response, err := client.ListNotifications(ctx, request)
		if shown := len(response.GetNotifications()); shown < int(response.GetTotal()) {
			fmt.Fprintf(cmd.ErrOrStderr(), "showing the newest %d of %d notifications; see --limit\n", shown, response.GetTotal())
		}
		return listNotifications(response.GetNotifications(), time.Now()), err
	}
	cmd = cmdline.NewList("log [DESTINATION]", "List pending and recent notifications of your teams", cobra.MaximumNArgs(1), list)
	cmd.Flags().StringVar(&request.State, "state", "", "only notifications that are "+humanize.List(notify.States, "or"))
	cmd.Flags().Uint32Var(&request.Limit, "limit", 100, "maximum number of notifications, up to 1000")
	return cmdline.WithExamples(cmd, "weir notify log", "weir notify log oncall --state failed")
}

func listNotifications(notifications []*weirv1.Notification, now time.Time) output.List {
	l := output.List{
		Value: output.Messages(notifications), EmptyMessage: "no notifications", DefaultColumns: 6,
		Header: []string{"WHEN", "DESTINATION", "STATE", "ATTEMPTS", "MESSAGE", "PROBLEM", "EVENT", "ID"},
	}
	for _, n := range notifications {
		l.Rows = append(l.Rows, []string{
			output.Age(n.GetTime(), now), n.GetDestination(), n.GetState(), strconv.Itoa(int(n.GetAttempts())),
			n.GetTitle(), output.OrDash(n.GetError()), n.GetEvent(), n.GetId(),
		})
	}
	return l
}

func testDestination(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
	response, err := client.TestDestination(ctx, &weirv1.TestDestinationRequest{Name: args[0]})
	if err != nil {
		return err
	}
	if response.GetError() != "" {
		return fmt.Errorf("destination %s: %s", args[0], response.GetError())
	}
	return output.Printf(cmd.OutOrStdout(), "delivered a test message to %s in %.0f ms\n", args[0], 1000*response.GetSeconds())
}

func newRemoveDestinationCommand() *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use: "rm NAME", Short: "Remove a destination", Example: "  weir notify rm oncall", Args: cobra.ExactArgs(1),
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
			request := &weirv1.RemoveDestinationRequest{RequestId: cmdline.NewRequestID(), Name: args[0], Force: force}
			if _, err := client.RemoveDestination(ctx, request); err != nil {
				return err
			}
			return output.Printf(cmd.OutOrStdout(), "removed destination %s\n", args[0])
		}),
	}
	cmd.Flags().BoolVar(&force, "force", false, "remove it even if it is in use; runs continue, and their notifications are dropped")
	return cmd
}
