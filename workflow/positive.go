package workflow

import (
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// AssumedPositiveOutput is the output in which a step names the class that its metrics describe, if the data does not tell
// which class is the positive one.
const AssumedPositiveOutput = "assumed_positive"

// checkPositive returns an error if a value of a step describes an arbitrary class, and so must decide nothing.
func checkPositive(step *weirv1.Step, name string) error {
	class := step.GetOutputs()[AssumedPositiveOutput]
	if class == "" || !slices.Contains([]string{"precision", "recall", "f1"}, name) {
		return nil
	}
	return fmt.Errorf("%s depends on the positive class, and neither class is clearly rarer; set 'positive' in step %s, such as 'positive: %s'",
		name, step.Name, class)
}
