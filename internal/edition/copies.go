package edition

// Rules of edition 6 for the columns of a table.
const (
	// TypedCopies keeps the type and value of the columns that a step copies from Parquet and JSON, and widens the types
	// on which the files of a table disagree. Earlier editions write lists, bytes, wide numbers and columns with
	// conflicting types as strings, write empty strings and NaN as null, and reject nested values.
	TypedCopies Edition = 6
	// DurationUnits reads a column of durations in the finest unit that any file of the table has. Earlier editions
	// reject such a table, unless a dataset of an earlier release describes it.
	DurationUnits Edition = 6
	// PrintedFloats stores a column of a text file as floats if its numbers are written as programs print them, such as 3.0 or
	// 0.30000000000000004. Earlier editions store it as strings or decimals.
	PrintedFloats Edition = 6
	// BinaryKeys compares keys that are not text byte by byte. Earlier editions trim the bytes that are white space.
	BinaryKeys Edition = 6
	// NestedNaN accepts NaN and Infinity inside nested JSON values. Earlier editions reject such records.
	NestedNaN Edition = 6
)
