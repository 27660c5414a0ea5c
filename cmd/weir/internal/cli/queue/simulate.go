package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/state/runs/filter"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/schedule/trace"
)

const (
	// Passing historySource as TRACE selects the cluster's finished runs. Passing clusterNodes to --nodes selects the
	// cluster's nodes.
	historySource, clusterNodes = "history", "cluster"
	defaultHistory              = 30 * 24 * time.Hour
)

// simulation holds the arguments and flags of 'weir queue simulate'.
type simulation struct {
	source               string
	settings, nodes      []string
	since                cmdline.Lifetime
	preemptible, groupBy string
	noLimits             bool
	costs                trace.Costs
	format               output.Format
}

func newQueueSimulateCommand() *cobra.Command {
	s := simulation{since: cmdline.Lifetime{Duration: defaultHistory}}
	cmd := &cobra.Command{
		Use:   "simulate TRACE",
		Short: "Compare queue settings by replaying past jobs",
		Long: `Replay past jobs through Weir's scheduler in simulated time, and compare wait times,
utilization and fairness. The command changes nothing, and needs no cluster to replay a file.

TRACE is either "history", for this cluster's finished runs, or a file; "-" reads standard
input. The file can be gzipped. It must be in the Standard Workload Format (SWF), or be the
output of this Slurm command:

  ` + trace.SacctCommand + `

The table has one column per policy:
  recorded   the actual outcome, if the trace has wait times
  fcfs       first come, first served, without priorities or preemption
  backfill   fcfs with EASY backfilling
  defaults   Weir's defaults: fair share, priorities, backfill and preemption
  cluster    this cluster's settings, if TRACE is "history" and they are not the defaults
  FILE       each --settings file

Small jobs are the smallest 50%, and large jobs the largest 10%. Slowdown is the time
from submission to completion divided by the run time (counted as at least 10s).
Utilization is measured from the first submission to the last completion. Fairness is
Jain's index across users or teams, where 1 is perfectly fair. It compares the fraction
of time that their jobs spend running rather than waiting.`,
		Example: `  weir queue simulate history --since 7d --settings quotas.yaml --by team
  weir queue simulate KTH-SP2-1996-2.1-cln.swf.gz --preemptible=50%
  weir queue simulate jobs.txt --nodes 16x64cpu,512GiB,8gpu --nodes 40x32cpu,128GiB`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			s.source = args[0]
			s.defaultCosts(cmd)
			err := s.run(cmd)
			if cmd.Context().Err() != nil {
				return exitcode.ErrInterrupted
			}
			return err
		},
	}
	flags := cmd.Flags()
	flags.StringArrayVar(&s.settings, "settings", nil, "`FILE` with queue settings to simulate (repeatable)")
	flags.StringArrayVar(&s.nodes, "nodes", nil,
		"simulate these `NODES` instead of the trace's, such as 128x32cpu,256GiB,8gpu (repeatable), or \"cluster\" for this cluster's nodes")
	flags.Var(&s.since, "since", "if TRACE is \"history\", replay only runs newer than this, such as 7d or 12h")
	flags.Lookup("since").DefValue = "30d"
	flags.StringVar(&s.preemptible, "preemptible", "", "treat this `FRACTION` of the jobs as preemptible training jobs that checkpoint")
	flags.Lookup("preemptible").NoOptDefVal = "100%"
	flags.DurationVar(&s.costs.Handover, "grace-period", 0,
		"time that a preempted job is given to write a checkpoint (default 30s, or 1s if TRACE is \"history\")")
	flags.DurationVar(&s.costs.Restart, "restart", 0, "time that a preempted job needs to restart (default 30s, or 1s if TRACE is \"history\")")
	flags.BoolVar(&s.noLimits, "no-limits", false, "ignore the jobs' time limits")
	flags.StringVar(&s.groupBy, "by", "", "also show the mean wait time for each `group`: \"team\" or \"user\"")
	output.AddFlag(cmd, &s.format)
	return cmd
}

// defaultCosts sets the preemption costs that no flag specifies. They are lower for the cluster's history, because
// Weir's training jobs checkpoint and restart much faster than most programs.
func (s *simulation) defaultCosts(cmd *cobra.Command) {
	assumed := 30 * time.Second
	if s.source == historySource {
		assumed = time.Second
	}
	if !cmd.Flags().Changed("grace-period") {
		s.costs.Handover = assumed
	}
	if !cmd.Flags().Changed("restart") {
		s.costs.Restart = assumed
	}
}

// check validates the flags and returns the fraction of jobs that --preemptible selects.
func (s *simulation) check() (preemptible float64, err error) {
	number, isPercent := strings.CutSuffix(cmp.Or(s.preemptible, "0"), "%")
	preemptible, err = strconv.ParseFloat(number, 64)
	if isPercent {
		preemptible /= 100
	}
	switch {
	case err != nil || !(preemptible >= 0 && preemptible <= 1):
		return 0, exitcode.Usagef("--preemptible=%s: invalid fraction; use a value such as 30%% or 0.3", s.preemptible)
	case s.groupBy != "" && s.groupBy != "team" && s.groupBy != "user":
		return 0, exitcode.Usagef("--by %s: invalid value; use team or user", s.groupBy)
	case min(s.costs.Handover, s.costs.Restart) < 0 || max(s.costs.Handover, s.costs.Restart) > 24*time.Hour:
		return 0, exitcode.Usagef("--grace-period and --restart must be between 0s and 24h")
	case s.since.IsSet && s.source != historySource:
		return 0, exitcode.Usagef("--since: applies only to 'weir queue simulate history'; a file is always replayed in full")
	}
	return preemptible, s.format.Validate()
}

func (s *simulation) run(cmd *cobra.Command) error {
	ctx := cmd.Context()
	preemptible, err := s.check()
	if err != nil {
		return err
	}
	var custom []trace.Policy
	for _, path := range s.settings {
		settings, err := readQueueSettings(path)
		if err != nil {
			return err
		}
		custom = append(custom, trace.Policy{Name: path, Settings: settings})
	}
	nodes, err := s.resolveNodes(ctx)
	if err != nil {
		return err
	}
	current := schedule.DefaultSettings()
	policies := append(trace.Baselines(), trace.Policy{Name: "defaults", Settings: current})
	var t *trace.Trace
	if s.source == historySource {
		if t, current, err = readHistory(ctx, s.since.Duration); !proto.Equal(current, schedule.DefaultSettings()) {
			policies = append(policies, trace.Policy{Name: "cluster", Settings: current})
		}
	} else {
		t, err = readTrace(ctx, s.source, cmd.InOrStdin())
	}
	if err != nil {
		return err
	}
	if nodes == nil {
		nodes = t.Nodes
	}
	if err := s.checkTrace(t, nodes); err != nil {
		return err
	}
	t.SetNodes(nodes)
	if s.preemptible != "" {
		t.MakePreemptible(preemptible)
	}
	if s.noLimits {
		t.DropLimits()
	}
	for _, policy := range custom { // As with 'weir queue set', a file without this setting keeps the current value.
		policy.Settings.CrossTeamPreemption = cmp.Or(policy.Settings.CrossTeamPreemption, current.GetCrossTeamPreemption())
	}
	policies = append(policies, custom...)
	metrics, err := replayAll(ctx, t, policies, s.costs, cmd.ErrOrStderr())
	if err != nil {
		return err
	}
	c := newComparison(s.source, t, policies, metrics, s.costs)
	return s.format.Write(cmd.OutOrStdout(), c, func(w io.Writer) error { return c.write(w, s.groupBy) })
}

// checkTrace rejects a trace without jobs or nodes.
func (s *simulation) checkTrace(t *trace.Trace, nodes []schedule.Node) error {
	switch {
	case len(t.Jobs) == 0 && len(t.Skipped) > 0:
		return fmt.Errorf("%s: no jobs to replay; skipped: %s", s.source, describeOmissions(t.Skipped))
	case len(t.Jobs) == 0 && s.source == historySource:
		return errors.New("no runs to replay: none that ran tasks finished in this period; increase --since")
	case len(t.Jobs) == 0:
		return fmt.Errorf("%s has no jobs", s.source)
	case len(nodes) > 0:
		return nil
	case t.Format == "sacct":
		return exitcode.Usagef("Slurm's accounting data does not include node sizes; " +
			"add --nodes, such as 128x32cpu,256GiB,8gpu (list them with: sinfo -e -o '%%D %%c %%m %%G')")
	}
	return exitcode.Usagef("%s: header has neither MaxNodes nor MaxProcs; add --nodes, such as 128x32cpu", s.source)
}

// resolveNodes returns the nodes to simulate, or nil to use the nodes of the trace.
func (s *simulation) resolveNodes(ctx context.Context) (nodes []schedule.Node, err error) {
	if !slices.Equal(s.nodes, []string{clusterNodes}) && (len(s.nodes) > 0 || s.source != historySource) {
		if nodes, err = trace.ParseNodes(s.nodes); err != nil {
			return nil, exitcode.Usagef("--nodes: %w", err)
		}
		return nodes, nil
	}
	err = login.WithCluster(ctx, func(ctx context.Context, client weirv1.ControlClient) error {
		response, err := client.ListNodes(ctx, new(weirv1.ListNodesRequest))
		for _, node := range response.GetNodes() {
			if node.Connected && node.DrainedAt == nil {
				nodes = append(nodes, schedule.Node{Name: node.Name, Capacity: schedule.FromProto(node.Capacity), Record: node})
			}
		}
		return err
	})
	if err == nil && len(nodes) == 0 {
		err = errors.New("the cluster has no ready nodes; specify nodes with --nodes, such as 4x32cpu,256GiB")
	}
	return nodes, err
}

// readHistory returns a trace of recently finished runs, and the cluster's queue settings. since is how far back the
// trace goes; 0 means all runs.
func readHistory(ctx context.Context, since time.Duration) (t *trace.Trace, settings *weirv1.QueueSettings, err error) {
	from := time.Unix(0, 0)
	if since > 0 {
		from = time.Now().Add(-since)
	}
	var history trace.History
	err = login.WithCluster(ctx, func(ctx context.Context, client weirv1.ControlClient) error {
		shares, err := client.ShowShares(ctx, new(weirv1.ShowSharesRequest))
		if err != nil {
			return err
		}
		settings = shares.GetSettings()
		ended := filter.Filter{Conditions: []filter.Condition{filter.Since(filter.Ended, from)}}
		// Ascending end time keeps pagination stable while more runs finish.
		request := &weirv1.ListRunsRequest{Summaries: true, Whole: true, Children: true, Filter: ended.String(), Order: "ended asc", Limit: 1000}
		for {
			page, err := client.ListRuns(ctx, request)
			if err != nil {
				return err
			}
			for _, run := range page.GetRuns() {
				if err := history.Add(run); err != nil {
					return err
				}
			}
			request.PageToken = page.GetNextPageToken()
			if request.PageToken == "" {
				return nil
			}
		}
	})
	return history.Trace(), settings, err
}

func readTrace(ctx context.Context, path string, stdin io.Reader) (*trace.Trace, error) {
	if path == "-" {
		if output.IsTerminal(stdin) {
			return nil, exitcode.Usagef("standard input is a terminal; pipe in a trace, or pass a file")
		}
		return trace.Read("standard input", cancelableReader{ctx.Err, stdin})
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("%w; pass a trace file, or %q for this cluster's runs", err, historySource)
	}
	defer file.Close()
	return trace.Read(path, cancelableReader{ctx.Err, file})
}

// cancelableReader fails reads once cause returns an error.
type cancelableReader struct {
	cause func() error
	io.Reader
}

func (r cancelableReader) Read(p []byte) (int, error) {
	if err := r.cause(); err != nil {
		return 0, err
	}
	return r.Reader.Read(p)
}

// replayAll replays the trace under all policies in parallel and returns their results. It shows progress if status is
// a terminal.
func replayAll(ctx context.Context, t *trace.Trace, policies []trace.Policy, costs trace.Costs, status io.Writer) ([]trace.Metrics, error) {
	var started atomic.Int64
	metrics := make([]trace.Metrics, len(policies))
	done := make(chan error)
	go func() {
		group, ctx := errgroup.WithContext(ctx)
		group.SetLimit(runtime.GOMAXPROCS(0))
		for i, policy := range policies {
			group.Go(func() error {
				outcomes, err := policy.Replay(ctx, t, costs, func(n int) { started.Add(int64(n)) })
				if err == nil {
					metrics[i] = trace.Measure(t, outcomes)
				}
				return err
			})
		}
		done <- group.Wait()
	}()
	if !output.IsTerminal(status) || os.Getenv("TERM") == "dumb" {
		return metrics, <-done
	}
	ticks := time.Tick(250 * time.Millisecond)
	for {
		select {
		case <-ticks:
			fmt.Fprintf(status, "\r\x1b[Kreplaying: %d %%", 100*started.Load()/int64(len(policies)*len(t.Jobs)))
		case err := <-done:
			fmt.Fprint(status, "\r\x1b[K")
			return metrics, err
		}
	}
}
