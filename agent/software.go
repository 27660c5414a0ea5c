package agent

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weir-ml/weir/agent/internal/process"
	"github.com/weir-ml/weir/agent/internal/taskenv"
	"github.com/weir-ml/weir/agent/internal/workdir"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/host/pyenv"
	"github.com/weir-ml/weir/internal/host/software"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/internal/security/scope"
)

const (
	// inspectTimeout allows for an interpreter on a slow network file system.
	inspectTimeout = time.Minute
	// recordTimeout bounds how long an unresponsive blob store can delay a task.
	recordTimeout = 5 * time.Second
	// maxScriptBytes is how much of a shell script is searched for an interpreter.
	maxScriptBytes = 64 << 10
)

// checkSoftware returns the software with which a task is about to start, and whether the step has a cached result for
// it. It returns nil if there is nothing to record. It runs a program that the user has chosen, so the work directory
// must already belong to the user.
func (r *runner) checkSoftware(ctx context.Context, launch process.Launch, w *workdir.Dir) (found *weirv1.Software, cacheHit bool) {
	check := launch.Spec.GetSoftwareCheck()
	if check == nil {
		return nil, false
	}
	record, err := r.inspect(ctx, launch, w, check.GetCacheable())
	if err != nil {
		err = fmt.Errorf("the installed software could not be recorded: %w", err)
	} else if check.GetCacheable() {
		err = r.checkCovered(ctx, launch.Spec, w)
	}
	if err != nil {
		return &weirv1.Software{Problem: strings.ToValidUTF8(err.Error(), "?")}, false
	}
	if record.Python == "" && !check.GetCacheable() {
		return nil, false
	}
	content := record.Encode()
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	if _, err := cas.New(scope.ForTask(r.store, launch.Spec)).Put(ctx, content); err != nil { // The cache needs only the digest.
		r.logger.Warn("cannot store the package list", "task", launch.Spec.GetTaskId(), "error", err)
	}
	found = &weirv1.Software{
		Digest: cas.Digest(content), Python: record.Python, Executable: record.Executable, PackageCount: uint32(len(record.Packages)),
	}
	return found, slices.Contains(check.GetCached(), found.Digest)
}

// checkCovered returns an error if a task's inputs or code give it access to files that its cache key does not cover.
func (r *runner) checkCovered(ctx context.Context, spec *weirv1.TaskSpec, w *workdir.Dir) error {
	if w.Unverified != "" {
		return errors.New(w.Unverified)
	}
	code := spec.GetFolder().GetCode()
	if code == nil {
		return nil
	}
	archive, err := cas.New(scope.ForTask(r.store, spec)).Open(ctx, code.GetDigest())
	if err != nil {
		return err
	}
	link, err := cas.FindExternalLink(archive)
	if link != "" {
		return fmt.Errorf("%s links to files outside the code, so changes to them would go unnoticed; pass them as an input of type 'file'", link)
	}
	return err
}

// inspect collects the software record of a task. A cacheable command that mentions no interpreter may still start one,
// so the record includes the python3 on its PATH.
func (r *runner) inspect(ctx context.Context, launch process.Launch, w *workdir.Dir, cacheable bool) (record software.Record, err error) {
	if launch.Spec.GetRole() == weirv1.Role_ROLE_WORKER {
		if launch, err = r.programOf(launch, w); err != nil {
			return record, err
		}
	}
	runsWeirModule := len(launch.Arguments) > 2 && launch.Arguments[1] == "-m" && launch.Arguments[2] == "weir"
	if software.IsPython(launch.Arguments[0]) || runsWeirModule {
		return r.listPackages(ctx, launch, launch.Arguments[0], cacheable)
	}
	view := programView{launch.User, launch.Spec.GetDirectory(), launch.Environment}
	program := view.program(launch.Arguments[0])
	var candidates []string
	if script := view.readHead(program); strings.HasPrefix(script, "#!") {
		candidates = software.Candidates(script)
	}
	for _, argument := range launch.Arguments[1:] {
		if strings.HasSuffix(argument, ".sh") {
			candidates = append(candidates, software.Candidates(view.readHead(argument))...)
		}
		candidates = append(candidates, software.Candidates(argument)...)
	}
	if cacheable {
		candidates = append(candidates, "python3")
	}
	for _, candidate := range candidates {
		if interpreter := view.find(candidate); interpreter != "" {
			if record, err = r.listPackages(ctx, launch, interpreter, cacheable); err != nil {
				return record, err
			}
			break
		}
	}
	if cacheable {
		record.Program = view.digest(program)
	}
	return record, nil
}

// programOf returns the launch of the user's program that a worker will start: the script of a replicate step, or the
// model program of a train step.
func (r *runner) programOf(worker process.Launch, w *workdir.Dir) (process.Launch, error) {
	var config struct {
		Command     []string
		Environment map[string]string
		Model       struct{ Command []string }
	}
	_ = json.Unmarshal([]byte(worker.Spec.GetConfig()), &config) // The worker reports invalid settings.
	command := slices.Clone(config.Model.Command)
	if len(command) == 0 {
		command = config.Command
		if len(command) == 0 || command[0] == "python3" {
			command = []string{cmp.Or(taskenv.Lookup(worker.Environment, "WEIR_PYTHON"), "python3"), "-m", "weir"}
		}
	}
	environment := w.User.Environment(plugin.Environment(worker.Environment, "", ""))
	for name, value := range config.Environment {
		environment = append(environment, name+"="+value)
	}
	venv := pyenv.Venv(taskenv.Lookup(worker.Environment, pyenv.VenvVariable))
	command, environment = venv.Command(command, r.cfg.environments().Interpreter), venv.Activate(environment)
	spec := &weirv1.TaskSpec{TaskId: worker.Spec.GetTaskId(), Role: weirv1.Role_ROLE_COMMAND, Resources: worker.Spec.GetResources(), Directory: "/"}
	confined := &workdir.Dir{User: w.User, Path: w.Path}
	err := r.confine(spec, confined)
	return process.Launch{Spec: spec, Arguments: command, Environment: environment, User: confined.User}, err
}

// listPackages runs an interpreter as the task would: with its user, sandbox, environment and limits.
func (r *runner) listPackages(ctx context.Context, task process.Launch, interpreter string, cacheable bool) (software.Record, error) {
	stdout := &boundedText{limit: software.MaxBytes}
	stderr := &boundedText{limit: 4 << 10}
	proc, err := r.launcher.Start(process.Launch{
		Spec: task.Spec, Arguments: software.Command(interpreter, cacheable), Environment: task.Environment, User: task.User,
		Stdout: stdout, Stderr: stderr,
	})
	if err != nil {
		return software.Record{}, fmt.Errorf("list the packages of %s: %w", interpreter, err)
	}
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	exit := process.Await(ctx, proc, 0)
	record, err := software.Parse(stdout.String())
	if err != nil {
		text := strings.TrimSpace(stderr.String())
		if last := cmp.Or(exit.GetMessage(), text[strings.LastIndexByte(text, '\n')+1:]); last != "" {
			err = errors.New(last)
		}
		return record, fmt.Errorf("list the packages of %s: %w", interpreter, cmp.Or(ctx.Err(), err))
	}
	return record, nil
}

// boundedText keeps the first bytes that are written to it, and discards the rest.
type boundedText struct {
	text  []byte
	limit int
}

func (b *boundedText) Write(p []byte) (int, error) {
	b.text = append(b.text, p[:min(len(p), b.limit-len(b.text))]...)
	return len(p), nil
}

func (b *boundedText) String() string { return strings.ToValidUTF8(string(b.text), "?") }

// programView reads files with the permissions, work directory and PATH of a task.
type programView struct {
	user        *uid.User
	directory   string
	environment []string
}

// program returns the path that the launcher will execute for a name; the launcher searches the agent's PATH.
func (v programView) program(name string) string {
	name = v.user.LookPath(name)
	if strings.Contains(name, "/") {
		return name
	}
	path, _ := exec.LookPath(name) // A missing program is reported when the task starts.
	return path
}

// find returns the executable that a shell of the task would run for a name, or "".
func (v programView) find(name string) string {
	paths := []string{name}
	if !strings.Contains(name, "/") {
		paths = nil
		for _, directory := range filepath.SplitList(taskenv.Lookup(v.environment, "PATH")) {
			paths = append(paths, filepath.Join(directory, name))
		}
	}
	for _, path := range paths {
		executable := false
		v.read(path, func(_ io.Reader, info os.FileInfo) { executable = info.Mode()&0o111 != 0 })
		if executable {
			return v.absPath(path)
		}
	}
	return ""
}

func (v programView) absPath(path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return cmp.Or(v.directory, ".") + "/" + path
}

// read calls f if the path is a regular file that the task can read.
func (v programView) read(path string, f func(io.Reader, os.FileInfo)) {
	_ = v.user.Do(func() error { // A file that cannot be read is treated as absent.
		info, err := os.Stat(v.absPath(path))
		if err != nil || !info.Mode().IsRegular() {
			return err
		}
		file, err := os.Open(v.absPath(path))
		if err != nil {
			return err
		}
		f(file, info)
		return file.Close()
	})
}

// readHead returns the beginning of a file.
func (v programView) readHead(path string) (text string) {
	v.read(path, func(file io.Reader, _ os.FileInfo) {
		content, _ := io.ReadAll(io.LimitReader(file, maxScriptBytes)) // After an error, search the partial content.
		text = string(content)
	})
	return text
}

// digest returns the SHA-256 of a file, or "".
func (v programView) digest(path string) (digest string) {
	v.read(path, func(file io.Reader, _ os.FileInfo) {
		sum := sha256.New()
		if _, err := io.Copy(sum, file); err == nil {
			digest = hex.EncodeToString(sum.Sum(nil))
		}
	})
	return digest
}
