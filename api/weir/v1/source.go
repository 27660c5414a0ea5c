package weirv1

import "embed"

// Source holds the protobuf definitions of this package, including the comments that document the messages.
//
//go:embed *.proto
var Source embed.FS
