package edition

// Rules of edition 4.
const (
	// RecordsOnce makes a stream skip the records that it has already read under another name, as after a file is renamed,
	// compressed or compacted, and read a removed file again once it is corrected. Earlier editions only report such files.
	RecordsOnce Edition = 4
	// EncodedCategories makes trees distinguish all values of a category that has more values than bins.
	EncodedCategories Edition = 4
	// OutputBaseline makes a trained model refer to its data, and makes an export record the distribution of the model's
	// outputs.
	OutputBaseline Edition = 4
	// ClockDates reads an Excel cell that stores a date and time, but displays only the time, as a date and time, as
	// pandas does. Earlier editions read the cell as a number of days.
	ClockDates Edition = 4
)

// Features of edition 4.
const (
	// StreamFormats lets a stream read files whose names indicate no format.
	StreamFormats Edition = 4
	// SegmentLosses makes workers report the loss of each segment, so that a deployment can hold its checkpoint.
	SegmentLosses Edition = 4
	// SparseModels is the setting zero_as_missing of export.
	SparseModels Edition = 4
	// TreeConstraints adds the "max_depth", "monotone" and "offset" settings of trees, and the tweedie loss.
	TreeConstraints Edition = 4
	// RecheckedChoices is the first edition whose new choices of a setting stay in that setting when a workflow is compiled.
	RecheckedChoices Edition = 4
	// QueryEngines is the setting engine of sql.
	QueryEngines Edition = 4
	// TimeArithmetic lets a reference shift a logical time, as in ${run.date - 7d}.
	TimeArithmetic Edition = 4
	// ElapsedTime adds the term "elapsed" to the categories of a split.
	ElapsedTime Edition = 4
	// DriftSettings adds the "drift" setting of a deployment.
	DriftSettings Edition = 4
	// Rebalancing adds the "rebalance" setting of a training job.
	Rebalancing Edition = 4
	// LabelWatermarks makes agents report the time up to which they have stored their gateway's label events.
	LabelWatermarks Edition = 4
	// SeveralLoops lets the script of a replicate step extend its job with further training loops.
	SeveralLoops Edition = 4
)
