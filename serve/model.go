package serve

import (
	"context"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/checkpoint/reader"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/serve/protocol"
)

// engine says what a version answers. Its methods may be called from several goroutines at once.
type engine interface {
	// predict sets the results of the jobs, as if each were alone. An error says nothing about the others: then each is predicted by
	// itself, and its error is that of the caller or ours.
	predict(ctx context.Context, jobs []*job) error
	// bytes is the memory that it takes; 0 if it is as much as was expected.
	bytes() int64
	// close ends it, after the last prediction.
	close()
}

// loaded is a model version in memory. What it answers never changes.
type loaded struct {
	engine
	digest   string
	protocol *protocol.Model
	// workflow is that of the training from whose checkpoint it comes; empty for a registered version.
	workflow string
	// table has the rows of a checkpoint of the training, from which the next one takes those that have not changed; it may be nil.
	table    *reader.Table
	training string
	// schema is nil for a model from elsewhere.
	schema  *model.Schema
	numeric []model.Feature
	// isRanking says that only the order of its predictions means something.
	isRanking bool
	// takesTurns is set if it computes one batch after the other.
	takesTurns bool
	// unmerged is set if requests must not share a batch, because its records affect each other.
	unmerged bool
	// These are guarded by the desk: what small and large requests take, and how many batches are in work.
	pace    [2]pace
	working int
}

// servable is a version under the name by which callers know it. It is in use until it is closed.
type servable struct {
	*volume
	name    string // of the deployment
	version *weirv1.ServedVersion
	account *account
}
