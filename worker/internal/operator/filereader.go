package operator

import (
	"context"
	"errors"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/worker/internal/learned"
	"github.com/weir-ml/weir/worker/internal/seen"
)

// minOverlapShare is the share of a file's records below which an overlap is ignored.
const minOverlapShare = 0.01

// fileReader implements learned.Reader for one call of learned.Plan, whose context it holds. One pass over a whole file
// yields both its sum and its overlap.
type fileReader struct {
	ctx   context.Context
	step  Step
	data  dataloader.Dataset
	known *seen.File

	probe    *seen.Probe
	sums     map[[2]int]learned.Sum // by file and number of leading records
	overlaps map[int]bool
}

// newFileReader returns a reader of data with the columns of an exported model.
func newFileReader(ctx context.Context, step Step, data dataloader.Dataset, exported model.Trained) (_ *fileReader, err error) {
	if data.FingerprintColumns() != (dataloader.Dataset{Schema: exported.Schema}).FingerprintColumns() {
		data.Schema = exported.Schema
	}
	r := &fileReader{ctx: ctx, step: step, data: data, sums: make(map[[2]int]learned.Sum), overlaps: make(map[int]bool)}
	if r.known, err = storedRecords(ctx, step, exported.Prefix, exported.Schema); errors.As(err, new(unknownRecords)) {
		r.known, err = &seen.File{Set: new(seen.Set)}, nil
	}
	return r, err
}

// Columns implements learned.Reader.
func (r *fileReader) Columns() string { return r.data.FingerprintColumns() }

// Sum implements learned.Reader.
func (r *fileReader) Sum(file, leading int) (learned.Sum, error) {
	sum, isKnown := r.sums[[2]int{file, leading}]
	if isKnown {
		return sum, nil
	}
	if r.probe == nil {
		r.probe = r.known.Probe()
	}
	probe, matches, covered := r.probe.Empty(), 0, 0
	err := eachFingerprint(r.ctx, r.step, r.data, file, leading, r.known.Counters, func(fingerprint uint64) {
		sum.Add(fingerprint)
		if probe.Add(fingerprint) {
			matches++
		}
		if r.known.Covers(fingerprint) {
			covered++
		}
	})
	if IsPermanent(DataError(err)) {
		sum, probe = learned.Sum{}, r.probe.Empty()
	} else if err != nil {
		return sum, err
	}
	r.sums[[2]int{file, leading}] = sum
	if leading == r.data.Files[file].Records {
		// A shift of the distribution can make chance matches somewhat more frequent than the probe expects. That must not stop
		// a chain, so the overlap has to account for half of the matches.
		share := float64(probe.Overlap()) / float64(leading)
		r.overlaps[file] = share >= minOverlapShare && 2*share >= float64(matches)/float64(max(covered, 1))
	}
	return sum, nil
}

// Overlaps implements learned.Reader.
func (r *fileReader) Overlaps(file int) (bool, error) {
	_, err := r.Sum(file, r.data.Files[file].Records)
	return r.overlaps[file], err
}
