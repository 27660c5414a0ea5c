package dataloader

import "github.com/weir-ml/weir/dataloader/internal/tabular"

// These types are part of this package's API. They are defined in package tabular because the format packages use them.
type (
	// Input is an open input file: an io.ReadCloser and io.ReaderAt with a method Size() int64. ReadAt does not change
	// the position of Read. An Input is used by one goroutine at a time.
	Input = tabular.Input
	// Field is the name and type of a column, as a Source reports it.
	Field = tabular.Field
	// Storage is the type in which a typed format stores a column.
	Storage = tabular.Storage
	// FileOptions records what was inferred about one file, so that every reader of a dataset gets the same records.
	FileOptions = tabular.FileOptions
	// Constant is a column that a file does not store: a partition column, or one that only other files have.
	Constant = tabular.Constant
)

// The storage types. A numeric column is stored as text if no other type preserves its notation, as with 007, or 1.5
// next to 1.50.
const (
	StoreText    = tabular.StoreText
	StoreInteger = tabular.StoreInteger // int64
	StoreNumber  = tabular.StoreNumber  // float64
	StoreSingle  = tabular.StoreSingle  // float32
	StoreBoolean = tabular.StoreBoolean
	StoreDecimal = tabular.StoreDecimal // a fixed number of decimal places
	StoreDate    = tabular.StoreDate
	StoreTime    = tabular.StoreTime // a date with a time of day
)
