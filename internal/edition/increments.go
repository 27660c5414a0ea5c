package edition

// Large embedding tables are stored as differences, which older nodes cannot read.
const (
	// IncrementalTables makes a checkpoint write only the changed rows of a large table, and share the others with earlier
	// checkpoints and with the parent of a warm start. Training continues while the servers hash the changed rows.
	IncrementalTables Edition = 8
	// RowDifferences makes the export of a warm start store only the rows that differ from an earlier version.
	RowDifferences Edition = 8
)
