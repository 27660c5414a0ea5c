package parquet

// Internals that the external tests use to build unusual files.
var (
	DecodeThrift = decodeThrift
	ChunkRange   = chunkRange
)
