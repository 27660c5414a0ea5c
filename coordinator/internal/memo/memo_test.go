package memo

import "testing"

func TestFullMapStartsOver(t *testing.T) {
	var m Map[string, int]
	m.Put("a", 1, 2)
	m.Put("b", 2, 2)
	if value, ok := m.Get("a"); !ok || value != 1 {
		t.Errorf("Get(a) = %d, %t within the limit, want 1, true", value, ok)
	}
	m.Put("c", 3, 2)
	if _, ok := m.Get("a"); ok {
		t.Error("a is still cached beyond the limit")
	}
	if value, ok := m.Get("c"); !ok || value != 3 {
		t.Errorf("Get(c) = %d, %t, want 3, true", value, ok)
	}
}
