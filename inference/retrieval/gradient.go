package retrieval

import (
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/sparse"
)

// Workspace holds the buffers for the gradient of one replica. The zero value is ready for use.
type Workspace struct {
	query, item         model.Workspace
	scores              []float32
	queryGrad, itemGrad []float32 // with respect to the vectors
}

// Gradient is model.Model.Gradient for built-in towers. It adds the gradient of the embedding rows to tableGrad.
func (w *Workspace) Gradient(t *model.Towers, params []float32, p *Pairs, grad, tableGrad []float32) float64 {
	loss := t.Query.Backpropagate(&w.query, t.Query.Part(params), p.Queries, t.Query.Part(grad), func(queries []float32) float64 {
		return t.Item.Backpropagate(&w.item, t.Item.Part(params), p.Items, t.Item.Part(grad), func(items []float32) float64 {
			return w.loss(p, queries, items)
		})
	})
	if p.Queries.Rows == 0 {
		clear(grad)
		return 0
	}
	kernel.Add(tableGrad, w.query.TableGradient())
	kernel.Add(tableGrad, w.item.TableGradient())
	return loss
}

// loss returns the loss of the pairs, and overwrites the vectors of the queries and items with their gradients.
func (w *Workspace) loss(p *Pairs, queries, items []float32) (loss float64) {
	rows, width, d := p.Queries.Rows, p.Width, len(queries)/p.Queries.Rows
	w.scores, w.queryGrad, w.itemGrad = sparse.Resize(w.scores, rows*width), sparse.Resize(w.queryGrad, len(queries)), sparse.Resize(w.itemGrad, len(items))
	isShared := len(p.Candidates) == 0
	if isShared {
		kernel.Product(false, true, rows, width, d, queries, d, items, d, w.scores, width)
	}
	for i, item := range p.Candidates {
		w.scores[i] = kernel.Dot(queries[i/width*d:][:d], items[int(item)*d:][:d])
	}
	for r := range rows {
		scores := w.scores[r*width:][:width]
		offsets := p.Offsets[r*width:][:width]
		weight := float32(1)
		if p.Queries.Weights != nil {
			weight = p.Queries.Weights[r]
		}
		var term float64
		if p.Softmax {
			kernel.Add(scores, offsets)
			term = kernel.SoftmaxCrossEntropy(scores, 1, width, p.Positives[r:r+1], scores)
		} else {
			term = rankingLoss(scores, offsets, int(p.Positives[r]))
		}
		loss += float64(float64(weight) * term)
		kernel.Scale(weight, scores)
	}
	if isShared {
		kernel.Product(false, false, rows, d, width, w.scores, width, items, d, w.queryGrad, d)
		kernel.Product(true, false, width, d, rows, w.scores, width, queries, d, w.itemGrad, d)
	} else {
		clear(w.queryGrad)
		clear(w.itemGrad)
	}
	for i, item := range p.Candidates {
		kernel.Axpy(w.scores[i], items[int(item)*d:][:d], w.queryGrad[i/width*d:][:d])
		kernel.Axpy(w.scores[i], queries[i/width*d:][:d], w.itemGrad[int(item)*d:][:d])
	}
	copy(queries, w.queryGrad)
	copy(items, w.itemGrad)
	return loss
}

// secondClass is the label of a pair whose margin should be positive.
var secondClass = []int32{1}

// rankingLoss returns the mean of -ln sigmoid(positive score - negative score) over the negatives that are not masked,
// and overwrites the scores with their gradient. Source: Rendle et al. 2009 (BPR).
func rankingLoss(scores, offsets []float32, positive int) (loss float64) {
	best, negatives := scores[positive], 0
	for i := range scores {
		if i == positive || offsets[i] == masked {
			scores[i] = 0
			continue
		}
		scores[i] = best - scores[i]
		loss += kernel.SigmoidCrossEntropy(scores[i:i+1], secondClass, scores[i:i+1])
		negatives++
	}
	kernel.Scale(-1/float32(max(negatives, 1)), scores)
	scores[positive] = -kernel.Sum(scores)
	return loss / float64(max(negatives, 1))
}
