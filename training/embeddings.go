package training

import (
	"strings"

	"github.com/weir-ml/weir/training/optim"
)

// Embeddings holds the settings of a program's embeddings. A key is the name of an embedding, such as wide.3, or of a
// module that contains embeddings, such as wide.
type Embeddings map[string]Embedding

// Embedding holds the settings of one embedding.
type Embedding struct {
	// Optimizer updates the rows, with the schedule of the table's optimizer. Without a name, that optimizer is used.
	Optimizer optim.Spec `json:"optimizer,omitzero"`
	// From is the table from which the rows start, or empty. Value is its column of categorical values, and Vector a
	// pattern for the columns of their vectors.
	From   string `json:"from,omitempty"`
	Value  string `json:"value,omitempty"`
	Vector string `json:"vector,omitempty"`
}

// AppliesTo reports whether a key of Embeddings applies to the embedding with the given name.
func AppliesTo(key, name string) bool { return name == key || strings.HasPrefix(name, key+".") }

// OptimizerOf returns an embedding's own optimizer, or the zero value.
func (all Embeddings) OptimizerOf(name string) optim.Spec {
	return all[all.closest(name, func(e Embedding) bool { return e.Optimizer.Name != "" })].Optimizer
}

// VectorsOf returns the key of the settings that give an embedding its initial rows, or "".
func (all Embeddings) VectorsOf(name string) string {
	return all.closest(name, func(e Embedding) bool { return e.From != "" })
}

// closest returns the longest key that applies to an embedding and has a setting, or "".
func (all Embeddings) closest(name string, isSet func(Embedding) bool) (found string) {
	for key, e := range all {
		if AppliesTo(key, name) && isSet(e) && len(key) > len(found) {
			found = key
		}
	}
	return found
}
