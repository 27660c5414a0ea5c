package coordinator

import (
	"context"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/edition"
	"google.golang.org/grpc/metadata"
)

// What is large lies in the blob store and not in the state: lists of files, and values that steps hand on. See package object.

// keepApart gives a new run the files and folders of a request, and lets its steps store what is large. Clients of the first release
// name files by their paths alone, and their commands run where the agents were started.
func (t *term) keepApart(ctx context.Context, run *weirv1.Run, request *weirv1.SubmitRunRequest) (err error) {
	run.Files = request.GetFiles()
	// An old node could not read what is stored, and an old coordinator would refuse it as a setting.
	run.Packs = (t.has(state.RulePacks) || request.GetOwnFolders() && t.soonHas(ctx, state.RulePacks)) && edition.Edition(run.Edition).Has(edition.StoredValues)
	if !run.Packs {
		run.Code = nil
		return nil
	}
	run.OwnFolders, run.Code = request.GetOwnFolders(), slices.Concat(request.GetCode(), run.Code)
	run.Files, run.FileList, err = cas.In(t.blobs).PackFiles(ctx, run.Files)
	if err != nil {
		return fmt.Errorf("store the list of input files: %w", err)
	}
	return nil
}

// inheritFiles gives a run that a step has started what its parent was submitted with.
func inheritFiles(run, parent *weirv1.Run) {
	run.Files, run.FileList, run.Packs = parent.Files, parent.FileList, parent.Packs
	run.OwnFolders, run.Code = parent.OwnFolders, parent.Code
}

// wholeBytes bounds what is put into an answer for programs that do not know of stored values.
const wholeBytes = control.MaxMessageBytes * 3 / 4

// complete puts into an answer what is kept apart from the state, unless the caller has said that it needs none of it.
func (c *Coordinator) complete(ctx context.Context, answer any) error {
	if len(metadata.ValueFromIncomingContext(ctx, control.ShortKey)) > 0 {
		return nil
	}
	var runs []*weirv1.Run
	switch answer := answer.(type) {
	case interface{ GetRun() *weirv1.Run }:
		runs = []*weirv1.Run{answer.GetRun()}
	case interface{ GetRuns() []*weirv1.Run }:
		runs = answer.GetRuns()
	}
	if err := c.completeRuns(ctx, runs, wholeBytes); err != nil {
		return fmt.Errorf("read run details: %w", err)
	}
	return nil
}
