package operator

import (
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// PredictConfig holds the settings of the predict operator.
type PredictConfig struct {
	// Data is a file, directory or glob, or a dataset as JSON.
	Data string `json:"data"`
	// Read overrides what is inferred about the files.
	Read dataloader.ReadOptions `json:"read,omitzero"`
	// Header names the columns of CSV files without a header row.
	Header []string      `json:"header,omitempty"`
	Model  model.Trained `json:"model"`
	// Columns are the input columns to copy to the output; nil for all.
	Columns []string `json:"columns,omitzero"`
	// To is the name of the output file; see dataloader.CheckWritable.
	To string `json:"to,omitempty"`
}

var _ = register(Operator{
	Name: "predict", position: 8,
	Traits:   Traits{ReadsTables: true},
	Doc:      "Run batch inference on a table, with the same results as online requests. The output table keeps the order of the records and adds a 'prediction' column and, for classification, one probability column per class, such as probability_yes. An interrupted step resumes where it stopped.",
	Since:    edition.Tables,
	Computes: true,
	Settings: ObjectOf(
		Setting{Name: "data", Required: true, Type: Type{Kind: File, Table: true}, Doc: tableFiles + " Columns are matched by name. The label column is optional."},
		headerSetting,
		readSetting,
		Setting{Name: "model", Required: true, Type: Type{Kind: Model}, Doc: "Model that makes the predictions."},
		Setting{Name: "columns", Type: Type{Kind: List, Items: &Type{Kind: Text}, AtMost: dataloader.MaxColumns}, Doc: "Input columns to copy to the output table, such as [id]. Default: all."},
		toSetting("predictions.csv"),
	),
	Outputs: []Output{
		{Name: "table", Kind: File, Doc: "Table with the predictions."},
		{Name: "records", Kind: Integer, Doc: "Number of records."},
		{Name: "unknown_share", Kind: Number, Doc: "Fraction of the categorical values that were not seen in training. The model has no information about these values."},
	},
	Gang: oneWorker, Retries: 1, Restarts: 10, rule: toRule,
})
