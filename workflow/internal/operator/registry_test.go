package operator

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/optim"
)

// configs are the structs into which tasks decode the settings of each operator.
var configs = map[string]any{
	"split": SplitConfig{}, "train": TrainConfig{}, "evaluate": EvaluateConfig{},
	"export": ExportConfig{}, "deploy": DeployConfig{}, "command": CommandConfig{},
	"compare": CompareConfig{}, "predict": PredictConfig{}, "check": CheckConfig{}, "transform": TransformConfig{}, "replicate": ReplicateConfig{},
	"decision_threshold": ThresholdConfig{},
}

// TestSettingsMatchConfigTypes checks that the settings of an operator and its struct have the same names and
// compatible types.
func TestSettingsMatchConfigTypes(t *testing.T) {
	for _, op := range All() {
		config, ok := configs[op.Name]
		if !ok {
			if op.position > 0 { // A later operator keeps its struct in package worker.
				t.Errorf("operator %s has no type for its settings here", op.Name)
			}
			continue
		}
		matchObject(t, op.Name, op.Settings, reflect.TypeOf(config))
	}
}

// internalSettings are filled in by coordinators and tasks, and cannot be written in a spec.
var internalSettings = []string{
	"train.model.catalog", "train.catalog.features", "train.catalog.digest", "train.catalog.items",
	"split.labels", "split.number_labels", "compare.ranking_metric",
	"deploy.keep", "deploy.training", "deploy.hold_on_spike", "deploy.accepted_segment", "deploy.image",
	"split.robust", "train.model.code_object", "train.model.layout", "train.model.python_lock", "train.model.constructor_seed",
	"train.checkpoint_every_written", "replicate.checkpoint_every_written", "train.embeddings[].optimizer.schedule", "train.learned",
}

// stepSettings move into the step when a workflow is compiled, so no task decodes them.
var stepSettings = []string{"command.start_over_within"}

func matchObject(t *testing.T, path string, object Type, typ reflect.Type) {
	fields := make(map[string]reflect.Type)
	for _, field := range reflect.VisibleFields(typ) {
		if field.Anonymous || !field.IsExported() || field.Tag.Get("json") == "-" {
			continue
		}
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		fields[name] = field.Type
		if object.SettingNamed(name) == nil && !slices.Contains(internalSettings, path+"."+name) {
			t.Errorf("%s.%s is a field of %v but not a setting", path, name, typ)
		}
	}
	for _, setting := range object.Settings {
		if slices.Contains(stepSettings, path+"."+setting.Name) {
			continue
		}
		field, ok := fields[setting.Name]
		if !ok {
			t.Errorf("%s.%s is a setting but not a field of %v", path, setting.Name, typ)
			continue
		}
		matchType(t, path+"."+setting.Name, setting.Type, field)
		if setting.Doc == "" || !strings.HasSuffix(setting.Doc, ".") {
			t.Errorf("%s.%s: the description must be a sentence", path, setting.Name)
		}
	}
}

func matchType(t *testing.T, path string, want Type, typ reflect.Type) {
	kinds := map[Kind][]reflect.Kind{
		Text: {reflect.String}, File: {reflect.String}, Boolean: {reflect.Bool}, Integer: {reflect.Int, reflect.Uint64}, Size: {reflect.Int64}, Duration: {reflect.Int64}, Share: {reflect.Float64}, Span: {reflect.Struct}, Elastic: {reflect.Int},
		Number: {reflect.Float32, reflect.Float64}, List: {reflect.Slice}, Map: {reflect.Map}, Object: {reflect.Struct},
		Dataset: {reflect.Struct}, Records: {reflect.Struct}, Model: {reflect.Struct},
	}
	if typ.Kind() == reflect.Pointer { // an optional setting without a default
		typ = typ.Elem()
	}
	if (want.Kind.IsArtifact() || want.Kind == Map) && typ == reflect.TypeFor[json.RawMessage]() {
		return // It can hold one of several kinds, and is decoded later.
	}
	matches := false
	for _, kind := range kinds[want.Kind] {
		matches = matches || typ.Kind() == kind
	}
	artifactTypes := map[Kind][]reflect.Type{
		Dataset: {reflect.TypeFor[dataloader.Dataset]()}, Records: {reflect.TypeFor[dataloader.Dataset]()}, Model: {reflect.TypeFor[model.Trained](), reflect.TypeFor[model.Exported]()},
	}
	if !matches || (want.Kind.IsArtifact() && !slices.Contains(artifactTypes[want.Kind], typ)) {
		t.Errorf("%s: the setting has the kind %s, but the field has the type %v", path, want.Kind, typ)
		return
	}
	switch want.Kind {
	case Object:
		matchObject(t, path, want, typ)
	case List, Map:
		matchType(t, path+"[]", *want.Items, typ.Elem())
	}
}

// TestChoicesAreImplemented checks that packages model and optim accept every choice that a spec can make.
func TestChoicesAreImplemented(t *testing.T) {
	for _, activation := range layerType.SettingNamed("activation").Type.Choices {
		for _, units := range []float64{layerType.SettingNamed("units").Type.Range.Low, layerType.SettingNamed("units").Type.Range.High} {
			spec := model.Spec{Layers: []model.Layer{{Type: "dense", Units: int(units), Activation: activation}}}
			if err := spec.Validate(); err != nil {
				t.Error(err)
			}
		}
	}
	for _, name := range tableType.SettingNamed("optimizer").Type.SettingNamed("name").Type.Choices {
		if err := (optim.Spec{Name: name, Rate: 0.1}).Validate(); err != nil {
			t.Error(err)
		}
	}
	for _, name := range scheduleType.SettingNamed("name").Type.Choices {
		schedule := optim.Schedule{Name: name}
		if name == "step" {
			schedule.Steps = 1
		}
		if err := (optim.Spec{Name: "sgd", Rate: 0.1, Schedule: schedule}).Validate(); err != nil {
			t.Error(err)
		}
	}
}
