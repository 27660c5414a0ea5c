package edition

// Rules of edition 9 for reading logs as other tools write them.
const (
	// AnySeparator lets a step state any separator, or turn quoting off, and recognizes "::", the byte 1 and spaces.
	AnySeparator Edition = 9
	// OnlyRecords skips the lines of a CSV file that repeat its header, or have only separators or dashes.
	OnlyRecords Edition = 9
	// DistinctFiles reads files with equal content once, and rejects a test file that equals a training file.
	DistinctFiles Edition = 9
	// MarkedUTF16 rejects UTF-16 without a byte order mark. Earlier editions guess it from the first two characters.
	MarkedUTF16 Edition = 9
	// FloatsInText treats a float in text like a typed one if it is a categorical value: 1e+05 is 100000, and an id that was
	// rounded is invalid. Earlier editions hash the text.
	FloatsInText Edition = 9
	// UnusedRowIndex leaves the unnamed index of pandas out of the features, unless the split names it or the base model has it.
	UnusedRowIndex Edition = 9
	// CheckedIndexes rejects a LibSVM file whose indexes start at another number than those of the model's training files.
	CheckedIndexes Edition = 9
)
