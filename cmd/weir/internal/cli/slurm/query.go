package slurm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/user"
	"strconv"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/slurm/format"
	"github.com/weir-ml/weir/internal/security/rbac"
)

func squeueCommand() command {
	return command{
		name: "squeue", usage: "[OPTIONS]", short: "List pending and running jobs", options: format.QueueOptions,
		examples:    []string{"weir squeue --me", "weir squeue --start"},
		description: "Workflow runs are listed as jobs too; the job ID is the run number.\n'weir queue why ID' explains in detail why a job is pending.",
		run: func(ctx context.Context, inv *invocation) error {
			queue, err := format.NewQueue(inv.Line)
			if err != nil {
				return err
			}
			err = inv.print(ctx, queue.Warnings(), func(ctx context.Context, client weirv1.ControlClient, view format.View) (string, error) {
				jobs, err := listJobs(ctx, client, queue.Request(view))
				if err != nil {
					return "", err
				}
				return queue.Print(jobs, view)
			})
			if errors.Is(err, format.ErrUnknownJob) {
				return inv.failf("%v", err)
			}
			return err
		},
	}
}

func sinfoCommand() command {
	return command{
		name: "sinfo", usage: "[OPTIONS]", short: "List partitions and nodes", options: format.InfoOptions,
		examples:    []string{"weir sinfo", "weir sinfo -N -l"},
		description: "The partition \"all\" contains every node. To add a node to another partition, run\n'weir node label NODE partition=NAME'.",
		run: func(ctx context.Context, inv *invocation) error {
			info, err := format.NewInfo(inv.Line)
			if err != nil {
				return err
			}
			return inv.print(ctx, info.Warnings(), func(ctx context.Context, client weirv1.ControlClient, view format.View) (string, error) {
				response, err := client.ListNodes(ctx, &weirv1.ListNodesRequest{})
				if err != nil {
					return "", err
				}
				return info.Print(response.GetNodes(), view)
			})
		},
	}
}

func sacctCommand() command {
	return command{
		name: "sacct", usage: "[OPTIONS]", short: "Show accounting data for current and finished jobs and their steps", options: format.AccountingOptions,
		examples:    []string{"weir sacct -S now-2days", "weir sacct -j 17 --format JobID,State,Elapsed,MaxRSS"},
		description: "A TIME is 2026-01-31, 2026-01-31T14:30, 14:30, today or now-2days.",
		run: func(ctx context.Context, inv *invocation) error {
			if inv.Has("helpformat") {
				_, err := io.WriteString(inv.stdout, format.AccountingFields())
				return err
			}
			accounting, err := format.NewAccounting(inv.Line, os.Getenv("SACCT_FORMAT"), time.Now())
			if err != nil {
				return err
			}
			for _, warning := range accounting.Warnings() {
				inv.notef("%s", warning)
			}
			return inv.print(ctx, nil, func(ctx context.Context, client weirv1.ControlClient, view format.View) (string, error) {
				jobs, err := listJobs(ctx, client, accounting.Request(view))
				if err != nil {
					return "", err
				}
				return accounting.Print(jobs, view)
			})
		},
	}
}

func sacctmgrCommand() command {
	return command{
		name: "sacctmgr", usage: "[OPTIONS] show user|assoc|account [format=FIELDS]", options: format.AssociationOptions,
		examples: []string{"weir sacctmgr show user"},
		short:    "List the accounts that you can submit jobs to", description: "Accounts are Weir teams; manage them with 'weir team'.",
		run: func(ctx context.Context, inv *invocation) error {
			return inv.print(ctx, nil, func(ctx context.Context, client weirv1.ControlClient, view format.View) (string, error) {
				teams, err := submittableTeams(ctx, client)
				if err != nil {
					return "", err
				}
				return format.Associations(inv.Line, teams, view)
			})
		},
	}
}

// submittableTeams returns the teams to which the caller may submit, the default first. The list may contain
// duplicates.
func submittableTeams(ctx context.Context, client weirv1.ControlClient) ([]string, error) {
	caller, err := client.GetCaller(ctx, &weirv1.GetCallerRequest{})
	teams := []string{caller.GetTeam()}
	for team, role := range caller.GetRights() {
		if role >= weirv1.Right_RIGHT_SUBMITTER {
			teams = append(teams, team)
		}
	}
	if caller.GetEverywhere() >= weirv1.Right_RIGHT_SUBMITTER {
		all, _ := client.ListTeams(ctx, &weirv1.ListTeamsRequest{}) // A job's token may not list teams; it has only its own.
		for _, team := range all.GetTeams() {
			if team.GetName() != rbac.Cluster {
				teams = append(teams, team.GetName())
			}
		}
	}
	return teams, err
}

// print connects to the cluster and prints the result of render: once, or repeatedly with --iterate.
func (inv *invocation) print(ctx context.Context, warnings []string, render func(context.Context, weirv1.ControlClient, format.View) (string, error)) error {
	seconds, err := strconv.ParseUint(inv.Value("iterate"), 10, 31)
	if inv.Has("iterate") && (err != nil || seconds == 0) {
		return fmt.Errorf("--iterate=%s: must be a positive number of seconds", inv.Value("iterate"))
	}
	for _, warning := range warnings {
		inv.errorf("%s", warning)
	}
	return withCluster(ctx, func(ctx context.Context, client weirv1.ControlClient) error {
		view, err := newView(ctx, client)
		for err == nil {
			var printed string
			if printed, err = render(ctx, client, view); err != nil {
				break
			}
			if _, err = io.WriteString(inv.stdout, printed); err != nil || seconds == 0 {
				break
			}
			select {
			case <-ctx.Done():
				return nil
			case view.Now = <-time.After(time.Duration(seconds) * time.Second):
				_, err = fmt.Fprintln(inv.stdout)
			}
		}
		return err
	})
}

// newView returns the caller's identity and display settings, which formatting needs.
func newView(ctx context.Context, client weirv1.ControlClient) (format.View, error) {
	caller, err := client.GetCaller(ctx, &weirv1.GetCallerRequest{})
	view := format.View{
		Now: time.Now(), Me: caller.GetUser(), Login: os.Getenv("USER"), Admin: caller.GetEverywhere() == weirv1.Right_RIGHT_ADMIN,
		TimeFormat: os.Getenv("SLURM_TIME_FORMAT"),
	}
	if u, err := user.Current(); err == nil {
		view.Login = u.Username
	}
	uids := map[string]string{}
	view.UID = func(name string) string {
		if _, known := uids[name]; !known {
			uids[name] = ""
			if u, err := user.Lookup(name); err == nil {
				uids[name] = u.Uid
			}
		}
		return uids[name]
	}
	return view, err
}

// listJobs returns all pages of the jobs that match a request.
func listJobs(ctx context.Context, client weirv1.ControlClient, request *weirv1.ListJobsRequest) (jobs []*weirv1.Job, err error) {
	for {
		response, err := client.ListJobs(ctx, request)
		if err != nil {
			return nil, err
		}
		jobs = append(jobs, response.GetJobs()...)
		request.After = response.GetNext()
		if request.After == 0 {
			return jobs, nil
		}
	}
}
