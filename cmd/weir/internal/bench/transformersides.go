package bench

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/kernel"
)

// transformerSide is one way to train the transformer.
type transformerSide struct {
	// program is an operator of Weir, or a peer in transformer.py.
	program string
	// instructionSet is empty for the program's default.
	instructionSet string
	// isEarlier selects Options.Earlier instead of this binary.
	isEarlier bool
}

var (
	ddpSide  = transformerSide{program: "ddp"}
	zeroSide = transformerSide{program: "zero"}
)

// transformerSides are the values of TransformerJob.Sides.
var transformerSides = strings.Fields("ddp zero replicate train replicate-avx512 train-avx512")

func parseSides(names []string) (sides []transformerSide, err error) {
	for _, name := range names {
		if !slices.Contains(transformerSides, name) {
			return nil, exitcode.Usagef("--sides: unknown side %q; use %s", name, strings.Join(transformerSides, ", "))
		}
		program, instructionSet, _ := strings.Cut(name, "-")
		if instructionSet != "" && instructionSet != kernel.ISA() {
			return nil, exitcode.Usagef("--sides: this machine's kernels are %s; use %s instead of %s", kernel.ISA(), program, name)
		}
		sides = append(sides, transformerSide{program: program, instructionSet: instructionSet})
	}
	return sides, nil
}

func (s transformerSide) isPeer() bool { return s == ddpSide || s == zeroSide }

func (s transformerSide) name() string {
	return strings.TrimSuffix(s.program+"-"+s.instructionSet, "-")
}

// figure extracts one number from a run.
type figure func(*transformerResult) float64

func peakOf(r *transformerResult) float64      { return mebibytes(r.peak.total()) }
func reportedOf(r *transformerResult) float64  { return mebibytes(int64(r.reported)) }
func restartsOf(r *transformerResult) float64  { return float64(r.restarts) }
func firstStepOf(r *transformerResult) float64 { return r.firstStep }
func stepOf(r *transformerResult) float64      { return 1000 * r.step }

func (f figure) ofEach(runs []*transformerResult) (values []float64) {
	for _, r := range runs {
		values = append(values, f(r))
	}
	return values
}

// transformerRow compares a figure of one side with a figure of the same side or of another.
type transformerRow struct {
	name, unit       string
	side, other      transformerSide
	value, reference figure
	// referenceName is empty if the reference is another side.
	referenceName string
}

// selectRows returns the selected rows of one of the sides.
func (t *transformerBench) selectRows(side transformerSide, sides []transformerSide) (rows []transformerRow) {
	add := func(name, unit string, other transformerSide, value, reference figure, referenceName string) {
		name = "transformer/" + side.name() + "/" + name
		if t.isSelected(name) {
			rows = append(rows, transformerRow{name, unit, side, other, value, reference, referenceName})
		}
	}
	modelSize := func(*transformerResult) float64 { return mebibytes(int64(t.shape.bytes())) }
	add("footprint", "MiB", side, peakOf, modelSize, "the model's parameters")
	if side.isPeer() {
		return rows
	}
	for _, kind := range []string{"ps", "python", sharedKind, "worker"} {
		part := func(r *transformerResult) float64 { return mebibytes(r.peak[kind]) }
		add("footprint/"+kind, "MiB", side, part, modelSize, "the model's parameters")
	}
	add("restarts", "restarts", side, restartsOf, func(*transformerResult) float64 { return 0 }, "none")
	add("reported", "MiB", side, reportedOf, peakOf, "the summed PSS")

	others := map[string]transformerSide{"": ddpSide, "zero/": zeroSide} // by the prefix of their rows
	maps.DeleteFunc(others, func(_ string, peer transformerSide) bool { return !slices.Contains(sides, peer) })
	if t.options.Earlier != nil {
		others["earlier/"] = transformerSide{program: side.program, instructionSet: side.instructionSet, isEarlier: true}
	}
	for _, prefix := range slices.Sorted(maps.Keys(others)) {
		add(prefix+"memory", "MiB", others[prefix], peakOf, peakOf, "")
		add(prefix+"first-step", "s", others[prefix], firstStepOf, firstStepOf, "")
		add(prefix+"step", "ms", others[prefix], stepOf, stepOf, "")
	}
	return rows
}

// compare adds the selected rows. The sides that those need take turns, and a row is added as soon as its runs are complete.
func (t *transformerBench) compare(ctx context.Context, sides []transformerSide) error {
	var rows []transformerRow
	for _, side := range sides {
		rows = append(rows, t.selectRows(side, sides)...)
	}
	results := make(map[transformerSide][]*transformerResult)
	for round := 1; round <= t.options.runs(); round++ {
		for _, row := range rows {
			for _, side := range []transformerSide{row.other, row.side} {
				if len(results[side]) == round {
					continue
				}
				result, err := t.runSide(ctx, side)
				if err != nil {
					return fmt.Errorf("%s: %w", row.name, err)
				}
				results[side] = append(results[side], result)
			}
			ours, theirs := results[row.side], results[row.other]
			if err := compareLosses(ours[round-1].losses, theirs[round-1].losses, t.job.Replicas); err != nil {
				return fmt.Errorf("%s: %w", row.name, err)
			}
			if round == t.options.runs() {
				t.add(t.describe(row), row.value.ofEach(ours), row.reference.ofEach(theirs))
			}
		}
	}
	return nil
}

func (t *transformerBench) runSide(ctx context.Context, side transformerSide) (*transformerResult, error) {
	if side.isPeer() {
		return t.runPeer(ctx, side)
	}
	return t.runWeir(ctx, side)
}

// describe names the builds and settings of a row's sides.
func (t *transformerBench) describe(row transformerRow) benchmark {
	const tuning = "fused AdamW, gradient_as_bucket_view, huge pages, 1 thread per rank"
	b := benchmark{name: row.name, unit: row.unit, clock: "wall"}
	if !row.side.isPeer() {
		b.settings = t.settings(row.side) + ", resources: " + t.resources()
	}
	switch {
	case row.other == row.side:
		b.referenceName = row.referenceName
	case row.other == ddpSide:
		b.referenceName = fmt.Sprintf("PyTorch DDP with gloo (%s; %s)", t.torchBuild, tuning)
	case row.other == zeroSide:
		b.referenceName = fmt.Sprintf("PyTorch ZeRO-1 with gloo (%s; %s)", t.torchBuild, tuning)
	case row.other.instructionSet != "":
		b.referenceName = fmt.Sprintf("%s with WEIR_CPU=%s", t.options.Earlier, row.other.instructionSet)
	default:
		b.referenceName = t.options.Earlier.String()
	}
	return b
}
