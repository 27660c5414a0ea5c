package model

import "github.com/weir-ml/weir/internal/kernel/random"

// dropout zeroes a random fraction of its inputs during training, and scales the rest to preserve their mean (inverted
// dropout). It is the identity during inference. Source: Srivastava et al. 2014.
//
// The mask depends only on Batch.Draws and the position of each value, so recomputing a replica's gradient yields the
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
	factors := resize(&p.scratch[0], len(p.in))
	out := resize(&p.outputs, len(p.in))
	random.Uniform(factors, p.randomKey, p.randomOffset)
	limit, keepScale := float32(2*l.rate)-1, 1/(1-l.rate) // Draws are in [-1, 1).
	for i, draw := range factors {
		factors[i] = 0
		if draw >= limit {
			factors[i] = keepScale
		}
		out[i] = p.in[i] * factors[i]
	}
	return out
}

func (l *dropout) backward(p *pass, _, delta, inputGrad []float32) {
	for i := range inputGrad {
		inputGrad[i] = delta[i] * p.scratch[0][i]
	}
}
