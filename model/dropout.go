package model

import "github.com/weir-ml/weir/internal/kernel/random"

// dropout sets a share of its inputs to 0 while a model is trained, others in every training step, and scales the rest so that
// their mean stays. Elsewhere it changes nothing. Source: Srivastava et al. 2014, with the scaling moved to the training.
//
// Which ones are dropped follows from Batch.Draws and their place, so whoever computes the gradient of a replica again has the
// same bits.
type dropout struct {
	inputs int
	rate   float32
}

func (l *dropout) width() (inputs, outputs int) { return l.inputs, l.inputs }

func (l *dropout) forward(p *pass) []float32 {
	if !p.training {
		return p.in
	}
	factors, out := resize(&p.scratch[0], len(p.in)), resize(&p.outputs, len(p.in))
	random.Uniform(factors, p.draws, p.first)
	limit, kept := float32(2*l.rate)-1, 1/(1-l.rate) // Draws lie in [-1, 1).
	for i, draw := range factors {
		factors[i] = 0
		if draw >= limit {
			factors[i] = kept
		}
		out[i] = p.in[i] * factors[i]
	}
	return out
}

func (l *dropout) backward(p *pass, _, delta, below []float32) {
	for i := range below {
		below[i] = delta[i] * p.scratch[0][i]
	}
}
