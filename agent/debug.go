package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/agent/internal/taskenv"
	"github.com/weir-ml/weir/agent/internal/taskspec"
	"github.com/weir-ml/weir/agent/internal/workdir"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint/command"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/host/pyenv"
	"github.com/weir-ml/weir/python"
)

// StepSource provides the content of a step to RecreateStep.
type StepSource struct {
	// Fetch downloads a file or directory to a path that does not exist.
	Fetch func(f cas.File, path string) error
	// Checkpoints holds the step's checkpoints. It is only read.
	Checkpoints blob.Store
	// Cache is the directory that keeps Python environments, and Output receives the progress of their builds.
	Cache  string
	Output io.Writer
	// Breakpoint, if not nil, makes the step's command enter the debugger.
	Breakpoint *Breakpoint
}

// LocalStep is a step's work directory on a machine that is not a node.
type LocalStep struct {
	// Command is empty for a model that a worker runs.
	Command []string
	// Directory is the working directory, and Environment the complete environment.
	Directory   string
	Environment []string
	// Peers has the environment of each other process that must run Command for it to reach a breakpoint, by rank.
	Peers map[uint32][]string
	// Notes describe how the local step differs from the step on a node.
	Notes []string

	python   pyenv.Environment
	debugger string // the directory $WEIR_DEBUGGER
}

// Close releases the step's Python environment.
func (s *LocalStep) Close() error { return s.python.Close() }

// RecreateStep prepares a step in an empty directory as an agent would, for 'weir run debug'. The step's variables are
// added to the machine's variables. The caller closes the result.
func RecreateStep(ctx context.Context, spec *weirv1.TaskSpec, dir string, from StepSource, machine []string) (*LocalStep, error) {
	s := new(LocalStep)
	spec = proto.CloneOf(spec)
	spec.InputPaths = slices.DeleteFunc(spec.InputPaths, func(path string) bool {
		absent := slices.ContainsFunc(source.Select(path, spec.Files), func(f *weirv1.InputFile) bool { return !f.GetStored() && !source.InPlace(f) })
		if absent {
			s.notef("the input %s was not uploaded, and is missing or has changed on this machine", path)
		}
		return absent
	})
	if spec.Folder == nil {
		s.notef("the run has no copy of its code, because it used the agent's directory")
	}
	spec, err := workdir.Recreate(spec, dir, from.Fetch)
	if err != nil {
		return nil, err
	}
	library := filepath.Join(dir, "python")
	if err := os.CopyFS(library, python.Weir); err != nil {
		return nil, err
	}
	variables := map[string]string{
		"WEIR_RUN_ID": taskspec.RunID(spec.TaskId), "WEIR_STEP": filepath.Base(spec.TaskId), "WEIR_CHECKPOINTS": filepath.Join(dir, "checkpoints"),
		"WEIR_OUTPUTS": filepath.Join(dir, "outputs.json"), "WEIR_METRICS": filepath.Join(dir, "metrics.jsonl"),
	}
	if from.Breakpoint != nil {
		if err := s.prepareBreakpoint(spec, dir, from, variables); err != nil {
			return nil, err
		}
	} else if err := s.runAlone(spec, variables); err != nil {
		return nil, err
	}
	if err := s.restore(ctx, spec, from.Checkpoints, variables); err != nil {
		return nil, err
	}
	s.checkSecrets(spec.Secrets, machine)
	s.checkMLflow(spec)
	if spec.Image != "" {
		s.notef("the step ran in the image %s, but this shell uses the software of this machine", spec.Image)
	}
	maps.Insert(spec.Environment, maps.All(variables))
	environment := slices.DeleteFunc(slices.Clone(machine), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		_, replaced := spec.Environment[name]
		return replaced
	})
	for _, name := range slices.Sorted(maps.Keys(spec.Environment)) {
		environment = append(environment, name+"="+spec.Environment[name])
	}
	s.Command, s.Directory, s.Environment = withInterpreter(spec.Command, environment), spec.Directory, taskenv.WithPythonPath(environment, library)
	if importsUpload(spec) {
		s.Environment = withUploadedImports(s.Environment, library, spec.Directory)
	}
	s.activate(ctx, spec.GetPythonLock(), dir, from, machine)
	if err := errors.Join(ctx.Err(), s.makeReproducible(spec, dir, library, from.Breakpoint)); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// activate builds and enters the step's Python environment, if any. The step can be inspected without the environment, for
// example when the packages do not support this platform.
func (s *LocalStep) activate(ctx context.Context, lock *weirv1.Content, dir string, from StepSource, machine []string) {
	if lock.GetDigest() == "" {
		return
	}
	cache := (&Config{Cache: from.Cache, Environment: pyenv.WithUserDownloads(machine)}).environments()
	var err error
	s.python, err = cache.Open(ctx, pyenv.Request{Digest: lock.Digest, Output: from.Output, Fetch: func() ([]byte, error) {
		path := filepath.Join(dir, "lock.json")
		if err := from.Fetch(cas.File{Name: "lock.json", Digest: lock.Digest, Bytes: int64(lock.Bytes)}, path); err != nil {
			return nil, err
		}
		return os.ReadFile(path)
	}})
	if err != nil {
		s.notef("the step's Python environment is not active: %v", err)
		return
	}
	s.notef("the step's Python environment is active: %s", s.python.Venv)
	s.Environment = s.python.Activate(s.Environment)
	if len(s.Command) > 0 {
		s.Command = s.python.Command(s.Command, cache.Interpreter)
	}
	if err := s.hidePip(filepath.Join(dir, "guards")); err != nil {
		s.notef("'pip' may belong to another environment; use 'uv pip' (%v)", err)
	}
}

// pipGuard stands in for pip, which an environment has only if its lock lists it.
const pipGuard = `#!/bin/sh
echo "pip: not part of the step's Python environment; use 'uv pip', whose changes stay for later debug shells of this lock" >&2
exit 1
`

// hidePip keeps the shell from finding the pip of another environment, because running that pip would silently modify the
// wrong environment.
func (s *LocalStep) hidePip(dir string) error {
	err := os.Mkdir(dir, 0o700)
	for _, name := range []string{"pip", "pip3"} {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(pipGuard), 0o700))
	}
	for i, variable := range s.Environment {
		if own, others, ok := strings.Cut(variable, ":"); ok && strings.HasPrefix(variable, "PATH=") {
			s.Environment[i] = own + ":" + dir + ":" + others
		}
	}
	return err
}

// checkMLflow adds a note if the step sets "mlflow", because a local step cannot log to its run.
func (s *LocalStep) checkMLflow(spec *weirv1.TaskSpec) {
	var config struct{ MLflow bool }
	if json.Unmarshal([]byte(spec.Config), &config) == nil && config.MLflow {
		s.notef("the variables of 'mlflow: true' are not set, so MLflow logs to your own MLFLOW_TRACKING_URI or to local files")
	}
}

func (s *LocalStep) notef(format string, args ...any) {
	s.Notes = append(s.Notes, fmt.Sprintf(format, args...))
}

// restore creates the checkpoint directory with the last checkpoint of a command. The step can be debugged without it.
func (s *LocalStep) restore(ctx context.Context, spec *weirv1.TaskSpec, store blob.Store, variables map[string]string) error {
	dir := variables["WEIR_CHECKPOINTS"]
	if sharesCheckpoints(spec) {
		variables["WEIR_COMMITS"] = "" // No agent serves commits, so the Python package only records them.
	}
	if err := os.Mkdir(dir, 0o700); err != nil || len(spec.Saved) == 0 {
		return err
	}
	if spec.Role != weirv1.Role_ROLE_COMMAND {
		s.notef("the checkpoints of the parameter servers are not downloaded; see 'weir checkpoint ls %d'", spec.RunNumber)
	} else if found, _, err := command.Fetch(ctx, store, spec.Saved, dir); found == nil {
		s.notef("the last checkpoint is unavailable: %v", err)
	} else {
		s.notef("checkpoint %d is in $WEIR_CHECKPOINTS", found.Version)
		if found.CommittedStep != nil {
			variables["WEIR_COMMITTED_STEP"] = fmt.Sprint(found.GetCommittedStep())
		}
	}
	return ctx.Err()
}

// runAlone sets the variables of a gang that has one process. More ranks would wait for each other forever.
func (s *LocalStep) runAlone(spec *weirv1.TaskSpec, variables map[string]string) error {
	if spec.Role == weirv1.Role_ROLE_WORKER && len(spec.Command) > 0 {
		s.notef("the script runs as a single replica, without parameter servers")
	}
	gang := spec.Gang
	if gang == nil {
		return nil
	}
	port, err := freeMasterPort()
	if err != nil {
		return err
	}
	maps.Copy(variables, map[string]string{
		"RANK": "0", "LOCAL_RANK": "0", "WORLD_SIZE": "1", "LOCAL_WORLD_SIZE": "1",
		"MASTER_ADDR": "127.0.0.1", "MASTER_PORT": port,
	})
	if gang.Size > 1 {
		s.notef("the step has %d processes, but here WORLD_SIZE is 1; use torchrun to start more", gang.Size)
	}
	return nil
}

func freeMasterPort() (string, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", fmt.Errorf("find a free port for MASTER_PORT: %w", err)
	}
	return fmt.Sprint(listener.Addr().(*net.TCPAddr).Port), listener.Close()
}

// checkSecrets notes the secrets that the user's environment does not provide.
func (s *LocalStep) checkSecrets(secrets []*weirv1.TaskSecret, environment []string) {
	var missing []string
	for _, secret := range secrets {
		if taskenv.Lookup(environment, secret.Variable) == "" {
			missing = append(missing, secret.Variable)
		}
	}
	if len(missing) > 0 {
		s.notef("secrets are never downloaded; set these variables yourself: %s", strings.Join(missing, ", "))
	}
}
