// Package runtime executes imported models for a serving process, which remains responsible for the listener, queue,
// batching, deadlines and versions.
//
// ONNX models of common operators run in this process. All others run in a program of their own, a *runtime process*, by the contract
// of docs/guides/plugins.md. Start with Load; Inspect is for models that are not registered yet.
package runtime

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/serve/protocol"
)

// Model answers for records. Its methods may be called from several goroutines at once.
type Model interface {
	// Signature is what requests are held against.
	Signature() *model.Signature
	// Run computes the outputs for a batch: a tensor for each input, in the order of the signature, all with the same number of
	// records. Those of several requests may be concatenated if CanMerge allows it.
	// An error that a *protocol.Refusal is in is the caller's fault. The inputs are not kept.
	Run(ctx context.Context, inputs []protocol.Tensor) (outputs []protocol.Tensor, err error)
	// TakesTurns reports whether it computes one batch after the other, whoever asks.
	TakesTurns() bool
	// Bytes is the memory that it takes.
	Bytes() int64
	// Close ends it, after the last Run.
	Close() error
}

// Config is what models need from the process that serves them.
type Config struct {
	Store  blob.Store
	Logger *slog.Logger
	// Folder is where the files of models lie that a runtime process reads. Empty stands for that of the system.
	Folder string
}

// Load makes a version ready. It is one with a runtime.
func Load(ctx context.Context, cfg Config, version *weirv1.ServedVersion) (Model, error) {
	d, err := foreign.Read(ctx, cfg.Store, version.GetPrefix())
	if err != nil {
		return nil, err
	}
	var m Model
	var declared int
	switch d.Runtime {
	case foreign.Kept:
		return nil, errors.New(d.Unserved())
	case foreign.ONNX:
		objects := cas.In(cfg.Store)
		n, err := openNative(func(name string) ([]byte, error) {
			file, known := d.Files[name]
			if !known {
				return nil, fmt.Errorf("the model has no file %s", name)
			}
			return objects.Get(ctx, file.Digest, file.Bytes)
		})
		if err != nil {
			return nil, fmt.Errorf("%s: %w", version.GetPrefix(), err)
		}
		if err := n.graph.Check(); err != nil && cfg.Logger != nil { // An earlier release has registered it.
			cfg.Logger.Warn("predictions may be wrong; register the model again to serve it with onnxruntime",
				"model", version.GetPrefix(), "error", err)
		}
		n.signature = d.Signature
		m, declared = n, n.graph.Batch()
	default:
		p, err := startProgram(cfg, d.Runtime, d.Settings, func(folder string) error { return d.Fetch(ctx, cfg.Store, folder) })
		if err != nil {
			return nil, fmt.Errorf("%s: %w", version.GetPrefix(), err)
		}
		p.signature = d.Signature
		m, declared = p, p.records
	}
	// A cancelled probe would make a coupled model look independent.
	return batching(context.WithoutCancel(ctx), m, d.Records, declared), nil
}
