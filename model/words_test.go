package model

import (
	"slices"
	"testing"
)

func TestWordsTokenizesText(t *testing.T) {
	c, err := ParseCategory("words( message )")
	if err != nil || c.String() != "words(message)" || !c.IsList() {
		t.Fatalf("%v, %v", c, err)
	}
	keys := func(category, text string) []uint64 {
		schema := Schema{Edition: 2}
		categories, err := schema.ParseCategories([]string{category})
		if err != nil {
			t.Fatal(err)
		}
		k, err := BindCategories(categories, func(string) (int, error) { return 0, nil })
		if err != nil {
			t.Fatal(err)
		}
		if err := k.Set(0, text); err != nil {
			t.Fatal(err)
		}
		return slices.Clone(k.Values(0)[1:])
	}
	want := keys("words(message)", "call now it s free 10 times")
	if len(want) != 7 {
		t.Fatalf("%d words, want 7", len(want))
	}
	for _, text := range []string{"Call NOW! It's free, 10 times.", "  call…now--it's\tFREE\n(10) times"} {
		if got := keys("words(message)", text); !slices.Equal(got, want) {
			t.Errorf("%q has the words %v, want %v", text, got, want)
		}
	}
	// An accent may be a combining character, or a Windows-1252 byte.
	for _, text := range []string{"Z\u00dcRICH", "Zu\u0308rich", "Z\xfcrich"} {
		if got := keys("words(message)", text); !slices.Equal(got, keys("words(message)", "z\u00fcrich")) {
			t.Errorf("%q does not have the key of zürich", text)
		}
	}
	if got := keys("hash(words(message), 10)", "a b"); len(got) != 2 || got[0] >= 10 {
		t.Errorf("slots %v", got)
	}
	for _, wrong := range []string{"words()", `words(a, ";")`, "words(hour(a))", "hour(a) * words"} {
		if c, err := ParseCategory(wrong); err == nil && c.Terms[0].Words {
			t.Errorf("%q parses as %v", wrong, c)
		}
	}
}
