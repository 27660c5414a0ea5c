package edition

// Warm starts in edition 9 begin with the predictions of their base model (E10 to E13).
const (
	// IncrementalFTRL makes ftrl update each parameter from its current value. Earlier editions recompute it from the optimizer
	// state, so a change of the learning rate scales every parameter.
	IncrementalFTRL Edition = 9
	// NeutralEmbeddings gives the rows of an earlier embedding to at most one new embedding, and starts the rows of added
	// embeddings and categories near 0.
	NeutralEmbeddings Edition = 9
	// DeferredScales gives a constant column its scale in the first job in which it varies, and keeps a column's clipping range
	// if the new data has none.
	DeferredScales Edition = 9
	// NamedPartitionDates leaves the date of a partition out of the features, unless the split names it or the base model has it.
	NamedPartitionDates Edition = 9
)
