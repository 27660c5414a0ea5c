package serve

import (
	"net/http"

	"github.com/weir-ml/weir/internal/model/runtime"
	"github.com/weir-ml/weir/serve/protocol"
)

// rank replaces the predictions of a job by its best candidates.
func rank(j *job, maxBytes int) error {
	codec, count := j.model.codec(), j.query.Records.Count
	values := j.result.Values
	if j.model.isImported() {
		if j.model.importedOutputs == nil {
			return errNoScore
		}
		numbers, _, err := j.model.importedOutputs.Decode(j.result.Tensors, count)
		if err != nil {
			return errNoScore
		}
		values = make([]float32, len(numbers))
		for i, x := range numbers {
			values[i] = runtime.Narrow(x)
		}
	}
	names, byDefault := codec.Signature().Classes, codec.PositiveClass()
	index, err := j.query.Top().ScoreIndex(names, byDefault)
	if err != nil {
		return err
	}
	width := max(len(names), 1)
	if len(values) != count*width {
		return errNoScore
	}
	scores := make([]float32, count)
	for i := range scores {
		scores[i] = values[i*width+index]
	}
	items, err := codec.Rank(j.request, &j.query, maxBytes, scores)
	if err == nil {
		j.query.KeepItems(&j.result, items)
	}
	return err
}

var errNoScore = protocol.Errorf(http.StatusBadRequest,
	"this model returns neither one number nor class probabilities per record, so it cannot rank them; remove the 'top' parameter")
