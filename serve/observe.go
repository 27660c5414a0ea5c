package serve

import (
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/drift"
	"github.com/weir-ml/weir/serve/feedback"
)

// observation is a successful request in the form in which every model is monitored. Its fields are empty where an
// imported model has no named columns or no recognizable prediction.
type observation struct {
	records model.Records
	// values has each record's number, or its probability of each class.
	values []float32
	// classes has each record's predicted class, if the model is imported and chooses the class itself.
	classes []int32
	// numbers has the unrounded predictions of an imported regression model.
	numbers []float64
	// scores has each record's probability of the second class, if an imported model has two classes.
	scores []float32
}

// columns returns the signature that describes an observation's records.
func (l *loadedModel) columns() *model.Signature {
	if l.importedTable != nil {
		return l.importedTable.Signature
	}
	return l.protocol.Signature()
}

// monitorImported makes an imported model observable, as far as its signature allows. The baselines may be nil.
func (l *loadedModel) monitorImported(baseline *drift.Baseline, outputs *drift.Outputs) {
	s := l.protocol.Signature()
	l.importedOutputs, _ = imported.FindOutputs(s, len(s.Classes)) // Without recognized outputs, only request statistics are kept.
	if l.importedTable, _ = imported.TableOf(s); l.importedTable == nil {
		return
	}
	l.schema = &model.Schema{Classes: s.Classes, Baseline: baseline}
	l.outputBaseline = outputs
	for _, p := range l.columns().Inputs[l.columns().Numbers:] {
		l.schema.Categories = append(l.schema.Categories, p.Name)
	}
	if len(s.Classes) > 0 {
		return
	}
	l.schema.Target = &model.Feature{Scale: 1}
	if baseline != nil && baseline.Label != nil && baseline.Label.Deviation > 0 {
		label := baseline.Label
		l.schema.Target = &model.Feature{Offset: float32(label.Mean), Scale: float32(1 / label.Deviation)}
	}
}

// observe returns the observation of a successful job. It shares the job's buffers.
func observe(j *job) (o observation) {
	l := j.model.loadedModel
	if !l.isImported() {
		return observation{records: j.query.Records, values: j.result.Values}
	}
	if l.importedOutputs == nil || (l.importedTable == nil && j.query.ID() == "") {
		return o
	}
	values, classes, err := l.importedOutputs.Decode(j.result.Tensors, j.query.Records.Count)
	if err != nil { // The outputs are not what their shapes suggest, such as logits instead of probabilities.
		return o
	}
	o.classes = classes
	if classes == nil {
		o.numbers = values
	} else if j.query.ID() != "" && len(l.protocol.Signature().Classes) == 2 && len(values) == 2*len(classes) {
		o.scores = column(values, 1, 2)
	}
	if l.importedTable != nil {
		o.records = l.importedTable.Records(j.query.Tensors)
		o.values = make([]float32, len(values))
		for i, x := range values {
			o.values[i] = imported.Narrow(x)
		}
	}
	return o
}

// column returns one column of a table that is stored row by row.
func column[T float32 | float64](table []T, index, width int) (values []float32) {
	for i := index; i < len(table); i += width {
		values = append(values, float32(table[i]))
	}
	return values
}

var binaryClasses = []string{"0", "1"}

// served returns a job's predictions in the form that is later compared with feedback.
func served(j *job, o *observation) feedback.Served {
	s := feedback.Served{
		Deployment: j.model.name, Version: j.model.version, ID: j.query.ID(), Shadow: j.request.Shadow, Records: j.query.Records.Count,
		Classes: j.model.protocol.Signature().Classes, Numbers: o.numbers, Scores: o.scores,
	}
	s.FirstIsPositive = j.model.protocol.Signature().Positive == model.FirstIsPositive
	if decision := j.model.protocol.Signature().Decision; decision != nil {
		s.FirstIsPositive = decision.Class == 0
	}
	switch {
	case j.model.isImported():
		for _, class := range o.classes {
			s.Labels = append(s.Labels, s.Classes[class])
		}
	case j.model.isRanking: // Only the order of its predictions has a meaning.
	case j.model.schema.Tasks != nil: // A 'label' in feedback refers to the first task.
		tasks := j.model.schema.Tasks
		for i := 0; i < len(o.values); i += len(tasks) {
			if tasks[0].Number {
				s.Numbers = append(s.Numbers, float64(o.values[i]))
			} else {
				s.Classes, s.Scores = binaryClasses, append(s.Scores, o.values[i])
				s.Labels = append(s.Labels, binaryClasses[model.Class([]float32{0.5, o.values[i]})])
			}
		}
	case len(s.Classes) > 0:
		s.Labels = j.model.protocol.Labels(o.values)
		if len(s.Classes) == 2 {
			s.Scores = column(o.values, 1, 2)
		}
	default:
		for _, x := range o.values {
			s.Numbers = append(s.Numbers, float64(x))
		}
	}
	return s
}
