package runtime

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/python"
	"github.com/weir-ml/weir/serve/protocol"
)

// program is a runtime process with one model, as docs/guides/plugins.md describes it. Run takes turns.
type program struct {
	module   string // of the Python package
	folder   string // with the model and the Python package; it goes with the program
	lock     *os.File
	settings map[string]string
	logger   *slog.Logger

	own       *model.Signature // as the program has it
	signature *model.Signature
	records   int

	closing  context.Context // ends with Close
	close    context.CancelFunc
	reviving sync.WaitGroup

	turn       chan struct{} // holds a token while somebody talks to the process, and guards the fields below
	live       *live         // nil after it has ended
	deaths     deaths
	isReviving bool
}

// Names of a program's folder, and of its parts.
const (
	folderPattern = "weir-runtime-*"
	modelFolder   = "model"
	sourceFolder  = "python"
)

// startProgram runs the program for a runtime and lets it load a model, whose files fetch lays into a folder.
func startProgram(cfg Config, runtime string, settings map[string]string, fetch func(folder string) error) (*program, error) {
	module := map[string]string{foreign.ONNXRuntime: "weir.runtime.onnx", foreign.Torch: "weir.runtime.torch"}[runtime]
	if module == "" {
		return nil, fmt.Errorf("unknown runtime %q", runtime)
	}
	folder, lock, err := plugin.NewFolder(cfg.Folder, folderPattern)
	if err != nil {
		return nil, err
	}
	p := &program{module: module, folder: folder, lock: lock, settings: settings, logger: cfg.Logger, turn: make(chan struct{}, 1)}
	p.closing, p.close = context.WithCancel(context.Background())
	if err = os.Mkdir(filepath.Join(folder, modelFolder), 0o755); err == nil {
		err = errors.Join(fetch(filepath.Join(folder, modelFolder)), os.CopyFS(filepath.Join(folder, sourceFolder), python.Weir))
		err = errors.Join(err, uid.Current().Own(folder))
	}
	var described *answer
	if err == nil {
		described, err = p.start()
	}
	if err != nil {
		p.close()
		return nil, errors.Join(err, os.RemoveAll(folder), lock.Close())
	}
	p.signature = &model.Signature{Inputs: described.Inputs, Classes: described.Classes}
	p.own, p.records = p.signature, described.Records
	if err := json.Unmarshal(described.Outputs, &p.signature.Outputs); err != nil || len(p.signature.Inputs) == 0 || len(p.signature.Outputs) == 0 {
		_ = p.Close() // there is an earlier error
		return nil, errors.Join(errors.New("the runtime did not report the model's inputs and outputs"), err)
	}
	return p, nil
}

// start begins a process and loads the model.
func (p *program) start() (*answer, error) {
	// It lives as long as the model, whoever asked for it first.
	paths := filepath.Join(p.folder, sourceFolder)
	if own := os.Getenv("PYTHONPATH"); own != "" {
		paths += string(os.PathListSeparator) + own
	}
	process, err := plugin.Start(plugin.Config{
		Command:     []string{plugin.Interpreter(), "-m", p.module},
		Environment: append(plugin.OfMachine(os.Environ()), "PYTHONPATH="+paths, "PYTHONDONTWRITEBYTECODE=1"),
	})
	if err != nil {
		return nil, fmt.Errorf("start the runtime: %w", err)
	}
	l := &live{process}
	stop := context.AfterFunc(p.closing, l.Kill)
	defer stop()
	answered, err := l.ask(request{Verb: "load", Folder: filepath.Join(p.folder, modelFolder), Settings: p.settings}, loadPatience)
	if err != nil {
		return nil, errors.Join(err, l.End())
	}
	p.live, p.deaths.began = l, time.Now()
	return answered, nil
}

func (p *program) Signature() *model.Signature { return p.signature }

// TakesTurns says that one batch is computed at a time.
func (p *program) TakesTurns() bool { return true }

// Run asks the process. If that ends, another one is started at once, for the next batch.
func (p *program) Run(ctx context.Context, inputs []protocol.Tensor) ([]protocol.Tensor, error) {
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if p.live != nil && p.live.HasEnded() { // While it had nothing to do, which is the fault of no request.
		p.bury(p.live.obituary())
	}
	if p.live == nil {
		if err := p.restart(); err != nil {
			return nil, err
		}
	}
	outputs, err := p.live.run(widened(inputs, p.own))
	if !errors.As(err, new(*brokenError)) {
		return outputs, err
	}
	p.bury(err)
	if !p.isReviving {
		p.isReviving = true
		p.reviving.Go(p.revive)
	}
	return nil, &EndedError{err}
}

// EndedError says that the process of a model has ended, or stood still, while it computed a batch.
type EndedError struct{ err error }

func (e *EndedError) Error() string { return e.err.Error() }

// bury gives up a process that is of no more use. The caller has the turn.
func (p *program) bury(cause error) {
	p.logger.Warn("runtime exited", "folder", p.folder, "error", cause)
	_ = p.live.End() // It has ended, or does not answer.
	p.live = nil
	p.deaths.add(time.Now(), cause)
}

// restart starts the process again, unless it has ended too often. The caller has the turn.
func (p *program) restart() error {
	if pause := time.Until(p.deaths.next); pause > 0 {
		return protocol.Refuse(http.StatusServiceUnavailable, "the model's process keeps crashing and restarts in %s: %v",
			pause.Round(time.Second), p.deaths.cause)
	}
	if _, err := p.start(); err != nil {
		p.deaths.add(time.Now(), err)
		return err
	}
	return nil
}

// revive starts the process again as soon as that may be, so that the next request need not wait for it.
func (p *program) revive() {
	for isDone := false; !isDone; {
		p.turn <- struct{}{}
		if p.live == nil && p.closing.Err() == nil {
			_ = p.restart() // Whoever asks next hears of it.
		}
		isDone = p.live != nil || p.closing.Err() != nil
		p.isReviving = !isDone
		pause := time.Until(p.deaths.next)
		<-p.turn
		if !isDone {
			select {
			case <-time.After(pause):
			case <-p.closing.Done():
			}
		}
	}
}

// deaths say when a program that has ended may begin again: at once after the first two times, then after a pause that doubles.
type deaths struct {
	count int
	cause error     // of the last one
	began time.Time // when the last process was ready
	next  time.Time
}

const (
	// steadyTime is how long a process lives whose end has nothing to do with the one before.
	steadyTime      = time.Minute
	freeDeaths      = 2
	firstDeathPause = time.Second
	lastDeathPause  = time.Minute
)

func (d *deaths) add(now time.Time, cause error) {
	if !d.began.IsZero() && now.Sub(d.began) > steadyTime {
		d.count = 0
	}
	d.began = time.Time{}
	d.count++
	d.cause, d.next = cause, now
	if d.count > freeDeaths {
		d.next = now.Add(min(firstDeathPause<<min(d.count-freeDeaths-1, 10), lastDeathPause))
	}
}

// Bytes is the memory of the process.
func (p *program) Bytes() int64 {
	p.turn <- struct{}{}
	defer func() { <-p.turn }()
	if p.live == nil {
		return 0
	}
	a, err := p.live.ask(request{Verb: "stats"}, patience)
	if err != nil {
		return 0
	}
	return a.Bytes
}

// Close ends the process.
func (p *program) Close() (err error) {
	p.close()
	p.reviving.Wait()
	p.turn <- struct{}{}
	defer func() { <-p.turn }()
	if p.live != nil {
		err = p.live.End()
		p.live = nil
	}
	return errors.Join(err, os.RemoveAll(p.folder), p.lock.Close())
}
