package agent

import (
	"cmp"
	"context"
	"io"
	"path/filepath"
	"slices"
	"sync"

	"github.com/weir-ml/weir/agent/internal/process"
	"github.com/weir-ml/weir/agent/internal/taskenv"
	"github.com/weir-ml/weir/agent/internal/taskspec"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/host/pyenv"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/internal/security/scope"
)

// environments returns the node's cache of Python environments.
func (c *Config) environments() pyenv.Cache {
	return pyenv.Cache{
		Dir:         filepath.Join(cmp.Or(c.Cache, c.Directory), "environments"),
		Interpreter: cmp.Or(taskenv.Lookup(c.Environment, "WEIR_PYTHON"), "python3"), Variables: c.Environment,
	}
}

// ownerOf returns the owner of the environments that a task builds.
func ownerOf(spec *weirv1.TaskSpec) string { return "team " + spec.GetScope().GetTeam() }

// enterEnvironment makes a task run in its step's Python environment, if any, and builds the environment first if
// necessary. The caller calls release after the task has exited. user is the run's user, or nil. A build is announced by
// the status PLACED, so that an engine's agent does not give up on a task that seems silent.
func (r *runner) enterEnvironment(
	ctx context.Context, launch *process.Launch, user *uid.User, output io.Writer, onStatus func(*weirv1.TaskStatus),
) (release func(), err error) {
	spec := launch.Spec
	digest := spec.GetPythonLock().GetDigest()
	if digest == "" {
		return func() {}, nil
	}
	if user != nil && user.Sandbox() == nil && spec.GetJob() == nil { // A worker starts its programs in the sandbox itself.
		box, err := r.users.sandboxOf(taskspec.RunID(spec.GetTaskId()))
		if err != nil {
			return nil, err
		}
		user = user.In(box)
	}
	cache := r.cfg.environments()
	environment, err := cache.Open(ctx, pyenv.Request{
		Digest: digest, User: user, Owner: ownerOf(spec), Output: output,
		Fetch: func() ([]byte, error) {
			return cas.New(scope.ForTask(r.store, spec)).Get(ctx, digest, pyenv.MaxLockBytes)
		},
		OnBuild: func() {
			onStatus(&weirv1.TaskStatus{TaskId: spec.GetTaskId(), State: weirv1.TaskState_TASK_STATE_PLACED})
		},
	})
	if err != nil {
		return nil, err
	}
	releaseServer := func() {}
	if spec.GetRole() == weirv1.Role_ROLE_COMMAND {
		launch.Environment, launch.Arguments = environment.Activate(launch.Environment), environment.Command(launch.Arguments, cache.Interpreter)
	} else { // The worker has the node's credentials, so only its programs get the environment's PATH.
		launch.ForkServer, releaseServer = r.forkServerOf(environment.Venv, kernelsOf(spec))
		launch.Environment = append(launch.Environment, pyenv.VenvVariable+"="+string(environment.Venv), "WEIR_PARENT="+launch.ForkServer.Address())
	}
	return func() {
		releaseServer()
		_ = environment.Close() // nothing was written
	}, nil
}

// maxIdleForkServers bounds the fork servers that are kept for environments without a task.
const maxIdleForkServers = 2

// forkServers holds the fork servers of Python environments. The zero value is empty.
type forkServers struct {
	mu   sync.Mutex    // guards open, and the tasks of its elements
	open []*venvServer // least recently used first
}

type venvServer struct {
	*plugin.ForkServer
	venv    pyenv.Venv
	kernels kernelChoice
	tasks   int
	stop    func()
}

// forkServerOf returns the fork server of an environment, or nil if it has none. The server is valid until release is
// called. Per-run users rule out a fork server, because it would import the team's packages as root.
func (r *runner) forkServerOf(venv pyenv.Venv, kernels kernelChoice) (_ *plugin.ForkServer, release func()) {
	if r.forkServer == nil || r.users != nil {
		return nil, func() {}
	}
	s := &r.venvServers
	s.mu.Lock()
	defer s.mu.Unlock()
	server := &venvServer{venv: venv, kernels: kernels}
	if i := slices.IndexFunc(s.open, func(other *venvServer) bool { return other.venv == venv && other.kernels == kernels }); i >= 0 {
		server = s.open[i]
		s.open = slices.Delete(s.open, i, i+1)
	} else {
		server.ForkServer, server.stop = r.openFurtherForkServer(venv, kernels)
	}
	s.open = append(s.open, server)
	server.tasks++
	return server.ForkServer, func() {
		s.mu.Lock()
		server.tasks--
		s.mu.Unlock()
		s.trim(maxIdleForkServers)
	}
}

// trim stops the servers without a task, except for the most recently used ones.
func (s *forkServers) trim(keep int) {
	s.mu.Lock()
	var idle []*venvServer
	for _, server := range s.open {
		if server.tasks == 0 {
			idle = append(idle, server)
		}
	}
	idle = idle[:max(len(idle)-keep, 0)]
	s.open = slices.DeleteFunc(s.open, func(server *venvServer) bool { return slices.Contains(idle, server) })
	s.mu.Unlock()
	for _, server := range idle {
		server.stop()
	}
}
