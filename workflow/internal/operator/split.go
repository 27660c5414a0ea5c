package operator

import (
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/text/datetime"
	"github.com/weir-ml/weir/internal/text/formula"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// SplitConfig holds the settings of the split operator.
type SplitConfig struct {
	// Data is a file, directory or glob; see dataloader.FormatOf.
	Data string `json:"data"`
	// Follow makes the training set a stream of the files that are added to Data. Window is dataloader.Stream.Window.
	Follow bool `json:"follow,omitempty"`
	Window int  `json:"window,omitempty"`
	// Format is dataloader.Stream.Format.
	Format string `json:"format,omitempty"`
	// Read overrides what is inferred about the files.
	Read dataloader.ReadOptions `json:"read,omitzero"`
	// Header names the columns of CSV files without a header row.
	Header []string `json:"header,omitempty"`
	// Label is the column to predict. Other columns are numeric features, unless they are ignored or categorical.
	Label string `json:"label"`
	// Labels is set if the "label" setting is a list. Label is then its first item. NumberLabels are the labels that are
	// regression targets.
	Labels       []string `json:"labels,omitempty"`
	NumberLabels []string `json:"number_labels,omitempty"`
	// Positives replaces Label for data in which every record is a positive example.
	Positives bool `json:"positives,omitempty"`
	// Unlabeled replaces Label for the data of a module that computes its own loss.
	Unlabeled bool `json:"unlabeled,omitempty"`
	// Predict is "class" or "number". Empty means classes, unless the label has many distinct numbers, which is an
	// error.
	Predict string `json:"predict,omitempty"`
	// Classes are the values of the label. A record with any other value is invalid.
	Classes []string `json:"classes,omitempty"`
	// Test is the path or glob of a separate test set.
	Test string `json:"test,omitempty"`
	// Holdout is the fraction of the records that forms the test set, in [0, 1).
	Holdout float64 `json:"holdout,omitempty"`
	// HoldOut specifies how the held-out records are selected: "random" or "last".
	HoldOut string `json:"hold_out,omitempty"`
	// Validation is the fraction of the records that forms the validation set; 0 for none.
	Validation float64 `json:"validation,omitempty"`
	// All requests the dataset of all records.
	All bool `json:"all,omitempty"`
	// Stratify preserves the distribution of the label in every set.
	Stratify bool `json:"stratify,omitempty"`
	// Folds is the number of folds of a cross-validation, and Fold the one that forms the test set, from 1.
	Folds int `json:"folds,omitempty"`
	Fold  int `json:"fold,omitempty"`
	// Weight is the column or formula that gives each record's weight.
	Weight string `json:"weight,omitempty"`
	// Group is the column that identifies a record's group. GroupSplit is "together", "within" or "none".
	Group      string `json:"group,omitempty"`
	GroupSplit string `json:"group_split,omitempty"`
	// Downsample maps a class to the share of its records that the training set keeps.
	Downsample map[string]float64 `json:"downsample,omitempty"`
	// Threshold converts a numeric label into two classes.
	Threshold *float32 `json:"threshold,omitempty"`
	// Ignore lists the columns that are not features.
	Ignore []string `json:"ignore,omitempty"`
	// Zone is the time zone of the time functions in Categories.
	Zone string `json:"zone,omitempty"`
	// Categories are the categorical features; see model.ParseCategory.
	Categories []string `json:"categories,omitempty"`
	// Text lists the columns that are kept as raw text.
	Text []string `json:"text,omitempty"`
	// Missing specifies the imputation of missing numbers by column; see dataloader.Description.
	Missing map[string]string `json:"missing,omitempty"`
	// MissingValues are the strings that mark a missing value; nil for the default list.
	MissingValues []string `json:"missing_values,omitzero"`
	// MissingIndicator adds features that mark the imputed values.
	MissingIndicator bool `json:"missing_indicator,omitempty"`
	// Normalize is "standard" (mean 0 and standard deviation 1 over the training set), "together" (the same over all
	// features jointly) or "none".
	Normalize string `json:"normalize,omitempty"`
	// Robust is stored instead of "normalize: robust". Coordinators of earlier releases check the settings again when a
	// step starts; they pass an unknown setting on, but reject an unknown choice.
	Robust bool `json:"robust,omitempty"`
	// BadRecords is the maximum number of unreadable records to skip.
	BadRecords int `json:"bad_records,omitempty"`
	// Workers is the number of processes that decode the files; 0 means 1.
	Workers int `json:"workers,omitempty"`
}

var _ = register(Operator{
	Name: "split", position: 1,
	Traits:   Traits{ReadsTables: true, Splits: true},
	Summary:  []string{"{records} records"},
	Computes: true,
	Doc:      "Read a table and split it into a training set, a test set and, optionally, a validation set.",
	Settings: ObjectOf(
		Setting{Name: "data", Required: true, Type: Type{Kind: File, Table: true}, Doc: "File, directory or glob (days/*.csv.gz) to read. All files must have the same format, which read.format states, or else their names: .csv, .tsv or .txt with a header, .xlsx, .json, .jsonl, .libsvm, .tfrecord, .npy, .npz, .parquet, .zip or IDX images. A directory can have key=value partitions or be a Delta Lake table. A directory of files such as cat/1.jpg has one record per file. The data can be in a bucket: s3://name/file.csv. See docs/guides/data.md for each format."},
		Setting{Name: "header", Type: Type{Kind: List, Items: &Type{Kind: Text}, AtLeast: 1, AtMost: dataloader.MaxColumns}, Doc: "Column names, for CSV files without a header row. Default: the first line of the file."},
		readSetting,
		followSetting,
		windowSetting,
		formatSetting,
		Setting{Name: "label", requiredUnless: needsNoLabel, Type: labelType, Doc: "Target column to predict, or a list of them for a multi-task model (see docs/guides/multi-task.md). All other columns are numeric features, unless they are used in 'categories' or 'text'. For a directory of files, this is the name to give to the label, whose values are the subdirectories. Required unless the data trains a language model or a model with a 'catalog'."},
		Setting{Name: "unlabeled", Type: Type{Kind: Boolean}, Doc: "The data has no label, because it trains a PyTorch module that returns its own loss, such as a language model. See docs/guides/language-models.md. Default: true if 'label' is omitted and 'text' is set."},
		Setting{Name: "positives", Type: Type{Kind: Boolean}, Doc: "The data has no label, because every record is a positive example, such as a click. Default: true if 'label' is omitted and a train step with a 'catalog' reads the training set."},
		Setting{Name: "predict", Type: predictType, Doc: "Type of the label: 'class' for classification, or 'number' for regression. If the label has many distinct numeric values, you must set either this setting or 'threshold'. With several labels, use a mapping such as {seconds: number}; each class must then be 0 or 1. Default: class."},
		Setting{Name: "classes", Type: Type{Kind: List, Items: &Type{Kind: Text}, AtLeast: 2, AtMost: 10000}, Doc: "Classes of the label, in the order of the model's predicted probabilities. Matching is case-insensitive unless two classes differ only in case. A record with any other class is invalid and counts toward 'bad_records'. Default: the classes found in the data."},
		Setting{Name: "test", Type: Type{Kind: File, Table: true}, Doc: "Separate files for the test set. If this is set, 'data' is the training set, and 'holdout' and 'holdout_rows' must be omitted."},
		Setting{Name: "holdout", Default: 0.2, Type: Type{Kind: Number, Range: Range{High: 1, HasLow: true, HasHigh: true, BelowHigh: true}, zeroIsLiteral: true}, Doc: "Fraction of the records to hold out as the test set. With 0, the test set is empty."},
		Setting{Name: "hold_out", Alias: "holdout_rows", Default: "random", Type: OneOf("random", "last"), Doc: "Which records to hold out: 'random' takes a random sample, and 'last' takes the last records, which suits data that is sorted by time."},
		Setting{Name: "validation", Type: Type{Kind: Number, Range: openInterval(0, 1)}, Doc: "Fraction of the records to use as a validation set, for early stopping and model selection without using the test set. These records are taken from the training set; with 'holdout_rows: last', they are the records immediately before the test set. Default: no validation set."},
		Setting{Name: "all", Type: Type{Kind: Boolean}, Doc: "Compute the output 'all', which takes another pass over the data. Default: true if the workflow references that output."},
		Setting{Name: "stratify", Type: Type{Kind: Boolean}, Doc: "Give each class its exact share of the training, validation and test sets. A numeric label is stratified by its deciles. See docs/guides/splits.md."},
		Setting{Name: "folds", Type: Type{Kind: Integer, Range: Between(2, dataloader.MaxFolds)}, Doc: "Number of folds for cross-validation. The records are divided into that many disjoint parts of equal size, and 'fold' selects the one that is the test set. 'holdout' and 'test' must be omitted."},
		Setting{Name: "fold", Type: Type{Kind: Integer, Range: Between(1, dataloader.MaxFolds)}, Doc: "Fold that is the test set, from 1 to 'folds'. To run all folds, put the steps in a loop and set this to ${each.fold}."},
		Setting{Name: "weight", Type: Type{Kind: Text}, Doc: "Weight of each record in training and in metrics: a column, which is then not a numeric feature, or a formula such as 'click == 1 ? 5 : 1'. A record with a missing, negative or infinite weight is invalid. Prediction requests need no weight. Default: 1."},
		Setting{Name: "group", Type: Type{Kind: Text}, Doc: "Column that identifies related records, such as a patient or a search request. It is not a feature unless it is also in 'categories'. The ranking loss and group metrics compare records within a group. A record without a group is invalid."},
		Setting{Name: "group_split", Type: OneOf("together", "within", "none"), Doc: "How groups are split. 'together' puts all records of a group in the same set. 'within' holds out the same fraction of every group. 'none' splits the records regardless of their groups. Default: together."},
		Setting{Name: "downsample", Type: Type{Kind: Map, Items: &Type{Kind: Number, Range: Between(0.000001, 1)}}, Doc: "Share of the records of each listed class to train on, such as {\"0\": 0.1}. Their weights are divided by the share, so predicted probabilities need no correction. The validation and test sets stay complete. With several labels, the classes are those of the first."},
		Setting{Name: "threshold", Type: Type{Kind: Number}, Doc: "Convert a numeric label into two classes: below the threshold, and at or above it."},
		Setting{Name: "ignore", Type: Type{Kind: List, Items: &Type{Kind: Text}}, Doc: "Columns to exclude from the features."},
		Setting{Name: "categories", Type: Type{Kind: List, Items: &Type{Kind: Text}, AtMost: 1000}, Doc: "Categorical features. Each is a column such as city, a function of a column, or a feature cross such as city * hour(date). Time functions are minute, hour, day, weekday, month, year and dayofyear. elapsed(date) adds the time itself as a numeric feature. Numbers can be binned with bin(distance, 100), bucket(age, 18, 25, 35) or log(amount). vocabulary(city, Rome, Oslo) and hash(user, 262144) limit the number of values, exact(version) keeps spellings such as 7 and 7.0 distinct, each(genres) reads a list, and words(message) splits text into words. sum(each(genres)) and mean(each(history), ratings) change how a list is pooled, and each(history) as item shares the embedding rows of another category. See docs/reference/expressions.md."},
		Setting{Name: "text", Type: Type{Kind: List, Items: &Type{Kind: Text}, AtLeast: 1, AtMost: 100}, Doc: "Columns to keep as raw text, for a PyTorch module that tokenizes them in its 'prepare' method. Lists and objects are passed as such. See docs/guides/text-and-images.md."},
		Setting{Name: "zone", Type: Type{Kind: Text}, Doc: "Time zone for the time functions, such as Europe/Berlin. Timestamps with an offset or Z, Unix times in seconds, and UTC-adjusted Parquet timestamps are converted to this zone. Timestamps without an offset are not converted. Predictions use the same zone. Default: UTC."},
		Setting{Name: "missing", Type: Type{Kind: Map, Items: &Type{Kind: Text}, All: dataloader.AllColumns}, Doc: "Imputation of missing numeric values: 'mean' (the column's mean in the training set), a constant such as 0, 'keep', which only trees support, or 'fail', which rejects the record. Trees see every value that is not rejected as missing, without imputation. Specify one value for all columns, or a mapping such as {age: mean, income: 0}, in which \"*\" matches the remaining columns. Predictions use the same imputation. A missing categorical value needs no setting: it is treated as a category of its own. Default: fail, or keep if the split trains only trees."},
		Setting{Name: "missing_values", Type: Type{Kind: List, Items: &Type{Kind: Text}, AtMost: 100}, Doc: "Strings to read as missing values in every column, such as [NA, -999]. The empty string is always missing. The default includes NA, N/A, n/a, #N/A, <NA>, NaN, nan, null and NULL. In columns that otherwise contain only numbers or times, it also includes 'None', '?', '-' and '.'."},
		Setting{Name: "missing_indicator", Type: Type{Kind: Boolean}, Doc: "Add an indicator feature (1 if the value is missing, otherwise 0) for each column that has missing values in the training set and is imputed according to the 'missing' setting."},
		Setting{Name: "bad_records", Default: 0, Type: Type{Kind: Integer, Range: Between(0, 1<<31)}, Doc: "Maximum number of unreadable records to skip, such as malformed lines and records with missing or non-numeric values. If there are more, the step fails and reports the first ones."},
		Setting{Name: "normalize", Default: "standard", Type: normalizeType, Doc: "Feature scaling. 'standard' scales each feature, and a numeric label, to mean 0 and standard deviation 1 over the training set. 'together' uses one mean and standard deviation for all features, which suits homogeneous values such as pixels. 'robust' clips outliers in the features, both in training and at prediction time, and then scales like 'standard'; it never clips the label. Predictions are in the original units of the label."},
		Setting{Name: "workers", Early: true, Type: Type{Kind: Integer, Range: Between(1, 1024)}, Doc: "Number of worker processes that decode large files side by side, each its share of the files. A worker uses as many threads as resources.cpu, and at least two. It affects speed, not the result. Default: 1."},
	),
	Outputs: []Output{
		{Name: "train", Kind: Dataset, Doc: "Training set."},
		{Name: "validation", Kind: Dataset, Doc: "Validation set."},
		{Name: "test", Kind: Dataset, Doc: "Test set."},
		{Name: "all", Kind: Dataset, Doc: "The records of all three sets, with normalization and imputation computed from all of them. Use it to refit an evaluated model."},
		{Name: "records", Kind: Integer, Doc: "Total number of records in all sets."},
		{Name: "bad_records", Kind: Integer, Doc: "Number of unreadable records that were skipped."},
		{Name: "merged_values", Kind: Integer, Doc: "Number of values whose different spellings, such as 7 and 7.0, were merged. It is an estimate if there are very many values."},
	},
	Gang: severalWorkers, Retries: 1, rule: splitRule, checkColumns: checkSplitColumns,
})

// categoryRule returns a rule that validates the list of categorical features in a setting, unless it comes from
// another step.
func categoryRule(name string) func(map[string]any, *syntax.Node) (setting, problem string) {
	return func(config map[string]any, _ *syntax.Node) (setting, problem string) {
		var terms []string
		if json.Unmarshal([]byte(syntax.EncodeJSON(config[name])), &terms) != nil {
			return "", ""
		}
		if _, err := model.ParseCategories(terms); err != nil {
			return name, err.Error()
		}
		return "", ""
	}
}

// splitRule validates the settings of split, and converts them to the form that every release accepts.
func splitRule(config map[string]any, with *syntax.Node) (setting, problem string) {
	if setting, problem = labelsRule(config); problem != "" {
		return setting, problem
	}
	if setting, problem = unlabeledRule(config); problem != "" {
		return setting, problem
	}
	if setting, problem = categoryRule("categories")(config, with); problem != "" {
		return setting, problem
	}
	problem = zoneRule(config)
	if problem != "" {
		return "zone", problem
	}
	if config["threshold"] != nil && config["predict"] == "number" {
		return "threshold", "'threshold' converts the label into classes, which conflicts with 'predict: number'; remove one of them"
	}
	if config["classes"] != nil && (config["threshold"] != nil || config["predict"] == "number") {
		return "classes", "'classes' cannot be combined with 'threshold' or 'predict: number'; remove one of them"
	}
	if config["workers"] != nil && config["follow"] == true {
		return "workers", "the files of a stream are read by its train step; remove 'workers' here"
	}
	if setting, problem = followRule(config, with); problem != "" {
		return setting, problem
	}
	if setting, problem = missingRule(config); problem != "" {
		return setting, problem
	}
	if setting, problem = assignmentRule(config, with); problem != "" {
		return setting, problem
	}
	if config["normalize"] == "robust" {
		delete(config, "normalize")
		config["robust"] = true
	}
	if config["test"] == nil {
		if holdout := config["holdout"]; holdout == int64(0) || holdout == uint64(0) || holdout == 0.0 {
			delete(config, "holdout") // See Type.zeroIsLiteral.
		}
		return validationRule(config)
	}
	for _, setting := range []string{"holdout", "hold_out"} {
		if setting == "hold_out" && config["validation"] != nil {
			continue // hold_out also selects the validation records.
		}
		if with.Get(setting) != nil {
			return setting, "'test' specifies separate files for the test set; remove 'holdout' and 'holdout_rows'"
		}
		delete(config, setting)
	}
	return "", ""
}

// assignmentRule rejects contradictory settings for stratification, groups and folds. The step checks the values that
// come from other steps.
func assignmentRule(config map[string]any, with *syntax.Node) (setting, problem string) {
	hasFolds := config["folds"] != nil
	isStratified := config["stratify"] == true
	folds, _ := strconv.Atoi(fmt.Sprint(config["folds"])) // 0 for a reference
	fold, _ := strconv.Atoi(fmt.Sprint(config["fold"]))
	switch {
	case config["group_split"] != nil && config["group"] == nil:
		return "group_split", "'group_split' requires 'group'; name the column that identifies a record's group"
	case isStratified && config["group_split"] == "within":
		return "stratify", "'stratify' conflicts with 'group_split: within', which keeps the share of each group instead of each class; remove one of them"
	case (hasFolds || isStratified) && config["hold_out"] == "last":
		return "hold_out", "'folds' and 'stratify' sample at random, which conflicts with 'holdout_rows: last'; remove one of them"
	case !hasFolds && config["fold"] != nil:
		return "fold", "'fold' requires 'folds'; set the number of folds"
	case !hasFolds:
		return "", ""
	case config["fold"] == nil:
		return "folds", "'folds' requires 'fold', which selects the test set; to run all folds, use a loop (see docs/guides/splits.md)"
	case folds > 0 && fold > folds:
		return "fold", fmt.Sprintf("'fold' must be between 1 and %d, got %d", folds, fold)
	case config["test"] != nil || with.Get("holdout") != nil:
		return "folds", "'folds' makes one fold the test set; remove 'holdout' and 'test'"
	}
	delete(config, "holdout")
	return "", ""
}

// validationRule rejects fractions that leave no training data, unless they come from another step.
func validationRule(config map[string]any) (setting, problem string) {
	validation, isSet := config["validation"].(float64)
	if holdout, known := config["holdout"].(float64); isSet && known && validation+holdout >= 1 {
		return "validation", fmt.Sprintf("'validation' and 'holdout' add up to %v, which leaves no training data; reduce one of them", validation+holdout)
	}
	return "", ""
}

// zoneRule rejects an unknown time zone, unless it comes from another step.
func zoneRule(config map[string]any) (problem string) {
	zone, _ := config["zone"].(string)
	if found, _ := expression.References(zone); len(found) > 0 {
		return ""
	}
	if _, err := datetime.Zone(zone); err != nil {
		return err.Error()
	}
	return ""
}

// missingRule rejects invalid imputations, except those that come from another step.
func missingRule(config map[string]any) (setting, problem string) {
	missing, _ := config["missing"].(map[string]any)
	if missing == nil && config["missing_indicator"] == true {
		return "missing_indicator", "'missing_indicator' requires the 'missing' setting, which specifies how to impute missing values; " +
			"for example, add 'missing: mean'"
	}
	replacements := make(map[string]string)
	for column, value := range missing {
		if found, _ := expression.References(value.(string)); len(found) == 0 {
			replacements[column] = value.(string)
		}
	}
	if column, err := dataloader.CheckMissing(replacements); err != nil {
		if column == dataloader.AllColumns {
			return "missing", "missing: " + err.Error()
		}
		return "missing." + column, fmt.Sprintf("missing.%s: %v", column, err)
	}
	return "", ""
}

// normalizeType is the type of the setting "normalize".
var normalizeType = Type{Kind: Text, Choices: []string{"standard", "together", "none", "robust"}, movedChoices: []string{"robust"}}

// checkSplitColumns reports unknown columns in the settings of a split step.
func checkSplitColumns(p *syntax.Reporter, config string, with *syntax.Node, columns func(file string) []string) {
	var settings struct {
		Data, Label   string
		Weight, Group string
		Header        []string
		Read          any
		Ignore        []string
		Categories    []string
		Text, Labels  []string
		Missing       map[string]string
	}
	// Decoding fails if a list is still a reference to another step. Such a step is not checked.
	if json.Unmarshal([]byte(config), &settings) != nil || !hasFixedColumns(settings.Data) || settings.Read != nil {
		return
	}
	known := settings.Header
	if known == nil {
		known = columns(settings.Data)
	}
	if known == nil {
		return
	}
	check := func(n *syntax.Node, column string) {
		found, _ := expression.References(column)
		// A name such as pixels7 can be an element of a vector column.
		vector := strings.TrimRight(column, "0123456789")
		if n != nil && len(found) == 0 && !slices.Contains(known, column) && !slices.Contains(known, vector) {
			p.Report(n.At, "%s has no column %q%s", path.Base(settings.Data), column, humanize.Suggest(column, known))
		}
	}
	check(with.Get("label"), settings.Label)
	for _, label := range settings.Labels[min(1, len(settings.Labels)):] {
		check(with.Get("label"), label)
	}
	check(with.Get("group"), settings.Group)
	if found, _ := expression.References(strings.Join(settings.Categories, " ")); len(found) == 0 {
		if resolved, err := model.ResolveShared(settings.Categories, func(name string) bool { return slices.Contains(known, name) }); err == nil {
			settings.Categories = resolved
		} else if n := with.Get("categories"); n != nil {
			p.Report(n.At, "%v", err)
		}
	}
	if found, _ := expression.References(settings.Weight); with.Get("weight") != nil && len(found) == 0 && !slices.Contains(known, settings.Weight) {
		if f, err := formula.ParseNumber(settings.Weight); err != nil {
			p.Report(with.Get("weight").At, "weight: %q is neither a column nor a valid formula: %v", settings.Weight, err)
		} else {
			for _, column := range f.Columns() {
				check(with.Get("weight"), column.Name)
			}
		}
	}
	for name, list := range map[string][]string{"ignore": settings.Ignore, "categories": settings.Categories, "text": settings.Text} {
		for i, text := range list {
			n := with.Get(name)
			if n != nil && i < len(n.Items) {
				n = n.Items[i]
			}
			if name != "categories" {
				check(n, text)
			} else if parsed, err := model.ParseCategories([]string{text}); err == nil {
				for _, column := range model.Columns(parsed) {
					check(n, column)
				}
			}
		}
	}
}
