package slurm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/slurm/format"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/slurm"
)

func scontrolCommand() command {
	return command{
		name: "scontrol", usage: "[OPTIONS] COMMAND", short: "Show or modify jobs and nodes", run: scontrol,
		examples: []string{"weir scontrol show job 17", "weir scontrol update JobId=17 TimeLimit=2:00:00"},
		description: `Commands:
  show job|step|node|partition [NAME]   show details (default: all of that kind)
  show hostnames [HOSTS]                expand a host list (default: this job's nodes)
  show hostlist|hostlistsorted NAMES    compress host names into a host list
  show config
  hold|release IDS                      hold or release pending jobs; also accepts Name=NAME
  requeue|requeuehold IDS               stop batch jobs and queue them again
  suspend|resume IDS                    suspend or resume the processes of jobs
  update JobId=IDS KEY=VALUE...         TimeLimit=[+|-]TIME, QOS, JobName, Comment, Dependency,
                                        StartTime, ArrayTaskThrottle, Requeue
  update NodeName=HOSTS State=DRAIN|DOWN|RESUME [Reason=TEXT]
  write batch_script ID [FILE|-]
  ping`,
		options: slurm.Options{
			{Long: "oneliner", Short: 'o', Help: "print each job, node or partition on one line"},
			{Long: "clusters", Short: 'M', Value: "NAME", Aliases: []string{"cluster"}, Variable: "SLURM_CLUSTERS"},
			{Long: "details", Short: 'd'}, // no effect: details are always shown
			{Long: "all", Short: 'a'},
			{Long: "hide"},
			{Long: "local"},
			{Long: "federation"},
			{Long: "quiet", Short: 'Q'},
			{Long: "verbose", Short: 'v'},
		},
	}
}

// jobVerbs are the scontrol commands whose only argument is a list of jobs.
var jobVerbs = map[string]weirv1.JobChange_Verb{
	"hold": weirv1.JobChange_VERB_HOLD, "uhold": weirv1.JobChange_VERB_HOLD, "release": weirv1.JobChange_VERB_RELEASE,
	"requeue": weirv1.JobChange_VERB_REQUEUE, "requeuehold": weirv1.JobChange_VERB_REQUEUE_HOLD,
	"suspend": weirv1.JobChange_VERB_SUSPEND, "resume": weirv1.JobChange_VERB_RESUME,
}

func scontrol(ctx context.Context, inv *invocation) error {
	if err := format.CheckClusters(inv.Line); err != nil {
		return err
	}
	if len(inv.Args) == 0 {
		return errors.New("interactive mode is not supported; pass a command, as in 'scontrol show job 17'")
	}
	command := slurm.Keyword(inv.Args[0], "show", "update", "hold", "uhold", "release",
		"requeue", "requeuehold", "resume", "suspend", "write", "ping", "version")
	words := inv.Args[1:]
	switch {
	case command == "":
		return inv.failf("invalid keyword: %s\n'scontrol --help' lists the supported commands", inv.Args[0])
	case command == "version":
		return output.Println(inv.stdout, "slurm", slurm.Release)
	case command == "ping":
		return inv.print(ctx, nil, func(ctx context.Context, client weirv1.ControlClient, _ format.View) (string, error) {
			cluster, err := client.GetCluster(ctx, &weirv1.GetClusterRequest{})
			return format.Ping(cluster), err
		})
	case len(words) == 0:
		return inv.failf("too few arguments for keyword:%s", command)
	case command == "show":
		return scontrolShow(ctx, inv, words)
	case command == "update":
		return scontrolUpdate(ctx, inv, words)
	case command == "write":
		return writeBatchScript(ctx, inv, words)
	}
	if _, inJob := currentTicket(); inJob && strings.HasPrefix(command, "requeue") {
		// A job that requeues itself can receive the resulting SIGTERM before the response. SIGKILL still follows.
		signal.Ignore(syscall.SIGTERM)
	}
	return scontrolChange(ctx, inv, strings.Join(words, ","), &weirv1.JobChange{Verb: jobVerbs[command]})
}

func scontrolShow(ctx context.Context, inv *invocation, words []string) error {
	word, name, _ := strings.Cut(words[0], "=")
	name = cmp.Or(name, strings.Join(words[1:], ","))
	entity := slurm.Keyword(word, "jobs", "jobid", "steps", "nodes", "nodename", "partitions", "partitionname", "hostnames", "hostlist",
		"hostlistsorted", "configuration", "reservations")
	switch entity {
	case "":
		return inv.failf("invalid entity:%s for keyword:show \n'scontrol --help' lists the supported entities", word)
	case "hostnames", "hostlist", "hostlistsorted":
		return showHosts(inv, entity, name)
	}
	return inv.print(ctx, nil, func(ctx context.Context, client weirv1.ControlClient, view format.View) (string, error) {
		show := format.Show{View: view, OneLine: inv.Has("oneliner")}
		switch entity {
		case "jobs", "jobid":
			return showJobs(ctx, client, inv, show, name, false)
		case "steps":
			return showJobs(ctx, client, inv, show, name, true)
		case "nodes", "nodename":
			return showNodes(ctx, client, inv, show.Nodes, "Node", name)
		case "partitions", "partitionname":
			return showNodes(ctx, client, inv, show.Partitions, "Partition", name)
		case "reservations":
			return format.NoReservations, nil
		}
		cluster, err := client.GetCluster(ctx, &weirv1.GetClusterRequest{})
		return show.Config(cluster), err
	})
}

// showHosts expands or compresses a host list. It needs no cluster.
func showHosts(inv *invocation, entity, list string) error {
	if entity == "hostnames" {
		list = cmp.Or(list, os.Getenv("SLURM_JOB_NODELIST"), os.Getenv("SLURM_NODELIST"))
	} else if strings.HasPrefix(list, "/") {
		content, err := os.ReadFile(list)
		if err != nil {
			return err
		}
		list = string(content)
	}
	hosts, err := slurm.ExpandHosts(list)
	if err != nil || len(hosts) == 0 {
		return cmp.Or(err, errors.New("host list is empty"))
	}
	if entity == "hostlistsorted" {
		slices.SortFunc(hosts, slurm.CompareHosts)
	}
	if entity != "hostnames" {
		hosts = []string{slurm.CompressHosts(hosts)}
	}
	return output.Println(inv.stdout, strings.Join(hosts, "\n"))
}

func showJobs(ctx context.Context, client weirv1.ControlClient, inv *invocation, show format.Show, list string, steps bool) (string, error) {
	ids, err := slurm.ParseJobIDs(list)
	if err != nil {
		return "", inv.failf("scontrol_print_job error: Invalid job id specified")
	}
	filter := format.Filter{IDs: ids}
	request := filter.Request(show.View)
	request.EndedSince = timestamppb.New(show.View.Now.Add(-format.MinJobAge))
	request.Steps = true
	jobs, err := listJobs(ctx, client, request)
	if err != nil {
		return "", err
	}
	printed := show.Jobs(jobs, filter)
	emptyMessage := "No jobs in the system\n"
	if steps {
		printed = show.Steps(jobs, filter)
		emptyMessage = "No job steps in the system\n"
	}
	if printed == "" && len(ids) > 0 {
		return "", inv.failf("%v", format.ErrUnknownJob)
	}
	return cmp.Or(printed, emptyMessage), nil
}

func showNodes(
	ctx context.Context, client weirv1.ControlClient, inv *invocation, show func([]*weirv1.Node, []string) (string, []string), kind, list string,
) (string, error) {
	names, err := slurm.ExpandHosts(list)
	if err != nil {
		return "", err
	}
	response, err := client.ListNodes(ctx, &weirv1.ListNodesRequest{})
	if err != nil {
		return "", err
	}
	printed, missing := show(response.GetNodes(), names)
	if len(missing) > 0 { // Slurm prints this error to stdout.
		fmt.Fprintf(inv.stdout, "%s%s %s not found\n", printed, kind, missing[0])
		return "", exitcode.Silent(exitcode.Failed)
	}
	return printed, nil
}

// scontrolChange applies a change to a list of job IDs. If list has the form Name=NAME, it applies the change to the
// user's jobs with that name.
func scontrolChange(ctx context.Context, inv *invocation, list string, change *weirv1.JobChange) error {
	key, name, hasKey := strings.Cut(list, "=")
	byName := hasKey && slurm.Keyword(key, "jobid", "name", "jobname") != "jobid"
	if hasKey && !byName {
		list = name
	}
	ids, err := slurm.ParseJobIDs(list)
	if !byName && (err != nil || len(ids) == 0) {
		return inv.failf("Invalid job id specified for job %s", list)
	}
	return withCluster(ctx, func(ctx context.Context, client weirv1.ControlClient) error {
		if byName {
			if ids, err = jobsNamed(ctx, client, name); err != nil {
				return err
			}
		}
		refusals, err := changeJobs(ctx, client, ids, change)
		for _, refusal := range refusals {
			err = inv.failf("%s for job %s", refusal.GetMessage(), refusedID(refusal))
		}
		return err
	})
}

func jobsNamed(ctx context.Context, client weirv1.ControlClient, name string) (ids []slurm.JobID, err error) {
	view, err := newView(ctx, client)
	if err != nil {
		return nil, err
	}
	filter := format.Named(name)
	jobs, err := listJobs(ctx, client, filter.Request(view))
	for _, match := range filter.Targets(jobs, view) {
		ids = append(ids, match.ID)
	}
	if err == nil && len(ids) == 0 {
		err = fmt.Errorf("you have no pending or running job named %q", name)
	}
	return ids, err
}

func scontrolUpdate(ctx context.Context, inv *invocation, words []string) error {
	update, err := slurm.ParseUpdate(words, time.Now())
	if err != nil {
		return inv.failf("%v", err)
	}
	if update.Job != nil {
		return scontrolChange(ctx, inv, update.Jobs, update.Job)
	}
	return withCluster(ctx, func(ctx context.Context, client weirv1.ControlClient) (err error) {
		for _, node := range update.Nodes {
			if update.Drain == nil {
				_, err = client.UndrainNode(ctx, &weirv1.UndrainNodeRequest{Node: node})
			} else {
				update.Drain.Node = node
				_, err = client.DrainNode(ctx, update.Drain)
			}
			if status.Code(err) == codes.NotFound {
				return inv.failf("slurm_update error: Invalid node name specified")
			} else if err != nil {
				return err
			}
		}
		return nil
	})
}

// writeBatchScript writes the script of a job to a file, or to stdout for "-".
func writeBatchScript(ctx context.Context, inv *invocation, words []string) error {
	if slurm.Keyword(words[0], "batch_script") == "" || len(words) < 2 || len(words) > 3 {
		return errors.New("usage: scontrol write batch_script ID [FILE|-]")
	}
	id, err := slurm.ParseJobID(words[1])
	if err != nil {
		return err
	}
	path := append(words, fmt.Sprintf("slurm-%d.sh", id.Number))[2]
	return withCluster(ctx, func(ctx context.Context, client weirv1.ControlClient) error {
		response, err := client.ListJobs(ctx, &weirv1.ListJobsRequest{Jobs: []*weirv1.JobID{{Id: id.Number, Indices: id.Indices}}, Scripts: true})
		if err != nil {
			return err
		}
		if len(response.GetJobs()) == 0 || len(response.GetJobs()[0].GetSpec().GetScript()) == 0 {
			return inv.failf("job script retrieval failed: Invalid job id specified")
		}
		script := response.GetJobs()[0].GetSpec().GetScript()
		if path == "-" {
			_, err = inv.stdout.Write(script)
		} else if err = os.WriteFile(path, script, 0o666); err == nil {
			_, err = fmt.Fprintf(inv.stdout, "batch script for job %s written to %s\n", id, path)
		}
		return err
	})
}
