package serve

import (
	"cmp"
	"context"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/drift"
)

// engine computes the predictions of a model version. Its methods are safe for concurrent use.
type engine interface {
	// predict sets the result of each job, exactly as if the job ran alone. An error does not identify the failing job,
	// so the caller then retries each separately.
	predict(ctx context.Context, jobs []*job) error
	// close releases the engine. No prediction may be in progress.
	close()
}

// loadedModel is a model version in memory. Its predictions never change.
type loadedModel struct {
	engine
	digest   string
	protocol *protocol.Model
	// defect is a known error in the predictions of an imported model, or empty.
	defect string
	// workflow names the workflow that wrote the checkpoint. It is empty for a registered version.
	workflow string
	// table holds the checkpoint's embedding rows, so that the training job's next checkpoint can reuse the unchanged
	// rows. It may be nil.
	table       reader.Tables
	trainingJob string
	// rows is set if the embedding table is large or sharded.
	rows *servedRows
	// schema describes the training data. It is nil for an imported model without an importedTable.
	schema *model.Schema
	// outputBaseline describes the outputs for the training data. It may be nil.
	outputBaseline *drift.Outputs
	// importedTable and importedOutputs convert the tensors of an imported model for monitoring. Either may be nil.
	importedTable   *imported.Table
	importedOutputs *imported.Outputs
	// explainer is nil if the model cannot explain its predictions.
	explainer *explainer
	// arranged caches the model's protocol, arranged in the most recently requested layout.
	arranged atomic.Pointer[arrangedProtocol]
	// isRanking is set if only the order of the predictions is meaningful.
	isRanking bool
	// hasCatalog is set if requests can search the model's catalog.
	hasCatalog bool
	// hasProgram is set if a separate program, such as Python, computes the model.
	hasProgram bool
	// isSerial is set if the model computes one batch at a time.
	isSerial bool
	// noBatching is set if requests must not share a batch, because the records of a batch affect each other.
	noBatching bool
	// Guarded by batcher.mu: the cost estimate of each flow, and the number of running batches.
	cost        [numFlows]costEstimate
	activeSlots int
}

// close releases the model. No prediction or lookup may be in progress.
func (l *loadedModel) close() {
	l.engine.close()
	if l.rows != nil {
		l.rows.release()
	}
}

// isImported reports whether the model takes and returns tensors.
func (l *loadedModel) isImported() bool { return l.schema == nil || l.importedTable != nil }

type arrangedProtocol struct {
	layout   *weirv1.Layout
	protocol *protocol.Model
}

// arrangeFor returns the model's protocol in the layout of a request's version, or nil if no layout applies. A request
// that specifies its version gets that version's own order, which must not depend on where the version is deployed.
func (l *loadedModel) arrangeFor(r *protocol.Request) (*protocol.Model, error) {
	layout := r.Version.GetLayout()
	if layout == nil || r.Named != "" {
		return nil, nil
	}
	if a := l.arranged.Load(); a != nil && (a.layout == layout || proto.Equal(a.layout, layout)) {
		return a.protocol, nil
	}
	p, err := l.protocol.WithLayout(layout)
	if err == nil {
		l.arranged.Store(&arrangedProtocol{layout, p})
	}
	return p, err
}

// servable is a reference to a cached version under a deployment name. It pins the version until Process.close.
type servable struct {
	*cacheEntry
	name    string // the name of the deployment
	version *weirv1.ServedVersion
	stats   *versionStats
	// withLayout is set if the request must be served in the order of a layout.
	withLayout *protocol.Model
}

// codec returns the decoder of the request and the encoder of its response.
func (s servable) codec() *protocol.Model { return cmp.Or(s.withLayout, s.protocol) }
