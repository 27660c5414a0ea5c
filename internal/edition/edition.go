// Package edition versions the rules that determine how data and models are interpreted.
//
// File parsing, category encoding and parameter initialization must not change for an existing model, because its
// embedding keys are hashes of the parsed strings. Any rule that reinterprets ordinary data therefore requires a new
// edition. Each run, dataset and model keeps the edition that it was created with: new runs get Newest, while retries,
// running training jobs and exported models behave as before. Code tests for a rule like this:
//
//	if schema.Edition.Has(edition.SomeRule) { … }
package edition

// Edition identifies a set of rules. Data that predates editions has the value 0, which means First.
type Edition uint32

// First is the edition of the first release, and Newest is the latest edition that this binary supports. Editions up to 8
// are released and final: a new rule has the value 9, and the first rule of a new edition raises Newest.
const (
	First  Edition = 1
	Newest Edition = 9
)

// Has reports whether e includes a rule. The value of a rule is the edition that introduced it.
func (e Edition) Has(rule Edition) bool { return max(e, First) >= rule }

// Known reports whether this binary supports the edition.
func (e Edition) Known() bool { return e <= Newest }

// Rules of edition 2, in data flow order: files, values, training.
const (
	// NumbersInNames sorts file names naturally, so day_2 precedes day_10. Earlier editions sort them
	// lexicographically.
	NumbersInNames Edition = 2

	// LooseText parses text files leniently. A quote inside a field is literal, as in 27" monitor, and trailing
	// separators and a byte order mark are ignored. Earlier editions reject such records or files.
	LooseText Edition = 2

	// ParquetTypes reads FLOAT16 as numbers, INT96 as times, UUIDs with dashes, and fixed-length byte arrays as
	// strings. Earlier editions read all of them as hexadecimal digits.
	ParquetTypes Edition = 2

	// WideIndexes accepts LibSVM indexes up to 2^64 - 1, as produced by hashing. Earlier editions reject indexes of
	// 2^63 and above.
	WideIndexes Edition = 2

	// MissingMarkers reads NA, N/A, #N/A, <NA>, NaN, nan, null and NULL as missing values, and also None, ?, - and . in
	// columns that otherwise hold only numbers or times. JSON may contain an unquoted NaN. In earlier editions, only an
	// empty string is missing, and NaN in a numeric column.
	MissingMarkers Edition = 2

	// Amounts reads $1,000.50, 12,50 € and 12.5% as numbers. Earlier editions reject such records.
	Amounts Edition = 2

	// Times converts instants to one time zone: UTC, or the zone that the split specifies. Instants are times with an
	// offset, Unix timestamps and Parquet UTC timestamps. It also accepts many more formats; see datetime.Parse.
	// Earlier editions use the local hour of the offset.
	Times Edition = 2

	// EqualValues maps all spellings of a value to one category or class: 7 and 7.0, true and True, and both Unicode
	// forms of é. See model.PlainValue for the full list. It also decodes Windows-1252 strings. Earlier editions treat
	// each spelling as a distinct value.
	EqualValues Edition = 2

	// InformedStart initializes a model without hidden layers to 0, and the outputs of any classifier to the class
	// frequencies. Earlier editions use random weights and equally likely classes.
	InformedStart Edition = 2

	// UnbiasedVariance makes batch_norm estimate the running variance with Bessel's correction, as PyTorch does.
	// Earlier editions divide by the batch size.
	UnbiasedVariance Edition = 2

	// LossAsRead reports a job's final loss as computed in its last step, with the parameters that this step read.
	// Earlier editions recompute it on the same records with the final parameters.
	LossAsRead Edition = 2

	// RankedTogether keeps the records of a group in one batch, or in consecutive batches, if the model ranks within
	// groups. Earlier editions shuffle individual records, so few records of a group share a batch.
	RankedTogether Edition = 2

	// StoredValues keeps large step outputs in the blob store and replaces them with a small reference. Commands can
	// output files, and each has a private directory. Earlier editions store every value in the run.
	StoredValues Edition = 2
)

// Features of edition 2. They do not reinterpret existing data, but binaries that support only older editions cannot
// run them.
const (
	// ValidationSet lets a split produce a validation set, which a training job uses to select its best version.
	ValidationSet Edition = 2
	// Compare adds the compare operator, which compares two models.
	Compare Edition = 2

	// WarmStart lets a training job start from another job's model.
	WarmStart Edition = 2
	// Names lets steps read a model, dataset or table from any source: by name, from a command, or from an earlier
	// export.
	Names Edition = 2

	// LossHistory lets parameter servers keep the losses of recent steps for the process that writes the metrics.
	LossHistory Edition = 2

	// Programs lets user code, such as a PyTorch module, compute a model.
	Programs Edition = 2

	// Halving lets a training job pause after a fraction of its steps and resume later.
	Halving Edition = 2

	// Tables adds the table operators that produce no training data: predict, check and transform.
	Tables Edition = 2

	// Rollouts adds rollouts of candidate versions and autoscaling of serving processes.
	Rollouts Edition = 2

	// Secrets passes named secrets to steps.
	Secrets Edition = 2

	// SharedServing adds serving processes that host many deployments.
	SharedServing Edition = 2

	// Placement adds exclusive devices for processes, node selection by steps, and commands that run as a gang.
	Placement Edition = 2
)
