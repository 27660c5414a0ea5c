package settings

import (
	"encoding/json"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/model"
)

// OfTask returns the features of a job whose references are resolved. config is its workflow.TrainConfig or
// workflow.ReplicateConfig, which this package cannot import, and data is its training set.
//
// Most features of the columns stay Unknown. model.New checks them, as it must for every caller, and names the column.
func OfTask(config any, data *dataloader.Dataset) Features {
	known := Of(Job{Settings: decode(config)})
	known.Learn(Stream, data.Stream != nil)
	known.Learn(Window, data.Stream != nil && data.Stream.Window > 0)
	known.Learn(Downsampling, data.Selection.Downsamples())
	known.Learn(Weights, data.Schema.Weight != "")
	known.Learn(SeveralLabels, data.Schema.Tasks != nil)
	if !data.Schema.Edition.Has(encoding.ModulePipelines) {
		known[ModulePipeline], known[MicroBatches] = Absent, Absent
	}
	return known
}

// decode converts a struct of settings to the form of Job.Settings. The struct was read from JSON, so this cannot fail.
func decode(config any) map[string]any {
	encoded, _ := json.Marshal(config)
	var fields map[string]json.RawMessage
	_ = json.Unmarshal(encoded, &fields)
	decoded := make(map[string]any)
	for name, field := range fields {
		var setting any = field
		if name != "data" && name != "validation" { // A dataset can be large, and only its presence matters here.
			_ = json.Unmarshal(field, &setting)
		}
		decoded[name] = setting
	}
	return decoded
}

// LearnModel records the features of a model that has been built from spec.
func (f Features) LearnModel(m *model.Model, spec model.Spec) {
	_, ranksGroups := m.RankedWithin()
	readsGroups := spec.Program != nil && spec.Layout.Groups
	f.Learn(GroupLoss, ranksGroups || readsGroups)
	f.Learn(RunningAverages, m.NumAverages() > 0)
	f.Learn(EmbeddingTable, len(m.Tables()) > 0)
}
