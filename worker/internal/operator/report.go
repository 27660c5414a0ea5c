package operator

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/inference/scoring"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model/evaluation"
	"github.com/weir-ml/weir/workflow"
)

// informativeAUC is the lowest AUC that shows that a model has clearly learned something.
const informativeAUC = 0.7

// addReport writes the report of the predictions that s has collected, and adds it and its further metrics to outputs.
func (s *Scorer) addReport(ctx context.Context, step Step, config workflow.EvaluateConfig, data dataloader.Dataset, outputs map[string]any) (err error) {
	records, info := s.collected, s.Predictor.Info()
	report := records.Report()
	report.Metrics = mergeMetrics(outputs, report.Metrics)
	report.Model.Digest = config.Model.Digest
	if t := config.Model; t.IsImported() && (t.File != "" || t.Decision != nil) {
		report.Model.Digest = info.Digest // the digest that the model gets when it is exported
	}
	report.Data = evaluation.Data{Records: s.numRecords(), Label: data.Schema.Label, Weight: data.Schema.Weight, Group: data.Schema.Group}
	if report.Data.Digest, err = digestOfRecords(data); err != nil {
		return err
	}
	if d := info.Decision; d != nil {
		report.Threshold = &evaluation.Threshold{Value: d.Threshold, Class: evaluation.Truncate(info.Classes[d.Class]), Objective: d.Objective}
	}
	report.Slices = labelRows(outputs)
	scores, _ := outputs["slices"].([]map[string]any)
	for _, score := range scores {
		report.Slices = append(report.Slices, evaluation.Slice{
			Slice: score["slice"].(string), Value: evaluation.Truncate(score["value"].(string)),
			Records: score["records"].(int), Metrics: mergeMetrics(score, nil),
		})
	}
	if s.numRecords() > records.Capacity() {
		report.Data.Sampled = records.Capacity()
		step.Notes.Notef("the report, and metrics such as precision, recall and mae, are computed from a random sample of %d records", records.Capacity())
	}
	if config.Model.IsImported() {
		if err := checkClassOrder(report, s.Predictor); err != nil {
			return err
		}
	}
	baseline := report.Baseline
	if score, defined := report.Metrics[baseline.Metric]; defined && !baseline.Beaten {
		advice := "check the label, the features and the training curve"
		if auc := report.Metrics["auc"]; auc >= informativeAUC {
			advice = fmt.Sprintf("its auc is %.4g, so it ranks records well but is poorly calibrated; check for overfitting", auc)
		} else if _, defined := report.Metrics["auc"]; defined && auc < scoring.InvertedAUC && config.Model.IsImported() {
			advice = fmt.Sprintf("its auc is %.4g, which is worse than chance; %s", auc, scoring.ClassOrderAdvice(s.Predictor))
		}
		step.Notes.Notef("the model is no better than a constant prediction: its %s is %.4g, and the constant's is %.4g; %s",
			baseline.Metric, score, baseline.Metrics[baseline.Metric], advice)
	}
	if err := s.explain(ctx, step, config.Importance, data, report); err != nil {
		return err
	}
	report.Warnings = append(step.Notes.all(), report.Warnings...)

	content, err := json.Marshal(report)
	if err != nil {
		return Permanent(fmt.Errorf("report: %w", err))
	}
	ref, err := cas.New(step.Store).Put(ctx, append(content, '\n'))
	if err != nil {
		return fmt.Errorf("store the report: %w", err)
	}
	outputs["report"], outputs["model_digest"] = cas.File{Name: "report.json", Bytes: ref.Bytes, Digest: ref.Digest}, report.Model.Digest
	if score, defined := baseline.Metrics[baseline.Metric]; defined {
		outputs["baseline"], outputs["beats_baseline"] = score, baseline.Beaten
	}
	return nil
}

// checkClassOrder fails if a report shows that the classes of an imported model are swapped. Its names come from the user, so
// no other metric in the report describes the model as it was trained.
func checkClassOrder(report *evaluation.Report, m scoring.Model) error {
	records, total := make(map[string]int), 0
	for _, class := range report.Classes {
		records[class.Name] = class.Records
		total += class.Records
	}
	for _, c := range report.Curves {
		if scoring.IsInverted(c.AUC, records[c.Class], total-records[c.Class]) {
			return Permanent(fmt.Errorf("model: it is worse than chance on this data: its auc for the class %.40q is %.2f; %s",
				c.Class, c.AUC, scoring.ClassOrderAdvice(m)))
		}
	}
	return nil
}

// mergeMetrics adds the metrics that outputs lacks, and returns all finite metrics in outputs. The existing metrics are
// kept, because they come from a model.Evaluation, whose rounding must match earlier releases.
func mergeMetrics(outputs map[string]any, more map[string]float64) map[string]float64 {
	for name, value := range more {
		if outputs[name] == nil {
			outputs[name] = value
		}
	}
	all := make(map[string]float64)
	for name, value := range outputs {
		if x, isMetric := value.(float64); isMetric && !math.IsNaN(x) && !math.IsInf(x, 0) {
			all[name] = x
		}
	}
	return all
}

// digestOfRecords identifies the records of a dataset, with their label and their roles. It ignores the paths of the
// files and the encoding of the features, which differ between models.
func digestOfRecords(data dataloader.Dataset) (string, error) {
	schema, inFiles := data.Schema, 0
	parts := []any{data.Records, schema.Label, schema.Threshold, schema.Weight, schema.Group}
	for _, f := range data.Files {
		parts, inFiles = append(parts, f.SHA256, f.Skip), inFiles+f.Records
		if f.Labels != nil {
			parts = append(parts, f.Labels.SHA256)
		}
	}
	if data.Selection != nil && inFiles != data.Records {
		parts = append(parts, data.Selection)
	}
	content, err := json.Marshal(parts)
	return cas.Digest(content), err
}

// all returns the warnings so far.
func (n *Notes) all() []string {
	if n == nil {
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.messages)
}
