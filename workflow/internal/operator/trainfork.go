package operator

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/settings"
)

// Fork holds everything that distinguishes a forked training job from one that had its settings from the start. The job's
// result does not depend on the parent's checkpoint, which is only a shortcut.
type Fork struct {
	// Earlier lists the earlier phases in ascending order of Until. The steps after the last phase use the job's own
	// settings.
	Earlier []Phase `json:"earlier,omitempty"`
	dataloader.Skips
	// Original is set in a refit. It has the skips of the job that the refit repeats, numbered as in that job.
	Original *dataloader.Skips `json:"original,omitempty"`
	// Scored are steps that were validated because a job ended with them.
	Scored []uint64 `json:"scored,omitempty"`
	// Inspect, if not 0, is the training step that the job examines instead of applying it. The job ends there.
	Inspect uint64 `json:"inspect,omitempty"`
	// Debug makes the job store the inputs of the step Inspect, instead of examining it.
	Debug bool `json:"debug,omitempty"`
}

// Phase holds the settings that a fork may change, as they were up to a training step.
type Phase struct {
	Until uint64 `json:"until"`
	// Rate is 0 for a custom loop. Schedule is nil if it is the job's own.
	Rate      float32         `json:"rate,omitempty"`
	Schedule  *optim.Schedule `json:"schedule,omitempty"`
	ClipNorm  float64         `json:"clip_norm,omitempty"`
	NonFinite string          `json:"non_finite,omitempty"`
	// TableRate is the rate of table.optimizer, or 0 if it is the job's own.
	TableRate float32 `json:"table_rate,omitempty"`
}

// MaxForkItems limits each list of a Fork.
const MaxForkItems = 1000

var forkSetting = func() Setting {
	step := Type{Kind: Integer, Range: Between(1, MaxLoopSteps)}
	listOf := func(t Type) Type { return Type{Kind: List, Items: &t, AtMost: MaxForkItems} }
	skipSteps := Setting{Name: "skip_steps", Doc: "Training steps whose records are left out, numbered as if none were.", Type: listOf(ObjectOf(
		Setting{Name: "first", Required: true, Type: step, Doc: "First step."},
		Setting{Name: "last", Required: true, Type: step, Doc: "Last step."},
	))}
	skipRecords := Setting{Name: "skip_records", Doc: "Records that are left out of their batches.", Type: listOf(ObjectOf(
		Setting{Name: "record", Required: true, Type: Type{Kind: Integer, Range: AtLeast(1)}, Doc: "Number of the record in the training set."},
		Setting{Name: "after", Type: Type{Kind: Integer, Range: Between(0, MaxLoopSteps)}, Doc: "Last training step that may use it, numbered as in skip_steps. Default: 0."},
	))}
	return Setting{
		Name: "fork", Optional: true,
		Doc: "The history of a forked job. 'weir run fork' writes it, so that the workflow alone reproduces the result.",
		Type: ObjectOf(
			Setting{Name: "earlier", Doc: "The settings of the steps before each fork, in ascending order.", Type: listOf(ObjectOf(
				Setting{Name: "until", Required: true, Type: step, Doc: "Last training step with these settings."},
				Setting{Name: "rate", Type: Type{Kind: Number, Range: greaterThan(0)}, Doc: "Learning rate."},
				Setting{Name: "schedule", Optional: true, Type: scheduleType, Doc: "Learning rate schedule. Default: the job's own."},
				Setting{Name: "table_rate", Unlisted: true, Type: Type{Kind: Number, Range: greaterThan(0)}, Doc: "Learning rate of table.optimizer. Default: the job's own."},
				gangSetting("clip_norm"), gangSetting("non_finite"),
			))},
			skipSteps, skipRecords,
			Setting{
				Name: "original", Unlisted: true, Optional: true, Type: ObjectOf(skipSteps, skipRecords),
				Doc: "In a refit, what the step that it repeats has skipped. Weir fills it in, and the refit never uses those records.",
			},
			Setting{Name: "scored", Type: listOf(step), Doc: "Training steps to validate besides the regular ones."},
			Setting{Name: "inspect", Type: step, Doc: "Training step to examine, as 'weir run records' does. The job ends before it, and its only output is 'inspection'."},
			Setting{
				Name: "debug", Unlisted: true, Optional: true, Type: Type{Kind: Boolean},
				Doc: "With 'inspect', store the weights and batches of that step for 'weir run debug --at', instead of examining it.",
			},
		),
	}
}()

var stopAfterSetting = Setting{
	Name: "stop_after", Type: Type{Kind: Integer, Range: Between(1, MaxLoopSteps)},
	Doc: "End the job after this training step, if its epochs last longer. The learning rate schedule stays the same. Requires mode 'sync'.",
}

// WhyNoFork returns why a job cannot be forked exactly, or "".
func (c *TrainConfig) WhyNoFork() string {
	if err := settings.OfTask(c, &c.Data).Allow(settings.Fork); err != nil {
		return err.Error()
	}
	return ""
}

// applyFork validates c.Fork, and gives the optimizers their earlier rates.
func (c *TrainConfig) applyFork() error {
	if c.Fork == nil {
		return nil
	}
	if err := c.Fork.normalize(); err != nil {
		return fmt.Errorf("fork: %w", err)
	}
	if c.Refit != nil && c.Fork.skips() != nil && c.Fork.Original == nil { // Release 1.0.0 copied the skipped step and record numbers unchanged.
		return errors.New("refit: its skipped steps and records are numbered as in the step that it repeats, so it would leave out the wrong ones; " +
			"write that step's 'fork' as a mapping, and submit the run again with 'weir submit --from-run'")
	}
	for _, r := range c.Fork.Records {
		if r.Record > c.Data.Records {
			return fmt.Errorf("fork: cannot skip record %d, because the training set has %d; see 'weir run records'", r.Record, c.Data.Records)
		}
	}
	if plan := c.Plan(0); plan.Validate() == nil && plan.Steps() == 0 {
		return errors.New("fork: all training steps are skipped")
	}
	for _, phase := range slices.Backward(c.Fork.Earlier) {
		spec := c.Optimizer
		spec.Rate = phase.Rate
		if phase.Schedule != nil {
			spec.Schedule = *phase.Schedule
		}
		if _, err := optim.New(spec); err != nil {
			return fmt.Errorf("fork: until step %d: %w", phase.Until, err)
		}
		c.Optimizer.Earlier = &optim.Earlier{Until: phase.Until, Rate: phase.Rate, Schedule: phase.Schedule, Next: c.Optimizer.Earlier}
	}
	return c.applyTableRates()
}

// applyTableRates gives the optimizer of the embedding table its earlier rates.
func (c *TrainConfig) applyTableRates() error {
	if !slices.ContainsFunc(c.Fork.Earlier, func(p Phase) bool { return p.TableRate > 0 }) {
		return nil
	}
	rows := &c.Table.Optimizer
	if rows.Name == "" {
		return errors.New("fork: 'table_rate' requires table.optimizer; without it, 'rate' applies to the table too")
	}
	for _, phase := range slices.Backward(c.Fork.Earlier) {
		spec := *rows
		spec.Rate = cmp.Or(phase.TableRate, rows.Rate)
		if _, err := optim.ForRows(spec); err != nil {
			return fmt.Errorf("fork: until step %d: table: %w", phase.Until, err)
		}
		rows.Earlier = &optim.Earlier{Until: phase.Until, Rate: spec.Rate, Next: rows.Earlier}
	}
	return nil
}

// normalize checks the order of a fork that may have been edited, and sorts its skipped steps.
func (f *Fork) normalize() error {
	for i := 1; i < len(f.Earlier); i++ {
		if f.Earlier[i].Until <= f.Earlier[i-1].Until {
			return fmt.Errorf("earlier: step %d follows step %d; sort the list by 'until'", f.Earlier[i].Until, f.Earlier[i-1].Until)
		}
	}
	for _, r := range f.Steps {
		if r.First < 1 || r.Last < r.First {
			return fmt.Errorf("skip_steps: %d..%d is not a range of steps, which count from 1", r.First, r.Last)
		}
	}
	f.AddSteps()
	return nil
}

// skips returns what a job leaves out. f may be nil.
func (f *Fork) skips() *dataloader.Skips {
	if f == nil || len(f.Steps)+len(f.Records) == 0 {
		return nil
	}
	return &f.Skips
}

// ScheduleSteps returns the length that a learning rate schedule spans by default. Skipped steps count, so that skipping
// changes no rate.
func (c *TrainConfig) ScheduleSteps() uint64 {
	plan := c.Plan(0)
	plan.Skips = nil
	return plan.Steps()
}

// LastVersion is Versions, but at most StopAfter.
func (c *TrainConfig) LastVersion() uint64 {
	if c.StopAfter > 0 {
		return min(c.Versions(), c.StopAfter)
	}
	return c.Versions()
}
