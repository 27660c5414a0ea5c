package boost

import "context"

// Train trains in one process, with the same result as any number of replicas. validation may be empty.
func Train(ctx context.Context, config Config, training, validation Rows) (*Result, error) {
	l, err := NewLocal(config, training, validation)
	if err != nil {
		return nil, err
	}
	if err := l.Run(ctx, MaxRounds); err != nil {
		return nil, err
	}
	return l.Result(), nil
}

// Local is a job in one process: a replica that has all rows, and one partition.
type Local struct {
	*Replica
	payload    []int64
	candidates []float32
}

// NewLocal returns a job that has not started. validation may be empty.
func NewLocal(config Config, training, validation Rows) (*Local, error) {
	survey, err := NewSurvey(config, training.Len())
	if err != nil {
		return nil, err
	}
	if err := survey.Add(training); err != nil {
		return nil, err
	}
	problem, err := survey.Finish()
	if err != nil {
		return nil, err
	}
	l := &Local{Replica: problem.NewReplica(0), candidates: make([]float32, CandidatesLen(config.Classes))}
	l.Grow(training.Len() + validation.Len())
	if err := l.AddTraining(training); err != nil {
		return nil, err
	}
	return l, l.AddValidation(validation)
}

// Run trains until the history has the losses after the given number of rounds, or until training ends.
func (l *Local) Run(ctx context.Context, rounds int) error {
	for !l.Done() && len(l.History()) <= rounds {
		if err := ctx.Err(); err != nil {
			return err
		}
		l.payload = l.Payload(l.payload[:0], 0, 1)
		if err := Search(l.candidates, [][]int64{l.payload}); err != nil {
			return err
		}
		if _, err := l.Apply(l.candidates); err != nil {
			return err
		}
	}
	return nil
}
