package edition

// Rules of edition 9 for reading tables. In each of these cases, earlier editions continue, at most with a warning.
const (
	// CompleteTables fails a step that would lose data files, sheets or columns of a table, or whose JSON records all lack an
	// input of the model. It also applies a table's log to a glob or a partition.
	CompleteTables Edition = 9
	// CheckedLines leaves out a last row that holds the sums of the others, and rejects records that stray quotes have joined.
	CheckedLines Edition = 9
	// RequiredOffsets makes a model reject a local time if it was trained on times with offsets and has no time zone.
	RequiredOffsets Edition = 9
	// SortedUnique makes transform apply "sort" before "unique" by default, so that it keeps the first record in sorted order.
	SortedUnique Edition = 9
	// PreciseLabels fails a split whose numeric label loses much of its variation as a float32.
	PreciseLabels Edition = 9
	// TimeKeys fails a transform step whose keys have the same time in several formats.
	TimeKeys Edition = 9
	// RecordedUnits records the unit of a model's durations, and rejects a table that has them in another unit.
	RecordedUnits Edition = 9
	// NegativeDigits rejects round(x, -1) in SQLite, which ignores the digits.
	NegativeDigits Edition = 9
)
