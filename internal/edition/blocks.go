package edition

// Large datasets in edition 8.
const (
	// DecodedBlocks makes a split store the decoded records of large data in the blob store, where later steps read them.
	DecodedBlocks Edition = 8
	// BlockShuffle gives each replica of a synchronous job whole blocks of a large dataset. Earlier editions shuffle the
	// records of 1,024 chunks across all replicas.
	BlockShuffle Edition = 8
)
