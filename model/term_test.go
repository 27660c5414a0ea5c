package model

import (
	"fmt"
	"slices"
	"testing"
)

// Two fields have the same key exactly if they have the same display name.
func TestTermKeysMatchDisplayNames(t *testing.T) {
	for text, names := range map[string]map[string]string{
		"minute(x)":    {"2001-02-14 21:55": "55", "2001/02/14 20:55": "55", "2001-02-14": "0"},
		"day(x)":       {"2001-02-14 21:55": "14", "2002-03-14": "14", "": "(missing)"},
		"year(x)":      {"2001-02-14 21:55": "2001", "1969-12-31": "1969"},
		"dayofyear(x)": {"2001-02-14 21:55": "45", "2000-12-31": "366"},
		"bucket(x, 18, 25, 35.5)": {
			"-1e300": "< 18", "17.9": "< 18", "18": "[18, 25)", "24": "[18, 25)", "25.0": "[25, 35.5)", "35.5": ">= 35.5", "1e300": ">= 35.5", "": "(missing)",
		},
		"log(x)": {
			"1": "[1, 2)", "1.99": "[1, 2)", "2": "[2, 4)", "1000": "[512, 1024)", "0.3": "[0.25, 0.5)", "0": "0", "-0": "0", "-1": "(-2, -1]", "-3": "(-4, -2]", "": "(missing)",
		},
		"vocabulary(x, Rome, 12)": {"Rome": "Rome", " 12 ": "12", "Oslo": "(other)", "rome": "(other)", "": "(missing)"},
	} {
		categories, err := ParseCategories([]string{text})
		if err != nil {
			t.Fatal(err)
		}
		keys, err := BindCategories(categories, func(string) (int, error) { return 0, nil })
		if err != nil {
			t.Fatal(err)
		}
		known := map[string]uint64{}
		for field, want := range names {
			if got, err := namesOf(categories[0], []string{field}); err != nil || !slices.Equal(got, []string{want}) {
				t.Errorf("%s of %q is %q, %v; want %q", text, field, got, err, want)
			}
			key, _, err := keys.Read(nil, []string{field})
			if err != nil {
				t.Fatal(err)
			}
			if previous, seen := known[want]; seen && previous != key[0] {
				t.Errorf("%s: %q has key %x, but another field named %s has %x", text, field, key, want, previous)
			}
			known[want] = key[0]
		}
		distinct := map[uint64]bool{}
		for _, key := range known {
			distinct[key] = true
		}
		if len(distinct) != len(known) {
			t.Errorf("%s: %d values have %d keys", text, len(known), len(distinct))
		}
	}
}

func TestHashUsesGivenNumberOfBuckets(t *testing.T) {
	keys := bindKeys(t, "hash(user, 8)", "hash(each(genres), 8)", "each(genres)")
	seen := map[uint64]bool{}
	for i := range 1000 {
		all, _, err := keys.Read(nil, []string{fmt.Sprint(i), "", ""})
		if err != nil || len(all) != 1 {
			t.Fatalf("%x, %v", all, err)
		}
		seen[all[0]] = true
	}
	if len(seen) != 8 {
		t.Errorf("%d keys, want 8", len(seen))
	}
	all, _, err := keys.Read(nil, []string{"", "a|b", ""})
	if err != nil || !slices.Equal(keys.AppendCounts(nil), []uint32{1, 2, 2}) || seen[all[0]] {
		t.Errorf("%x, %v: want a key for the missing value and one for each value of the lists", all, err)
	}
}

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
