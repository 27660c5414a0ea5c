package parquet

// NumRows returns the number of rows that the footer declares.
func (r *Reader) NumRows() int64 { return r.file.NumRows() }
