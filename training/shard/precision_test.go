package shard

import (
	"testing"

	"github.com/weir-ml/weir/training/optim"
)

// A name that TableSpec accepts and the map lacks would silently mean fp32.
func TestEveryAcceptedPrecisionIsImplemented(t *testing.T) {
	for _, name := range optim.Precisions {
		if _, ok := precisions[name]; !ok {
			t.Errorf("precision %s is not implemented", name)
		}
	}
}
