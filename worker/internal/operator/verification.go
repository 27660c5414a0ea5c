package operator

import (
	"context"
	"errors"
	"fmt"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
)

// readVerification returns the verification records of a trained module, or nil if it has none that the step may read.
func readVerification(ctx context.Context, step Step, t model.Trained, b *model.Bundle) ([]byte, error) {
	switch {
	case !b.Spec.Program.HasVerificationRecords():
		return nil, nil
	case t.Prefix != "":
		noteHiddenRecords(step, t.Prefix)
		return foreign.ReadVerification(ctx, step.Store, t.Prefix)
	case t.Verification == "":
		return nil, nil
	}
	records, err := cas.New(step.Store).Get(ctx, t.Verification, foreign.MaxVerificationBytes)
	if err != nil {
		return nil, CheckpointError(fmt.Errorf("read the model's verification records: %w", err))
	}
	return records, nil
}

// verify fails unless b.Network reproduces the records.
func verify(ctx context.Context, step Step, t model.Trained, records []byte, b *model.Bundle, m *model.Model) (err error) {
	var items model.Network
	if records != nil && m.Towers() != nil && t.Prefix == "" { // An exported model has item vectors instead.
		if _, items, err = reader.OpenGraph(ctx, step.Store, "", b.Spec.Layout.ItemNetwork, b, m.Towers().Item.Model); err != nil {
			return CheckpointError(err)
		}
	}
	note, err := program.Verify(records, b, m, items)
	if note != "" {
		step.Notes.Notef("%s", note)
	}
	if errors.As(err, new(*program.VerificationError)) {
		return Permanent(err)
	}
	return err
}

// verifyExport verifies a module before it is exported, and returns its records. An export needs no Python otherwise, so
// it only adds a note if it cannot start the program. Every later load then still verifies the model.
func verifyExport(ctx context.Context, step Step, t model.Trained, b model.Bundle, m *model.Model) ([]byte, error) {
	records, err := readVerification(ctx, step, t, &b)
	if records == nil || err != nil {
		return nil, err
	}
	if err := program.CheckResets(records); err != nil && edition.Edition(step.Spec.GetEdition()).Has(edition.RefusedResets) {
		return nil, Permanent(err)
	}
	const unverified = "the model is verified only when it is loaded, because this step cannot run it"
	limit := int64(step.Spec.GetResources().GetMemoryBytes())
	needed := inferenceBytes(b.Spec, m)
	if b.Network == nil && limit > 0 && limit < needed {
		step.Notes.Notef("%s; set resources: {memory: %s}", unverified, formatMemory(needed))
		return records, nil
	}
	stop, err := startProgram(ctx, step, &b, "")
	if err != nil {
		step.Notes.Notef("%s: %v", unverified, err)
		return records, ctx.Err()
	}
	defer stop()
	return records, verify(ctx, step, t, records, &b, m)
}
