package kubernetes

import (
	"cmp"
	"fmt"
	"strconv"

	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

// quantity matches a non-negative Kubernetes quantity. The groups are the number, with any exponent, and the suffix.
var quantity = lazyregexp.New(`^\+?((?:\d+\.?\d*|\.\d+)(?:[eE][+-]?\d+)?)([numkMGTPE]|[KMGTPE]i)?$`)

var quantitySuffixes = map[string]float64{
	"n": 1e-9, "u": 1e-6, "m": 1e-3, "k": 1e3, "M": 1e6, "G": 1e9, "T": 1e12, "P": 1e15, "E": 1e18,
	"Ki": 1 << 10, "Mi": 1 << 20, "Gi": 1 << 30, "Ti": 1 << 40, "Pi": 1 << 50, "Ei": 1 << 60,
}

// parseQuantity parses a Kubernetes quantity, such as 7910m, 24578788Ki or 2e3.
func parseQuantity(text string) (float64, error) {
	if match := quantity().FindStringSubmatch(text); match != nil {
		if value, err := strconv.ParseFloat(match[1], 64); err == nil {
			return value * cmp.Or(quantitySuffixes[match[2]], 1), nil
		}
	}
	return 0, fmt.Errorf("invalid quantity %q", text)
}
