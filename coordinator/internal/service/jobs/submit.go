package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/core/keyring"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/coordinator/internal/memo"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/coordinator/internal/secrets"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/security/vault"
	"github.com/weir-ml/weir/slurm"
	"github.com/weir-ml/weir/slurm/batch"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/batchjob"
	"github.com/weir-ml/weir/state/loggedrun"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

const (
	// maxJobSpecBytes limits a job without its script, because each running array task has a copy in the state.
	maxJobSpecBytes = 256 << 10
	// maxEnvironmentBytes matches Linux's limit for exec.
	maxEnvironmentBytes = 2 << 20
	maxJobNameBytes     = 1024
	// maxJobTime bounds time limits, so that sums of them fit a Duration.
	maxJobTime = 100 * 365 * 24 * time.Hour
)

// rejectionError converts a validation error of a job to a gRPC status.
func rejectionError(err error) error { return status.Error(codes.InvalidArgument, err.Error()) }

func rejectionErrorFor(reason, format string, args ...any) error {
	return rejectionError(batch.Rejection{Reason: reason, Detail: fmt.Sprintf(format, args...)})
}

// SubmitJob creates a run for a batch script or an allocation. It commits one entry, and writes no blobs if a recent
// job had the same script and environment.
func (h Handler) SubmitJob(ctx context.Context, request *weirv1.SubmitJobRequest) (*weirv1.SubmitJobResponse, error) {
	c := h.newCall(ctx)
	run, err := c.runs().ByRequestID(ctx, request.GetRequestId())
	if run != nil || err != nil {
		return &weirv1.SubmitJobResponse{Job: wholeJob(run)}, err
	}
	response := new(weirv1.SubmitJobResponse)
	if run, response.Warnings, err = c.buildRun(ctx, request); err != nil {
		return nil, err
	}
	if err := c.retention.CheckQuota(ctx, c.Team(), request.GetRequestId()); err != nil {
		return nil, err
	}
	if request.GetTestOnly() {
		response.Job = c.dryRun(run)
		return response, nil
	}
	if err := c.storeJob(ctx, run.Steps[0].Job, request.GetEnvironment()); err != nil {
		return nil, err
	}
	result, err := c.Execute(ctx, &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_Submit{Submit: run}})
	if err != nil {
		return nil, err
	}
	c.View(func(m *state.Machine) { response.Job = wholeJob(m.RunByID(result.RunID)) })
	if response.Job == nil { // A retried request whose run was just archived.
		run, err = c.runs().Reload(result.RunID)
		response.Job = wholeJob(run)
	}
	return response, err
}

// wholeJob returns a run as a single job without its script, or nil if run is nil.
func wholeJob(run *weirv1.Run) *weirv1.Job {
	if run == nil {
		return nil
	}
	job := batchjob.WholeJob(run, time.Now())
	job.Spec.Script = nil
	return job
}

// buildRun validates a request and returns its run.
func (c *call) buildRun(ctx context.Context, request *weirv1.SubmitJobRequest) (run *weirv1.Run, warnings []string, err error) {
	spec, caller := proto.CloneOf(request.GetSpec()), auth.CallOf(ctx)
	if err := checkJob(spec, request.GetEnvironment()); err != nil {
		return nil, nil, rejectionError(err)
	}
	spec.ScriptDigest = ""
	spec.EnvironmentDigest = ""
	spec.EnvironmentSalt = nil
	spec.Vouched = caller.HasClusterSecret || caller.Vouched
	spec.Export, spec.Notes = batch.WithoutValues(spec.Export), nil
	known := false
	c.View(func(m *state.Machine) { known = m.Directory().HasTeam(c.Team()) })
	if !known && c.Team() != "" {
		return nil, nil, rejectionErrorFor(batch.BadAccount, "team %s not found; list teams with 'weir team ls'", c.Team())
	}
	run = &weirv1.Run{Workflow: spec.Name, State: weirv1.RunState_RUN_STATE_PENDING, User: caller.User, Note: spec.Comment, RequestId: request.GetRequestId()}
	if request.GetPriority() != "" {
		if run.Priority, err = workflow.ParsePriority(request.Priority); err != nil {
			return nil, nil, rejectionErrorFor(batch.BadQOS, "%v", err)
		}
	}
	if run.Job, err = c.jobControl(ctx, spec.Kind, request.GetTerms()); err != nil {
		return nil, nil, err
	}
	if request.GetArray() != "" {
		if run.Job.Array, err = batch.ParseArray(request.Array); err != nil || spec.Kind != weirv1.JobKind_JOB_KIND_BATCH {
			return nil, nil, rejectionError(cmp.Or(err, error(batch.Rejection{Reason: batch.BadArray})))
		}
	}
	var step *weirv1.Step
	c.View(func(m *state.Machine) { step, warnings, err = fitJob(spec, m.KnownNodes()) })
	if err != nil {
		return nil, nil, rejectionError(err)
	}
	run.Steps = []*weirv1.Step{step}
	run.Id, err = lookup.NewRunID()
	return run, warnings, err
}

// checkJob rejects a spec that is invalid or too large.
func checkJob(spec *weirv1.JobSpec, environment [][]byte) error {
	bytes := 0
	for _, variable := range environment {
		bytes += len(variable) + 1
	}
	switch kind := spec.GetKind(); {
	case kind != weirv1.JobKind_JOB_KIND_BATCH && kind != weirv1.JobKind_JOB_KIND_INTERACTIVE:
		return errors.New("the job kind must be BATCH or INTERACTIVE")
	case spec.Name == "" || len(spec.Name) > maxJobNameBytes:
		return batch.Rejection{Reason: batch.TooLong, Detail: fmt.Sprintf("the job name must be 1 to %d bytes long", maxJobNameBytes)}
	case proto.Size(spec)-len(spec.Script) > maxJobSpecBytes:
		return batch.Rejection{Reason: batch.TooLong, Detail: fmt.Sprintf("the job's options and arguments exceed %d bytes", maxJobSpecBytes)}
	case bytes > maxEnvironmentBytes:
		return batch.Rejection{
			Reason: batch.TooLong, Detail: fmt.Sprintf("the environment exceeds %d bytes; pass fewer variables with --export", maxEnvironmentBytes),
		}
	case max(spec.TimeLimitMs, spec.WarningMs) > uint64(maxJobTime.Milliseconds()):
		return errors.New("the time limit must be at most 100 years")
	case spec.Directory != "" && !path.IsAbs(spec.Directory):
		return fmt.Errorf("the directory %s is not an absolute path", spec.Directory)
	case spec.Warning != nil && slurm.SignalNumber(spec.Warning.Name) == 0:
		return fmt.Errorf("invalid signal %q; use a name such as SIGUSR1", spec.Warning.Name)
	case kind == weirv1.JobKind_JOB_KIND_INTERACTIVE:
		spec.Script = nil
		return nil
	}
	if err := loggedrun.CheckLabels(nil, spec.Comment); err != nil {
		return fmt.Errorf("--comment: %w", err)
	}
	return batch.CheckScript(spec.Script)
}

// fitJob returns the step that runs a job, shaped to fit the given nodes.
func fitJob(spec *weirv1.JobSpec, nodes []*weirv1.Node) (step *weirv1.Step, warnings []string, err error) {
	labels := []map[string]string{}
	if spec.Partition != "" || spec.Constraint != "" || len(spec.RequiredNodes)+len(spec.ExcludedNodes) > 0 {
		for _, node := range nodes {
			labels = append(labels, schedule.Labels(node))
		}
	}
	where, err := batch.Where(spec, labels)
	if err != nil {
		return nil, nil, err
	}
	var capacities []*weirv1.Resources
	numUp := 0
	for _, node := range nodes {
		if schedule.Matches(node, where) && schedule.Matches(node, notOnlyServing) {
			capacities = append(capacities, cmp.Or(node.Largest, node.Capacity))
			if node.Connected && node.DrainedAt == nil {
				numUp++
			}
		}
	}
	if len(capacities) == 0 && len(where) > 0 {
		return nil, nil, batch.Rejection{Reason: batch.NotAvailable, Detail: "no node has the labels " + schedule.DescribeWhere(where)}
	}
	shape, err := batch.Fit(spec, capacities)
	if err != nil {
		return nil, nil, err
	}
	if numUp < int(shape.Nodes) {
		warnings = append(warnings, "the job is waiting for nodes that are down or drained")
	}
	return workflow.JobStep(spec, shape, where), warnings, nil
}

var notOnlyServing = []*weirv1.Where{{Label: "only", Values: []string{"serving"}, Not: true}}

// dryRun returns the job that a submission would create, with the nodes that could start it now.
func (c *call) dryRun(run *weirv1.Run) (job *weirv1.Job) {
	step := run.Steps[0]
	where := schedule.WhereOf(step)
	c.View(func(m *state.Machine) {
		run.Number, run.Team = m.LastRunNumber()+1, c.Team()
		job = wholeJob(run)
		for _, node := range m.SchedulableNodes() {
			if len(job.Nodes) < int(job.NodeCount) && schedule.Matches(node.Record, where) && node.Free.Covers(schedule.FromProto(step.Groups[0].Resources)) {
				job.Nodes = append(job.Nodes, node.Name)
			}
		}
	})
	if len(job.Nodes) < int(job.NodeCount) {
		job.Nodes = nil
	} else {
		job.ExpectedAt = timestamppb.Now()
		if run.Job.Begin.AsTime().After(time.Now()) {
			job.ExpectedAt = run.Job.Begin
		}
	}
	return job
}

// JobControl converts the terms of a new job to their form in the state.
func (h Handler) JobControl(ctx context.Context, kind weirv1.JobKind, terms *weirv1.JobTerms) (*weirv1.JobControl, error) {
	return h.newCall(ctx).jobControl(ctx, kind, terms)
}

func (c *call) jobControl(ctx context.Context, kind weirv1.JobKind, terms *weirv1.JobTerms) (*weirv1.JobControl, error) {
	if len(terms.GetName()) > maxJobNameBytes || (terms.GetBegin() != nil && !terms.Begin.IsValid()) {
		return nil, rejectionErrorFor(batch.TooLong, "the job name is too long, or the begin time is out of range")
	}
	control := &weirv1.JobControl{Kind: kind, Held: terms.GetHeld(), Begin: terms.GetBegin(), KillOnInvalidDependency: terms.GetKillOnInvalidDependency()}
	if kind == weirv1.JobKind_JOB_KIND_WORKFLOW {
		control.Name = terms.GetName()
	}
	var err error
	control.Dependencies, control.AnyDependency, err = c.readDependency(ctx, terms.GetDependency(), c.Team())
	return control, err
}

// readDependency parses and validates the dependencies of a team's job. Dependencies on finished jobs are evaluated
// here, because those jobs may be archived before the entry is applied.
func (c *call) readDependency(ctx context.Context, text, team string) (list []*weirv1.JobDependency, anyOf bool, err error) {
	if list, anyOf, err = batch.ParseDependency(text); err != nil {
		return nil, false, rejectionError(err)
	}
	for _, d := range list {
		if d.Kind == batch.Singleton {
			continue
		}
		problem := fmt.Sprintf("job %d not found in team %s", d.Job, team)
		if _, err := c.finder.For(c.ForTeam(team)).VisitNumber(ctx, d.Job, func(_ *state.Machine, target *weirv1.Run) {
			problem = ""
			if d.Index != nil && !batch.HasTask(target.Job.GetArray(), *d.Index) {
				problem = fmt.Sprintf("job %d has no task %d", d.Job, *d.Index)
			} else if batchjob.IsDone(target) {
				batchjob.EvaluateDependency(d, target)
			}
		}); err != nil {
			return nil, false, err
		}
		if problem != "" {
			return nil, false, rejectionErrorFor(batch.BadDependency, "%s", problem)
		}
	}
	return list, anyOf, nil
}

const (
	// inlineScriptBytes is the size up to which a script is kept in the state, as for other values.
	inlineScriptBytes = 4 << 10
	// blobCache remembers up to maxCachedBlobs objects for blobCacheTTL, which is far below the garbage collector's
	// grace period.
	maxCachedBlobs, blobCacheTTL = 4096, time.Hour
)

// blobCache skips repeated writes: most jobs have the same environment and script as the previous one. The zero value
// is empty.
type blobCache struct {
	storedAt memo.Map[string, time.Time] // by digest
}

// put stores content unless it was stored recently, and returns its digest.
func (c *blobCache) put(ctx context.Context, objects cas.Store, content []byte) (string, error) {
	digest := cas.Digest(content)
	if storedAt, _ := c.storedAt.Get(digest); time.Since(storedAt) < blobCacheTTL {
		return digest, nil
	}
	if _, err := objects.Put(ctx, content); err != nil {
		return "", err
	}
	c.storedAt.Put(digest, time.Now(), maxCachedBlobs)
	return digest, nil
}

// storeJob writes a job's environment to the blob store, encrypted, and its script if that is too long for the state.
func (c *call) storeJob(ctx context.Context, spec *weirv1.JobSpec, variables [][]byte) (err error) {
	key, err := secrets.EnsureJobsKey(ctx, c.Term)
	if err != nil {
		return err
	}
	objects := cas.New(c.Blobs())
	if content := strings.Join(batch.ParseEnvironment(variables).Portable().List(), "\x00"); content != "" {
		spec.EnvironmentSalt = keyring.MAC(key, "salt:"+auth.CallerTeam(ctx)+"/"+auth.CallOf(ctx).User+"\x00"+content)
		wrapped, err := vault.Wrap(keyring.EnvironmentKey(key, spec.EnvironmentSalt), []byte(content))
		if err == nil {
			spec.EnvironmentDigest, err = c.blobs.put(ctx, objects, wrapped)
		}
		if err != nil {
			return fmt.Errorf("store the job's environment: %w", err)
		}
	}
	if len(spec.Script) > inlineScriptBytes {
		if spec.ScriptDigest, err = c.storeScript(ctx, spec.Script); err != nil {
			return fmt.Errorf("store the script: %w", err)
		}
		spec.Script = nil
	}
	return nil
}

// storeScript stores a script as content owned by the caller's team, and returns its digest.
func (c *call) storeScript(ctx context.Context, script []byte) (string, error) {
	if ownership.HasSeveralTeams(c.Term) && !c.owners.IsKnownOwner(cas.Digest(script), auth.CallerTeam(ctx)) {
		if err := c.content().StoreOwned(ctx, &weirv1.StoreObjectsRequest{Contents: [][]byte{script}}); err != nil {
			return "", err
		}
	}
	return c.blobs.put(ctx, cas.New(c.Blobs()), script)
}
