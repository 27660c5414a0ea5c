package plugin

import (
	"slices"
	"testing"
)

func TestProgramSeesOnlyTheGPUsOfItsTask(t *testing.T) {
	selected := []string{"CUDA_VISIBLE_DEVICES=1", "CUDA_DEVICE_ORDER=PCI_BUS_ID", "ROCR_VISIBLE_DEVICES=2"}
	environment := Environment(selected, "", Capability())
	for _, variable := range selected {
		if !slices.Contains(environment, variable) {
			t.Errorf("%s is missing from %q", variable, environment)
		}
	}
}
