// Package encoding lists the rules of released editions that stored data depends on.
//
// The keys of a model's embeddings are hashes of parsed strings, a dataset names its records by number, and a checkpoint
// is a flat vector. Under other rules, they would silently mean something else. So each keeps the edition that wrote it as
// its encoding version, and these rules stay for ever:
//
//	if schema.Edition.Has(encoding.EqualValues) { … }
//
// Only the code that reads such data may import this package. test/released has recordings of every version.
package encoding

import "github.com/weir-ml/weir/internal/edition"

// Which records a file has.
const (
	// LooseText parses text files leniently. A quote inside a field is literal, as in 27" monitor, and trailing
	// separators and a byte order mark are ignored. Earlier editions reject such records or files.
	LooseText edition.Edition = 2

	// WideIndexes accepts LibSVM indexes up to 2^64 - 1, as produced by hashing. Earlier editions reject indexes of
	// 2^63 and above.
	WideIndexes edition.Edition = 2

	// SniffedFiles reads JSON arrays, decimal commas and thousands separators.
	SniffedFiles edition.Edition = 3

	// NestedNaN accepts NaN and Infinity inside nested JSON values. Earlier editions reject such records.
	NestedNaN edition.Edition = 6
)

// What a value means.
const (
	// ParquetTypes reads FLOAT16 as numbers, INT96 as times, UUIDs with dashes, and fixed-length byte arrays as
	// strings. Earlier editions read all of them as hexadecimal digits.
	ParquetTypes edition.Edition = 2

	// MissingMarkers reads NA, N/A, #N/A, <NA>, NaN, nan, null and NULL as missing values, and also None, ?, - and . in
	// columns that otherwise hold only numbers or times. JSON may contain an unquoted NaN. In earlier editions, only an
	// empty string is missing, and NaN in a numeric column.
	MissingMarkers edition.Edition = 2

	// MoreMarkers also reads n/a and the other markers of pandas and of databases as missing values.
	MoreMarkers edition.Edition = 3

	// Amounts reads $1,000.50, 12,50 € and 12.5% as numbers. Earlier editions reject such records.
	Amounts edition.Edition = 2

	// BooleanNumbers reads the text true and false as 1 and 0 in a numeric column. Earlier editions reject such records, or
	// skip them as bad records.
	BooleanNumbers edition.Edition = 3

	// Times converts instants to one time zone: UTC, or the zone that the split specifies. Instants are times with an
	// offset, Unix timestamps and Parquet UTC timestamps. It also accepts many more formats; see datetime.Parse.
	// Earlier editions use the local hour of the offset.
	Times edition.Edition = 2

	// ClockDates reads an Excel cell that stores a date and time, but displays only the time, as a date and time, as
	// pandas does. Earlier editions read the cell as a number of days.
	ClockDates edition.Edition = 4

	// EqualValues maps all spellings of a value to one category or class: 7 and 7.0, true and True, and both Unicode
	// forms of é. See model.PlainValue for the full list. It also decodes Windows-1252 strings. Earlier editions treat
	// each spelling as a distinct value.
	EqualValues edition.Edition = 2

	// ListGaps makes a missing value keep its position in a list that a program receives. Earlier editions drop it.
	ListGaps edition.Edition = 3

	// RankingMetrics lets the group of a ranking model be a column that is no input. In earlier editions, it is a category.
	RankingMetrics edition.Edition = 3

	// RawRecords makes Weir call the methods prepare and finish of a PyTorch module. Earlier editions ignore them.
	RawRecords edition.Edition = 3

	// RescaledLabels standardizes a numeric label again if a record that is skipped from the start distorts its scale.
	RescaledLabels edition.Edition = 6
)

// The order in which a job reads its records, and the numbers of its steps.
const (
	// NumbersInNames sorts file names naturally, so day_2 precedes day_10. Earlier editions sort them
	// lexicographically.
	NumbersInNames edition.Edition = 2

	// RankedTogether keeps the records of a group in one batch, or in consecutive batches, if the model ranks within
	// groups. Earlier editions shuffle individual records, so few records of a group share a batch.
	RankedTogether edition.Edition = 2

	// ChainedJobs makes a chain of warm-started training jobs equivalent to one job. Admission counts, row ages, random
	// streams and the learning rate schedule carry over, the history lists every file, and known files are skipped. A
	// module whose inputs would change position is rejected. Earlier editions carry over only parameters and optimizer
	// state.
	ChainedJobs edition.Edition = 3

	// RecordsOnce makes a stream skip the records that it has already read under another name, as after a file is renamed,
	// compressed or compacted, and read a removed file again once it is corrected. Earlier editions only report such files.
	RecordsOnce edition.Edition = 4

	// BlockShuffle gives each replica of a synchronous job whole blocks of a large dataset. Earlier editions shuffle the
	// records of 1,024 chunks across all replicas.
	BlockShuffle edition.Edition = 8

	// ScriptNumbering does not count the dummy update of PyTorch's get_state_dict as a step, and counts an update of
	// DeepSpeed once.
	ScriptNumbering edition.Edition = 7
)

// The layout of parameters in checkpoints and models.
const (
	// FrozenBase stores a module's frozen tensors once, as its model.Base. Earlier editions treat them as running
	// averages that never move, so servers and checkpoints hold them as float32.
	FrozenBase edition.Edition = 3

	// EncodedCategories makes trees distinguish all values of a category that has more values than bins.
	EncodedCategories edition.Edition = 4

	// ModulePipelines orders the tensors of a module by stage if its job has "split: pipeline".
	ModulePipelines edition.Edition = 5

	// QuantizedBase adds the frozen parameters of tensor subclasses, with their scales, to a new model.Base. Earlier editions
	// treat them as running averages.
	QuantizedBase edition.Edition = 6

	// SharedWeights allows weights that are tied across the stages of a pipeline, and makes its frozen ones a model.Base.
	SharedWeights edition.Edition = 6

	// VerifiedModules makes a training job record the seed of its program's constructor, which a warm start keeps, and a few
	// outputs of a module, which a loaded model must reproduce.
	VerifiedModules edition.Edition = 6

	// SeparateTables gives each embedding of a program its own rows, width, initial values and frozen flag. It adds the
	// setting embeddings. In earlier editions, the embeddings of a category share rows that are as wide as the widest embedding.
	SeparateTables edition.Edition = 8

	// RowOwners makes each embedding row record its category, so that a warm start drops the rows of a dropped category.
	RowOwners edition.Edition = 8
)
