package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/bits"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint/loopfiles"
	"github.com/weir-ml/weir/inference/probe"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/host/sandbox"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/host/workingcopy"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/job/modelspec"
	"github.com/weir-ml/weir/job/warmstart"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/workflow"
)

// scriptPool runs the processes of the "replicate" operator. Each runs one replica with its own training loop and data.
// A script sends requests and the worker responds (see docs/reference/plugins.md): it joins, then repeatedly submits the
// gradient of a step and receives the next version. A script that starts late therefore continues at the job's current
// version.
type scriptPool struct {
	loadTime    atomic.Int64 // see takeLoadTime
	restartTime atomic.Int64 // see takeRestartTime
	noted       sync.Map     // set of the notes that addNotes has seen
	numNotes    atomic.Int64
	// isNondeterministic is set once a script has used an operation without a deterministic algorithm.
	isNondeterministic atomic.Bool

	ctx          context.Context // the context of the task
	store        blob.Store
	config       workflow.ReplicateConfig
	dir          string
	environment  []string
	source       *plugin.Package
	cleanup      func() // deletes dir
	user         *uid.User
	edition      edition.Edition
	gpus         int // number of GPUs among which the scripts are distributed
	notes        *Notes
	warnf        func(format string, args ...any) // see warningReporter
	numTrainable int                              // number of tensors that the optimizer updates
	rates        *loggedRates
	footprint    *footprintReporter
	key          string             // blob key of the job's description
	stop         uint64             // step at which successive halving pauses the loop; 0 runs it to its end
	files        *loopfiles.Tracker // nil unless the step has output files
	assignment   *weirv1.Assignment // the assignment under which the loop joined

	mu            sync.Mutex // guards running and keepsGPUOrder
	running       map[int]*script
	keepsGPUOrder bool // see restoreGPUOrder
	// layout and loop are the declarations that all scripts must agree on.
	layout *model.Layout
	loop   workflow.Loop

	// describe sets these before any script starts. parent is nil unless the job is a fork.
	numerics *probe.Check
	parent   *modelspec.Parent
}

// maxOutputs limits the size in bytes of a script's outputs file.
const maxOutputs = 1 << 20

// replicate implements the "replicate" operator. It is like train, but the user's script owns the training loop.
func replicate(ctx context.Context, cfg Config, step Step, session Session, o *orderState) (map[string]any, error) {
	t := newTrainer(cfg, step, session, o)
	a, err := o.awaitAssignment(ctx, nil)
	if err != nil {
		return nil, err
	}
	s, err := openScriptPool(ctx, cfg, step)
	if err != nil {
		return nil, err
	}
	defer s.close()
	s.footprint, s.warnf = &t.footprint, t.warnings.warnf
	if s.reportsGPU() { // Another worker may fail before any script has joined.
		s.footprint.report(&weirv1.Footprint{OccupiesGpu: true})
	}
	runsReplicaZero := func() bool { return slices.Contains(t.assignedIndices(o.latest()), 0) }
	if t.config, err = s.describe(ctx, cfg, step, int(t.assignedIndices(a)[0]), runsReplicaZero); err != nil {
		return nil, err
	}
	if t.warmStart, err = warmstart.Open(ctx, cfg.Store, &t.config); err != nil {
		return nil, Permanent(err)
	}
	t.objective = objective{
		consistency: consistencyOf(&t.config), partitions: t.config.Partitions, plan: t.config.Plan(step.Spec.GetSeed()), external: s, release: func() {},
	}
	if t.precision, err = codec.ParsePrecision(t.config.TransferPrecision); err != nil {
		return nil, Permanent(err)
	}
	if fraction := step.Spec.GetFraction(); fraction > 0 {
		t.end = t.config.VersionsOf(fraction)
		s.stop = t.end
	}
	if t.model, err = model.New(t.config.Model, t.config.Data.Schema); err != nil {
		return nil, Permanent(err)
	}
	if t.division, err = t.model.Divide(t.config.ModelParallel, t.config.Model); err != nil {
		return nil, Permanent(err)
	}
	t.scripts, s.numTrainable, s.rates = s, len(t.model.TrainedEnds()), newLoggedRates(&t.config)
	return t.start(ctx)
}

func openScriptPool(ctx context.Context, cfg Config, step Step) (*scriptPool, error) {
	s := &scriptPool{ctx: ctx, store: cfg.Store, running: make(map[int]*script), edition: edition.Edition(step.Spec.GetEdition()), notes: step.Notes}
	if err := json.Unmarshal([]byte(step.Spec.GetConfig()), &s.config); err != nil {
		return nil, Permanent(err)
	}
	if len(s.config.Command) == 0 {
		return nil, Permanent(errors.New("the command is empty"))
	}
	s.gpus = int(step.Spec.GetResources().GetGpus())
	var err error
	if s.dir, s.cleanup, err = unpackCode(ctx, cfg, step); err != nil {
		return nil, err
	}
	s.user = uid.FromEnv().In(sandbox.Current())
	outputDir := filepath.Dir(s.outputsFile())
	if err := errors.Join(os.Mkdir(outputDir, 0o700), s.user.Chown(outputDir)); err != nil {
		s.cleanup()
		return nil, err
	}
	if s.source, err = plugin.PythonPackage(); err != nil {
		s.cleanup()
		return nil, err
	}
	run, rest, _ := strings.Cut(step.Spec.GetTaskId(), "/")
	name, _, _ := strings.Cut(rest, "/")
	s.trackFiles(run + "/" + name)
	packagePath := plugin.PackagePath(s.source)
	pythonPath := filepath.Join(packagePath, "weir", "startup") + string(os.PathListSeparator) + packagePath
	s.environment = append(plugin.CommandEnvironment(os.Environ(), pythonPath, plugin.Capability()), workingcopy.CodeVariable+"="+s.dir,
		"WEIR_RUN_ID="+run, "WEIR_STEP="+name, "WEIR_WORLD_SIZE="+strconv.Itoa(s.config.Replicas), "WEIR_SEED="+strconv.FormatUint(step.Spec.GetSeed(), 10))
	s.environment = append(s.environment, "WEIR_EDITION="+strconv.Itoa(int(s.edition)))
	isInspection := s.config.Fork != nil && s.config.Fork.Inspect > 0 // It trains no model.
	if s.edition.Has(edition.LostState) && !s.config.AcceptLostState && !isInspection {
		s.environment = append(s.environment, "WEIR_REFUSE_LOST_STATE=1")
	}
	for name, value := range step.Spec.GetEnvironment() { // The run's logical time.
		s.environment = append(s.environment, name+"="+value)
	}
	for name, value := range s.config.Environment {
		s.environment = append(s.environment, name+"="+value)
	}
	return s, nil
}

// retain stops the scripts of all replicas except the assigned ones.
func (s *scriptPool) retain(assigned []uint32) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for replica, p := range s.running {
		if !slices.Contains(assigned, uint32(replica)) {
			p.stop()
			delete(s.running, replica)
		}
	}
}

// scriptFor returns the joined script of a replica, and starts it if necessary.
func (s *scriptPool) scriptFor(replica int) (*script, error) {
	s.mu.Lock()
	p := s.running[replica]
	var err error
	if p == nil {
		if p, err = s.start(replica); err == nil {
			s.running[replica] = p
		}
	}
	s.mu.Unlock()
	if err != nil || p.joined {
		return p, err
	}
	err = s.receive(p)
	if s.restoreGPUOrder(p, err) {
		return s.scriptFor(replica)
	}
	if err != nil {
		return nil, err
	}
	if p.request.Verb != "join" {
		return nil, Permanent(fmt.Errorf("%s sent %q before joining the training job", p.title(), p.request.Verb))
	}
	if err := s.numerics.Compare(s.ctx, p.request.Probe); err != nil {
		return nil, err
	}
	p.joined = true
	s.reportFootprint(p, time.Since(p.startedAt))
	s.mu.Lock()
	defer s.mu.Unlock()
	return p, s.check(p)
}

// outputsFile returns the file to which the script of replica 0 writes its outputs.
func (s *scriptPool) outputsFile() string {
	return filepath.Join(filepath.Dir(s.dir), "outputs", "outputs.json")
}

// notesFile is the file in which the script of replica 0 leaves warnings, as a JSON list of strings.
func (s *scriptPool) notesFile() string {
	return filepath.Join(filepath.Dir(s.outputsFile()), "notes.json")
}

// interruptedFile is the file that the script of a replica creates if it stops before the end of its work.
func (s *scriptPool) interruptedFile(replica int) string {
	return filepath.Join(filepath.Dir(s.outputsFile()), "interrupted-"+strconv.Itoa(replica))
}

// check returns an error if a script's declarations differ from the job's. s.mu must be held.
func (s *scriptPool) check(p *script) error {
	if s.layout == nil || !p.joined {
		return nil
	}
	layout := p.layout()
	if difference := s.layout.Difference(&layout); difference != "" {
		return Permanent(fmt.Errorf("%s trains different parameters than the other replicas: %s", p.title(), difference))
	}
	if layout.Numerics != s.layout.Numerics {
		return Permanent(fmt.Errorf("%s computes with %q, but training started with %q, so the result would not be reproducible; "+
			"install the same versions on all nodes, and select one GPU model with 'where'",
			p.title(), layout.Numerics, s.layout.Numerics))
	}
	if layout.Reserved != s.layout.Reserved {
		return Permanent(fmt.Errorf("%s reserves %d values for checkpointed state, but the other replicas reserve %d; "+
			"create the same schedulers and call opt.keep with objects of the same size in every replica",
			p.title(), layout.Reserved, s.layout.Reserved))
	}
	size := int64(4 * (sizeOf(s.layout) + layout.Reserved))
	for _, region := range []plugin.Region{p.request.Values, p.request.Gradient} {
		isInside := region.Offset >= 0 && region.Offset <= scriptMemory-size
		if region.Bytes != size || region.Offset%4 != 0 || !isInside {
			return Permanent(fmt.Errorf("%s provided an invalid buffer (%d bytes at offset %d) for %d bytes of parameters",
				p.title(), region.Bytes, region.Offset, size))
		}
	}
	if p.request.Steps != s.loop.Steps {
		return Permanent(fmt.Errorf("%s runs %d steps, but the other replicas run %d", p.title(), p.request.Steps, s.loop.Steps))
	}
	if p.request.Optimizer != s.loop.Optimizer {
		return Permanent(fmt.Errorf("%s uses a different optimizer or different optimizer settings than the other replicas", p.title()))
	}
	return nil
}

func sizeOf(l *model.Layout) (size int) {
	for _, t := range l.Tensors {
		size += t.Size()
	}
	return size
}

// maxScriptCrashes is how often the script of a replica may be killed within one training step.
const maxScriptCrashes = 3

// gradient implements gradientSource.
func (s *scriptPool) gradient(r *replica, t uint64, parameters []float32) error {
	p, err := s.awaitGradient(r, t, parameters)
	if err != nil {
		return err
	}
	p.gradients++
	if bits.OnesCount64(p.gradients) == 1 { // Peak memory grows in the first steps, and reading it is costly.
		s.reportFootprint(p, 0)
	}
	if p.lent == (lentBuffers{}) {
		raw.Copy(r.gradient, p.gradient())
	}
	p.consumed = true
	r.loss, r.count, r.control = 0, p.request.Records, p.request.Control
	if r.index == 0 {
		s.rates.record(t+1, r.control)
	}
	if p.hasLoss.Load() {
		r.loss = *p.request.Loss
	}
	if fork := s.config.Fork; fork != nil && fork.HasStep(t+1) { // A step without records changes nothing but the script's state.
		var summed optim.Range
		if r.control != nil {
			summed = r.control.Summed
		}
		raw.Clear(r.gradient[:summed.First])
		raw.Clear(r.gradient[summed.First+summed.Count:])
		r.loss, r.count = 0, 0
	}
	return nil
}

// awaitGradient returns the script of a replica once it has submitted the gradient of training step t. It restarts a
// script that was killed. If the error wraps errScriptExited, it also returns the script.
func (s *scriptPool) awaitGradient(r *replica, t uint64, parameters []float32) (p *script, err error) {
	start := time.Now()
	for crashes := range maxScriptCrashes {
		p, err = s.fetchGradient(r, t, parameters)
		if crashes > 0 {
			s.restartTime.Store(int64(time.Since(start)))
		}
		if errors.Is(err, errScriptExited) && p != nil && uint64(p.request.Steps) < t {
			return nil, Permanent(fmt.Errorf("%s was restarted at step %d, but exited after the loop that ends at step %d; %s",
				p.title(), t, p.request.Steps, replayAdvice))
		}
		if err == nil || IsPermanent(err) || s.ctx.Err() != nil {
			return p, err
		}
		s.stopScript(r.index)
	}
	return nil, err
}

// takeLoadTime returns the time that all scripts have waited for data since the last call.
func (s *scriptPool) takeLoadTime() time.Duration {
	return time.Duration(s.loadTime.Swap(0))
}

// takeRestartTime returns how long the latest restart of a script took, if there was one since the last call.
func (s *scriptPool) takeRestartTime() time.Duration {
	return time.Duration(s.restartTime.Swap(0))
}

// stopScript stops the script of a replica.
func (s *scriptPool) stopScript(replica int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.running[replica]; p != nil {
		p.stop()
		delete(s.running, replica)
	}
}

func (s *scriptPool) fetchGradient(r *replica, t uint64, parameters []float32) (*script, error) {
	p, err := s.scriptFor(r.index)
	// After a rollback, a script cannot return to a loop that it has left.
	if err == nil && (p.done || (t < p.step && p.request.Steps > s.loop.Steps)) {
		s.stopScript(r.index)
		p, err = s.scriptFor(r.index)
	}
	if err != nil {
		return p, err
	}
	isSubmitted := p.hasGradient && p.step == t // The script awaits the next version.
	if isSubmitted && (p.lent == lentBuffers{} || (!p.consumed && p.lent == buffersOf(r, parameters))) {
		return p, nil
	}
	control := p.request.Control
	if err := s.respond(p, r, scriptResponse{Version: t, Again: isSubmitted}, parameters); err != nil {
		return nil, err
	}
	if err := s.receive(p); err != nil {
		return p, err
	}
	if isSubmitted { // Only the gradient is new. The values that the control writes were copied the first time.
		p.request.Control, p.hasGradient = control, true
		return p, nil
	}
	if p.request.Verb != "step" || p.request.Records < 0 {
		return nil, Permanent(fmt.Errorf("%s sent %q in training step %d, expected a gradient", p.title(), p.request.Verb, t+1))
	}
	if t >= uint64(p.request.Steps) {
		return nil, Permanent(fmt.Errorf("%s continued after its last step (%d); write one loop with the total number of steps", p.title(), p.request.Steps))
	}
	if err := s.takeControl(p); err != nil {
		return nil, Permanent(fmt.Errorf("%s: invalid optimizer control in training step %d: %w", p.title(), t+1, err))
	}
	p.step, p.hasGradient = t, true
	p.hasLoss.Store(p.request.Loss != nil)
	if p.request.Nondeterministic {
		s.isNondeterministic.Store(true)
	}
	s.loadTime.Add(int64(p.request.Loading * float64(time.Second)))
	return p, nil
}

// readOutputs returns the values and files that the script of replica 0 produced.
func (s *scriptPool) readOutputs() (map[string]any, error) {
	outputs := make(map[string]any)
	content, err := s.user.ReadFile(s.outputsFile(), maxOutputs)
	if err == nil {
		if err := json.Unmarshal(content, &outputs); err != nil {
			return nil, Permanent(fmt.Errorf("the script did not write a JSON object to $WEIR_OUTPUTS: %w", err))
		}
	} else if !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	return outputs, errors.Join(s.readNotes(), s.collectNotes(), s.storeFiles(outputs))
}

// readNotes adds the warnings of replica 0 to the notes of the step.
func (s *scriptPool) readNotes() error {
	content, err := s.user.ReadFile(s.notesFile(), maxOutputs)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	var notes []string
	if err := json.Unmarshal(content, &notes); err != nil {
		return Permanent(fmt.Errorf("$WEIR_NOTES: not a JSON list of strings: %w", err))
	}
	for _, note := range notes {
		s.notes.Notef("%s", note)
	}
	return nil
}

func (s *scriptPool) storeFiles(outputs map[string]any) error {
	for name, path := range s.config.Files {
		if !filepath.IsAbs(path) {
			path = filepath.Join(s.dir, path)
		}
		file, err := cas.New(s.store).ReadingAs(s.user.Do).PutFile(s.ctx, path)
		if errors.Is(err, os.ErrNotExist) {
			return Permanent(fmt.Errorf("the script of replica 0 exited successfully, but did not create %s for the output %s", s.config.Files[name], name))
		} else if err != nil {
			return fmt.Errorf("store %s: %w", s.config.Files[name], err)
		}
		outputs[name] = file
	}
	return nil
}

// mergeOutputs adds the script's outputs to those of the job, and removes the outputs that do not apply to scripts.
func (s *scriptPool) mergeOutputs(scriptOutputs, outputs map[string]any) {
	if s == nil {
		return
	}
	delete(outputs, "lost")
	delete(outputs, "rows")
	if outputs["loss"] == 0.0 && s.omitsLoss() { // A nonzero loss came from another replica.
		delete(outputs, "loss")
	}
	for name, value := range scriptOutputs {
		_, isTaken := outputs[name]
		_, isNumber := value.(float64)
		switch {
		case !isTaken:
			outputs[name] = value
		case !s.edition.Has(edition.KeptOutputs):
		case name == "loss" && isNumber:
			outputs[name] = value
		default: // Weir and later steps rely on the job's own value.
			other := unusedName(name, scriptOutputs)
			outputs[other] = value
			s.notes.Notef("the script's output %s is stored as %s, because the job has its own output of that name", name, other)
		}
	}
}

// unusedName returns a name for a script's output that neither the job nor the script uses.
func unusedName(name string, scriptOutputs map[string]any) string {
	for {
		name = "script_" + name
		if _, exists := scriptOutputs[name]; !exists {
			return name
		}
	}
}

func (s *scriptPool) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.running {
		p.stop()
	}
	if s.files != nil {
		s.files.Close()
	}
	_ = s.source.Close() // Nothing reads it any more.
	s.cleanup()
}
