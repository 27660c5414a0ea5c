package kernel

import (
	"fmt"
	"math"
)

// binaryBlock is the number of logits that SigmoidCrossEntropy processes per block: enough to amortize calls, few
// enough to stay in cache.
const binaryBlock = 256

// SigmoidCrossEntropy returns the summed binary cross-entropy of logits against labels, which must be 0 or 1. It sets
// grad to the gradient, sigmoid(logit) - label. grad may alias logits.
func SigmoidCrossEntropy(logits []float32, labels []int32, grad []float32) (loss float64) {
	checkLengths("SigmoidCrossEntropy", len(logits), len(labels), len(grad))
	var buffers [2][binaryBlock]float32
	for start := 0; start < len(logits); start += binaryBlock {
		end := min(start+binaryBlock, len(logits))
		x, y, g := logits[start:end], labels[start:end], grad[start:end]
		e, penalties := buffers[0][:len(x)], buffers[1][:len(x)]
		// -ln p = ln(1 + e^-|x|), plus |x| if the sign of x disagrees with the label. This form cannot overflow.
		splitLogits(e, penalties, x, y)
		for i, v := range penalties {
			if uint32(y[i]) > 1 {
				panic(fmt.Sprintf("kernel: SigmoidCrossEntropy: label %d is neither 0 nor 1", y[i]))
			}
			loss += float64(v)
		}
		exp(e, e)
		logitGrad(g, e, x, y)
		log(e, e)
		for _, v := range e {
			loss += float64(v)
		}
	}
	return loss
}

// splitLogitsPortable sets e to -|x|, and penalties to |x| where the sign bit of x equals the label, and to 0 elsewhere.
// A branch on either would be unpredictable.
func splitLogitsPortable(e, penalties, x []float32, labels []int32) {
	const sign = 1 << 31
	for i, v := range x {
		bits := math.Float32bits(v)
		isRight := uint32(int32(bits^uint32(labels[i])<<31) >> 31) // all ones or 0
		e[i], penalties[i] = math.Float32frombits(bits|sign), math.Float32frombits(bits&^sign&^isRight)
	}
}

// logitGradPortable sets grad to sigmoid(x) - label, given e = e^-|x|, and adds 1 to e. grad may alias x.
func logitGradPortable(grad, e, x []float32, labels []int32) {
	for i, v := range e {
		numerator := math.Float32bits(v) // The compiler selects between integers without a branch.
		if x[i] > 0 {
			numerator = math.Float32bits(1)
		}
		e[i] = v + 1
		grad[i] = math.Float32frombits(numerator)/e[i] - float32(labels[i])
	}
}
