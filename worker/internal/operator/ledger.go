package operator

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/job/warmstart"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/private"
	"github.com/weir-ml/weir/model/rowfile/rowdisk"
	"github.com/weir-ml/weir/worker/internal/learned"
)

// hasLedger reports whether a step keeps a ledger for a model that trains on data. A file that is one record is identified
// by its digest, and a stream has its own accounts.
func (step Step) hasLedger(data dataloader.Dataset) bool {
	isTable := len(data.Files) > 0 && !data.Files[0].IsRecord() && data.Stream == nil
	return isTable && edition.Edition(step.Spec.GetEdition()).Has(edition.LearnedRecords)
}

// withOrigin returns a set of a split with what a ledger needs to know of its origin.
func (step Step) withOrigin(data dataloader.Dataset, setting string, listed learned.Listing) dataloader.Dataset {
	if !step.hasLedger(data) {
		return data
	}
	return learned.WithOrigin(data, setting, step.Spec.GetPeriod(), listed.Files)
}

// readLedger returns the ledger of the exported model in a directory. It returns nil if the model has none that the step's
// team may read.
func readLedger(ctx context.Context, step Step, prefix string) (*learned.Ledger, error) {
	content, err := step.Store.Get(ctx, prefix+private.Ledger, learned.MaxBytes)
	if errors.Is(err, blob.ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("read which records the model has learned: %w", err)
	}
	ledger, err := learned.Parse(content)
	if err != nil {
		return nil, Permanent(fmt.Errorf("%s: %w; export that model again with 'weir run retry RUN --step export'", prefix+private.Ledger, err))
	}
	if ledger.Team != step.Spec.GetTeam() { // The sums would reveal that team's records.
		return nil, nil
	}
	return ledger, nil
}

// encodeLedger returns the ledger of a model that has just been trained, or nil if it has none. counters are the columns
// that fingerprints leave out.
func encodeLedger(ctx context.Context, step Step, t model.Trained, counters []string) ([]byte, error) {
	ledger, err := ledgerOf(ctx, step, t, t, counters)
	if ledger == nil || err != nil {
		return nil, err
	}
	ledger.Team = step.Spec.GetTeam()
	return ledger.Marshal()
}

// ledgerOf returns the ledger of t, which is head or one of the unregistered models that head continues.
func ledgerOf(ctx context.Context, step Step, t, head model.Trained, counters []string) (ledger *learned.Ledger, err error) {
	data, ok := trainingSet(t, head.Schema)
	if !ok || !step.hasLedger(data) {
		return nil, nil
	}
	switch {
	case t.Base == nil:
		ledger = ledger.Next("")
	case t.Base.Prefix != "":
		ledger, err = readLedger(ctx, step, t.Base.Prefix)
		ledger = ledger.Next(t.Base.Prefix)
	default:
		ledger, err = ledgerOf(ctx, step, *t.Base, head, counters)
	}
	if ledger == nil || err != nil {
		return nil, err
	}
	files, err := sumFiles(ctx, step, data, counters, warmstart.Counts(head.History.Data), ledger.Sums())
	if err != nil {
		return nil, err
	}
	job := learned.Job{Training: trainingOf(t.Checkpoint), Digest: t.Digest, Format: data.Format, Listing: learned.Listing{Files: data.Files}}
	if t.Schema.Edition != 0 { // An earlier job of the same run has no schema here.
		job.Features = []string{}
		for _, feature := range t.Schema.Numeric() {
			job.Features = append(job.Features, feature.Name)
		}
	}
	ledger.Add(job, files, func(f dataloader.File) bool { return warmstart.IsDropped(head.History, f) })
	return ledger, nil
}

// trainingOf returns "<run>/<step>" for the manifest of a checkpoint.
func trainingOf(manifest string) string {
	if parts := strings.Split(manifest, "/"); len(parts) > 3 { // checkpoints/RUN/STEP/FILE
		return parts[1] + "/" + parts[2]
	}
	return ""
}

// sumFiles describes the leading records that counts lists for each file of data. It reads only the files for which known
// has no such description.
func sumFiles(
	ctx context.Context, step Step, data dataloader.Dataset, counters []string, counts map[string]int, known map[string]learned.File,
) ([]learned.File, error) {
	files, columns := make([]learned.File, len(data.Files)), data.FingerprintColumns()
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(rowdisk.Threads())
	for i, f := range data.Files {
		digest := learned.DigestOf(f)
		leading := min(counts[digest], f.Records)
		files[i] = known[digest]
		if files[i].Records == leading && files[i].Columns == columns {
			continue
		}
		files[i] = learned.File{Digest: digest, Columns: columns}
		group.Go(func() error {
			err := eachFingerprint(ctx, step, data, i, leading, counters, files[i].Add)
			if IsPermanent(DataError(err)) { // The file has been replaced since, so only its name can show a change.
				files[i].Sum, files[i].Columns = learned.Sum{Records: leading}, ""
				return nil
			}
			return err
		})
	}
	return files, group.Wait()
}

// eachFingerprint passes the fingerprints of the leading records of one file to visit, whichever set of the split they are in.
func eachFingerprint(ctx context.Context, step Step, data dataloader.Dataset, file, leading int, counters []string, visit func(uint64)) error {
	if leading == 0 {
		return nil
	}
	whole := data.WholeFile(file).WithBlocks(step.Blocks)
	return whole.LeadingFingerprints(ctx, step.files().Of(whole), counters, leading, visit)
}

// exportedBase returns the directory of the nearest exported model that t continues, or "".
func exportedBase(t model.Trained) string {
	for base := t.Base; base != nil; base = base.Base {
		if base.Prefix != "" {
			return base.Prefix
		}
	}
	return ""
}
