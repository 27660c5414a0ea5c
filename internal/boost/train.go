package boost

import "context"

// Train trains in one process, with the same result as any number of replicas. validation may be empty.
func Train(ctx context.Context, config Config, training, validation Rows) (*Result, error) {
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
	r := problem.NewReplica(0)
	if err := r.AddTraining(training); err != nil {
		return nil, err
	}
	if err := r.AddValidation(validation); err != nil {
		return nil, err
	}
	payloads, candidates := make([][]int64, 1), make([]float32, CandidatesLen(config.Classes))
	for !r.Done() {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		payloads[0] = r.Payload(payloads[0][:0], 0, 1)
		if err := Search(candidates, payloads); err != nil {
			return nil, err
		}
		if _, err := r.Apply(candidates); err != nil {
			return nil, err
		}
	}
	return r.Result(), nil
}
