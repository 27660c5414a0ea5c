package model

// ReadSettings records the settings "read" and "header" of the split that produced a model's training data. Predictions
// never depend on them: they only let Weir read similar files for the model.
type ReadSettings struct {
	// Header names the columns of files without a header line. It is nil if the files had one.
	Header []string `json:"header,omitempty"`
	// Labels are the label columns, which files for prediction may lack.
	Labels []string `json:"labels,omitempty"`
	// IgnoresFeatureZero means that the files are LibSVM with a feature 0, which the model does not use.
	IgnoresFeatureZero bool `json:"ignores_feature_zero,omitempty"`
	// The other fields are those of dataloader.ReadOptions.
	Format    string `json:"format,omitempty"`
	Decimal   string `json:"decimal,omitempty"`
	Thousands string `json:"thousands,omitempty"`
	Separator string `json:"separator,omitempty"`
	Quote     string `json:"quote,omitempty"`
	SkipRows  *int   `json:"skip_rows,omitempty"`
	Sheet     string `json:"sheet,omitempty"`
}
