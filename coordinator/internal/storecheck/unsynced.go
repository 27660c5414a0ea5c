package storecheck

import "regexp"

// unsyncedKeys matches the objects that are written with PutUnsynced. A power cut may leave them damaged, and their readers
// then do without them.
var unsyncedKeys = regexp.MustCompile(`^(` +
	`decoded/|traffic/|usage/` +
	`|points/.*\.(profile$|ledger/)` +
	`|trainings/\d+/[^/]+/scores/` +
	`|checkpoints/[^/]+/[^/]+/(journal/|parts/|lost-ranks-|output\.json$|\d+/\w+/\d+\.address)` +
	`)`)
