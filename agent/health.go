package agent

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/weir-ml/weir/agent/internal/device"
	"github.com/weir-ml/weir/agent/internal/nodehealth"
	"github.com/weir-ml/weir/agent/internal/process"
	"github.com/weir-ml/weir/agent/internal/scratch"
	"github.com/weir-ml/weir/agent/internal/taskenv"
	"github.com/weir-ml/weir/agent/internal/workdir"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/enroll"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/workflow"
)

const (
	// probeInterval bounds how long a fault or its repair goes unnoticed on an idle node.
	probeInterval = 5 * time.Second
	// DefaultEvictAfter is the default of 'weir agent --evict-after'.
	DefaultEvictAfter = 2 * time.Minute

	diskProbe = "disk"
)

// probes returns the health probes of this node, the most severe first.
func (a *Agent) probes() []nodehealth.Probe {
	probes := []nodehealth.Probe{{Name: diskProbe, Run: nodehealth.Writable(a.cfg.Directory)}}
	if a.cfg.StoreFault != nil {
		probes = append(probes, nodehealth.Probe{Name: "store", Run: func(bool) error { return a.cfg.StoreFault() }})
	}
	processes, isLocal := a.launcher.(process.Local)
	if !isLocal {
		return probes
	}
	probes = append(probes, nodehealth.Probe{Name: "address", Optional: true, Run: nodehealth.Address(a.cfg.Host)})
	if a.cfg.Cache != "" {
		probes = append(probes, nodehealth.Probe{Name: "cache", Partial: true, Optional: true, Run: nodehealth.WritableOnDemand(a.cfg.Cache)})
	}
	if a.cfg.Serving != "" {
		probes = append(probes, nodehealth.Probe{Name: "serving", Partial: true, Run: nodehealth.WritableOnDemand(a.cfg.Serving)})
	}
	self, _ := os.Executable() // if the path is unknown, the probe never passes and so never counts
	python := taskenv.Lookup(a.cfg.Environment, "WEIR_PYTHON")
	return append(probes,
		nodehealth.Probe{Name: "executable", Partial: true, Optional: true, Run: nodehealth.Executable("the Weir binary", cmp.Or(processes.Program, self))},
		nodehealth.Probe{Name: "interpreter", Partial: true, Optional: python == "", Run: nodehealth.Executable("the Python interpreter", cmp.Or(python, "python3"))},
	)
}

// awaitDisk calls prepare, which writes below the agent's directory, until it no longer fails because of the disk. An
// agent that starts on a full or read-only disk thus joins when the disk is repaired, and /readyz has the reason.
func (a *Agent) awaitDisk(ctx context.Context, prepare func() error) error {
	for {
		err := prepare()
		if !nodehealth.IsDiskError(err) {
			return err
		}
		problem := nodehealth.DiskError(cmp.Or(a.cfg.Directory, os.TempDir()), err)
		a.health.SetProbes(nodehealth.Probe{Name: diskProbe, Run: func(bool) error { return problem }})
		a.health.Check()
		if !wait.Sleep(ctx, probeInterval) {
			return err
		}
	}
}

// diagnoseHealth runs the probes for 'weir doctor --cluster'.
func (a *Agent) diagnoseHealth() *weirv1.Examined {
	switch fault := a.health.Check(); {
	case fault == nil:
		return &weirv1.Examined{Check: "health", State: enroll.OK, Text: "all probes pass"}
	case fault.Partial:
		return &weirv1.Examined{Check: "health", State: enroll.Warning, Text: fault.Reason + "; the node is quarantined as long as another node is healthy"}
	default:
		return &weirv1.Examined{Check: "health", State: enroll.Error, Text: fault.Reason + "; the node is quarantined until this is fixed"}
	}
}

// watchHealth probes the node now, and then periodically until stop is called.
func (a *Agent) watchHealth() (stop func()) {
	a.health.SetProbes(a.probes()...)
	a.health.Check()
	return background(context.Background(), func(ctx context.Context) {
		ticks := time.Tick(probeInterval)
		for notFull := time.Now(); ; {
			select {
			case <-ctx.Done():
				return
			case <-ticks:
			}
			fault := a.health.Check()
			if fault != nil {
				a.reportHealth()
			}
			if fault == nil || fault.Probe != diskProbe || !fault.Full {
				notFull = time.Now()
			} else if a.cfg.EvictAfter > 0 && time.Since(notFull) >= a.cfg.EvictAfter {
				a.evict()
			}
		}
	})
}

// evict kills the task that uses the most scratch space, if tasks are what fills the disk.
func (a *Agent) evict() {
	space, err := nodehealth.SpaceOf(a.cfg.Directory)
	if err == nil && a.scratch.Evict(space.Size-space.Free) {
		a.logger.Warn("disk is full; evicted the task that used the most scratch space", "dir", a.cfg.Directory)
	}
}

func (a *Agent) healthChanged(fault *nodehealth.Fault) {
	if fault == nil {
		a.logger.Info("node is healthy again")
	} else {
		a.logger.Error("node is unhealthy", "probe", fault.Probe, "reason", fault.Reason)
	}
	a.reportHealth()
}

// reportHealth queues a health report. It is sent before any queued task status, so the leader does not place a failed
// task on this node again.
func (a *Agent) reportHealth() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.healthUnreported = true
	wait.Notify(a.reportPending)
}

// nodeFault returns the current fault for the leader, or nil.
func (a *Agent) nodeFault() *weirv1.NodeFault {
	fault := a.health.Fault()
	if fault == nil {
		return nil
	}
	return &weirv1.NodeFault{Probe: fault.Probe, Reason: fault.Reason, Partial: fault.Partial}
}

// checkHealth returns the current fault for /readyz.
func (a *Agent) checkHealth() error {
	if fault := a.health.Fault(); fault != nil {
		return fault
	}
	return nil
}

// requireHealthy returns an error if a task must go to another node because this one is unhealthy.
func (r *runner) requireHealthy(spec *weirv1.TaskSpec) error {
	if !spec.GetRequiresHealthyNode() {
		return nil
	}
	if fault := r.health.Check(); fault != nil {
		return fault
	}
	return nil
}

// attributeRejection records in an exit why a task was not started. Only a failed probe or a withheld GPU blames the node.
// Any other error may be the fault of the node or the task, which the leader determines by trying other nodes.
func (r *runner) attributeRejection(spec *weirv1.TaskSpec, err error, exit *weirv1.Exit) {
	if errors.Is(err, errNoSecret) {
		return
	}
	if errors.Is(err, device.ErrWithheld) {
		exit.NodeFault = true
		return
	}
	var fault *nodehealth.Fault
	if !errors.As(err, &fault) {
		fault = r.health.Check()
		if fault == nil || (fault.Partial && !spec.GetRequiresHealthyNode()) {
			exit.Rejected = true
			return
		}
	}
	exit.NodeFault = true
	exit.Permanent = false
	exit.Message = fault.Reason
}

// attributeFailure probes the node after a task has failed. Weir's own processes are safe to rerun, so if the disk is
// broken, their failure is attributed to the node. A command may have had side effects, so its failure still counts, and
// its retry runs on another node.
func (r *runner) attributeFailure(spec *weirv1.TaskSpec, w *workdir.Dir, status *weirv1.TaskStatus) {
	exit := status.GetExit()
	if status.GetState() != weirv1.TaskState_TASK_STATE_LOST || exit.GetWithNode() || exit.GetOutOfMemory() || r.health.Check() == nil {
		return
	}
	w.Remove() // The task itself may have filled the disk.
	fault := r.health.Check()
	if fault == nil || fault.Partial || exit.GetPermanent() {
		return
	}
	exit.NodeFault = spec.GetRole() != weirv1.Role_ROLE_COMMAND
	exit.Message = strings.TrimPrefix(exit.GetMessage()+"; "+fault.Reason, "; ")
}

// scratchOf returns the scratch space of a task. A task that has a disk limit, or spills to disk, gets a $TMPDIR that
// counts toward its space. The caller removes Tmp.
func (r *runner) scratchOf(launch *process.Launch, w *workdir.Dir) (task scratch.Task, err error) {
	spec := launch.Spec
	task = scratch.Task{Dir: w.Path, LimitBytes: spec.GetResources().GetDiskBytes(), HasNodeFiles: spec.GetRole() == weirv1.Role_ROLE_WORKER}
	if w.User != nil && spec.GetRole() != weirv1.Role_ROLE_PS { // A parameter server runs no user code.
		task.Home, task.RunTmp = w.User.Home, backingDirOf(w.User)
	}
	if (task.LimitBytes == 0 && !workflow.TraitsOf(spec.GetOperator()).Spills) || spec.GetEnvironment()["TMPDIR"] != "" {
		return task, nil
	}
	tmp := filepath.Join(w.Path, "tmp")
	if spec.GetRole() == weirv1.Role_ROLE_COMMAND {
		err = os.MkdirAll(tmp, 0o700)
	} else { // The directory of a worker holds only a model's code and base.
		if task.Tmp, err = os.MkdirTemp(r.cfg.Directory, "tmp-"); err == nil {
			err = os.Chmod(task.Tmp, 0o711) // A model's runtime runs as the run's user, and reads its files here.
		}
		tmp = task.Tmp
	}
	launch.Environment = append(launch.Environment, "TMPDIR="+tmp) // The last value of a variable wins.
	return task, err
}

// trackScratch watches the disk usage of a started task. finish is called after the exit. If the task has exceeded its
// limit or was evicted, finish makes the exit a permanent failure, which keeps a retry from filling the next disk.
func (r *runner) trackScratch(task scratch.Task, proc process.Process) (finish func(*weirv1.Exit)) {
	task.PID, task.Kill = proc.PID(), func() { proc.Signal(syscall.SIGKILL) }
	stop := r.scratch.Track(task)
	return func(exit *weirv1.Exit) {
		if reason := stop(); reason != "" {
			exit.Code = cmp.Or(exit.GetCode(), 1)
			exit.Signal = ""
			exit.Message = reason
			exit.Permanent = true
		}
	}
}
