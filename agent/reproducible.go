package agent

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/agent/engine"
	"github.com/weir-ml/weir/agent/internal/process"
	"github.com/weir-ml/weir/agent/internal/script"
	"github.com/weir-ml/weir/agent/internal/taskenv"
	"github.com/weir-ml/weir/agent/internal/workdir"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/security/scope"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/job/exact"
	"github.com/weir-ml/weir/job/hyperparams"
	"github.com/weir-ml/weir/job/journal"
)

const (
	// maxFindings bounds the findings of one process, apart from its first difference and its first incomplete restore.
	maxFindings = 32
	// peerAuditDelay is how long the failure of a rank waits for the audit of a peer whose restore may have caused it.
	peerAuditDelay = 2 * time.Second

	cutOffWarning = "the script was asked to stop, and was killed before its last checkpoint was stored, so the restart repeats more steps; " +
		"set a longer 'grace' for the step"
)

// journalWatch adds the findings in the journals of a reproducible command to its statuses. A nil *journalWatch watches
// nothing.
type journalWatch struct {
	follower script.Follower
	spec     *weirv1.TaskSpec
	plan     *script.Plan
	log      io.Writer
	redact   func(string) string

	mu       sync.Mutex // guards the following fields, and orders the calls of onStatus
	onStatus func(*weirv1.TaskStatus)
	last     *weirv1.TaskStatus
	findings []*weirv1.JournalFinding
	progress *weirv1.Progress
	// hyperparameters is the digest of their latest record.
	hyperparameters string
}

// prepareJournalWatch changes the launch of a reproducible command so that it writes a journal.
func (r *runner) prepareJournalWatch(launch *process.Launch, w *workdir.Dir, redact func(string) string) (*journalWatch, error) {
	spec := launch.Spec
	plan := script.PlanOf(spec)
	if plan == nil {
		return nil, nil
	}
	library, err := r.python.ensure(r.cfg.Directory)
	if err != nil {
		return nil, err
	}
	location, firstAttempt := nextCheckpoint(spec), spec.GetReplay().GetFirstLineage()
	j := &journalWatch{spec: spec, plan: plan, log: launch.Stdout, redact: redact}
	j.follower = script.Follower{
		Dir: filepath.Join(w.Path, "journal"), User: w.User, Report: j.add, OnProgress: j.setProgress, Redact: redact,
		IsInexact: spec.GetReplay().GetNotExact(), JudgesDifferences: plan.Strict,
		IsRestart: location.Started > 1 || location.Try > max(firstAttempt, 1),
		Journal: journal.Journal{
			Store: r.store, Training: location.Step, FirstAttempt: firstAttempt, Own: journal.Start{Attempt: location.Try, Incarnation: location.Started},
			Abandoned: spec.GetReplay().GetStartOver(),
		},
	}
	if spec.GetGang().GetRank() == 0 {
		objects := cas.New(scope.ForTask(r.store, spec))
		j.follower.OnHyperparameters = func(ctx context.Context, record hyperparams.Record) error {
			return j.storeHyperparameters(ctx, objects, record)
		}
	}
	if commit, err := strconv.ParseUint(taskenv.Lookup(launch.Environment, "WEIR_COMMITTED_STEP"), 10, 64); err == nil {
		j.follower.Commit = &commit
	}
	if parent := spec.GetReplay().GetParent(); parent.GetRevision() != nil {
		j.follower.RevisedUpTo = parent.LastStep
	}
	plan.SharesSignals = taskenv.Has(r.cfg.Environment, "SLURM_JOB_ID")
	plan.StorageBytes, _ = strconv.ParseUint(taskenv.Lookup(r.cfg.Environment, engine.StorageVariable), 10, 64) // 0 if it is not set
	plan.Locate = j.follower.IsRestart && !startsOver(spec)
	launch.Environment, err = plan.Install(j.follower.Dir, library, launch.Environment)
	return j, err
}

// startsOver reports whether a command begins at step 1 because its checkpoints were discarded (CK5).
func startsOver(spec *weirv1.TaskSpec) bool {
	return spec.GetReplay().GetStartOver() != nil && len(spec.GetSaved()) == 0
}

// wrapStatus returns a replacement for onStatus that adds the findings.
func (j *journalWatch) wrapStatus(onStatus func(*weirv1.TaskStatus)) func(*weirv1.TaskStatus) {
	if j == nil {
		return onStatus
	}
	j.onStatus = onStatus
	return func(status *weirv1.TaskStatus) {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.last = status
		j.send()
	}
}

// send reports the last status with all findings, the progress and the hyperparameters. The caller holds j.mu.
func (j *journalWatch) send() {
	status := proto.CloneOf(j.last)
	status.Findings = slices.Clone(j.findings)
	status.Progress, status.Hyperparameters = j.progress, j.hyperparameters
	j.onStatus(status)
}

func (j *journalWatch) setProgress(progress *weirv1.Progress) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.progress = progress
	j.send()
}

func (j *journalWatch) storeHyperparameters(ctx context.Context, objects cas.Store, record hyperparams.Record) error {
	digest, err := record.Store(ctx, objects)
	if err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.hyperparameters = digest
	j.send()
	return nil
}

func (j *journalWatch) add(finding *weirv1.JournalFinding) {
	finding.Message = j.redact(finding.Message)
	j.mu.Lock()
	defer j.mu.Unlock()
	isSameKind := func(f *weirv1.JournalFinding) bool { return f.Kind == finding.Kind }
	fits := len(j.findings) < maxFindings || (exact.IsGap(finding) && !slices.ContainsFunc(j.findings, isSameKind))
	if !fits || slices.ContainsFunc(j.findings, func(f *weirv1.JournalFinding) bool { return f.Message == finding.Message }) {
		return
	}
	fmt.Fprintf(j.log, "weir: %s\n", finding.Message)
	j.findings = append(j.findings, finding)
	j.send()
}

// await is process.Await for a process whose first status has been reported. It follows the journals meanwhile.
func (j *journalWatch) await(ctx context.Context, proc process.Process, grace time.Duration) *weirv1.Exit {
	if j == nil {
		return process.Await(ctx, proc, grace)
	}
	stop := background(context.Background(), j.follower.Run)
	notified := script.Process{Process: proc, Dir: j.follower.Dir, User: j.follower.User, HasFixedGrace: j.spec.GetGraceMs() > 0}
	exit := process.Await(ctx, notified, grace)
	stop()
	if exit.GetSignal() == "SIGKILL" && !exit.GetOutOfMemory() && notified.WasCutOff() {
		j.add(&weirv1.JournalFinding{Kind: weirv1.FindingKind_FINDING_KIND_WARNING, Message: cutOffWarning})
	}
	wasStopped := ctx.Err() != nil
	succeeded := !wasStopped && exit.GetCode() == 0 && exit.GetSignal() == ""
	finishCtx, cancel := context.WithTimeout(context.Background(), finalUploadTimeout)
	defer cancel()
	j.follower.Finish(finishCtx, succeeded && j.spec.GetGang().GetRank() == 0)
	exit.FaultStep = j.plan.FiredKill(exit, j.follower.LastStep(), wasStopped)
	exit.LastStep = max(j.follower.LastStep(), j.follower.RestoredStep())
	if exit.GetCode() != 0 {
		exit.Exception = j.follower.Exception()
	}
	if refusal := j.follower.Refusal(); refusal != "" && (!succeeded || j.plan.Strict) {
		if succeeded { // The saved model is examined when the script has already chosen its exit code.
			exit.Code = 1
		}
		exit.Message, exit.Permanent = refusal, true
		return exit
	}
	if j.mayHaveFailedWithPeer(exit) { // Without a restart left, this exit would end the step before it can start over.
		wait.Sleep(ctx, peerAuditDelay)
	}
	return exit
}

// mayHaveFailedWithPeer reports whether a member of a gang has exited with an error before it got past its checkpoint, and
// has no finding that explains it.
func (j *journalWatch) mayHaveFailedWithPeer(exit *weirv1.Exit) bool {
	commit := j.follower.Commit
	if j.spec.GetGang().GetSize() < 2 || commit == nil || j.follower.LastStep() > *commit {
		return false
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return exit.GetCode() != 0 && exit.GetSignal() == "" && !slices.ContainsFunc(j.findings, exact.IsGap)
}
