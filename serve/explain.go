package serve

import (
	"context"
	"net/http"
	"slices"

	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/model"
)

// explainer computes the SHAP values of a model of trees.
type explainer struct {
	columns []string
	// classes names the raw scores; see protocol.Explanation.
	classes []string
	// contributions returns the values of each record of a query. A record can take milliseconds, so it stops as soon as
	// ctx is done.
	contributions func(ctx context.Context, q *protocol.Query) ([][]float64, error)
}

// nativeExplainer returns nil unless the model consists of trees.
func nativeExplainer(p *model.Predictor, s *model.Signature) *explainer {
	if p.Bundle.Trees() == nil {
		return nil
	}
	return &explainer{p.Bundle.Schema.TreeFeatures(), explainedClasses(s.Classes), func(ctx context.Context, q *protocol.Query) ([][]float64, error) {
		all := make([][]float64, q.Records.Count)
		for record := range all {
			err := ctx.Err()
			if err == nil {
				all[record], err = p.Contributions(q.Records, record)
			}
			if err != nil {
				return nil, q.WrapError(err)
			}
		}
		return all, nil
	}}
}

// importedExplainer returns nil unless the model's runtime can explain predictions.
func importedExplainer(m imported.Model) *explainer {
	capable, ok := imported.Unwrap(m).(imported.Explainer)
	if !ok {
		return nil
	}
	e := &explainer{classes: explainedClasses(m.Signature().Classes)}
	for _, p := range m.Signature().Inputs {
		e.columns = append(e.columns, p.Name)
	}
	e.contributions = func(ctx context.Context, q *protocol.Query) ([][]float64, error) {
		return capable.Explain(ctx, q.Tensors)
	}
	return e
}

// explainedClasses returns the classes that have a raw score. With two classes, only the second has a raw score.
func explainedClasses(classes []string) []string {
	if len(classes) == 2 {
		return classes[1:]
	}
	return classes
}

var errUnexplainable = protocol.Errorf(http.StatusBadRequest,
	"this model cannot explain its predictions: only trees that Weir trained, and LightGBM and XGBoost models, can; remove the 'explain' parameter")

// checkExplanation rejects a request for an explanation that the model cannot give, before anything is computed.
func checkExplanation(j *job) error {
	e := j.model.explainer
	switch {
	case !j.query.Explains():
		return nil
	case e == nil:
		return errUnexplainable
	}
	if limit := maxExplanationValues / e.width(); j.query.Records.Count > limit {
		return protocol.Errorf(http.StatusRequestEntityTooLarge, "too many records to explain (%d); send at most %d per request", j.query.Records.Count, limit)
	}
	return nil
}

// maxExplanationValues bounds the values of one explanation.
const maxExplanationValues = 1 << 20

// width returns the number of values per record.
func (e *explainer) width() int { return max(len(e.classes), 1) * (len(e.columns) + 1) }

// explain adds the explanation to a job's result.
func explain(j *job) error {
	e := j.model.explainer
	records, err := e.contributions(j.ctx, &j.query)
	j.result.Explanation = &protocol.Explanation{Columns: e.columns, Classes: e.classes, Values: slices.Concat(records...)}
	return err
}
