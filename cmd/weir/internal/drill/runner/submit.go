package runner

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/workflow"
)

// prepare compiles the plan's workflow, and returns it with the step that the drill targets.
func (r *runner) prepare(ctx context.Context) (*client.Submission, *weirv1.Step, error) {
	parameters := slices.Clone(r.Parameters)
	for name, value := range r.Plan.With {
		if !slices.ContainsFunc(r.Parameters, func(given string) bool { return strings.HasPrefix(given, name+"=") }) {
			parameters = append(parameters, name+"="+formatParameter(value))
		}
	}
	slices.Sort(parameters)
	file := r.Plan.Workflow
	if !filepath.IsAbs(file) {
		file = filepath.Join(filepath.Dir(r.File), file)
	}
	settings := make(map[string]string)
	for name, value := range r.Plan.Set {
		content, err := json.Marshal(value)
		if err != nil {
			return nil, nil, err
		}
		settings[name] = string(content)
	}
	submission, err := client.PrepareWith(ctx, file, client.Overrides{Parameters: parameters, Settings: settings})
	if err != nil && r.Plan.IsDefault {
		return nil, nil, exitcode.Wrap(exitcode.Usage, err)
	} else if err != nil {
		return nil, nil, exitcode.Usagef("%s: the plan's 'workflow', 'with' or 'set' setting is invalid:\n%w", r.File, err)
	}
	step, err := r.targetStep(submission.Workflow.Steps())
	return submission, step, err
}

// submit starts the plan's step with the given faults, and returns the run and the name of the step.
func (r *runner) submit(ctx context.Context, faults []*weirv1.Fault) (*weirv1.Run, string, error) {
	r.awaiting = "the cluster to accept a run and its files"
	submission, step, err := r.prepare(ctx)
	if err != nil {
		return nil, "", err
	}
	request := submission.Request
	request.Drill, request.Fresh, request.Note = step.Name, true, "fault drill: "+filepath.Base(r.File)
	request.Settings = make(map[string]string)
	_, setsSize := r.Plan.Set[step.Name+".processes"]
	if group := step.Groups[0]; step.Gang != nil && group.Most > group.Count && !setsSize { // Runs of different sizes are not comparable.
		request.Settings[step.Name+".processes"] = fmt.Sprint(group.Count)
	}
	if step.MayHost && r.Plan.NeedsProcesses() { // Any number of workers prevents hosting.
		request.Settings[step.Name+".workers"] = fmt.Sprint(proc.GroupOf(step, weirv1.Role_ROLE_WORKER).GetCount())
	}
	request.Faults = faults
	for _, f := range request.Faults {
		f.Step = step.Name
	}
	if err := submission.Store(ctx, r.client, r.UploadProgress()); err != nil {
		return nil, "", err
	}
	response, err := r.client.SubmitRun(ctx, request)
	if status.Code(err) == codes.InvalidArgument && len(r.Plan.Set) > 0 {
		err = exitcode.Usagef("%s: the plan's 'set' overrides make the workflow invalid:\n%s", r.File, status.Convert(err).Message())
	} else if status.Code(err) == codes.PermissionDenied {
		err = exitcode.Usagef("a drill needs the role that submitting its whole workflow needs: %s; add --local to drill on a temporary cluster",
			status.Convert(err).Message())
	}
	return response.GetRun(), step.Name, err
}

// formatParameter formats a value in the syntax of the -p flag.
func formatParameter(value any) string {
	if s, ok := value.(string); ok {
		return s
	}
	content, _ := json.Marshal(value) // Cannot fail: the value was decoded from JSON.
	return string(content)
}

// targetStep returns the step that the plan names. Otherwise it returns the only training job, or else the only gang,
// or else the only command.
func (r *runner) targetStep(steps []*weirv1.Step) (*weirv1.Step, error) {
	var trainingJobs, gangs, commands []string
	for _, step := range steps {
		switch traits := workflow.TraitsOf(step.GetOperator()); {
		case r.Plan.Step == "" && workflow.IsRefit(step):
		case traits.Trains:
			trainingJobs = append(trainingJobs, step.Name)
		case !traits.RunsCommand || step.Job != nil:
		case step.Gang != nil:
			gangs = append(gangs, step.Name)
		default:
			commands = append(commands, step.Name)
		}
	}
	name, all := r.Plan.Step, slices.Concat(trainingJobs, gangs, commands)
	for _, names := range [][]string{trainingJobs, gangs, commands} {
		if name == "" && len(names) > 1 {
			return nil, exitcode.Usagef("%s: the workflow has several steps to drill; set 'step' in the plan to one of: %s",
				r.Plan.Workflow, strings.Join(all, ", "))
		} else if name == "" && len(names) == 1 {
			name = names[0]
		}
	}
	switch {
	case len(all) == 0:
		return nil, exitcode.Usagef("%s: no step trains a model; a drill needs a train or replicate step, or a command that is not a batch script",
			r.Plan.Workflow)
	case !slices.Contains(all, name):
		return nil, exitcode.Usagef("%s: no training job or command named %q; use one of: %s", r.Plan.Workflow, name, strings.Join(all, ", "))
	}
	return steps[slices.IndexFunc(steps, func(step *weirv1.Step) bool { return step.Name == name })], nil
}

// follow calls visit with every update of a run, and with nil at every interval, until the run ends or visit returns
// false or an error. It cancels a run that it abandons.
func (r *runner) follow(ctx context.Context, run *weirv1.Run, interval time.Duration, visit func(*weirv1.WatchRunResponse) (bool, error)) (err error) {
	id := run.GetId()
	defer func() {
		if isStopping := r.cluster != nil && ctx.Err() != nil; run.GetEndedAt() == nil && !isStopping {
			cancelCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), login.ConnectTimeout)
			defer cancel()
			_, _ = r.client.CancelRun(cancelCtx, &weirv1.CancelRunRequest{RequestId: rand.Text(), Run: id}) // best effort
		}
	}()
	watchCtx, stop := context.WithCancel(ctx)
	defer stop()
	updates := make(chan *weirv1.WatchRunResponse)
	done := make(chan error, 1)
	go func() { done <- runview.Watch(watchCtx, r.client, id, updates) }()
	ticks := time.Tick(interval)
	for proceed := true; proceed && err == nil && run.GetEndedAt() == nil; {
		r.awaiting = fmt.Sprintf("run %d to finish", run.GetNumber())
		if run.GetStartedAt() == nil {
			r.awaiting = fmt.Sprintf("run %d to start", run.GetNumber())
		}
		select {
		case <-ticks:
			proceed, err = visit(nil)
		case update := <-updates:
			run = update.GetRun()
			proceed, err = visit(update)
		case err = <-done:
			if err == nil {
				err = errors.New("the coordinators closed the watch stream before the run finished")
			}
		}
	}
	if r.onRunEnd != nil {
		r.onRunEnd(run)
	}
	return err
}

// fetchLogs returns the log lines of a step's processes. A pending fault may still kill the leader that streams them,
// in which case it retries with the next leader.
func (r *runner) fetchLogs(ctx context.Context, run *weirv1.Run, step string) (lines []*weirv1.LogLine, err error) {
	r.awaiting = fmt.Sprintf("the logs of run %d", run.GetNumber())
	request := &weirv1.ReadLogsRequest{
		Run: run.GetId(), Step: step,
		Follow: run.GetEndedAt() != nil, // wait until the processes have exited and their last lines are stored
	}
	for began := time.Now(); ; lines = nil {
		stream, err := r.client.ReadLogs(ctx, request)
		for err == nil {
			var response *weirv1.ReadLogsResponse
			response, err = stream.Recv()
			lines = append(lines, response.GetLines()...)
		}
		if err == io.EOF {
			return lines, nil
		}
		if status.Code(err) != codes.Unavailable || ctx.Err() != nil || time.Since(began) > stallTimeout {
			return nil, err
		}
	}
}
