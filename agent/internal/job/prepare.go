package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/agent/internal/process"
	"github.com/weir-ml/weir/agent/internal/taskenv"
	"github.com/weir-ml/weir/agent/internal/workdir"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/security/vault"
	"github.com/weir-ml/weir/slurm/batch"
	"github.com/weir-ml/weir/slurm/launch"
)

// This file prepares a job on a node: its script, environment and working directory, and the Slurm commands.

// maxVariablesBytes bounds a job's exported environment. It exceeds the coordinators' limit.
const maxVariablesBytes = 4 << 20

// slurmCommands are the names under which the Weir binary is linked for jobs.
var slurmCommands = []string{"sacct", "sacctmgr", "salloc", "sbatch", "scancel", "scontrol", "sinfo", "squeue", "srun"}

// slurmTools is the directory of the Slurm commands, which comes first in a job's PATH.
type slurmTools struct {
	workdir.Lazy
	// umask is the agent's umask.
	umask uint32
}

// ensure creates the directory below the agent's task directory on first use.
func (t *slurmTools) ensure(directory string, perRunUsers bool) error {
	if err := t.Ensure(filepath.Join(directory, "slurm"), func() error { return t.install(perRunUsers) }); err != nil {
		return fmt.Errorf("install the Slurm commands for jobs: %w", err)
	}
	return nil
}

func (t *slurmTools) install(perRunUsers bool) error {
	program, err := os.Executable()
	if err == nil {
		err = os.Mkdir(t.Path, 0o777) //nolint:gosec // to learn the umask; the mode is set below
	}
	if err != nil {
		return err
	}
	info, err := os.Stat(t.Path)
	if err != nil {
		return err
	}
	t.umask, err = uint32(0o777&^info.Mode().Perm()), os.Chmod(t.Path, 0o755) //nolint:gosec // Every job may run them.
	if perRunUsers && !uid.IsPublic(program) {
		public := filepath.Join(t.Path, "weir")
		err, program = errors.Join(err, workdir.CopyFile(program, public, 0o755), os.Chmod(public, 0o755)), public //nolint:gosec // Every job may run it.
	}
	for _, name := range slurmCommands {
		err = errors.Join(err, os.Symlink(program, filepath.Join(t.Path, name)))
	}
	return err
}

// Prepare sets up a job in the work directory w. It returns the job and the launch of its main process, which is the
// script or an idle shell. The caller passes the launch to Job.Start, and must close the job.
func (m *Manager) Prepare(ctx context.Context, spec *weirv1.TaskSpec, w *workdir.Dir, host Host) (*Job, process.Launch, error) {
	place := spec.GetJob()
	if nodes := len(place.GetLayout().GetNodes()); place.Problem != "" || int(place.Node) >= nodes {
		return nil, process.Launch{}, fmt.Errorf("the job cannot start: %s", cmp.Or(place.Problem, "this node is not in the job's allocation"))
	}
	if err := m.tools.ensure(host.Dir, host.PerRunUsers); err != nil {
		return nil, process.Launch{}, err
	}
	spec = proto.CloneOf(spec)
	j := newJob(m, host, spec, w)
	for _, note := range place.Spec.Notes {
		j.notef("%s", note)
	}
	var err error
	if spec.Directory, err = j.chooseDir(); err != nil {
		return nil, process.Launch{}, err
	}
	perTask := proto.CloneOf(spec) // size thread pools for one task's CPUs
	perTask.Resources.CpuMillis = 1000 * max(place.Layout.Cpus[place.Node]/max(place.Layout.Tasks[place.Node], 1), 1)
	j.baseEnv = batch.ParseEnvironment(host.Environment(perTask, w))
	j.baseEnv[batch.ThreadsVariable] = fmt.Sprint(perTask.Resources.CpuMillis / 1000)
	j.baseEnv[launch.TicketVariable] = filepath.Join(w.Path, "ticket")
	exported := make(batch.Environment)
	arguments := []string{"/bin/sh", "-c", "read line"}
	if j.runsScript() {
		if exported, err = j.loadExported(ctx); err == nil {
			arguments, err = j.writeScript(ctx)
		}
		if err != nil {
			return nil, process.Launch{}, err
		}
		maps.Copy(exported, batch.ScriptVariables(place.Spec))
		exported["HOSTNAME"] = place.Layout.Nodes[place.Node]
	}
	if place.Spec.SubmitDirectory == "" { // Scripts often begin by changing to this directory.
		exported["SLURM_SUBMIT_DIR"] = spec.Directory
	}
	maps.Copy(exported, batch.Variables(place, spec.GetResources().GetMemoryBytes()))
	if err := j.listen(ctx); err != nil {
		return nil, process.Launch{}, err
	}
	return j, process.Launch{
		Spec: spec, Arguments: arguments, Umask: j.umaskOf(place.Spec.Umask), Environment: j.environment(exported, spec.Directory), User: w.User,
	}, nil
}

// checkDir returns an error if the job's user cannot enter dir.
func (j *Job) checkDir(dir string) error {
	return j.w.User.Do(func() error {
		_, err := os.Stat(dir + "/.") // requires search permission
		return errors.Unwrap(err)
	})
}

// chooseDir returns the job's working directory. If the submission directory is not accessible, the node shares no file
// system with the submitter, and the job gets an empty directory. A workflow step uses its work directory.
func (j *Job) chooseDir() (string, error) {
	spec := j.placement.Spec
	if spec.Directory == "" && j.w.Cwd != "" {
		return j.w.Cwd, nil
	}
	err := j.checkDir(cmp.Or(spec.Directory, "/nonexistent"))
	if err == nil {
		j.sharesFiles = true
		return spec.Directory, nil
	}
	if j.runsScript() && spec.Directory != "" && spec.SubmitDirectory != "" && j.checkDir(spec.SubmitDirectory) == nil {
		return "", fmt.Errorf("the job cannot use the working directory %s: %w", spec.Directory, err)
	}
	if j.runsScript() && spec.Directory != "" {
		j.notef("%s cannot enter %s (%v), so the job runs in an empty directory that is deleted when the job ends", j.principal(), spec.Directory, err)
	}
	dir := filepath.Join(j.w.Path, "scratch")
	return dir, os.Mkdir(dir, 0o700)
}

// principal describes the node and user that run the job, for use in notes.
func (j *Job) principal() string {
	if j.w.User != nil {
		return "the run's user on node " + j.node()
	}
	return "node " + j.node()
}

// secretName matches the variables whose values are redacted from the log, which every viewer in the team can read.
var secretName = regexp.MustCompile(`(?i)TOKEN|SECRET|PASSW|PASSPHRASE|CREDENTIAL|(^|_)(API)?KEY($|_)|(^|_)(AUTH|PASS|PAT|JWT)$`)

// minSecretLength is the length below which a value is assumed to be a setting, such as TOKENIZERS_PARALLELISM=false.
const minSecretLength = 8

// secretsIn returns the values of the variables that look like secrets.
func secretsIn(variables batch.Environment) (values [][]byte) {
	for name, value := range variables {
		if len(value) >= minSecretLength && !filepath.IsAbs(value) && secretName.MatchString(strings.ReplaceAll(name, "TOKENIZER", "")) {
			values = append(values, []byte(value))
		}
	}
	return values
}

// loadExported returns the environment that was submitted with the job.
func (j *Job) loadExported(ctx context.Context) (batch.Environment, error) {
	digest := j.placement.Spec.EnvironmentDigest
	if digest == "" {
		return make(batch.Environment), nil
	}
	content, err := cas.New(j.host.Store).Get(ctx, digest, maxVariablesBytes)
	if err == nil {
		content, err = vault.Unwrap(j.placement.EnvironmentKey, content)
	}
	if err != nil {
		return nil, fmt.Errorf("read the job's environment variables: %w", err)
	}
	variables := batch.ParseEnvironment(strings.Split(string(content), "\x00"))
	j.secrets = secretsIn(variables)
	return variables, nil
}

// writeScript writes the batch script and returns the command that runs it. The command names the interpreter
// explicitly, because executing a new file fails with ETXTBSY while a concurrent fork of the agent still has it open.
func (j *Job) writeScript(ctx context.Context) (command []string, err error) {
	script := j.placement.Spec.Script
	if digest := j.placement.Spec.ScriptDigest; digest != "" {
		if script, err = cas.New(j.host.Store).Get(ctx, digest, batch.MaxScriptBytes); err != nil {
			return nil, fmt.Errorf("read the script: %w", err)
		}
	}
	command = batch.Interpreter(script)
	if len(command) == 0 {
		return nil, fmt.Errorf("the script's first line specifies no interpreter: %w", fs.ErrNotExist)
	}
	path := filepath.Join(j.w.Path, "slurm_script")
	if err := os.WriteFile(path, script, 0o700); err != nil { //nolint:gosec // It is a program.
		return nil, fmt.Errorf("write the script: %w", err)
	}
	return append(append(command, path), j.spec.Command[min(1, len(j.spec.Command)):]...), nil
}

// umaskOf returns the umask for a process of the job, or nil to keep the agent's umask. A job with a per-run user keeps
// the agent's umask, since the submitter might otherwise be unable to read the job's files.
func (j *Job) umaskOf(submitted *uint32) *uint32 {
	if submitted == nil || *submitted == j.manager.tools.umask || j.w.User != nil {
		return nil
	}
	return submitted
}

// environment returns the complete environment of a process of the job: the node's base variables, the given ones, and
// those that depend on the node.
func (j *Job) environment(exported batch.Environment, dir string) []string {
	e := maps.Clone(j.baseEnv)
	for name, value := range exported {
		inaccessible := (name == "HOME" || name == "TMPDIR") && j.checkDir(value) != nil
		if !inaccessible && !strings.HasPrefix(name, "WEIR_") {
			e[name] = value
		}
	}
	maps.Copy(e, batch.NodeVariables(j.placement))
	path := filepath.SplitList(e["PATH"])
	if len(path) == 0 || path[0] != j.manager.tools.Path {
		path = append([]string{j.manager.tools.Path}, path...)
	}
	if nodePath := j.baseEnv["PATH"]; !j.sharesFiles && !strings.HasSuffix(e["PATH"], nodePath) { // The submitter's PATH may be useless on this node.
		path = append(path, nodePath)
	}
	e["PATH"], e["PWD"], e["TMPDIR"] = strings.Join(path, string(filepath.ListSeparator)), dir, cmp.Or(e["TMPDIR"], "/tmp")
	if e["USER"] == "" && j.placement.User != "" {
		e["USER"] = j.placement.User
	}
	e["SLURM_JOB_UID"], e["SLURM_JOB_GID"] = fmt.Sprint(cmp.Or(int(j.w.User.UID()), os.Getuid())), fmt.Sprint(cmp.Or(int(j.w.User.UID()), os.Getgid()))
	list := j.w.User.Environment(e.List())
	if strings.Contains(e[taskenv.PythonPath], j.host.PythonDir) {
		return list
	}
	return taskenv.WithPythonPath(list, j.host.PythonDir)
}

// openOutput opens an output file with the job's permissions. It returns nil for /dev/null, /dev/stdout and
// /dev/stderr.
func (j *Job) openOutput(path string, appendMode bool, umask *uint32) (*outputFile, error) {
	if path == os.DevNull || path == "/dev/stdout" || path == "/dev/stderr" {
		return nil, nil
	}
	// Without O_NONBLOCK, opening a FIFO that has no reader would block forever.
	flags := os.O_WRONLY | os.O_CREATE | os.O_APPEND | unix.O_NONBLOCK
	mode := fs.FileMode(0o644)
	if !appendMode {
		flags |= os.O_TRUNC
	}
	if umask != nil && j.w.User == nil {
		mode = fs.FileMode(0o666 &^ *umask)
	}
	var file *os.File
	err := j.w.User.Do(func() (err error) {
		_, statErr := os.Lstat(path)
		if file, err = os.OpenFile(path, flags, mode); err == nil && statErr != nil {
			_ = file.Chmod(mode) // overrides the agent's umask; some file systems have no modes
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return &outputFile{file: file, killed: j.killed}, nil
}

// lookPath searches for a program as the job's shell would.
func (j *Job) lookPath(name, path, dir string) (found string, err error) {
	candidates := []string{name}
	if !strings.Contains(name, "/") {
		candidates = nil
		for _, directory := range append(filepath.SplitList(path), ".") {
			candidates = append(candidates, filepath.Join(directory, name))
		}
	}
	err = j.w.User.Do(func() error {
		problem := unix.ENOENT
		for _, found = range candidates {
			if !filepath.IsAbs(found) {
				found = filepath.Join(dir, found)
			}
			if info, err := os.Stat(found); err == nil && !info.IsDir() && info.Mode()&0o111 != 0 {
				return nil
			} else if err == nil && len(candidates) == 1 {
				problem = unix.EACCES
			}
		}
		return problem
	})
	return found, err
}
