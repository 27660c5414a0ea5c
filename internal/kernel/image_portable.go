//go:build !amd64 || noasm

package kernel

// The shortcuts for images have assembly only for amd64.

func maxPool2x2(_, _ []float32, _ Image) bool           { return false }
func maxPool2x2Grad(_, _, _, _ []float32, _ Image) bool { return false }

func (*Convolution) forward(_, _, _, _ []float32) bool           { return false }
func (*Convolution) addWeightGradient(_, _, _ []float32) bool    { return false }
func (*Convolution) canSkipZeros() bool                          { return false }
func (*Convolution) backwardSparse(_, _, _, _, _ []float32) bool { return false }
