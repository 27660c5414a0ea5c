package edition

// Table directories in edition 6.
const (
	// ParquetByContent extends BareParquet to the files with an unknown extension, such as .c000 or .pq.
	ParquetByContent Edition = 6
	// CommittedFiles leaves out the files that Spark's _spark_metadata or the markers of Databricks show to be
	// uncommitted or removed.
	CommittedFiles Edition = 6
	// DeltaSchemaColumns hides the columns of a data file that the schema of its Delta Lake table lacks.
	DeltaSchemaColumns Edition = 6
)
