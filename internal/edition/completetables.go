package edition

// Rules of edition 9 for reading tables. In each of these cases, earlier editions continue, at most with a warning.
const (
	// CompleteTables fails a step that would lose data files or columns of a table, or whose JSON records all lack an input of
	// the model. It also applies a table's log to a glob or a partition.
	CompleteTables Edition = 9
	// CheckedLines leaves out a last row that holds the sums of the others, and rejects records that stray quotes have joined.
	CheckedLines Edition = 9
	// RequiredOffsets makes a model reject a local time if it was trained on times with offsets and has no time zone.
	RequiredOffsets Edition = 9
	// SortedUnique makes transform apply "sort" before "unique" by default, so that it keeps the first record in sorted order.
	SortedUnique Edition = 9
)
