// Package evaluation computes the evaluation report of a model from arrays of labels and predictions. It knows neither
// models nor files, and its results are bit-for-bit reproducible. Every metric and curve follows scikit-learn's
// definition, with the records' weights as sample_weight.
//
// Start with [Report], whose JSON encoding is a stable public format, and with [Records], from which it is computed.
package evaluation

// Format is the format number of the reports that this package writes. New fields do not change it.
const Format = 1

// Limits that bound the size of a report, whatever the number of records.
const (
	// MaxBytes is the size beyond which readers refuse a report.
	MaxBytes = 3 << 20

	maxCurveClasses = 20  // classes of a model that has curves, an AUC and an average precision
	maxClasses      = 50  // classes that are listed, and rows of the confusion matrix
	maxCurvePoints  = 200 // per curve
	maxWorst        = 20  // worst errors
	maxValues       = 50  // values listed for each of the worst errors
	maxTextBytes    = 200 // length of a value or a name
	maxImportances  = 100 // columns
)

// Task is the kind of prediction that a model makes. It determines which parts a report has.
type Task string

// The tasks.
const (
	Binary     Task = "binary"
	Multiclass Task = "multiclass"
	Regression Task = "regression"
	// Ranking has two classes, but scores that are not probabilities. It has curves, but no confusion matrix.
	Ranking Task = "ranking"
)

// Report is the evaluation of one model on one dataset. Parts that do not apply are omitted, as are metrics that are
// undefined; no number is NaN or infinite. If the data has weights, everything but the fields named "records" is
// weighted.
type Report struct {
	Format int   `json:"format"`
	Task   Task  `json:"task"`
	Model  Model `json:"model"`
	Data   Data  `json:"data"`
	// Positive is the second of two classes, to which the curves and the metrics of DependsOnPositive refer.
	Positive string `json:"positive,omitempty"`
	// Metrics holds the same numbers as the outputs of the evaluate step, by the same names:
	//
	//	classifiers  accuracy, log_loss, auc, average_precision, precision, recall, f1
	//	binary       also calibration, calibration_error, and group_auc if the records have groups
	//	ranking      auc, average_precision, group_auc
	//	regression   rmse, mae, r2, and pinball_loss, poisson_deviance or tweedie_deviance for a model with that loss
	//	with groups  also ndcg, unless there are more than two classes
	//
	// With two classes, precision, recall and f1 are those of the second, positive class. With more, they are macro
	// averages over the classes that occur or are predicted.
	Metrics map[string]float64 `json:"metrics"`
	// Quantile is the level of pinball_loss, whose values are comparable only at the same level.
	Quantile float64 `json:"quantile,omitempty"`
	// VariancePower is the power of tweedie_deviance, whose values are comparable only at the same power.
	VariancePower float64  `json:"variance_power,omitempty"`
	Baseline      Baseline `json:"baseline"`
	// Threshold is set if the model has a decision threshold. The predicted classes, and so accuracy, precision,
	// recall, f1 and the confusion matrix, follow it.
	Threshold *Threshold `json:"threshold,omitempty"`
	// Classes are in the model's order, except that the positive class is the second. Of more than 50, only the 50 most
	// frequent are listed.
	Classes   []Class    `json:"classes,omitempty"`
	Confusion *Confusion `json:"confusion,omitempty"`
	// Curves has a single element, for the positive class, if there are two classes. For 3 to 20 classes, it has an
	// element for each class that occurs, measured against all other classes.
	Curves    []Curves   `json:"curves,omitempty"`
	Residuals *Residuals `json:"residuals,omitempty"`
	Slices    []Slice    `json:"slices,omitempty"`
	// Worst lists the 20 records with the largest errors, largest first. Weights do not affect it.
	Worst      []Error     `json:"worst,omitempty"`
	Importance *Importance `json:"importance,omitempty"`
	// Warnings are sentences for the user, such as that the model is no better than the baseline.
	Warnings []string `json:"warnings,omitempty"`
}

// Model identifies the evaluated model.
type Model struct {
	Digest string `json:"digest"`
}

// Data describes the evaluated records.
type Data struct {
	// Digest identifies the records. The metrics of two reports are comparable only if their digests are equal.
	Digest  string `json:"digest"`
	Records int    `json:"records"`
	// Sampled, if not 0, is the size of the random sample from which the report of a very large dataset is computed.
	Sampled int `json:"sampled,omitempty"`
	// Label, Weight and Group name the columns or formulas with those roles.
	Label  string `json:"label"`
	Weight string `json:"weight,omitempty"`
	Group  string `json:"group,omitempty"`
}

// Baseline is the best constant prediction for the evaluated records: the class frequencies, the mean label, or
// for pinball_loss the quantile of the labels.
type Baseline struct {
	// Prediction is the most frequent class, or the number as text.
	Prediction string `json:"prediction"`
	// Metrics has the same names as Report.Metrics.
	Metrics map[string]float64 `json:"metrics"`
	// Metric is the main metric: log_loss, rmse, pinball_loss, a deviance, or auc for ranking. Beaten reports
	// whether the model is better by it.
	Metric string `json:"metric"`
	Beaten bool   `json:"beaten"`
}

// Threshold is the decision threshold of a binary classifier.
type Threshold struct {
	// Value is the lowest probability of Class at which the model predicts it.
	Value float64 `json:"value"`
	Class string  `json:"class"`
	// Objective states how the value was chosen, such as "f1", "precision >= 0.9", "recall >= 0.8" or "fixed".
	Objective string `json:"objective"`
}

// Class holds the metrics of one class against all others. A ratio whose denominator is 0 counts as 0.
type Class struct {
	Name    string `json:"name"`
	Records int    `json:"records"`
	// Support is the total weight of the class's records.
	Support   float64 `json:"support"`
	Precision float64 `json:"precision"`
	Recall    float64 `json:"recall"`
	F1        float64 `json:"f1"`
}

// Confusion is a confusion matrix.
type Confusion struct {
	// Classes names the rows and the columns. The classes are the same as in Report.Classes.
	Classes []string `json:"classes"`
	// Other is set if there is one more row and column, for all classes that are not listed.
	Other bool `json:"other,omitempty"`
	// Counts[i][j] is the total weight of the records of class i that were predicted as class j.
	Counts [][]float64 `json:"counts"`
}

// Curves holds the curves of one class against all others.
type Curves struct {
	Class            string  `json:"class"`
	AUC              float64 `json:"auc"`
	AveragePrecision float64 `json:"average_precision"`
	// Points are at most 200 of the operating points, by descending threshold. Each is exact. The ROC curve plots
	// Recall against FalsePositiveRate and starts at (0, 0); the PR curve plots Precision against Recall.
	Points []Point `json:"points"`
	// Calibration has up to 20 bins of about equal weight, by ascending probability. A ranking model has none.
	Calibration []CalibrationBin `json:"calibration,omitempty"`
}

// Point is the result of predicting the class for every record whose score is at least Threshold.
type Point struct {
	Threshold         float64 `json:"threshold"`
	FalsePositiveRate float64 `json:"false_positive_rate"`
	Recall            float64 `json:"recall"`
	Precision         float64 `json:"precision"`
}

// CalibrationBin compares the mean predicted probability of some records with the observed frequency of the class.
type CalibrationBin struct {
	Predicted float64 `json:"predicted"`
	Observed  float64 `json:"observed"`
	Records   int     `json:"records"`
}

// Residuals describes the label minus the prediction of a regression model.
type Residuals struct {
	Mean      float64 `json:"mean"`
	Deviation float64 `json:"deviation"`
	// Quantiles are those at 0, 0.01, 0.05, 0.25, 0.5, 0.75, 0.95, 0.99 and 1.
	Quantiles []Quantile `json:"quantiles"`
	// Histogram has up to 40 bins of equal width between the quantiles at 0.01 and 0.99. The first and the last also
	// count the residuals beyond them.
	Histogram []HistogramBin `json:"histogram"`
	// ByPrediction has up to 20 bins of about equal weight, by ascending prediction.
	ByPrediction []ResidualBin `json:"by_prediction"`
	// Sample holds up to 500 evenly spaced records, for a scatter plot.
	Sample []Pair `json:"sample"`
}

// Quantile is the lowest value that at least a fraction Level of the records do not exceed.
type Quantile struct {
	Level float64 `json:"level"`
	Value float64 `json:"value"`
}

// HistogramBin is the total weight of the values from Low to High.
type HistogramBin struct {
	Low   float64 `json:"low"`
	High  float64 `json:"high"`
	Count float64 `json:"count"`
}

// ResidualBin holds the mean prediction and the mean label of some records, and their RMSE.
type ResidualBin struct {
	Predicted float64 `json:"predicted"`
	Actual    float64 `json:"actual"`
	RMSE      float64 `json:"rmse"`
	Records   int     `json:"records"`
}

// Pair is the prediction and the label of one record.
type Pair struct {
	Predicted float64 `json:"predicted"`
	Actual    float64 `json:"actual"`
}

// Slice holds the metrics of the records in which a column or a categorical feature has one value.
type Slice struct {
	Slice   string             `json:"slice"`
	Value   string             `json:"value"`
	Records int                `json:"records"`
	Metrics map[string]float64 `json:"metrics"`
}

// Error is a record that the model predicted badly.
type Error struct {
	// Record is the 0-based index among the evaluated records, and Place its file and line, if known.
	Record int    `json:"record"`
	Place  string `json:"place,omitempty"`
	// Actual and Predicted are classes or numbers. A ranking model's prediction is its score.
	Actual    string `json:"actual"`
	Predicted string `json:"predicted"`
	// Error is 1 minus the probability of the actual class, or the absolute residual. For a ranking model, it is the
	// fraction of the other class's records that are ranked wrongly against this one.
	Error float64 `json:"error"`
	// Values holds at most 50 of the model's input columns, the most important first. Long values are truncated.
	Values []Value `json:"values,omitempty"`
}

// Value is the text of a record in one column.
type Value struct {
	Column string `json:"column"`
	Value  string `json:"value"`
}

// Importance is the permutation importance of a model's input columns: how much worse a metric gets when the values of
// one column are shuffled among the records.
type Importance struct {
	Metric string `json:"metric"`
	// Records is the size of the sample, and Repeats the number of shuffles per column.
	Records int `json:"records"`
	Repeats int `json:"repeats"`
	// Columns lists the 100 most important columns, most important first.
	Columns []ColumnImportance `json:"columns"`
}

// ColumnImportance is the mean and the standard deviation, over the shuffles, of the amount by which the metric got
// worse.
type ColumnImportance struct {
	Column    string  `json:"column"`
	Mean      float64 `json:"mean"`
	Deviation float64 `json:"deviation"`
}
