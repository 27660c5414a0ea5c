package model

import (
	"fmt"
	"math"
	"strings"

	"github.com/weir-ml/weir/internal/kernel"
)

// batchNorm normalizes each input to mean 0 and variance 1 over a batch, then applies a learned scale and offset. For
// images, it normalizes each channel over all pixels. Inference uses the running averages of mean and variance instead.
// Source: Ioffe & Szegedy 2015.
//
// Statistics are per replica; they are not synchronized. The running averages are stored at the end of the flat vector.
// Their pseudo-gradient is their distance to the batch statistics times the number of records, so it sums over replicas
// like a gradient. The servers update them by a separate rule; see Model.NumAverages.
type batchNorm struct {
	inputs, channels int
	bias, weight     int // indices into Model.tensors, as are mean and variance
	mean, variance   int
}

func (l *batchNorm) width() (inputs, outputs int) { return l.inputs, l.inputs }

// forward keeps the normalized values in p.scratch[0], and each channel's mean, variance and inverse standard deviation
// in p.scratch[1].
func (l *batchNorm) forward(p *pass) []float32 {
	c := l.channels
	normalized := resize(&p.scratch[0], len(p.in))
	out := resize(&p.outputs, len(p.in))
	scratch := resize(&p.scratch[1], 3*c)
	mean := scratch[:c]
	variance := scratch[c:][:c]
	invStd := scratch[2*c:][:c]
	if p.training {
		l.computeMoments(p.in, mean, variance)
	} else {
		copy(mean, p.model.slice(p.params, l.mean))
		copy(variance, p.model.slice(p.params, l.variance))
	}
	for i, v := range variance {
		invStd[i] = float32(1 / math.Sqrt(float64(v)+normEpsilon))
	}
	// Reslicing to length c, here and below, eliminates bounds checks.
	bias, weight := p.model.slice(p.params, l.bias)[:c], p.model.slice(p.params, l.weight)[:c]
	for offset := 0; offset < len(p.in); offset += c {
		x := p.in[offset:][:c]
		xHat := normalized[offset:][:c]
		y := out[offset:][:c]
		for i := range c {
			xHat[i] = (x[i] - mean[i]) * invStd[i]
			y[i] = float32(xHat[i]*weight[i]) + bias[i]
		}
	}
	return out
}

// computeMoments computes the mean and variance of each channel.
func (l *batchNorm) computeMoments(in, mean, variance []float32) {
	c := l.channels
	clear(mean)
	clear(variance)
	kernel.SumRows(mean, in, len(in)/c, c)
	kernel.Scale(float32(c)/float32(len(in)), mean)
	mean, variance = mean[:c], variance[:c]
	for offset := 0; offset < len(in); offset += c {
		x := in[offset:][:c]
		for i := range c {
			diff := x[i] - mean[i]
			variance[i] += float32(diff * diff)
		}
	}
	kernel.Scale(float32(c)/float32(len(in)), variance)
}

// backward differentiates through the mean and standard deviation, like layerNorm.backward.
func (l *batchNorm) backward(p *pass, grad, delta, inputGrad []float32) {
	c := l.channels
	mean := p.scratch[1][:c]
	variance := p.scratch[1][c:][:c]
	invStd := p.scratch[1][2*c:][:c]
	l.addAverageGradient(p, grad, l.mean, mean)
	if n := len(p.in) / c; n > 1 {
		kernel.Scale(float32(n)/float32(n-1), variance)
	}
	l.addAverageGradient(p, grad, l.variance, variance)
	// Reuse the buffers for sums over the batch: of the gradient, and of its products with the normalized values.
	sums, slopes := mean, variance
	clear(sums)
	clear(slopes)
	for offset := 0; offset < len(delta); offset += c {
		g, xHat := delta[offset:][:c], p.scratch[0][offset:][:c]
		for i := range c {
			sums[i] += g[i]
			slopes[i] += float32(g[i] * xHat[i])
		}
	}
	kernel.Add(p.model.slice(grad, l.bias), sums)
	kernel.Add(p.model.slice(grad, l.weight), slopes)
	if inputGrad == nil {
		return
	}
	invCount, weight := float32(c)/float32(len(delta)), p.model.slice(p.params, l.weight)[:c]
	kernel.Scale(invCount, sums)
	kernel.Scale(invCount, slopes)
	for offset := 0; offset < len(delta); offset += c {
		g := delta[offset:][:c]
		xHat := p.scratch[0][offset:][:c]
		to := inputGrad[offset:][:c]
		for i := range c {
			to[i] = (g[i] - sums[i] - float32(slopes[i]*xHat[i])) * weight[i] * invStd[i]
		}
	}
}

// addAverageGradient adds the pseudo-gradient of a tensor of running averages to grad.
func (l *batchNorm) addAverageGradient(p *pass, grad []float32, averages int, batchStats []float32) {
	to := p.model.slice(grad, averages)
	for i, average := range p.model.slice(p.params, averages) {
		to[i] += float32(float32(p.rows) * (average - batchStats[i]))
	}
}

// addBatchNorm appends a batch normalization layer. addAverages adds its running averages later.
func (m *Model) addBatchNorm(name string, inputs int, shape image) error {
	l := &batchNorm{inputs: inputs, channels: inputs}
	if shape != (image{}) {
		l.channels = shape.channels
	}
	var err error
	l.bias, err = m.addTensors(name, l.channels, []int{l.channels}, 0)
	l.weight = l.bias + 1
	m.layers = append(m.layers, l)
	return err
}

// addAverages appends the running averages of all layers. Their names sort to the end of the flat vector.
func (m *Model) addAverages() error {
	for _, layer := range m.layers {
		l, ok := layer.(*batchNorm)
		if !ok {
			continue
		}
		l.mean, l.variance = len(m.tensors), len(m.tensors)+1
		name := "running/" + strings.TrimSuffix(m.tensors[l.bias].Name, "/bias")
		m.tensors = append(m.tensors,
			Tensor{Name: name + "/mean", Shape: []int{l.channels}, Size: l.channels},
			Tensor{Name: name + "/variance", Shape: []int{l.channels}, Size: l.channels})
		m.initializers = append(m.initializers, initializer{tensor: l.variance}) // The variance is initialized to 1.
		m.numAverages += 2 * l.channels
	}
	m.size += m.numAverages
	if m.size > maxParameters {
		return fmt.Errorf("model: more than %d parameters in total, including running averages", maxParameters)
	}
	return nil
}

// NumAverages returns the number of running averages at the end of the flat vector, which is 0 for most models.
// Optimizers do not update them: for these values, Gradient returns the distance to the batch statistics, summed over
// the records.
func (m *Model) NumAverages() int { return m.numAverages }
