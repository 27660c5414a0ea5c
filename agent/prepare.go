package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-ml/weir/agent/internal/job"
	"github.com/weir-ml/weir/agent/internal/process"
	"github.com/weir-ml/weir/agent/internal/taskenv"
	"github.com/weir-ml/weir/agent/internal/workdir"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/hang"
	"github.com/weir-ml/weir/internal/blob/identity"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/host/nodefile"
	"github.com/weir-ml/weir/internal/host/pyenv"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/job/exact"
)

// prepareTask is prepare, followed by prepareJob if the task is a Slurm job.
func (r *runner) prepareTask(ctx context.Context, spec *weirv1.TaskSpec, w *workdir.Dir) (*job.Job, process.Launch, error) {
	launch, err := r.prepare(hang.FailFast(ctx), spec, w) // Another node may have a working store.
	if err != nil || spec.GetRole() != weirv1.Role_ROLE_COMMAND || spec.GetJob() == nil {
		return nil, launch, err
	}
	return r.prepareJob(ctx, launch.Spec, w)
}

// prepare returns the launch of a task, and creates its work directory if it needs one. The caller removes w even after
// an error. For a Slurm job, the launch has only the spec; see prepareJob.
func (r *runner) prepare(ctx context.Context, spec *weirv1.TaskSpec, w *workdir.Dir) (process.Launch, error) {
	switch spec.GetRole() {
	case weirv1.Role_ROLE_WORKER:
		environment := append(r.platformEnvironment(spec, 0), pyenv.OwnerVariable+"="+ownerOf(spec), kernelsVariable(kernelsOf(spec)))
		environment = append(environment, r.cfg.programVariables()...)
		if spec.GetHosting() != nil {
			environment = append(environment, "WEIR_HOSTING=1")
		}
		if spec.GetFolder() != nil { // The worker unpacks the user's code there, and links to the model's base.
			var err error
			if w.Path, err = os.MkdirTemp(r.cfg.Directory, nodefile.DirPrefix); err != nil {
				return process.Launch{}, fmt.Errorf("create the directory for the model's code: %w", err)
			}
			environment = append(environment, "WEIR_FOLDER="+w.Path)
		}
		environment, err := r.withUser(environment, w)
		if err != nil {
			return process.Launch{}, err
		}
		box, err := r.workerSandbox(spec)
		if err != nil {
			return process.Launch{}, err
		}
		return process.Launch{Spec: spec, Arguments: []string{"worker"}, Environment: append(environment, box...), ForkServer: r.ownForkServer(spec)}, nil
	case weirv1.Role_ROLE_PS:
		return process.Launch{Spec: spec, Arguments: []string{"ps"}, Environment: r.platformEnvironment(spec, 0)}, nil
	case weirv1.Role_ROLE_SERVE:
		port, err := r.servePort(spec)
		if err != nil {
			r.logger.Warn("cannot save the deployment's port; it may change when the agent restarts", "task", spec.GetTaskId(), "port", port, "error", err)
		}
		return process.Launch{Spec: spec, Arguments: []string{"serve"}, Environment: r.platformEnvironment(spec, port)}, nil
	case weirv1.Role_ROLE_COMMAND:
		spec, err := r.workdirs.Prepare(ctx, spec, w)
		if err == nil {
			spec, err = r.withMLflow(ctx, spec, w)
		}
		if err != nil {
			return process.Launch{}, err
		}
		if spec.GetJob() != nil {
			return process.Launch{Spec: spec}, nil // As in Slurm, a job gets no sandbox.
		}
		if len(spec.GetCommand()) == 0 {
			return process.Launch{}, errors.New("the command is empty")
		}
		python, err := r.python.ensure(r.cfg.Directory)
		if err != nil {
			return process.Launch{}, err
		}
		if err := r.confine(spec, w); err != nil {
			return process.Launch{}, err
		}
		environment := taskenv.WithPythonPath(r.commandEnvironment(spec, w), python)
		return process.Launch{Spec: spec, Arguments: withInterpreter(spec.GetCommand(), r.cfg.Environment), Environment: environment, User: w.User}, nil
	}
	return process.Launch{}, fmt.Errorf("this agent does not support the role %v", spec.GetRole())
}

// prepareJob prepares a Slurm job whose work directory exists, and returns the launch of its main process.
func (r *runner) prepareJob(ctx context.Context, spec *weirv1.TaskSpec, w *workdir.Dir) (*job.Job, process.Launch, error) {
	python, err := r.python.ensure(r.cfg.Directory)
	if err != nil {
		return nil, process.Launch{}, err
	}
	return r.jobs.Prepare(ctx, spec, w, job.Host{
		Node: r.rendezvous(), Launcher: r.launcher, Coordinators: r.addresses, Authority: r.authority,
		Dir: r.cfg.Directory, PythonDir: python, PerRunUsers: r.users != nil, Environment: r.commandEnvironment,
	})
}

// withUser adds the variables that make a worker start its programs as the run's user, with a world-readable copy of
// the Python package.
func (r *runner) withUser(environment []string, w *workdir.Dir) ([]string, error) {
	if w.User == nil {
		return environment, nil
	}
	python, err := r.python.ensure(r.cfg.Directory)
	if err == nil && w.Path != "" {
		err = os.Chmod(w.Path, 0o711) // the programs traverse it to reach their code
	}
	if len(w.User.Groups) > 0 {
		environment = append(environment, "WEIR_PARENT=") // A forked program would get no groups.
	}
	return append(environment, uid.EnvVar+"="+w.User.String(), plugin.PackageVariable+"="+python), err
}

// nodeVariables are the WEIR_ variables that all of Weir's processes on a node inherit. They select the compute
// kernels, the Python interpreter and the thread count. All other WEIR_ variables are for the agent only.
var nodeVariables = []string{"WEIR_CPU", "WEIR_PYTHON", "WEIR_THREADS"}

// platformEnvironment returns the environment of a worker, parameter server or serving process.
func (r *runner) platformEnvironment(spec *weirv1.TaskSpec, port int) []string {
	environment := slices.DeleteFunc(slices.Clone(r.cfg.Environment), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return strings.HasPrefix(name, "WEIR_") && !slices.Contains(nodeVariables, name)
	})
	if memory := spec.GetResources().GetMemoryBytes(); memory > 0 {
		// Make the garbage collector work harder before the process reaches its memory limit.
		environment = append(environment, "GOMEMLIMIT="+strconv.FormatUint(memory/10*9, 10))
	}
	environment = append(environment, r.threadVariables(spec)...)
	return append(append(ThrottleSysmon(environment),
		"WEIR_COORDINATORS="+strings.Join(r.addresses(), ","),
		"WEIR_AUTHORITY="+r.authority(),
		"WEIR_STORAGE="+r.cfg.Storage,
		identity.Variable+"="+r.cfg.clusterID(),
		"WEIR_CACHE="+r.cfg.Cache,
		pyenv.CacheVariable+"="+r.cfg.environments().Dir,
		r.cfg.privateVariable(),
		"WEIR_CACHE_BYTES="+strconv.FormatUint(r.cfg.CacheBytes, 10),
		"WEIR_HOST="+r.cfg.Host,
		"WEIR_LOG_LEVEL="+r.cfg.TaskLogLevel,
		"WEIR_LOG_FORMAT="+r.cfg.TaskLogFormat,
		"WEIR_TASK_ID="+spec.GetTaskId(),
		"WEIR_TASK_TOKEN="+spec.GetToken(),
		"WEIR_FAULT="+spec.GetFault(),
		"WEIR_PORT="+strconv.Itoa(port),
		"WEIR_PORTS="+r.cfg.TaskPorts.String(),
		"WEIR_PARENT="+r.ownForkServer(spec).Address(),
	), r.watchdogEnvironment(r.isDetached(spec))...)
}

// orphanTimeout is how long a detached process keeps running without an agent (Q3).
const orphanTimeout = 7 * 24 * time.Hour

// watchdogEnvironment returns the variables that make a process exit when no supervisor is left to stop it.
func (r *runner) watchdogEnvironment(detached bool) []string {
	if r.cfg.WhileLocked == "" && detached {
		return []string{"WEIR_WHILE_LOCKED=" + r.serving.lock.Name(), "WEIR_UNLOCKED_FOR=" + orphanTimeout.String()}
	}
	return []string{"WEIR_WHILE_LOCKED=" + r.cfg.WhileLocked}
}

// gatewayEnvironment returns the environment of the gateway. It needs no token or credentials, because it reads
// everything from the serving directory.
func (r *runner) gatewayEnvironment() []string {
	environment := slices.DeleteFunc(slices.Clone(r.cfg.Environment), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return !slices.Contains([]string{"PATH", "HOME", "LANG", "TZ", "TMPDIR", "GODEBUG"}, name)
	})
	return append(append(ThrottleSysmon(environment),
		"WEIR_LOG_LEVEL="+r.cfg.TaskLogLevel,
		"WEIR_LOG_FORMAT="+r.cfg.TaskLogFormat,
	), r.watchdogEnvironment(true)...)
}

// commandEnvironment returns the environment of a user's command. It contains no coordinator address, token or blob
// store credentials.
func (r *runner) commandEnvironment(spec *weirv1.TaskSpec, w *workdir.Dir) []string {
	environment := []string{"PYTHONUNBUFFERED=1"} // otherwise output is delayed, and lost if the command is killed
	for _, variable := range r.cfg.Environment {
		name, _, _ := strings.Cut(variable, "=")
		if slices.Contains([]string{"PATH", "HOME", "LANG", "TZ"}, name) || r.cfg.passes(name) {
			environment = append(environment, variable)
		}
	}
	environment = append(w.User.Environment(environment), downloadVariables(r.cfg.Environment, spec, w.User != nil)...)
	for name, value := range spec.GetEnvironment() {
		environment = append(environment, name+"="+value)
	}
	environment = taskenv.WithThreads(environment, spec.GetResources().GetCpuMillis())
	if edition.Edition(spec.GetEdition()).Has(edition.LostState) && !exact.AcceptsLostState(spec.GetConfig()) {
		environment = append(environment, "WEIR_REFUSE_LOST_STATE=1")
	}
	run, rest, _ := strings.Cut(spec.GetTaskId(), "/")
	step, _, _ := strings.Cut(rest, "/")
	return append(environment, "WEIR_RUN_ID="+run, "WEIR_STEP="+step, "WEIR_OUTPUTS="+w.OutputsPath(), "WEIR_INTERRUPTED="+w.InterruptedPath())
}
