package imported

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/host/pyenv"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/host/workingcopy"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/internal/wait/backoff"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/python"
)

// program supervises the runtime process of one model; see docs/reference/plugins.md. Calls to Run are serialized.
type program struct {
	module   string // Python module to run
	dir      string // holds the model and the Python package; removed by Close
	lock     *os.File
	python   pyenv.Environment
	settings map[string]string
	logger   *slog.Logger

	declared  *model.Signature // as reported by the process
	signature *model.Signature
	records   int
	loaded    *response // of the first process

	closing  context.Context // canceled by Close
	close    context.CancelFunc
	restarts sync.WaitGroup // of restartLoop and watch

	sem          chan struct{} // semaphore held while using the process; guards the fields below
	proc         *process      // nil after the process exits
	crashes      crashBackoff
	isRestarting bool
	onExit       func(cause string) // may be nil
}

// Names of a program's temporary directory and its subdirectories.
const (
	dirPattern = "weir-runtime-*"
	modelDir   = "model"
	sourceDir  = "python"
)

// modules are the Python modules of the runtimes.
var modules = map[string]string{
	foreign.ONNXRuntime: "weir.runtime.onnx", foreign.Sklearn: "weir.runtime.sklearn", foreign.Torch: "weir.runtime.torch",
	foreign.Transformers: "weir.runtime.pretrained",
}

// startProgram starts a runtime process and loads a model into it. fetch must write the model's files to dir. name
// identifies the model for plugin.OpenEnvironment.
func startProgram(ctx context.Context, cfg Config, name, runtime string, settings map[string]string, fetch func(dir string) error) (*program, error) {
	module := modules[runtime]
	if module == "" {
		return nil, fmt.Errorf("unknown runtime %q", runtime)
	}
	dir, lock, err := plugin.NewTempDir(cfg.Dir, dirPattern)
	if err != nil {
		return nil, err
	}
	p := &program{module: module, dir: dir, lock: lock, settings: settings, logger: cfg.Logger, sem: make(chan struct{}, 1)}
	p.closing, p.close = context.WithCancel(context.Background())
	if err = os.Mkdir(filepath.Join(dir, modelDir), 0o755); err == nil {
		err = errors.Join(fetch(filepath.Join(dir, modelDir)), os.CopyFS(filepath.Join(dir, sourceDir), python.Weir))
	}
	var resp *response
	if err == nil {
		resp, err = p.startInEnvironment(ctx, name, runtime)
	}
	if err != nil {
		p.close()
		return nil, errors.Join(err, os.RemoveAll(dir), lock.Close(), p.python.Close())
	}
	p.signature = &model.Signature{Inputs: resp.Inputs, Classes: resp.Classes}
	p.declared, p.records = p.signature, resp.Records
	p.loaded = resp
	if p.settings == nil {
		p.settings = resp.Settings
	}
	if err := json.Unmarshal(resp.Outputs, &p.signature.Outputs); err != nil || len(p.signature.Inputs) == 0 || len(p.signature.Outputs) == 0 {
		_ = p.Close() // The error below takes precedence.
		return nil, errors.Join(errors.New("the runtime did not report the model's inputs and outputs"), err)
	}
	return p, nil
}

// startInEnvironment starts the program for the first time. It builds the model's Python environment, if the model
// specifies an environment.
func (p *program) startInEnvironment(ctx context.Context, name, runtime string) (*response, error) {
	lock, err := os.ReadFile(filepath.Join(p.dir, modelDir, model.LockFile))
	isPinned := errors.Is(err, fs.ErrNotExist) && runtime == foreign.Sklearn
	if isPinned {
		lock, err = os.ReadFile(filepath.Join(p.dir, modelDir, pinsFile))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if err := uid.FromEnv().Chown(p.dir); err != nil { // From here on, the user can replace the lock.
		return nil, err
	}
	if isPinned { // The runtime checks the versions, and the node's interpreter may already have them.
		if resp, err := p.start(); err == nil {
			return resp, nil
		}
	}
	if p.python, err = plugin.OpenEnvironment(ctx, lock, name); err != nil {
		return nil, err
	}
	return p.start()
}

// start starts a process and loads the model.
func (p *program) start() (*response, error) {
	// The process lives as long as the model, so it is not tied to any request's context.
	paths := filepath.Join(p.dir, sourceDir)
	if inherited := os.Getenv("PYTHONPATH"); inherited != "" {
		paths += string(os.PathListSeparator) + inherited
	}
	report := workingcopy.ReportVariable + "=" + filepath.Join(p.dir, reportFile)
	started, err := plugin.Start(plugin.Config{
		Command:     []string{plugin.Interpreter(), "-m", p.module},
		Venv:        p.python.Venv,
		Environment: append(plugin.ModelEnvironment(os.Environ()), "PYTHONPATH="+paths, "PYTHONDONTWRITEBYTECODE=1", report),
	})
	if err != nil {
		return nil, fmt.Errorf("start the runtime: %w", err)
	}
	proc := &process{started}
	stop := context.AfterFunc(p.closing, proc.Kill)
	defer stop()
	loaded, err := proc.call(request{Verb: "load", Folder: filepath.Join(p.dir, modelDir), Settings: p.settings}, loadTimeout)
	if err != nil {
		return nil, errors.Join(err, proc.Stop())
	}
	p.proc, p.crashes.readyAt = proc, time.Now()
	return loaded, nil
}

func (p *program) Signature() *model.Signature { return p.signature }

// TakesTurns returns true: the process runs one batch at a time.
func (p *program) TakesTurns() bool { return true }

// Run sends a batch to the process. If the process dies, it is restarted in the background for the next batch.
func (p *program) Run(ctx context.Context, inputs []protocol.Tensor) ([]protocol.Tensor, error) {
	select {
	case p.sem <- struct{}{}:
		defer func() { <-p.sem }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if p.proc != nil && p.proc.HasExited() { // It exited while idle, so this request is not to blame.
		p.recordCrash(p.proc.exitError())
	}
	if p.proc == nil {
		if err := p.restart(); err != nil {
			return nil, err
		}
	}
	timeout := requestTimeout
	if p.module == modules[foreign.Transformers] {
		timeout += time.Duration(inputs[0].Shape[0]) * pretrainedRecordTimeout
	}
	outputs, err := p.proc.run(unsqueezeColumns(inputs, p.declared), ctx.Value(privateKey{}) != nil, timeout)
	if !errors.As(err, new(*brokenError)) {
		return outputs, err
	}
	p.recordCrash(err)
	if !p.isRestarting {
		p.isRestarting = true
		p.restarts.Go(p.restartLoop)
	}
	return nil, &EndedError{err}
}

// EndedError indicates that a model's process exited or hung while running a batch.
type EndedError struct{ err error }

func (e *EndedError) Error() string { return e.err.Error() }

// recordCrash stops a broken process and updates the backoff. The caller holds p.sem.
func (p *program) recordCrash(cause error) {
	p.logger.Warn("runtime exited", "folder", p.dir, "error", cause)
	if p.onExit != nil && p.closing.Err() == nil { // The cause may quote the program's output, and so a request.
		if status := p.proc.ExitStatus(); status != "" {
			p.onExit("exited (" + status + ")")
		} else {
			p.onExit("was stopped because it sent no valid response")
		}
	}
	_ = p.proc.Stop() // It has already exited or is hung.
	p.proc = nil
	p.crashes.add(time.Now(), cause)
}

// restart starts a new process, unless it is in crash backoff. The caller holds p.sem.
func (p *program) restart() error {
	if delay := time.Until(p.crashes.next); delay > 0 {
		return protocol.Errorf(http.StatusServiceUnavailable, "the model's process keeps crashing and restarts in %s: %v",
			delay.Round(time.Second), p.crashes.cause)
	}
	if _, err := p.start(); err != nil {
		p.crashes.add(time.Now(), err)
		return err
	}
	if p.onExit != nil {
		p.watch(p.proc)
	}
	return nil
}

// reportExits makes the program call onExit for each process that it loses, also while it is idle. It must precede Run.
func (p *program) reportExits(onExit func(cause string)) {
	p.onExit = onExit
	p.watch(p.proc)
}

// watch records the exit of a process in the background, unless Run does so first.
func (p *program) watch(proc *process) {
	p.restarts.Go(func() {
		select {
		case <-p.closing.Done():
			return
		case <-proc.Exited():
		}
		p.sem <- struct{}{}
		defer func() { <-p.sem }()
		if p.proc == proc {
			p.recordCrash(proc.exitError())
		}
	})
}

// restartLoop restarts the process as soon as the backoff allows, so that the next request need not wait.
func (p *program) restartLoop() {
	for isDone := false; !isDone; {
		p.sem <- struct{}{}
		if p.proc == nil && p.closing.Err() == nil {
			_ = p.restart() // The error is recorded and reported to the next request.
		}
		isDone = p.proc != nil || p.closing.Err() != nil
		p.isRestarting = !isDone
		pause := time.Until(p.crashes.next)
		<-p.sem
		if !isDone {
			wait.Sleep(p.closing, pause)
		}
	}
}

// crashBackoff schedules restarts: immediately after the first two crashes, then with exponential backoff.
type crashBackoff struct {
	count   int
	cause   error     // the cause of the last crash
	readyAt time.Time // when the last process became ready
	next    time.Time
}

const (
	// stableUptime is the uptime after which the crash count is reset.
	stableUptime      = time.Minute
	immediateRestarts = 2
)

func (b *crashBackoff) add(now time.Time, cause error) {
	if !b.readyAt.IsZero() && now.Sub(b.readyAt) > stableUptime {
		b.count = 0
	}
	b.readyAt = time.Time{}
	b.count++
	b.cause, b.next = cause, now
	if b.count > immediateRestarts {
		b.next = now.Add(backoff.Exponential{Initial: time.Second, Max: time.Minute}.Delay(b.count - immediateRestarts))
	}
}

// Bytes returns the memory use of the process.
func (p *program) Bytes() int64 {
	p.sem <- struct{}{}
	defer func() { <-p.sem }()
	if p.proc == nil {
		return 0
	}
	resp, err := p.proc.call(request{Verb: "stats"}, requestTimeout)
	if err != nil {
		return 0
	}
	return resp.Bytes
}

// Close stops the process and removes its directory.
func (p *program) Close() (err error) {
	p.close()
	p.restarts.Wait()
	p.sem <- struct{}{}
	defer func() { <-p.sem }()
	if p.proc != nil {
		err = p.proc.Stop()
		p.proc = nil
	}
	return errors.Join(err, os.RemoveAll(p.dir), p.lock.Close(), p.python.Close())
}
