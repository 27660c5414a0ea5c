package trainspec

import (
	"cmp"
	"fmt"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/shard"
)

// addTables sets s.Tables. dense is the optimizer of the other parameters.
func (s *Spec) addTables(dense optim.Spec, updates uint64) error {
	common, err := s.Config.Table.New(dense)
	if err != nil {
		return err
	}
	scheduled := dense
	if s.Config.Table.Optimizer.Name != "" {
		scheduled = s.Config.Table.Optimizer
	}
	for i, table := range s.Model.Tables() {
		rows := common
		if table.Frozen {
			rows, err = optim.New(optim.Spec{Name: "sgd", Rate: 1}) // It has no state, and is never applied.
		} else if own := s.ownOptimizer(i); own.Name != "" {
			rows, err = optim.ForRows(withScheduleOf(own, scheduled))
		}
		if err != nil {
			return fmt.Errorf("embeddings: %w", err)
		}
		s.Tables = append(s.Tables, shard.Table{
			Name: table.Name, Dimension: table.Dimension, Frozen: table.Frozen,
			Spec: s.Config.Table, Optimizer: s.forJob(rows, updates), Seed: s.Seed,
			Initialize: func(dst []float32, key uint64) { s.initializeRow(i, dst, key) },
		})
	}
	return nil
}

func (s *Spec) initializeRow(table int, dst []float32, key uint64) {
	s.Model.InitializeRowOf(table, dst, key, s.Seed)
	if s.Config.Table.NarrowsNewRows {
		kernel.Scale(model.NarrowScale, dst)
	}
}

// ownOptimizer returns the optimizer that the setting embeddings gives a table, or the zero value.
func (s *Spec) ownOptimizer(table int) (own optim.Spec) {
	for _, e := range s.Model.Embeddings() {
		if e.Table == table {
			own = cmp.Or(own, s.Config.Embeddings.OptimizerOf(e.Name))
		}
	}
	return own
}

// withScheduleOf returns own with the schedule of another optimizer, also in the steps before a fork. It keeps its own rate.
func withScheduleOf(own, other optim.Spec) optim.Spec {
	own.Schedule = other.Schedule
	link := &own.Earlier
	for phase := other.Earlier; phase != nil; phase = phase.Next {
		*link = &optim.Earlier{Until: phase.Until, Rate: own.Rate, Schedule: phase.Schedule}
		link = &(*link).Next
	}
	return own
}
