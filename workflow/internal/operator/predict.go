package operator

import (
	"github.com/weir-ml/weir/dataloader"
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
	// Top is the number of catalog items to return per record, or 0. Exclude is the column that lists items to omit.
	Top     int    `json:"top,omitempty"`
	Exclude string `json:"exclude,omitempty"`
	// To is the name of the output file; see dataloader.CheckWritable.
	To string `json:"to,omitempty"`
	// ZeroAsMissing is ExportConfig.ZeroAsMissing for a model file.
	ZeroAsMissing *bool `json:"zero_as_missing,omitempty"`
	// Workers is the number of processes that score the records; 0 means 1.
	Workers int `json:"workers,omitempty"`
}

var _ = register(Operator{
	Name: "predict", position: 8,
	Traits: Traits{ReadsTables: true, WritesTable: true, Predicts: true},
	Doc: "Run batch inference on a table, with the same results as online requests. " +
		"The output table keeps the order of the records and adds a 'prediction' column and, for classification, " +
		"one probability column per class, such as probability_yes. A Transformers model with several labels or targets adds " +
		"one score column for each, such as score_spam. Other outputs of an imported model, such as an embedding, " +
		"get a column each. An interrupted step resumes where it stopped.",
	Computes: true,
	Settings: ObjectOf(
		Setting{Name: "data", Required: true, Type: Type{Kind: File, Table: true}, Doc: tableFiles + " Columns are matched by name. The label column is optional. Files without a header row are read like the model's training files."},
		headerSetting,
		readSetting,
		Setting{Name: "model", Required: true, Type: Type{Kind: Model}, Doc: "Model that makes the predictions."},
		Setting{Name: "columns", Type: Type{Kind: List, Items: &Type{Kind: Text}, AtMost: dataloader.MaxColumns}, Doc: "Input columns to copy to the output table, such as [id]. Default: all."},
		Setting{Name: "top", Type: Type{Kind: Integer, Range: Between(1, 100)}, Doc: "For a model with a catalog: number of items to retrieve for each record. They are written to the columns prediction_1, score_1, prediction_2 and so on, best first."},
		Setting{Name: "exclude", Type: Type{Kind: Text}, Doc: "With 'top': column that lists the items to omit for each record, separated by |."},
		toSetting("predictions.csv"),
		zeroAsMissingSetting,
		scoringWorkersSetting,
	),
	Outputs: []Output{
		{Name: "table", Kind: File, Doc: "Table with the predictions."},
		{Name: "records", Kind: Integer, Doc: "Number of records."},
		{Name: "unknown_share", Kind: Number, Doc: "Fraction of the categorical values that were not seen in training. The model has no information about these values."},
	},
	Gang: severalWorkers, Retries: 1, Restarts: 10, rule: toRule,
})
