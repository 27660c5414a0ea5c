package model

import (
	"fmt"
	"testing"

	"github.com/cespare/xxhash/v2"
)

func TestSeveralSpellingsAreCounted(t *testing.T) {
	for _, values := range []int{10, 3000, 1_000_000} {
		var s Spellings
		add := func(text string) { s.seen.Add(xxhash.Sum64String(PlainValue(text)), text, PlainValue(text)) }
		for i := range values {
			add(fmt.Sprint(i))
		}
		for i := range values / 2 {
			add(fmt.Sprintf("%d.0", i))
			add(fmt.Sprintf("%d.0", i))
			add(fmt.Sprintf("a%d", i))
		}
		got, example := s.Several()
		want := values / 2
		if (values < MaxVocabulary/2 && got != want) || got < want*9/10 || got > want*11/10 {
			t.Errorf("%d of %d values have several spellings, want %d", got, values, want)
		}
		if PlainValue(example[0]) != PlainValue(example[1]) || example[0] == example[1] {
			t.Errorf("example %q", example)
		}
	}
}
