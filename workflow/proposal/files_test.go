package proposal

import (
	"strings"
	"testing"
)

func TestWorkflowForADirectoryOfFiles(t *testing.T) {
	options := Options{Label: "animal"}
	p, err := options.ForFiles("photos", map[string]int{"cat": 10, "dog": 10})
	if err != nil {
		t.Fatal(err)
	}
	text, err := p.WorkflowFor(Overrides{Name: "photos", Class: "net:Net"})
	if err != nil || !strings.Contains(text, "label: animal") || !strings.Contains(text, "beats_baseline") {
		t.Errorf("error %v, workflow:\n%s", err, text)
	}
	if strings.Contains(text, "memory") {
		t.Errorf("the workflow fixes the memory of a step, which should follow from the model:\n%s", text)
	}
	if _, err := options.ForFiles("photos", map[string]int{"cat": 10}); err == nil {
		t.Error("a single class was accepted")
	}
}
