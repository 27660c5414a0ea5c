package operator

import (
	"encoding/json"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// ExportConfig holds the settings of the export operator.
type ExportConfig struct {
	Model model.Trained `json:"model"`
	// Name is the model's name in the registry.
	Name string `json:"name"`
	// Alias, if set, is moved to the new version.
	Alias string `json:"alias,omitempty"`
	// Columns, Label and Classes supply the names that a model file lacks.
	Columns []string `json:"columns,omitempty"`
	Label   string   `json:"label,omitempty"`
	Classes []string `json:"classes,omitempty"`
	// Reference is the table from which the drift baseline of a model file is computed.
	Reference string `json:"reference,omitempty"`
	// ZeroAsMissing reports whether an XGBoost model was trained on a sparse matrix. It is nil if that is unknown.
	ZeroAsMissing *bool `json:"zero_as_missing,omitempty"`
	// Path locates the model within a directory.
	Path string `json:"path,omitempty"`
	// Class and Arguments build the module for a state dict.
	Class     string          `json:"class,omitempty"`
	Arguments json.RawMessage `json:"arguments,omitempty"`
	// Workers is the number of processes that write the files of large tables; 0 means 1.
	Workers int `json:"workers,omitempty"`
}

var _ = register(Operator{
	Name: "export", position: 4,
	Traits: Traits{Exports: true, SideEffects: true},
	Doc:    "Convert a trained model to the serving format and add it to the model registry as a new version.",
	Settings: ObjectOf(
		Setting{Name: "model", Required: true, Type: Type{Kind: Model}, Doc: "Model to export: the output of a training step, a registered model, or a file output of a command. docs/guides/imported-models.md lists the formats."},
		Setting{Name: "name", Required: true, Type: Type{Kind: Text, Pattern: modelPattern, Form: modelDescription}, Doc: "Name of the model in the registry."},
		Setting{Name: "alias", Type: Type{Kind: Text, Pattern: AliasPattern, Form: aliasDescription}, Doc: "Alias to assign to this version. For example, with the alias 'champion', NAME@champion refers to this version until the alias is moved. If the version is already registered under this name, only the alias moves."},
		Setting{Name: "columns", Type: Type{Kind: List, Items: &Type{Kind: Text}, AtLeast: 1, AtMost: dataloader.MaxColumns}, Doc: "For a model file: names of the columns of its matrix input, or of its inputs, in the order of training."},
		Setting{Name: "label", Type: Type{Kind: Text}, Doc: "For a model file: column that the model predicts."},
		Setting{Name: "classes", Type: Type{Kind: List, Items: &Type{Kind: Text}, AtLeast: 2}, Doc: "For a model file: values of the label, in the order of the model's probabilities."},
		Setting{Name: "reference", Type: Type{Kind: File, Table: true}, Doc: "For a model file: table like its training data, preferably held-out records such as ${steps.split.test}, against which deployments measure drift. Only a summary is stored."},
		zeroAsMissingSetting,
		Setting{Name: "path", Type: Type{Kind: Text}, Doc: "For a directory output: the model's file or directory within it, such as out/final."},
		Setting{Name: "class", Type: Type{Kind: Text, Pattern: `^[A-Za-z_]\w*(\.[A-Za-z_]\w*)*:[A-Za-z_]\w*$`, Form: "a Python module and a class of it, such as net:Net"}, Doc: "For a PyTorch state dict: the module's class, such as net:Net. Its code must be in the directory output, or installed."},
		Setting{Name: "arguments", Type: Type{Kind: Map, Items: &Type{Kind: JSON}}, Doc: "Arguments for the constructor of 'class', such as {hidden: 128}."},
		Setting{
			Name: "workers", Since: edition.SharedExport, Early: true, Type: Type{Kind: Integer, Range: Between(1, 1024)},
			Doc: "Number of worker processes that write the files of a large embedding table side by side. Each gets the step's resources. " +
				"It affects speed, not the result. Default: 1.",
		},
	),
	Outputs: []Output{
		{Name: "model", Kind: Exported, Doc: "Registered model version."},
		{Name: "refit_of", Kind: Text, Doc: "For a refitted model: digest of the model whose evaluation it carries."},
	},
	Gang: severalWorkers, Retries: 1, rule: aliasRule,
})

// zeroAsMissingSetting is shared by all operators that take a model file.
var zeroAsMissingSetting = Setting{
	Name: "zero_as_missing", Type: Type{Kind: Boolean},
	Doc: "For an XGBoost file: whether it was trained on a sparse matrix, in which zero means a missing value.",
}

// aliasRule rejects the reserved alias "latest".
func aliasRule(config map[string]any, _ *syntax.Node) (setting, problem string) {
	if config["alias"] == Latest {
		return "alias", "the alias 'latest' is reserved for the newest version; remove the 'alias' setting, or choose another alias such as 'champion'"
	}
	return "", ""
}
