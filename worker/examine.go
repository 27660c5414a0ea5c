package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/job/trainspec"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/inspection"
	"github.com/weir-ml/weir/training/shard"
)

// examiner recomputes parts of a training step on one worker, whichever replicas it runs. The worker must not have
// contributed to the step, so that the servers keep the version that it reads.
type examiner struct {
	gradientLoop
	version uint64
	probe   *replicaSet // has a single replica, which can stand in for any replica
	turns   *shardProbe // nil unless the model is sharded
	// trained is the number of leading parameters that have a gradient.
	trained int
}

// minCompared is the number of records needed to establish what is normal. If a step has fewer, records from other steps
// are added.
const minCompared = 16

// openExaminer overwrites the gradient of the worker's first replica, so that it needs no additional memory. The caller
// must close the examiner.
func (g gradientLoop) openExaminer(version uint64) (_ *examiner, err error) {
	e := &examiner{gradientLoop: g, version: version, trained: g.model.NumParameters() - g.model.NumAverages()}
	e.probe = newReplicaSet(&g.objective, []uint32{0}, g.set.replicas[0].gradient)
	e.probe.replicas[0].memory = g.client.SharedMemory()
	if g.isSharded() {
		e.turns, err = g.openShardProbe(version)
	}
	return e, err
}

func (e *examiner) close() {
	if e.turns != nil {
		e.turns.copied.close()
	}
}

// allParameters reads the unsharded vector of the examined version.
func (e *examiner) allParameters() model.Reader {
	if e.turns != nil {
		return e.division.Unsharded(e.turns.copied.read)
	}
	return model.ReaderOf(e.parameters)
}

// compute computes a replica with the given records, or with the replica's own records if records is nil. The result is
// valid until the next call.
func (e *examiner) compute(ctx context.Context, index int, records []int) (*replica, error) {
	return e.computeInto(ctx, nil, index, records)
}

// computeInto is like compute, and also adds the dense gradient to sum, unless that is nil.
func (e *examiner) computeInto(ctx context.Context, sum *gradientSum, index int, records []int) (*replica, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	r, err := e.selectReplica(index, records)
	if err != nil {
		return nil, err
	}
	if e.turns != nil {
		return r, e.turns.compute(r, sum)
	}
	if err := e.probe.computeReplica(r, e.version, e.parameters); err != nil || sum == nil {
		return r, err
	}
	return r, sum.add(r.gradient[:e.trained], 0)
}

// selectReplica makes the probe stand in for a replica, and pulls the embedding rows that its records read.
func (e *examiner) selectReplica(index int, records []int) (*replica, error) {
	r := e.probe.replicas[0]
	r.index, r.only = index, records
	if rows := e.probe.prepare(e.version); len(rows) > 0 {
		if _, err := e.client.Pull(e.version, e.parameters, rows...); err != nil {
			return nil, err
		}
	}
	return r, nil
}

func sumOfSquares(values []float32) (sum float64) {
	for _, x := range values {
		sum += float64(float64(x) * float64(x))
	}
	return sum
}

// norm returns the norm of the gradient of the summed loss, for the replica that has just been computed.
func (e *examiner) norm(r *replica) float64 {
	if e.turns != nil {
		return math.Sqrt(e.turns.squares)
	}
	return math.Sqrt(sumOfSquares(r.gradient[:e.trained]) + sumOfSquares(rowValues(r.rows)))
}

// mean returns nil if there are no terms.
func mean(sum float64, terms int) *inspection.Number {
	if terms == 0 && sum*0 == 0 {
		return nil
	}
	return new(inspection.Number(sum / float64(max(terms, 1))))
}

// isFinite reports whether the servers would accept a replica's result. They also reject a gradient whose squares overflow.
func (e *examiner) isFinite(r *replica) bool {
	return r.loss*0 == 0 && !e.isRejected(r)
}

// isRejected reports whether the servers would reject the gradient of the replica that has just been computed.
func (e *examiner) isRejected(r *replica) bool {
	if e.turns != nil {
		return e.turns.isRejected
	}
	return e.rejects(r.gradient, rowValues(r.rows))
}

func (t *trainer) rejects(gradient, rows []float32) bool {
	return shard.Rejects(gradient, t.model.NumAverages(), int(t.assignment.GetPartitions()), rows)
}

// whyUnranked returns why the records of a step have no individual losses, or "".
func (t *trainer) whyUnranked() string {
	switch {
	case t.scripts != nil:
		return "a custom loop reports one loss for its batch"
	case t.sampler != nil:
		return "a retrieval model scores them against each other"
	}
	return ""
}

// isCoupled reports whether the loss of a record is known to depend on the others of its batch.
func (e *examiner) isCoupled() bool {
	_, ranks := e.model.RankedWithin()
	if p := e.config.Model.Program; p != nil {
		return ranks || e.config.Data.Schema.Group != "" || slices.ContainsFunc(e.model.Tensors(), isRunningMean)
	}
	return ranks || e.model.NumAverages() > 0
}

// measure returns the records of the replica that has just been computed, with their losses and gradient norms.
func (e *examiner) measure(ctx context.Context, r *replica) ([]inspection.Record, error) {
	records, loss, isFinite := slices.Clone(r.records), r.loss, e.isFinite(r)
	if !e.isCoupled() || len(records) == 1 {
		measured, err := e.measureAlone(ctx, r.index, records)
		if !IsPermanent(err) { // A permanent error means that the module rejects a batch of one record.
			return measured, err
		}
	}
	measured := listRecords(r.index, records)
	for i := range records { // A record's loss is the batch's loss minus the loss without that record.
		rest, err := e.compute(ctx, r.index, slices.Delete(slices.Clone(records), i, i+1))
		switch {
		case IsPermanent(err): // The module rejects this batch too, so the loss stays unknown.
		case err != nil:
			return nil, err
		case e.isFinite(rest):
			measured[i].Loss = mean(loss-rest.loss, 1)
			if !isFinite {
				measured[i].GradientNorm = mean(math.NaN(), 1)
			}
		}
	}
	return measured, nil
}

// measureAlone computes each record as a separate batch.
func (e *examiner) measureAlone(ctx context.Context, index int, records []int) ([]inspection.Record, error) {
	measured := listRecords(index, records)
	for i := range records {
		r, err := e.compute(ctx, index, records[i:i+1])
		if err != nil {
			return nil, err
		}
		measured[i].Loss, measured[i].GradientNorm = mean(r.loss, r.count), mean(e.norm(r), 1)
		if measured[i].GradientNorm.IsFinite() && e.isRejected(r) {
			*measured[i].GradientNorm = inspection.Number(math.Inf(1))
		}
	}
	return measured, nil
}

func listRecords(replica int, records []int) []inspection.Record {
	list := make([]inspection.Record, len(records))
	for i, record := range records {
		list[i] = inspection.Record{Record: record + 1, Replica: replica}
	}
	return list
}

// rank ranks measured records. If there are only a few, it compares them with the records of the following steps.
func (e *examiner) rank(ctx context.Context, records []inspection.Record) error {
	var others []int
	for i := range minCompared * e.plan.Replicas {
		if lacking := minCompared - len(records) - len(others); lacking > 0 && !e.isCoupled() {
			drawn := e.plan.Draw(nil, (e.version+1+uint64(i/e.plan.Replicas))%e.plan.Steps(), i%e.plan.Replicas)
			drawn = slices.DeleteFunc(drawn, func(index int) bool {
				return slices.Contains(others, index) || slices.ContainsFunc(records, func(r inspection.Record) bool { return r.Record == index+1 })
			})
			others = append(others, drawn[:min(len(drawn), lacking)]...)
		}
	}
	controls, err := e.measureAlone(ctx, 0, others)
	if err != nil && !IsPermanent(err) { // A record that the module rejects belongs to another step.
		return err
	}
	inspection.Rank(records, controls)
	var outliers []int
	for _, r := range inspection.Outliers(records) {
		outliers = append(outliers, r.Record)
	}
	first := e.firstUses(outliers, e.version)
	for i := range records {
		records[i].FirstStep = first[records[i].Record]
	}
	return nil
}

// firstUses returns the first training step that used each of the given records, considering only the steps up to last.
// Records and steps count from 1. Every epoch has all records, so the search usually ends within the first epoch.
//
// A record that distorts the scale of the label counts as used from step 1.
func (o *objective) firstUses(records []int, last uint64) map[int]uint64 {
	wanted, first := make(map[int]bool), make(map[int]uint64)
	unused := o.unusedRecords()
	for _, record := range records {
		switch {
		case last == 0, unused[record-1]:
		case o.distortsLabelScale(record - 1):
			first[record] = 1
		default:
			wanted[record] = true
		}
	}
	for step := uint64(1); step <= last && len(wanted) > 0; step++ {
		for _, index := range o.recordsOfStep(step - 1) {
			if wanted[index+1] {
				first[index+1] = step
				delete(wanted, index+1)
			}
		}
	}
	return first
}

// locate sets the file and line of each record. A cached table can outlive its files, in which case the records are
// identified only by number.
func (t *trainer) locate(ctx context.Context, records []inspection.Record) {
	indexes := make([]int, len(records))
	for i, r := range records {
		indexes[i] = r.Record - 1
	}
	found, err := dataloader.Locate(ctx, t.step.Files.Of(t.config.Data), t.config.Data, indexes)
	if err != nil && ctx.Err() == nil {
		t.step.Notes.Notef("the files and lines of the records are unknown: %v", err)
	}
	for i, index := range indexes {
		at := found[index]
		records[i].File, records[i].Line = at.File, at.Line
		if at.IsRow {
			records[i].Unit = "row"
		}
	}
}

// noteSkipped names the records that a fork or its refit leaves out, so that a wrong number is noticed.
func (t *trainer) noteSkipped(ctx context.Context) {
	skips := t.plan.Skips
	if skips == nil || len(skips.Records)+len(skips.Omitted) == 0 || t.config.Fork.Inspect > 0 || t.notedSkipped {
		return
	}
	var records []inspection.Record
	for _, r := range slices.Backward(skips.Records) { // The latest fork's records come first.
		records = append(records, inspection.Record{Record: r.Record})
	}
	for _, index := range skips.Omitted[:min(len(skips.Omitted), inspection.MaxNamed)] {
		records = append(records, inspection.Record{Record: index + 1})
	}
	t.locate(ctx, records)
	if ctx.Err() != nil {
		return
	}
	t.notedSkipped = true
	own := records[:len(skips.Records)]
	inherited := records[len(skips.Records):]
	if len(own) > 0 {
		t.step.Notes.Notef("the fork skips %s", inspection.Name(own))
		t.noteEarlierUses(own)
	}
	switch {
	case len(skips.Omitted) > len(inherited):
		t.step.Notes.Notef("the refit leaves out %d records that the fork skips, such as %s", len(skips.Omitted), inspection.Name(inherited))
	case len(inherited) > 0:
		t.step.Notes.Notef("the refit leaves out %s, which the fork skips", inspection.Name(inherited))
	}
}

// noteEarlierUses warns if the steps that a fork keeps have trained on some of the records that it skips.
func (t *trainer) noteEarlierUses(skipped []inspection.Record) {
	var numbers []int
	var last uint64
	for _, r := range t.plan.Skips.Records {
		numbers = append(numbers, r.Record)
		last = max(last, r.After)
	}
	first := t.firstUses(numbers, min(last, t.versions()))
	var used []inspection.Record
	for _, r := range skipped {
		r.FirstStep = first[r.Record]
		if r.FirstStep > 0 {
			used = append(used, r)
		}
	}
	if len(used) > 0 {
		t.step.Notes.Notef("the steps before the fork have already used %s; to undo that, fork this run with --step %s %s",
			inspection.Name(used), t.stepName(), inspection.SkipFlags(last, used))
	}
}

// checkFinite fails the job if a step that this worker has just computed is not finite. The servers would fail it too,
// but cannot name the records.
func (g gradientLoop) checkFinite(ctx context.Context, step *trainingStep) error {
	canExamine := g.feed == nil && !g.async && g.local == nil && g.whyUnranked() == ""
	if (!canExamine && g.pool == nil) || trainspec.GuardOf(&g.config).At(step.version+1).SkipNonFinite {
		return nil
	}
	isRejected := g.overlap.isHoldingBack() || slices.ContainsFunc(step.contributions, g.set.isRejected)
	if g.overlap.hasPushed() {
		if !isRejected {
			return nil
		}
		g.suspectStep = step.version + 1
		return paramserver.ErrGone // The responses to the early pushes overwrite the parameters, so the worker rejoins.
	}
	what := "loss"
	if !slices.ContainsFunc(step.contributions, func(c paramserver.Contribution) bool { return c.Loss*0 != 0 }) {
		what = "gradient"
		if !canExamine || !isRejected {
			return nil
		}
	}
	number, reason := g.stepOf(step.version+1), ""
	problem := fmt.Sprintf("the %s of training step %d is not finite", what, number)
	if g.pool != nil {
		problem = g.pool.config.Program.Title() + ": " + problem
	}
	for _, r := range g.set.replicas {
		reason = cmp.Or(reason, r.reason)
	}
	if canExamine {
		blamed, err := g.blame(ctx, step.version)
		switch {
		case len(blamed) > 0:
			problem += " because of " + inspection.Name(blamed)
			if reason != "" {
				problem += ": " + reason
			}
			flags := inspection.SkipFlags(number, blamed)
			if g.config.Refit != nil { // Without --step, the numbers would apply to the step that the refit repeats.
				flags = "--step " + g.stepName() + " " + flags
			}
			return Permanent(fmt.Errorf("%s; correct the data, or fork the run with %s", problem, flags))
		case err == nil:
			return Permanent(fmt.Errorf("%s, and %s; %s", problem, inspection.NoRecordToBlame, cmp.Or(reason, "the learning rate may be too high")))
		case errors.Is(err, errScratch): // The step would fail again, so the lack of disk space must not hide it.
			g.step.Notes.Notef("the records of training step %d were not examined: %v", number, err)
		case !IsPermanent(err):
			return err
		}
	}
	return Permanent(errors.New(problem + "; " + cmp.Or(reason, "the learning rate may be too high, or the data may contain extreme values")))
}

// blame returns the records that make the result of a step NaN or infinite. It covers all replicas, so that every worker
// finds the same records.
func (g gradientLoop) blame(ctx context.Context, version uint64) ([]inspection.Record, error) {
	e, err := g.openExaminer(version)
	if err != nil {
		return nil, err
	}
	defer e.close()
	isModelFinite := true
	err = e.allParameters().Scan(0, e.trained, func(block []float32, _ int) error {
		isModelFinite = isModelFinite && kernel.Finite(block)
		return nil
	})
	if err != nil || !isModelFinite {
		return nil, err
	}
	var records []inspection.Record
	for index := range e.plan.Replicas {
		r, err := e.compute(ctx, index, nil)
		if err != nil {
			return nil, err
		}
		if e.isFinite(r) {
			continue
		}
		batch := slices.Clone(r.records)
		measured, err := e.measure(ctx, r)
		if err != nil {
			return nil, err
		}
		batch = slices.DeleteFunc(batch, func(record int) bool {
			return slices.ContainsFunc(measured, func(m inspection.Record) bool { return m.Record == record+1 && !m.IsFinite() })
		})
		if r, err = e.compute(ctx, index, batch); err != nil || !e.isFinite(r) {
			return nil, err
		}
		records = append(records, measured...)
	}
	if err := e.rank(ctx, records); err != nil {
		return nil, err
	}
	records = slices.DeleteFunc(inspection.Outliers(records), inspection.Record.IsFinite)
	e.locate(ctx, records)
	return records, nil
}

// stepName returns the name of the job's step in its workflow.
func (t *trainer) stepName() string {
	_, name, _ := strings.Cut(t.assignment.GetTraining(), "/")
	return name
}
