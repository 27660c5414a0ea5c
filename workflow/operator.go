package workflow

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/datetime"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/optim"
)

// Operator defines a built-in kind of step: its settings, its outputs and the processes that run it.
type Operator struct {
	Name string
	Doc  string
	Traits
	// Summary lists the phrases that the CLI prints for a step that has succeeded. Each names one output in braces, as in
	// "loss {loss}", and is omitted if that output is not set.
	Summary []string
	// Tunable lists the paths of the commonly tuned settings, which the console offers in its form for a new run.
	Tunable []string
	// Settings is the type of the step's "with" section.
	Settings Type
	Outputs  []Output
	// OpenOutputs is set if a step can have further outputs, whose names are known only at run time.
	OpenOutputs bool
	// Gang lists the processes that a step needs at the same time.
	Gang []Place
	// Since is the edition that added the operator, or 0 for the first. Older nodes cannot run it.
	Since edition.Edition
	// Computes is set if the outputs depend only on the settings, the data and the seed, so that they can be cached.
	Computes bool
	// Outlives is set if the processes keep running after the run has ended, and are restarted for as long as they are
	// needed.
	Outlives bool
	// Retries and Restarts are the defaults of the step fields with these names.
	Retries, Restarts int
	// rule, if set, validates settings that depend on each other, and may fill in config. with is the section as it was
	// written. It returns the path of the offending setting and a problem, or two empty strings.
	rule func(config map[string]any, with *node) (setting, problem string)
	// warn, if set, reports constructs in a step that are valid but probably mistakes.
	warn func(step field, p *reporter)
	// checkColumns, if set, reports columns that the compiled settings name but the tables do not have.
	checkColumns func(p *reporter, config string, with *node, columns func(file string) []string)
	// position orders the operators in lists and documentation. Those without one follow, sorted by name.
	position int
}

// Output is a value that other steps can reference.
type Output struct {
	Name string
	Kind Kind
	Doc  string
	// Needs, if not empty, names the setting without which the output does not exist.
	Needs string
}

// Place is a role in a gang. Count names the setting that holds its number of processes; empty means one process.
type Place struct {
	Role  weirv1.Role
	Count string
}

// namePattern matches a DNS label, because workflow names become parts of paths and host names.
const (
	namePattern = `^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`
	nameForm    = "1 to 63 lower-case letters, digits and '-', beginning and ending with a letter or digit"
)

// Step names may also contain underscores, like variables.
const (
	stepPattern = `^[a-z0-9]([a-z0-9_-]{0,61}[a-z0-9])?$`
	stepForm    = "1 to 63 lower-case letters, digits, '-' and '_', beginning and ending with a letter or digit"
)

// modelPattern is stricter than the grammar of blob keys, and never matches a path.
const (
	modelPattern = `^[A-Za-z0-9][A-Za-z0-9_.-]{0,127}$`
	modelForm    = "1 to 128 letters, digits, '-', '_' and '.', beginning with a letter or digit"
)

// maxGang bounds the replicas and partitions, and therefore the processes of a gang.
const maxGang = 65536

// oneWorker is the gang of an operator that runs in a single worker process.
var oneWorker = []Place{{Role: weirv1.Role_ROLE_WORKER}}

// operators is the registry. Only register modifies it, while the package is initialized.
var operators []Operator

// register adds an operator to the registry. The file that defines the operator calls it in a package-level declaration.
// The order of the registry does not depend on the order of these calls.
func register(o Operator) bool {
	if OperatorNamed(o.Name) != nil {
		panic("workflow: duplicate operator " + o.Name)
	}
	operators = append(operators, o)
	slices.SortFunc(operators, func(a, b Operator) int {
		return cmp.Or(cmp.Compare(cmp.Or(a.position, math.MaxInt), cmp.Or(b.position, math.MaxInt)), cmp.Compare(a.Name, b.Name))
	})
	return true
}

var splitOperator = Operator{
	Name: "split", position: 1,
	Traits:   Traits{ReadsTables: true, Splits: true},
	Summary:  []string{"{records} records"},
	Computes: true,
	Doc:      "Read a table and split it into a training set, a test set and, optionally, a validation set.",
	Settings: objectOf(
		Setting{Name: "data", Required: true, Type: Type{Kind: File}, Doc: "File, directory or glob (days/*.csv.gz) to read. All files must have the same format, which is detected from their names: .csv, .tsv or .txt with a header, .xlsx, .json, .jsonl, .libsvm, .tfrecord, .npy, .npz, .parquet, .zip or IDX images. A directory can have key=value partitions or be a Delta Lake table. The data can be in a bucket: s3://name/file.csv. See docs/guides/data.md for each format."},
		Setting{Name: "header", Type: Type{Kind: List, Items: &Type{Kind: Text}, AtLeast: 1, AtMost: dataloader.MaxColumns}, Doc: "Column names, for CSV files without a header row. Default: the first line of the file."},
		readSetting,
		Setting{Name: "label", Required: true, Type: Type{Kind: Text}, Doc: "Target column to predict. All other columns are numeric features, unless they are used in 'categories'."},
		Setting{Name: "predict", Type: oneOf("class", "number"), Doc: "Type of the label: 'class' for classification, or 'number' for regression. If the label has many distinct numeric values, you must set either this setting or 'threshold'. Default: class."},
		Setting{Name: "classes", Type: Type{Kind: List, Items: &Type{Kind: Text}, AtLeast: 2, AtMost: 10000}, Doc: "Classes of the label, in the order of the model's predicted probabilities. Matching is case-insensitive unless two classes differ only in case. A record with any other class is invalid and counts toward 'bad_records'. Default: the classes found in the data."},
		Setting{Name: "test", Type: Type{Kind: File}, Doc: "Separate files for the test set. If this is set, 'data' is the training set, and 'holdout' and 'holdout_rows' must be omitted."},
		Setting{Name: "holdout", Default: 0.2, Type: Type{Kind: Number, Range: Range{High: 1, HasLow: true, HasHigh: true, BelowHigh: true}, ZeroSince: edition.IncrementalData}, Doc: "Fraction of the records to hold out as the test set. With 0, the test set is empty."},
		Setting{Name: "hold_out", Alias: "holdout_rows", Default: "random", Type: oneOf("random", "last"), Doc: "Which records to hold out: 'random' takes a random sample, and 'last' takes the last records, which suits data that is sorted by time."},
		Setting{Name: "validation", Since: edition.ThirdPart, Type: Type{Kind: Number, Range: inside(0, 1)}, Doc: "Fraction of the records to use as a validation set, for early stopping and model selection without using the test set. These records are taken from the training set; with 'holdout_rows: last', they are the records immediately before the test set. Default: no validation set."},
		Setting{Name: "threshold", Type: Type{Kind: Number}, Doc: "Convert a numeric label into two classes: below the threshold, and at or above it."},
		Setting{Name: "ignore", Type: Type{Kind: List, Items: &Type{Kind: Text}}, Doc: "Columns to exclude from the features."},
		Setting{Name: "categories", Type: Type{Kind: List, Items: &Type{Kind: Text}, AtMost: 1000}, Doc: "Categorical features. Each is a column such as city, a function of a column, or a feature cross such as city * hour(date). Time functions are minute, hour, day, weekday, month, year and dayofyear. Numbers can be binned with bin(distance, 100), bucket(age, 18, 25, 35) or log(amount). vocabulary(city, Rome, Oslo) and hash(user, 262144) limit the number of values, exact(version) keeps spellings such as 7 and 7.0 distinct, each(genres) reads a list, and words(message) splits text into words. See docs/reference/expressions.md."},
		Setting{Name: "zone", Type: Type{Kind: Text}, Doc: "Time zone for the time functions, such as Europe/Berlin. Timestamps with an offset or Z, Unix times in seconds, and UTC-adjusted Parquet timestamps are converted to this zone. Timestamps without an offset are not converted. Predictions use the same zone. Default: UTC."},
		Setting{Name: "missing", Type: Type{Kind: Map, Items: &Type{Kind: Text}, All: dataloader.AllColumns}, Doc: "Imputation of missing numeric values: 'mean' (the column's mean in the training set), a constant such as 0, or 'fail', which rejects the record. Specify one value for all columns, or a mapping such as {age: mean, income: 0}, in which \"*\" matches the remaining columns. Predictions use the same imputation. A missing categorical value needs no setting: it is treated as a category of its own. Default: fail."},
		Setting{Name: "missing_values", Type: Type{Kind: List, Items: &Type{Kind: Text}, AtMost: 100}, Doc: "Strings to read as missing values in every column, such as [NA, -999]. The empty string is always missing. The default includes NA, N/A, n/a, #N/A, <NA>, NaN, nan, null and NULL. In columns that otherwise contain only numbers or times, it also includes 'None', '?', '-' and '.'."},
		Setting{Name: "missing_indicator", Type: Type{Kind: Boolean}, Doc: "Add an indicator feature (1 if the value is missing, otherwise 0) for each column that has missing values in the training set and is imputed according to the 'missing' setting."},
		Setting{Name: "bad_records", Default: 0, Type: Type{Kind: Integer, Range: between(0, 1<<31)}, Doc: "Maximum number of unreadable records to skip, such as malformed lines and records with missing or non-numeric values. If there are more, the step fails and reports the first ones."},
		Setting{Name: "normalize", Default: "standard", Type: normalizeType, Doc: "Feature scaling. 'standard' scales each feature, and a numeric label, to mean 0 and standard deviation 1 over the training set. 'together' uses one mean and standard deviation for all features, which suits homogeneous values such as pixels. 'robust' clips outliers in the features, both in training and at prediction time, and then scales like 'standard'; it never clips the label. Predictions are in the original units of the label."},
	),
	Outputs: []Output{
		{Name: "train", Kind: Dataset, Doc: "Training set."},
		{Name: "validation", Kind: Dataset, Doc: "Validation set."},
		{Name: "test", Kind: Dataset, Doc: "Test set."},
		{Name: "records", Kind: Integer, Doc: "Total number of records in all sets."},
		{Name: "bad_records", Kind: Integer, Doc: "Number of unreadable records that were skipped."},
		{Name: "merged_values", Kind: Integer, Doc: "Number of values whose different spellings, such as 7 and 7.0, were merged. It is an estimate if there are very many values."},
	},
	Gang: oneWorker, Retries: 1, rule: splitRule, checkColumns: checkSplitColumns,
}

var trainOperator = Operator{
	Name: "train", position: 2,
	Traits:   Traits{Trains: true},
	Summary:  []string{"{versions} steps", "loss {loss}", "best model at step {best}"},
	Tunable:  []string{"optimizer.name", "optimizer.rate", "epochs", "batch"},
	Computes: true,
	Doc:      "Train a model on sharded parameter servers. In the 'sync' and 'local' modes, training is deterministic: the result depends only on the settings, the data and the seed, and is unaffected by failures or by the number of workers and servers.",
	Settings: objectOf(
		Setting{Name: "data", Required: true, Type: Type{Kind: Dataset}, Doc: "Training set."},
		Setting{Name: "validation", Since: edition.ThirdPart, Type: Type{Kind: Dataset}, Doc: "Validation set on which the model is scored during training. The output is then the model with the best score instead of the last one. Requires mode 'sync' or 'local'."},
		Setting{Name: "validate_every", Since: edition.ThirdPart, Type: Type{Kind: Integer, Range: between(1, 1<<31)}, Doc: "Training steps between validations. Each validation also writes a checkpoint. Default: an interval that yields 20 validations, or fewer if they would read more than a quarter as many records as training does."},
		Setting{Name: "patience", Since: edition.ThirdPart, Type: Type{Kind: Integer, Range: between(1, 1<<31)}, Doc: "Early stopping: stop after this many consecutive validations without an improvement on the best score. Default: no early stopping."},
		Setting{Name: "score", Since: edition.ThirdPart, Type: oneOf("log_loss", "accuracy", "auc", "group_auc", "rmse"), Doc: "Validation metric that selects the best model; see the outputs of the evaluate operator. Default: log_loss for classification, rmse for regression, auc for ranking."},
		Setting{Name: "from", Since: edition.Earlier, Type: Type{Kind: Model}, Doc: "Warm start: an earlier model to continue training from, such as clicks@champion. Write 'clicks@champion or none' to train from scratch if that model does not exist yet. Only the new data is needed, because the model keeps its parameters and its preprocessing. Columns, categorical values and classes can be added or removed, but the settings under 'model' must stay the same."},
		Setting{Name: "optimizer_state", Since: edition.Earlier, Type: Type{Kind: Boolean}, Doc: "For a warm start ('from'): also restore the optimizer's per-parameter state, update count and learning rate schedule. Requires mode 'sync'. Default: true if the optimizer is the same, because a fresh optimizer takes large initial steps that undo much of what the model has learned."},
		Setting{Name: "again", Since: edition.Earlier, Type: Type{Kind: Boolean}, Doc: "For a warm start ('from'): also train on files that the earlier model was trained on. By default these files are skipped so that they do not count twice, and a job without new records is rejected."},
		Setting{Name: "model", Type: modelType, Doc: "Model architecture. Without 'layers', the model is linear: softmax, logistic or linear regression, depending on the label."},
		Setting{Name: "optimizer", Required: true, Type: optimizerType, Doc: "Optimizer and its hyperparameters."},
		Setting{Name: "table", Type: tableType, Doc: "Embedding table for categorical features."},
		gangSetting("replicas"),
		gangSetting("partitions"),
		gangSetting("workers"),
		gangSetting("servers"),
		gangSetting("copies"),
		Setting{Name: "batch", Default: 32, Type: Type{Kind: Integer, Range: between(1, 1<<20)}, Doc: "Batch size per replica: the number of records that one replica processes in one training step."},
		Setting{Name: "epochs", Default: 10, Type: Type{Kind: Integer, Range: between(1, 1<<20)}, Doc: "Number of passes over the training set."},
		Setting{Name: "order", Default: "shuffled", Type: oneOf("shuffled", "file"), Doc: "Order of the records in an epoch: reshuffled for every epoch, or file order."},
		gangSetting("checkpoint_every"),
		gangSetting("checkpoint_keep"),
		gangSetting("clip_norm"),
		gangSetting("non_finite"),
		Setting{Name: "mode", Default: ModeSync, Type: oneOf(ModeSync, ModeLocal, ModeSSP, ModeAsync), Doc: "Synchronization between replicas. 'sync' sums their gradients in every training step. 'local' (local SGD) trains each replica independently and averages the parameters periodically, which reduces network traffic and is also deterministic. 'async' applies each gradient on arrival, and 'ssp' (stale synchronous parallel) does so with bounded staleness. With 'async' and 'ssp', replicas do not wait for stragglers in every step, but the result depends on timing."},
		Setting{Name: "average_every", Type: Type{Kind: Integer, Range: between(1, 1<<20)}, Doc: "For mode 'local': training steps between parameter averages. Each average counts as one update. Default: 8."},
		Setting{Name: "staleness", Type: Type{Kind: Integer, Range: between(0, 1<<20)}, Doc: "For mode 'ssp': maximum number of training steps by which a replica can be ahead of the slowest one. Default: 4."},
		Setting{Name: "model_parallel", Type: parallelType, Doc: "Model parallelism: shard a dense model that is too large for one worker."},
		Setting{Name: "double_after", Alias: "speculate_after", Type: Type{Kind: Number, Range: atLeast(1)}, Doc: "Speculative execution for stragglers. When a replica's training step takes this many times as long as those of an idle worker, the idle worker computes the same step too, and the first result is used. Use it on machines of different or varying speed. Default: off."},
		Setting{Name: "codec", Default: "none", Type: oneOf("none", "fp16", "bf16", "int8", "topk"), Doc: "Gradient compression. 'fp16' and 'bf16' halve the bytes sent, and 'int8' reduces them to a quarter. Their rounding changes the result, but training remains deterministic. 'topk' sends the largest 1% of the values and carries the rest over to later steps; it requires mode 'ssp' or 'async'."},
		Setting{Name: "verify_versions", Type: Type{Kind: Boolean}, Doc: "Update a running digest of the parameters after every training step, and store it in the checkpoints."},
	),
	Outputs: []Output{
		{Name: "model", Kind: Trained, Doc: "Trained model."},
		{Name: "digest", Kind: Text, Doc: "Digest of the parameters. Models with the same digest are bit-for-bit identical."},
		{Name: "loss", Kind: Number, Doc: "Mean loss of the last training step."},
		{Name: "versions", Kind: Integer, Doc: "Number of training steps."},
		{Name: "skipped", Kind: Integer, Doc: "Number of training steps that were skipped because the gradient was not finite."},
		{Name: "lost", Kind: Integer, Doc: "In the 'ssp' and 'async' modes: number of updates that were recomputed after a parameter server failed."},
		{Name: "score", Kind: Number, Doc: "Validation score of the model."},
		{Name: "best", Kind: Integer, Doc: "Training step with the best validation score. The output model is from this step."},
		{Name: "rows", Kind: Integer, Doc: "Number of rows in the embedding table, one per learned categorical value."},
	},
	Gang:    []Place{{weirv1.Role_ROLE_WORKER, "workers"}, {weirv1.Role_ROLE_PS, "servers"}},
	Retries: 1, Restarts: 10, rule: trainRule, warn: warnOfGPUs,
}

var evaluateOperator = Operator{
	Name: "evaluate", position: 3,
	Traits:   Traits{ReadsTables: true, Scores: true},
	Summary:  []string{"accuracy {accuracy}", "auc {auc}", "log_loss {log_loss}", "rmse {rmse}"},
	Computes: true,
	Doc:      "Compute metrics for a trained model on held-out data.",
	Settings: objectOf(
		Setting{Name: "data", Required: true, Type: Type{Kind: Records, First: Dataset}, Doc: "Data to evaluate on: the test set of a split step, or a table such as clicks-exam@1, which is read with the model's preprocessing."},
		Setting{Name: "model", Required: true, Type: Type{Kind: Model, First: Trained}, Doc: "Model to evaluate."},
		Setting{Name: "slices", Type: Type{Kind: List, Items: &Type{Kind: Text}, AtMost: 10}, Doc: "Columns or categorical features, such as city or bin(age, 10), by which to break down the metrics and find where the model is weak. Metrics are reported for each of the 20 most frequent values. The columns do not have to be inputs of the model."},
	),
	Outputs: []Output{
		{Name: "accuracy", Kind: Number, Doc: "Classification: fraction of the records whose class was predicted correctly."},
		{Name: "log_loss", Kind: Number, Doc: "Classification: mean negative log probability of the true class."},
		{Name: "auc", Kind: Number, Doc: "Binary classification: area under the ROC curve, with the second class as the positive class. For 3 to 20 classes, the mean one-vs-rest AUC."},
		{Name: "group_auc", Kind: Number, Doc: "For a model that sets 'group': mean AUC within the groups."},
		{Name: "calibration", Kind: Number, Doc: "Binary classification: mean predicted probability of the second class, divided by its actual frequency. The ideal value is 1."},
		{Name: "calibration_error", Kind: Number, Doc: "Binary classification: mean difference between the predicted probability of the second class and its actual frequency, over 20 bins of records sorted by probability."},
		{Name: "rmse", Kind: Number, Doc: "Regression: root mean squared error, in the units of the label."},
		{Name: "unknown_share", Kind: Number, Doc: "For a model with categorical features: fraction of the categorical values in the data that were not seen in training. The model has no information about these values."},
		{Name: "records", Kind: Integer, Doc: "Number of records."},
		{Name: "slices", Kind: List, Doc: "The same metrics for each value of each slice."},
	},
	Gang: oneWorker, Retries: 1, rule: categoryRule("slices"),
}

var exportOperator = Operator{
	Name: "export", position: 4,
	Traits: Traits{Exports: true, SideEffects: true},
	Doc:    "Convert a trained model to the serving format and add it to the model registry as a new version.",
	Settings: objectOf(
		Setting{Name: "model", Required: true, Type: Type{Kind: Model, First: Trained}, Doc: "Model to export: the output of a training step, a registered model, or a file output of a command. The file is an ONNX model or a directory that contains one; see docs/guides/plugins.md for other formats."},
		Setting{Name: "name", Required: true, Type: Type{Kind: Text, Pattern: modelPattern, Form: modelForm}, Doc: "Name of the model in the registry."},
		Setting{Name: "alias", Type: Type{Kind: Text, Pattern: aliasPattern, Form: aliasForm}, Doc: "Alias to assign to this version. For example, with the alias 'champion', NAME@champion refers to this version until the alias is moved. If the version is already registered under this name, only the alias moves."},
	),
	Outputs: []Output{{Name: "model", Kind: Exported, Doc: "Registered model version."}},
	Gang:    oneWorker, Retries: 1, rule: aliasRule,
}

var commandOperator = Operator{
	Name: "command", position: 6,
	Traits: Traits{RunsCommand: true},
	Doc:    "Run a program. To produce outputs, write a JSON object to the file $WEIR_OUTPUTS. To log metrics, append lines such as {\"step\": 10, \"loss\": 0.3} to the file $WEIR_METRICS. To save a checkpoint, move finished files into the directory $WEIR_CHECKPOINTS with an atomic rename; they are restored when the program is restarted.",
	Settings: objectOf(
		Setting{Name: "command", Required: true, Type: Type{Kind: List, Items: &Type{Kind: Text, JSON: true}, AtLeast: 1}, Doc: "Program and arguments. The command is not run in a shell."},
		Setting{Name: "environment", Type: Type{Kind: Map, Items: &Type{Kind: Text, JSON: true}}, Doc: "Environment variables, in addition to PATH, HOME, LANG and TZ."},
		Setting{Name: "files", Since: edition.StoredValues, Type: Type{Kind: Map, Items: &Type{Kind: Text}, AtMost: 1000}, Doc: "Files and directories that the command outputs, such as {table: out/clean.parquet}. A pattern such as table.* selects the one file that matches. A step that references the output, here ${steps.NAME.table}, receives a path on its own node."},
		valueFilesSetting,
		Setting{Name: "code", Since: edition.StoredValues, Type: Type{Kind: Text}, Doc: "Directory to copy into the command's work directory, relative to the workflow file, or 'none' for an empty work directory. In a Git repository, tracked files and untracked files that are not ignored are copied. Elsewhere, all files except dotfiles are copied. The workflow file is excluded, and the limit is 64 MiB. Each command has a separate work directory, which is deleted afterward. Default: the workflow's directory."},
		Setting{Name: "processes", Since: edition.Placing, Early: true, Type: Type{Kind: Integer, Range: between(1, 4096)}, Doc: "Number of processes to run together (gang scheduling), on one or more nodes. They find each other through RANK, WORLD_SIZE, MASTER_ADDR and MASTER_PORT, as torch.distributed expects. They start together; if one is lost, all restart from the checkpoint of rank 0. Outputs and files are taken from rank 0. See docs/guides/distributed-scripts.md."},
		Setting{Name: "sbatch", Since: edition.Placing, Early: true, Type: Type{Kind: Boolean}, Doc: "Run the program as a Slurm batch script, whose path is relative to the workflow file. Its #SBATCH directives set the step's nodes, resources and time limit, unless the step sets them. The script receives the SLURM_* variables and starts its tasks with srun. See docs/guides/slurm.md."},
	),
	rule:        valueFilesRule,
	OpenOutputs: true,
	Gang:        []Place{{Role: weirv1.Role_ROLE_COMMAND, Count: "processes"}},
}

var modelType = objectOf(
	Setting{Name: "layers", Type: Type{Kind: List, Items: &layerType, AtMost: 1000}, Doc: "Hidden layers, from first to last. The output layer is determined by the loss."},
	Setting{Name: "image", Type: Type{Kind: List, Items: &Type{Kind: Integer, Range: between(1, 1<<14)}, AtMost: 3}, Doc: "For image layers: height and width of an image, followed by the number of channels if there is more than one."},
	Setting{Name: "factors", Type: Type{Kind: Integer, Range: between(0, 1024)}, Doc: "Embedding dimension of each categorical value, in addition to its linear weight. The embeddings are inputs to the layers and to the pairwise interactions."},
	Setting{Name: "pairs", Type: Type{Kind: Boolean}, Doc: "Add pairwise interactions between the embeddings of the categorical features, as in a factorization machine or DeepFM. With false, the model is Wide & Deep. Default: true for binary classification and regression."},
	Setting{Name: "loss", Type: oneOf(model.LossNames()...), Doc: lossDoc()},
	Setting{Name: "class", Since: edition.Programs, Type: Type{Kind: Text, Pattern: `^[A-Za-z_]\w*([./][A-Za-z_]\w*)*:[A-Za-z_]\w*$`, Form: "a Python file and a class of it, such as net:Net for the class Net of net.py"}, Doc: "PyTorch module to use instead of 'layers'. For example, net:Net is the class Net in net.py, next to the workflow file. See docs/guides/pytorch.md."},
	Setting{Name: "command", Since: edition.Programs, Type: Type{Kind: List, Items: &Type{Kind: Text}, AtLeast: 1}, Doc: "Program and arguments of a model plugin to use instead of 'layers'. See docs/guides/plugins.md for the protocol."},
	Setting{Name: "arguments", Since: edition.Programs, Type: Type{Kind: Map, Items: &Type{Kind: JSON}}, Doc: "Arguments for the class's constructor or for the program, such as {hidden: 128}. If the constructor has parameters named 'inputs' and 'outputs', they are filled in automatically."},
	Setting{Name: "code", Since: edition.Programs, Type: Type{Kind: Text}, Doc: "Directory that contains the code for 'class' or 'command', relative to the workflow file. It works like the 'code' setting of the command operator. Default: the workflow's directory."},
	Setting{Name: "group", Type: Type{Kind: Text}, Doc: "Binary classification: a categorical feature that groups the records, such as user. The ranking loss compares records only within a group, and the evaluate operator reports group_auc."},
)

// layerType is the type of a layer. modelRule checks which settings apply to which kind of layer.
var layerType = objectOf(
	Setting{Name: "type", Required: true, Type: oneOf("dense", "conv2d", "max_pool", "dropout", "layer_norm", "batch_norm", "cross"), Doc: "Layer type. 'conv2d' (2D convolution) and 'max_pool' (max pooling) require model.image. 'dropout' zeroes a fraction of the values during training to reduce overfitting. 'layer_norm' normalizes the values of each record and applies a learned scale and offset. 'batch_norm' does the same for each feature over one replica's batch, and for images also over all positions. 'cross' is a DCN V2 cross layer; each additional cross layer raises the order of the feature interactions by one."},
	Setting{Name: "units", Type: Type{Kind: Integer, Range: between(1, 1<<20)}, Doc: "Number of outputs of a dense layer, or of output channels of a conv2d layer. Required for both."},
	Setting{Name: "activation", Type: oneOf("relu", "tanh", "sigmoid", "none"), Doc: "Activation function of a dense or conv2d layer. Default: relu."},
	Setting{Name: "size", Type: Type{Kind: Integer, Range: between(1, 1<<14)}, Doc: "Side length of the square kernel of a conv2d or max_pool layer. Required for both."},
	Setting{Name: "rate", Type: Type{Kind: Number, Range: inside(0, 1)}, Doc: "Fraction of the values that a dropout layer sets to 0."},
	Setting{Name: "rank", Type: Type{Kind: Integer, Range: between(1, 1<<20)}, Doc: "For a cross layer with many inputs: rank of a low-rank factorization of its weight matrix."},
)

var optimizerType = optimizerOf("sgd", "momentum", "adagrad", "adam", "ftrl")

// optimizerOf returns the type of an optimizer whose name is one of names.
func optimizerOf(names ...string) Type {
	return objectOf(
		Setting{Name: "name", Required: true, Type: oneOf(names...), Doc: "Optimization algorithm."},
		Setting{Name: "rate", Alias: "learning_rate", Required: true, Type: Type{Kind: Number, Range: above(0)}, Doc: "Learning rate."},
		Setting{Name: "momentum", Type: Type{Kind: Number, Range: inside(0, 1)}, Doc: "Momentum factor, for the momentum optimizer only. Default: 0.9."},
		Setting{Name: "beta1", Type: Type{Kind: Number, Range: inside(0, 1)}, Doc: "For adam: decay rate of the running mean of the gradient. Default: 0.9."},
		Setting{Name: "beta2", Type: Type{Kind: Number, Range: inside(0, 1)}, Doc: "For adam: decay rate of the running mean of the squared gradient. Default: 0.999."},
		Setting{Name: "epsilon", Type: Type{Kind: Number, Range: inside(0, 1)}, Doc: "Term that prevents division by zero. Default: 1e-10 for adagrad, 1e-8 for adam."},
		Setting{Name: "beta", Type: Type{Kind: Number, Range: above(0)}, Doc: "For ftrl: smoothing term that limits the initial learning rates. Default: 1."},
		Setting{Name: "l1", Type: Type{Kind: Number, Range: atLeast(0)}, Doc: "L1 regularization strength, which drives unimportant parameters to exactly 0. For ftrl, a parameter stays 0 until its accumulated gradient exceeds this value. Default: 0."},
		Setting{Name: "l2", Type: Type{Kind: Number, Range: atLeast(0)}, Doc: "L2 regularization strength: the weight of half the sum of the squared parameters in the loss. Default: 0."},
		Setting{Name: "weight_decay", Type: Type{Kind: Number, Range: atLeast(0)}, Doc: "Decoupled weight decay: in each training step, every parameter decays toward 0 by this value times the learning rate, regardless of its gradient. With adam, this is AdamW."},
		Setting{Name: "schedule", Type: scheduleType, Doc: "Learning rate schedule."},
	)
}

var scheduleType = objectOf(
	Setting{Name: "name", Default: "constant", Type: oneOf("constant", "step", "cosine", "inverse_sqrt"), Doc: "Decay of the learning rate after the warmup."},
	Setting{Name: "warm_up", Type: Type{Kind: Integer, Range: between(0, 1<<31)}, Doc: "Warmup: number of training steps over which the learning rate rises linearly to its full value."},
	Setting{Name: "steps", Type: Type{Kind: Integer, Range: between(1, 1<<31)}, Doc: "For the 'step' schedule: number of training steps between decays. For the 'cosine' schedule: number of training steps until the learning rate reaches 0, by default the length of the training job."},
	Setting{Name: "factor", Type: Type{Kind: Number, Range: inside(0, 1)}, Doc: "For the 'step' schedule: factor by which the learning rate is multiplied at each decay. Default: 0.1."},
)

// objectOf returns the type of a mapping with the given settings.
func objectOf(settings ...Setting) Type { return Type{Kind: Object, Settings: settings} }

// oneOf returns the type of a string with the given choices.
func oneOf(choices ...string) Type { return Type{Kind: Text, Choices: choices} }

// categoryRule returns a rule that validates the list of categorical features in a setting, unless it comes from
// another step.
func categoryRule(name string) func(map[string]any, *node) (setting, problem string) {
	return func(config map[string]any, _ *node) (setting, problem string) {
		var terms []string
		if json.Unmarshal([]byte(encodeJSON(config[name])), &terms) != nil {
			return "", ""
		}
		if _, err := model.ParseCategories(terms); err != nil {
			return name, err.Error()
		}
		return "", ""
	}
}

// splitRule validates the settings of split, and converts them to the form that every release accepts.
func splitRule(config map[string]any, with *node) (setting, problem string) {
	if setting, problem = categoryRule("categories")(config, with); problem != "" {
		return setting, problem
	}
	if problem = zoneRule(config); problem != "" {
		return "zone", problem
	}
	if config["threshold"] != nil && config["predict"] == "number" {
		return "threshold", "'threshold' converts the label into classes, which conflicts with 'predict: number'; remove one of them"
	}
	if config["classes"] != nil && (config["threshold"] != nil || config["predict"] == "number") {
		return "classes", "'classes' cannot be combined with 'threshold' or 'predict: number'; remove one of them"
	}
	if setting, problem = missingRule(config); problem != "" {
		return setting, problem
	}
	if config["normalize"] == "robust" {
		delete(config, "normalize")
		config["robust"] = true
	}
	if config["test"] == nil {
		if holdout := config["holdout"]; holdout == int64(0) || holdout == uint64(0) || holdout == 0.0 {
			delete(config, "holdout") // See Type.ZeroSince.
		}
		return validationRule(config)
	}
	for _, setting := range []string{"holdout", "hold_out"} {
		if setting == "hold_out" && config["validation"] != nil {
			continue // It also selects the validation records.
		}
		if with.get(setting) != nil {
			return setting, "'test' specifies separate files for the test set; remove 'holdout' and 'holdout_rows'"
		}
		delete(config, setting)
	}
	return "", ""
}

// validationRule rejects fractions that leave no training data, unless they come from another step.
func validationRule(config map[string]any) (setting, problem string) {
	validation, given := config["validation"].(float64)
	if holdout, known := config["holdout"].(float64); given && known && validation+holdout >= 1 {
		return "validation", fmt.Sprintf("'validation' and 'holdout' add up to %v, which leaves no training data; reduce one of them", validation+holdout)
	}
	return "", ""
}

// zoneRule rejects an unknown time zone, unless it comes from another step.
func zoneRule(config map[string]any) (problem string) {
	zone, _ := config["zone"].(string)
	if found, _ := references(zone); len(found) > 0 {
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
		return "missing_indicator", "'missing_indicator' requires the 'missing' setting, which specifies how to impute missing values; for example, add 'missing: mean'"
	}
	replacements := make(map[string]string)
	for column, value := range missing {
		if found, _ := references(value.(string)); len(found) == 0 {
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

// trainRule validates the settings of train, and fills in those that depend on the mode and the optimizer.
func trainRule(config map[string]any, with *node) (setting, problem string) {
	if setting, problem := parallelRule(config, with); problem != "" {
		return setting, problem
	}
	leaves, of := toUint64(config["replicas"]), "replicas"
	if shards := toUint64(config["model_parallel"].(map[string]any)["shards"]); shards > 1 {
		leaves, of = leaves*shards, "replica shards"
	}
	if setting, problem := gangRule(config, with, leaves, of); problem != "" {
		return setting, problem
	}
	if setting, problem := modelRule(config["model"]); problem != "" {
		return setting, problem
	}
	optimizer, ok := config["optimizer"].(map[string]any)
	if setting, problem := modeRule(config, optimizer); problem != "" {
		return setting, problem
	}
	if setting, problem := scoreRule(config); problem != "" {
		return setting, problem
	}
	if setting, problem := warmStartRule(config, with); problem != "" {
		return setting, problem
	}
	if setting, problem := tableRule(config["table"]); problem != "" {
		return setting, problem
	}
	if !ok {
		return "", "" // The optimizer comes from another step.
	}
	return optimizerRule(optimizer)
}

// scoreRule rejects validation settings without a validation set, and a validation set where it is not supported.
func scoreRule(config map[string]any) (setting, problem string) {
	if config["validation"] == nil {
		for _, setting := range []string{"validate_every", "patience", "score"} {
			if config[setting] != nil {
				return setting, setting + " requires a validation set; for example, set 'validation: 0.1' in the split step and add 'validation: ${steps.split.validation}' here"
			}
		}
		return "", ""
	}
	if mode := config["mode"]; mode == ModeSSP || mode == ModeAsync {
		return "validation", fmt.Sprintf("validation is not supported in mode '%s', where the best model would depend on timing; use mode 'sync' or 'local', or add an evaluate step", mode)
	}
	if toUint64(config["model_parallel"].(map[string]any)["shards"]) > 1 {
		return "validation", "validation is not supported with model_parallel, because no worker holds the whole model; add an evaluate step instead"
	}
	return "", ""
}

// warmStartRule rejects warm start settings without "from", and a warm start where it is not supported.
func warmStartRule(config map[string]any, with *node) (setting, problem string) {
	for _, setting := range []string{"optimizer_state", "again"} {
		if config[setting] != nil && with.get("from") == nil {
			return setting, setting + " applies only to a warm start; set 'from' to the earlier model"
		}
	}
	switch {
	case config["from"] == nil:
		return "", ""
	case toUint64(config["model_parallel"].(map[string]any)["shards"]) > 1:
		return "from", "a warm start ('from') is not supported with model_parallel, because the servers would need the whole earlier model; remove model_parallel"
	case config["optimizer_state"] == true && config["mode"] != ModeSync:
		return "optimizer_state", fmt.Sprintf("optimizer_state is not supported in mode '%v', which has no shared step count; use mode 'sync', or remove optimizer_state", config["mode"])
	}
	return "", ""
}

// modelRule validates a model as far as is possible without its data. It skips a model whose settings come from another
// step; the task validates the complete model again.
func modelRule(config any) (setting, problem string) {
	var spec model.Spec
	if err := json.Unmarshal([]byte(encodeJSON(config)), &spec); err != nil {
		return "", ""
	}
	if of, isMap := config.(map[string]any); isMap && spec.Program != nil && spec.Class != "" {
		of["class"] = moduleOf(spec.Class)
	}
	err := spec.Validate()
	if err == nil {
		return "", ""
	}
	problem = strings.TrimPrefix(err.Error(), "model: ")
	// A message about a setting starts with its name.
	name := strings.TrimLeft(problem, `'"`)
	name = name[:strings.IndexFunc(name+" ", func(r rune) bool { return r < 'a' || r > 'z' })]
	if modelType.settingNamed(name) == nil {
		name = "layers"
	}
	return "model." + name, problem
}

// moduleOf converts a class to its canonical form: models/net.py:Net becomes models.net:Net.
func moduleOf(class string) string {
	file, name, _ := strings.Cut(class, ":")
	return strings.ReplaceAll(strings.TrimSuffix(file, ".py"), "/", ".") + ":" + name
}

// optimizerRule fills in the defaults of an optimizer, and rejects settings that it does not have. It skips an
// optimizer whose name comes from another step; the task validates it again.
func optimizerRule(optimizer map[string]any) (setting, problem string) {
	name, _ := optimizer["name"].(string)
	defaults, known := optim.Settings(name)
	if !known {
		return "", ""
	}
	for _, setting := range []string{"momentum", "beta1", "beta2", "epsilon", "beta"} {
		_, given := optimizer[setting]
		defaultValue, has := defaults[setting]
		switch {
		case given && !has:
			return "optimizer." + setting, optim.Refuse(name, setting)
		case has && !given:
			optimizer[setting] = defaultValue
		}
	}
	schedule, _ := optimizer["schedule"].(map[string]any)
	_, given := schedule["steps"]
	switch kind := schedule["name"]; {
	case kind == "step" && !given:
		return "optimizer.schedule", "the 'step' schedule requires 'steps', the number of training steps between decays of the learning rate"
	case (kind == "constant" || kind == "inverse_sqrt") && given:
		return "optimizer.schedule.steps", fmt.Sprintf("the '%s' schedule does not support 'steps'; only the 'step' and 'cosine' schedules do", kind)
	case kind != "step" && schedule["factor"] != nil:
		return "optimizer.schedule.factor", "'factor' applies only to the 'step' schedule"
	}
	var spec optim.Spec
	if json.Unmarshal([]byte(encodeJSON(optimizer)), &spec) != nil {
		return "", "" // Some settings come from another step.
	}
	if err := spec.Validate(); err != nil {
		return "optimizer", strings.TrimPrefix(err.Error(), "optimizer: ")
	}
	return "", ""
}

// Operators returns the built-in operators. The caller must not modify them.
func Operators() []Operator { return operators }

// operatorNames returns the names of the built-in operators.
func operatorNames() []string {
	names := make([]string, len(operators))
	for i, o := range operators {
		names[i] = o.Name
	}
	return names
}

// forStep returns a copy of the operator without the outputs that require a setting which the step does not have.
func (o *Operator) forStep(settings *node) *Operator {
	step := *o
	step.Outputs = slices.DeleteFunc(slices.Clone(o.Outputs), func(output Output) bool {
		return output.Needs != "" && settings.get(output.Needs) == nil
	})
	return &step
}

// missingSettingHint names the setting that an output requires, as a suffix for a message. It returns "" if there is
// none.
func (o *Operator) missingSettingHint(output string) string {
	for _, known := range OperatorNamed(o.Name).Outputs {
		if known.Name == output && known.Needs != "" {
			return ": that output requires the setting " + known.Needs
		}
	}
	return ""
}

// OperatorNamed returns a built-in operator, or nil. The caller must not modify it.
func OperatorNamed(name string) *Operator {
	for i := range operators { // Without copying: the state machine calls this for every step that it visits.
		if operators[i].Name == name {
			return &operators[i]
		}
	}
	return nil
}

// outputKind returns the kind of an output, and whether a step can have it.
func (o *Operator) outputKind(name string) (Kind, bool) {
	for _, output := range o.Outputs {
		if output.Name == name {
			return output.Kind, true
		}
	}
	return Any, o.OpenOutputs
}

// outputNames returns the names of the declared outputs.
func (o *Operator) outputNames() []string {
	names := make([]string, len(o.Outputs))
	for i, output := range o.Outputs {
		names[i] = output.Name
	}
	return names
}

// operatorOf returns the built-in operator that a step of a spec names, or the zero Operator.
func operatorOf(step *node) *Operator {
	return cmp.Or(OperatorNamed(step.get("operator").stringValue()), new(Operator))
}

// applyRule runs the operator's rule on checked settings. with is the section as it was written, without aliases. It
// returns the path of the offending setting and a problem, or two empty strings.
func applyRule(o *Operator, config map[string]any, with *node) (setting, problem string) {
	if o.rule == nil {
		return "", ""
	}
	return o.rule(config, with)
}

// reportWarnings reports the warnings of a step's operator.
func reportWarnings(step field, p *reporter) {
	if warn := operatorOf(step.value).warn; warn != nil {
		warn(step, p)
	}
}

// reportUnknownColumns reports the columns that a compiled step names but its tables do not have. with is the step's
// section in the spec, and columns returns the columns of a file, or nil if they are unknown.
func reportUnknownColumns(p *reporter, step *weirv1.Step, with *node, columns func(file string) []string) {
	if o := OperatorNamed(step.Operator); o != nil && o.checkColumns != nil {
		o.checkColumns(p, step.Config, with, columns)
	}
}
