package kernel

import "fmt"

// binaryBlock is the number of logits that SigmoidCrossEntropy processes per block: enough to amortize calls, few
// enough to stay in cache.
const binaryBlock = 256

// SigmoidCrossEntropy returns the summed binary cross-entropy of logits against labels, which must be 0 or 1. It sets
// grad to the gradient, sigmoid(logit) - label. grad may alias logits.
func SigmoidCrossEntropy(logits []float32, labels []int32, grad []float32) (loss float64) {
	checkLengths("SigmoidCrossEntropy", len(logits), len(labels), len(grad))
	var buffer [binaryBlock]float32
	for start := 0; start < len(logits); start += binaryBlock {
		end := min(start+binaryBlock, len(logits))
		x, y, g := logits[start:end], labels[start:end], grad[start:end]
		e := buffer[:end-start]
		// -ln p = ln(1 + e^-|x|), plus |x| if the sign of x disagrees with the label. This form cannot overflow.
		for i, v := range x {
			if uint32(y[i]) > 1 {
				panic(fmt.Sprintf("kernel: SigmoidCrossEntropy: label %d is neither 0 nor 1", y[i]))
			}
			if v > 0 {
				if y[i] == 0 {
					loss += float64(v)
				}
				v = -v
			} else if y[i] == 1 {
				loss -= float64(v)
			}
			e[i] = v
		}
		exp(e, e)
		for i, v := range e {
			total := v + 1
			if x[i] > 0 {
				v = 1
			}
			g[i] = v/total - float32(y[i])
			e[i] = total
		}
		log(e, e)
		for _, v := range e {
			loss += float64(v)
		}
	}
	return loss
}
