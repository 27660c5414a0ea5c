package cli

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func newAuditCommand() *cobra.Command {
	var opts auditOptions
	cmd := &cobra.Command{
		Use:   "audit",
		Short: "Show the audit log",
		Long: `List API calls that changed something or were denied, newest first. Each audit record has
the user, the token ID, the source address and the target resource. Reads of runs, logs and
models are not recorded. Audit records never contain token values, secrets or workflow specs.
Team admins can see their team's records.

Records are stored under audit/ in the blob store. Each contains the digest of the
previous one, and the command fails if a record was modified or deleted. If the leader
crashes, up to one second of records may be lost.`,
		Example: `  weir admin audit --since 7d
  weir admin audit --user anna -o json
  weir admin audit --refused`,
		Args: cobra.NoArgs,
		RunE: opts.run,
	}
	flags := cmd.Flags()
	flags.Var(&opts.since, "since", "show only records newer than this, such as 7d or 12h")
	flags.StringVar(&opts.request.Person, "user", "", "show only calls by this user or service account")
	aliasFlag(flags, "user", "person")
	flags.BoolVar(&opts.request.Refused, "refused", false, "show only unsuccessful calls: those that were denied or returned an error")
	flags.Uint32VarP(&opts.request.Limit, "limit", "n", 100, "maximum number of records")
	addListFlag(cmd, &opts.format)
	return cmd
}

type auditOptions struct {
	request weirv1.ReadAuditRequest
	since   lifetime
	format  outputFormat
}

func (opts *auditOptions) run(cmd *cobra.Command, _ []string) error {
	if opts.since.given && opts.since.Duration > 0 {
		opts.request.Since = timestamppb.New(time.Now().Add(-opts.since.Duration))
	}
	return withCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		response, err := client.ReadAudit(ctx, &opts.request)
		if err != nil {
			return err
		}
		if err := listAudit(response.GetRecords()).write(cmd.OutOrStdout(), opts.format); err != nil {
			return err
		}
		if response.GetDamage() != "" { // A script has to notice.
			return fmt.Errorf("audit log failed its integrity check: %s", response.Damage)
		}
		return nil
	})
}

func listAudit(records []*weirv1.AuditRecord) listing {
	l := listing{
		value: messages(records), empty: "no matching audit records",
		head: []string{"NUMBER", "TIME", "USER", "ACTION", "SUBJECT", "ERROR", "TEAM", "FROM", "TOKEN"}, narrow: 6,
	}
	for _, r := range records {
		l.rows = append(l.rows, []string{
			strconv.FormatUint(r.GetNumber(), 10), r.GetTime().AsTime().Local().Format("2006-01-02 15:04:05"), orDash(r.GetPerson()), r.GetAction(),
			orDash(cut(r.GetSubject(), 60)), orDash(cut(r.GetProblem(), 60)), orDash(r.GetTeam()), orDash(r.GetAddress()), orDash(r.GetToken()),
		})
	}
	return l
}
