package serve

import (
	"context"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/checkpoint/reader"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/serve/protocol"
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
	// workflow names the workflow that wrote the checkpoint. It is empty for a registered version.
	workflow string
	// table has the checkpoint's embedding rows, from which the training job's next checkpoint reuses the unchanged
	// ones. It may be nil.
	table       *reader.Table
	trainingJob string
	// schema is nil for an imported model.
	schema *model.Schema
	// isRanking is set if only the order of the predictions is meaningful.
	isRanking bool
	// isSerial is set if the model computes one batch at a time.
	isSerial bool
	// noBatching is set if requests must not share a batch, because its records affect each other.
	noBatching bool
	// Guarded by batcher.mu: the cost estimates for small and large requests, and the number of running batches.
	cost        [2]costEstimate
	activeSlots int
}

// servable is a reference to a cached version under a deployment name. It pins the version until Process.close.
type servable struct {
	*cacheEntry
	name    string // of the deployment
	version *weirv1.ServedVersion
	stats   *versionStats
}
