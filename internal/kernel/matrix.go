package kernel

import "fmt"

// checkMatrix panics unless a slice of n elements holds exactly rows×cols.
func checkMatrix(function, name string, n, rows, cols int) {
	if rows < 0 || cols < 0 || n != rows*cols {
		panic(fmt.Sprintf("kernel: %s: %s has %d elements for %d×%d", function, name, n, rows, cols))
	}
}

// AddRow adds row, which has cols elements, to every row of m.
func AddRow(m []float32, rows, cols int, row []float32) {
	checkMatrix("AddRow", "m", len(m), rows, cols)
	checkMatrix("AddRow", "row", len(row), 1, cols)
	switch {
	case cols == 1:
		x := row[0]
		for i := range m {
			m[i] += x
		}
	case len(m) > 0:
		addRow(m, rows, cols, row)
	}
}

// SumRows adds the rows of m, in order, to dst, which has cols elements.
func SumRows(dst, m []float32, rows, cols int) {
	checkMatrix("SumRows", "m", len(m), rows, cols)
	checkMatrix("SumRows", "dst", len(dst), 1, cols)
	switch {
	case cols == 1:
		total := dst[0]
		for _, x := range m {
			total += x
		}
		dst[0] = total
	case len(m) > 0:
		sumRows(dst, m, rows, cols)
	}
}

// Softmax sets each row of dst to the softmax of the same row of logits, a rows×cols matrix. dst may alias logits.
func Softmax(dst, logits []float32, rows, cols int) {
	checkMatrix("Softmax", "logits", len(logits), rows, cols)
	checkMatrix("Softmax", "dst", len(dst), rows, cols)
	if cols == 0 {
		return
	}
	for r := range rows {
		subtractMax(dst[r*cols:(r+1)*cols], logits[r*cols:(r+1)*cols])
	}
	exp(dst, dst)
	for r := range rows {
		normalize(dst[r*cols : (r+1)*cols])
	}
}

// softmaxRows is the number of rows that SoftmaxCrossEntropy processes per block: enough to amortize calls, few enough
// to stay in cache.
const softmaxRows = 32

// SoftmaxCrossEntropy returns the sum of -ln softmax(row)[label] over the rows of logits (rows×cols). It sets grad to
// the gradient: the softmax, minus 1 at the label. grad may alias logits.
func SoftmaxCrossEntropy(logits []float32, rows, cols int, labels []int32, grad []float32) (loss float64) {
	checkMatrix("SoftmaxCrossEntropy", "logits", len(logits), rows, cols)
	checkMatrix("SoftmaxCrossEntropy", "grad", len(grad), rows, cols)
	checkMatrix("SoftmaxCrossEntropy", "labels", len(labels), rows, 1)
	for r, label := range labels {
		if label < 0 || int(label) >= cols {
			panic(fmt.Sprintf("kernel: SoftmaxCrossEntropy: label %d of row %d is not in [0, %d)", label, r, cols))
		}
	}
	for start := 0; start < rows; start += softmaxRows {
		end := min(start+softmaxRows, rows)
		block := grad[start*cols : end*cols]
		loss = addCrossEntropy(loss, logits[start*cols:end*cols], cols, labels[start:end], block)
	}
	return loss
}

// addCrossEntropy adds the losses of at most softmaxRows rows to loss. The loss of a row is ln Σ e^(x - max) -
// (x[label] - max). The order affects the result: all second terms are subtracted and then all first terms are added,
// in float64 and in row order.
func addCrossEntropy(loss float64, logits []float32, cols int, labels []int32, grad []float32) float64 {
	for r, label := range labels {
		row := grad[r*cols : (r+1)*cols]
		subtractMax(row, logits[r*cols:(r+1)*cols])
		loss -= float64(row[label])
	}
	exp(grad, grad)
	var buffer [softmaxRows]float32
	totals := buffer[:len(labels)]
	for r, label := range labels {
		row := grad[r*cols : (r+1)*cols]
		totals[r] = normalize(row)
		row[label]--
	}
	log(totals, totals)
	for _, x := range totals {
		loss += float64(x)
	}
	return loss
}

// subtractMax sets dst to x minus its largest element, so that e^dst cannot overflow. x must not be empty.
func subtractMax(dst, x []float32) {
	largest := maximum(x)
	for i, v := range x {
		dst[i] = v - largest
	}
}

// normalize divides x by its sum and returns the sum.
func normalize(x []float32) float32 {
	total := sum(x)
	divide(total, x)
	return total
}
