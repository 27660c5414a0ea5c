package serve

import (
	"errors"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/model/foreign"
)

// refusalError reports that a process does not load an undeployed version, because that could harm the versions that it
// serves. The gateway then sends the request to the overflow pool (OV1).
type refusalError struct {
	// bytes is the memory that the version needs.
	bytes int64
}

func (*refusalError) Error() string { return "this process has no capacity for an undeployed version" }

// asRefusal converts a lack of memory for an undeployed version. It returns other errors unchanged.
func asRefusal(version *weirv1.ServedVersion, err error) error {
	if lack, ok := errors.AsType[*memoryError](err); ok && version.GetUndeployed() {
		return &refusalError{lack.bytes}
	}
	return err
}

// smallRuntimeBytes estimates the memory of a Python process with a library such as scikit-learn or onnxruntime.
const smallRuntimeBytes = 192 << 20

// runtimeBytes estimates the memory of an imported model's program before it has loaded the model.
func runtimeBytes(runtime string) int64 {
	if runtime == foreign.Sklearn || runtime == foreign.ONNXRuntime {
		return smallRuntimeBytes
	}
	return program.FrameworkBytes
}
