// Package private names the objects of a model version that are derived from its team's data.
//
// Their keys are the version's prefix and a suffix. They are thus beside the version's directory, which clients download
// and which the steps of other teams may read once the model is shared. They are deleted with the version.
package private

import "strings"

// The suffixes of the objects.
const (
	// Verification holds records with the predictions that an imported model or a trained module must reproduce.
	Verification = ".records.json"
	// Fingerprints identifies the training records of a model; see package seen.
	Fingerprints = ".seen"
	// Ledger lists the partitions and jobs from which a model has learned; see package learned.
	Ledger = ".learned.json"
)

// Keys returns the keys of the objects that a version may have.
func Keys(prefix string) []string {
	return []string{prefix + Verification, prefix + Fingerprints, prefix + Ledger}
}

// ModelOf returns the prefix of the version that an object belongs to.
func ModelOf(key string) (prefix string, ok bool) {
	for _, suffix := range Keys("") {
		if prefix, ok := strings.CutSuffix(key, suffix); ok {
			return prefix, true
		}
	}
	return "", false
}
