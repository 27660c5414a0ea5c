// Package imported executes imported models for a serving process, which remains responsible for the listener, queue,
// batching, deadlines and versions.
//
// LightGBM and XGBoost models, and ONNX models that use common operators, run in-process. All others run in a separate
// runtime process, using the protocol in docs/reference/plugins.md. Start with Load, or with Inspect for a model that is
// not yet registered.
package imported

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
)

// Model is a loaded imported model. It is safe for concurrent use.
type Model interface {
	// Signature returns the signature against which requests are validated.
	Signature() *model.Signature
	// Run computes the outputs for a batch. inputs has one tensor per input, in signature order, all with the same
	// number of records. Several requests may be concatenated if CanMerge allows it. An error that wraps a
	// *protocol.StatusError is a client error. Run does not retain inputs.
	Run(ctx context.Context, inputs []protocol.Tensor) (outputs []protocol.Tensor, err error)
	// TakesTurns reports whether calls to Run are serialized.
	TakesTurns() bool
	// Bytes returns the model's memory use.
	Bytes() int64
	// Close releases the model. It must be called after the last Run.
	Close() error
}

// Config holds the dependencies that the serving process provides.
type Config struct {
	Store  blob.Store
	Logger *slog.Logger
	// Dir is the directory for the model files of runtime processes. Empty means the system's temporary directory.
	Dir string
	// Warn receives each warning about a model's predictions. If it is nil, they go to Logger.
	Warn func(warning string)
	// RefusesDefects makes Load fail for a version that an earlier release has imported incorrectly. Otherwise that is a
	// warning, so that an upgrade stops no deployment.
	RefusesDefects bool
	// OnDefect, if not nil, is called during Load with the first defect of a version that is loaded nevertheless.
	OnDefect func(defect string)
	// OnExit, if not nil, is called when the runtime process of the loaded model at prefix exits or hangs. cause is as in
	// weirv1.RuntimeExit. It must not block.
	OnExit func(prefix, cause string)
}

func (cfg Config) warn(prefix, warning string) {
	switch {
	case cfg.Warn != nil:
		cfg.Warn(warning)
	case cfg.Logger != nil:
		cfg.Logger.Warn("predictions may be wrong", "model", prefix, "warning", warning)
	}
}

// reportDefects refuses a version with known errors in its predictions, or else warns of them.
func (cfg Config) reportDefects(prefix string, defects []string) error {
	if cfg.RefusesDefects && len(defects) > 0 {
		return &DefectError{defects[0]}
	}
	if cfg.OnDefect != nil && len(defects) > 0 {
		cfg.OnDefect(defects[0])
	}
	for _, defect := range defects {
		cfg.warn(prefix, defect)
	}
	return nil
}

// MayHaveDefects reports whether Load looks for defects in the models of a runtime.
func MayHaveDefects(runtime string) bool {
	return runtime == foreign.ONNX || runtime == foreign.Torch || runtime == foreign.Transformers
}

// DefectError reports that a version was imported incorrectly. Loading it again fails again.
type DefectError struct{ problem string }

func (e *DefectError) Error() string { return e.problem }

// Load loads a version of an imported model and replays its verification records. A difference is a *VerificationError.
func Load(ctx context.Context, cfg Config, version *weirv1.ServedVersion) (Model, error) {
	d, err := foreign.Read(ctx, cfg.Store, version.GetPrefix())
	if err != nil {
		return nil, err
	}
	if d.Verification, err = foreign.ReadVerification(ctx, cfg.Store, version.GetPrefix()); err != nil {
		return nil, err
	}
	read := func(name string) ([]byte, error) {
		file, known := d.Files[name]
		if !known {
			return nil, fmt.Errorf("the model has no file %s", name)
		}
		return cas.New(cfg.Store).Get(ctx, file.Digest, file.Bytes)
	}
	return start(ctx, cfg, *d, version.GetPrefix(), read, func(dir string) error { return d.Fetch(ctx, cfg.Store, dir) })
}

// Load loads the model from its local files, as it will run once it is registered.
func (f *Found) Load(ctx context.Context) (Model, error) {
	d := f.Description
	d.Files = make(map[string]cas.File, len(f.Paths))
	for name := range f.Paths {
		d.Files[name] = cas.File{}
	}
	read := func(name string) ([]byte, error) { return os.ReadFile(f.Paths[name]) }
	m, err := start(ctx, Config{Logger: slog.New(slog.DiscardHandler)}, d, "model", read, func(dir string) error { return linkFiles(f.Paths, dir) })
	f.isVerified = err == nil
	return m, err
}

// start loads a model in its runtime. read returns one of the model's files, and fetch puts all of them in a directory.
func start(ctx context.Context, cfg Config, d foreign.Description, prefix string,
	read func(name string) ([]byte, error), fetch func(dir string) error,
) (_ Model, err error) {
	if err := d.DescribeScores(read); err != nil {
		return nil, fmt.Errorf("%s: %w", prefix, err)
	}
	var defects []string
	if d.TreatsScoresAsClasses() {
		defects = append(defects, scoresAsClassesWarning)
	}
	signature := d.Signature
	d.Signature = cmp.Or(d.Declared, signature) // The runtimes execute the files as they are.
	var m Model
	var declared int
	warn := func(warning string) { cfg.warn(prefix, warning) }
	switch d.Runtime {
	case foreign.Kept:
		return nil, errors.New(d.Unserved())
	case foreign.Trees:
		if m, err = loadTrees(&d, signature.Inputs, read, warn); err != nil {
			return nil, fmt.Errorf("%s: %w", prefix, err)
		}
	case foreign.ONNX:
		n, err := openNative(read)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", prefix, err)
		}
		if err := n.graph.Check(); err != nil { // An earlier release registered it without this check.
			defects = append(defects, fmt.Sprintf("predictions may be wrong: %v; push the model again to run it with onnxruntime", err))
		}
		n.signature, n.isByRecord = d.Signature, d.Records == 0
		m, declared = n, n.graph.Batch()
	default:
		settings := make(map[string]string)
		if d.Runtime == foreign.Torch {
			settings[foreign.MethodsSetting] = "" // Without this setting, the runtime detects the methods as at registration.
		}
		if d.Runtime == foreign.Torch || d.Runtime == foreign.Transformers {
			settings[foreign.SavedSetting] = "" // Without this setting, the runtime applies all saved settings as at registration.
		}
		maps.Copy(settings, d.Settings)
		p, err := startProgram(ctx, cfg, path.Dir(prefix), d.Runtime, settings, fetch)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", prefix, err)
		}
		if cfg.Logger != nil {
			p.logWorkingCopies(prefix, d.WorkingCopies)
		}
		for _, warning := range p.loaded.Warnings {
			warn(warning)
		}
		defects = append(defects, p.loaded.Defects...)
		if cfg.OnExit != nil {
			p.reportExits(func(cause string) { cfg.OnExit(prefix, cause) })
		}
		p.signature = d.Signature
		m, declared = p, p.records
	}
	if err := cfg.reportDefects(prefix, defects); err != nil {
		_ = m.Close() // The defect takes precedence.
		return nil, err
	}
	// A cancelled probe would make a coupled model look independent.
	m = adaptBatching(context.WithoutCancel(ctx), m, d.Records, declared)
	if d.Declared != nil {
		if m, err = withNames(m, signature); err != nil {
			return nil, err
		}
	}
	if m, err = withDecision(m, signature.Decision); err != nil {
		return nil, err
	}
	if err := verify(ctx, m, &d); err != nil {
		_ = m.Close() // The error below takes precedence.
		return nil, err
	}
	return m, nil
}
