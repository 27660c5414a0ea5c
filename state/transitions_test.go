package state

import "testing"

func TestEveryCommandHasATransition(t *testing.T) {
	fields := new(entry).ProtoReflect().Descriptor().Oneofs().ByName("command").Fields()
	for i := range fields.Len() {
		if _, known := transitions[fields.Get(i).Name()]; !known {
			t.Errorf("%s has no transition", fields.Get(i).Name())
		}
	}
	if len(transitions) != fields.Len() {
		t.Errorf("%d transitions for %d commands", len(transitions), fields.Len())
	}
}
