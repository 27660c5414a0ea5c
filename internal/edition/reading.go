package edition

// Reading files in edition 8.
const (
	// StatedFormats adds the setting read.format, and the settings read and header of the steps that score a model.
	StatedFormats Edition = 8
	// RecordedReading makes a split record its settings read and header in the schema, so that the steps that use the model
	// can read similar files without them.
	RecordedReading Edition = 8
)
