package edition

// Embedding tables in edition 8.
const (
	// SeparateTables gives each embedding of a program its own rows, width, initial values and frozen flag. It adds the
	// setting embeddings. In earlier editions, the embeddings of a category share rows that are as wide as the widest embedding.
	SeparateTables Edition = 8
	// RowOwners makes each embedding row record its category, so that a warm start drops the rows of a dropped category.
	RowOwners Edition = 8
)
