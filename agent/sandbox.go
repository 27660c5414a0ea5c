package agent

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"sync"

	"github.com/weir-ml/weir/agent/internal/taskspec"
	"github.com/weir-ml/weir/agent/internal/workdir"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/sandbox"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/internal/security/enroll"
)

var errSandboxOff = errors.New("the agent was started with --sandbox=false")

// openSandboxes decides once whether runs get namespaces. If they do, and a task's sandbox later cannot be created, the
// task fails to start instead of running without a sandbox.
func (r *runner) openSandboxes() {
	switch {
	case r.users == nil:
	case r.cfg.NoSandbox:
		r.users.noSandbox = errSandboxOff
	default:
		r.users.noSandbox = sandbox.Probe()
		if r.users.noSandbox != nil {
			r.logger.Warn("runs share the host's /tmp, /dev/shm and process list", "error", r.users.noSandbox)
		}
	}
}

// checkSandbox returns the finding for 'weir doctor --cluster' about the namespaces of runs.
func (r *runner) checkSandbox() *weirv1.Examined {
	finding := &weirv1.Examined{Check: "sandbox", State: enroll.Warning}
	switch {
	case r.cfg.Labels["user-code"] == "refuse" && (r.users == nil || r.cfg.Labels["only"] == "serving"): // The leader enforces it.
		finding.State, finding.Text = enroll.OK, "the node runs no user code"
	case r.users == nil:
		finding.Text = "runs are not isolated: they share the agent's user and namespaces, and can read the store's credentials and the data of all teams; " +
			"to isolate them, run the agent as root on Linux with --user-ids"
	case r.users.noSandbox == errSandboxOff:
		finding.Text = "runs share the host's /tmp, /dev/shm and process list: " + errSandboxOff.Error()
	case r.users.noSandbox != nil:
		finding.Text = fmt.Sprintf("runs share the host's /tmp, /dev/shm and process list: %v; the agent needs CAP_SYS_ADMIN "+
			"and permission to create namespaces and mounts", r.users.noSandbox)
	default:
		finding.State = enroll.OK
		finding.Text = "every run gets its own user id, mount and PID namespaces, /tmp and /dev/shm"
	}
	return finding
}

// runSandbox is the sandbox that the tasks of one run share on this node. It is created on first use.
type runSandbox struct {
	mu         sync.Mutex // guards the fields below
	backingDir string     // directory for its /tmp and /var/tmp
	// created lists the run's sandboxes; the last is the current one. A sandbox stays open even if its init process was
	// killed, so that the PID by which workers refer to it is not reused.
	created []*sandbox.Sandbox
}

func (s *runSandbox) get(backingDir string) (*sandbox.Sandbox, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.created); n > 0 && s.created[n-1].Alive() {
		return s.created[n-1], nil
	}
	s.backingDir = backingDir
	if err := os.MkdirAll(backingDir, 0o700); err != nil {
		return nil, err
	}
	box, err := sandbox.New(backingDir)
	if err == nil {
		s.created = append(s.created, box)
	}
	return box, err
}

// close kills the run's remaining processes and deletes its temporary files. It is called after the run's last task has
// exited.
func (s *runSandbox) close() {
	for _, box := range s.created {
		box.Close()
	}
	_ = os.RemoveAll(s.backingDir) // the next agent removes what is left
}

// backingDirOf returns the directory that stores a run's /tmp and /var/tmp. It is beside the home rather than in it,
// where the run could replace it with a link.
func backingDirOf(user *uid.User) string { return user.Home + ".tmp" }

// sandboxOf returns the sandbox of a run that has acquired a user, or nil if sandboxes are disabled.
func (u *userPool) sandboxOf(run string) (*sandbox.Sandbox, error) {
	if u == nil || u.noSandbox != nil {
		return nil, nil
	}
	u.mu.Lock()
	lease := u.byRun[run]
	u.mu.Unlock()
	box, err := lease.sandbox.get(backingDirOf(lease.user))
	if err != nil {
		return nil, fmt.Errorf("create the run's sandbox: %w", err)
	}
	return box, nil
}

// sandboxPerProgram returns the environment that makes a worker or serving process create a sandbox for each program.
func (u *userPool) sandboxPerProgram() []string {
	if u == nil || u.noSandbox != nil {
		return nil
	}
	return []string{sandbox.Variable + "=" + sandbox.PerProgram}
}

// workerSandbox returns the environment that selects the sandbox for a worker's programs. A worker with user code shares
// the run's sandbox. Other workers rarely start a program (the runtime of an imported model), so no sandbox is created
// for them in advance.
func (r *runner) workerSandbox(spec *weirv1.TaskSpec) ([]string, error) {
	if spec.GetFolder() == nil {
		return r.users.sandboxPerProgram(), nil
	}
	box, err := r.users.sandboxOf(taskspec.RunID(spec.GetTaskId()))
	if box == nil {
		return nil, err
	}
	return []string{sandbox.Variable + "=" + strconv.Itoa(box.PID())}, nil
}

// confine moves the user of a command into the run's sandbox, where the command's inputs and the Python interpreter
// stay visible. The paths in its arguments and environment are exposed when it starts.
func (r *runner) confine(spec *weirv1.TaskSpec, w *workdir.Dir) error {
	box, err := r.users.sandboxOf(taskspec.RunID(spec.GetTaskId()))
	if box == nil {
		return err
	}
	w.User = w.User.In(box)
	paths := []string{w.Path}
	if interpreter, err := exec.LookPath(plugin.Interpreter()); err == nil {
		paths = append(paths, interpreter)
	}
	for _, file := range spec.GetFiles() {
		paths = append(paths, file.GetPath())
	}
	return box.Expose(paths...)
}
