package dataloader

import "github.com/weir-ml/weir/internal/edition"

// newest holds the rules of new runs.
var newest = rules{edition: edition.Newest}
