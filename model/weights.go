package model

import "github.com/weir-ml/weir/internal/kernel"

// weight returns the weight of a record.
func (b *Batch) weight(record int) float32 {
	if b.Weights == nil {
		return 1
	}
	return b.Weights[record]
}

// weightedLoss is l.eval for a loss that is a sum over records, with each term multiplied by the record's weight.
func (m *Model) weightedLoss(l *Loss, ws *Workspace, b Batch, outputs, grad []float32) (loss float64) {
	width := len(outputs) / b.Rows
	for r, weight := range b.Weights {
		record := Batch{Rows: 1}
		if l.label == numericLabel {
			record.Targets = b.Targets[r : r+1]
		} else {
			record.Labels = b.Labels[r : r+1]
		}
		slopes := grad[r*width : (r+1)*width]
		loss += float64(float64(weight) * l.eval(m, ws, record, outputs[r*width:(r+1)*width], slopes))
		kernel.Scale(weight, slopes)
	}
	return loss
}

// ClassFrequencies returns ClassRecords as a model sees them: with weights, the records are distributed among the
// classes in proportion to ClassWeights.
func (s Schema) ClassFrequencies() []float64 {
	frequencies := make([]float64, len(s.ClassRecords))
	records, total := 0.0, 0.0
	for i, n := range s.ClassRecords {
		frequencies[i] = float64(n)
		records += float64(n)
	}
	for _, weight := range s.ClassWeights {
		total += weight
	}
	if len(s.ClassWeights) == len(frequencies) && total > 0 {
		for i, weight := range s.ClassWeights {
			frequencies[i] = weight / total * records
		}
	}
	return frequencies
}
