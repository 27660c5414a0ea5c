package model

import (
	"math/big"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/cespare/xxhash/v2"

	"github.com/weir-ml/weir/internal/text/canonical"
)

func TestPlainValueMergesSpellings(t *testing.T) {
	digits := strings.Repeat("1234567890", 30)
	for value, spellings := range map[string][]string{
		"7":                {"7", "7.0", "7.00", " 7 ", "7.", "\t7.0\r"},
		"-7":               {"-7", "-7.0"},
		"0.5":              {".5", "0.5", "0.500"},
		"-0.5":             {"-.5", "-0.5"},
		"0":                {"0", "-0", "0.0", "-0.00", ".0", "0.", "false", "False", "FALSE"},
		"1":                {"1", "1.0", "true", "True", "TRUE"},
		"10":               {"10", "10.0"},
		"9007199254740993": {"9007199254740993", "9007199254740993.0"}, // 2^53 + 1, which a float64 cannot represent
		digits:             {digits, digits + ".0"},
		"0.1":              {"0.1", "0.10"},
		// The same letter precomposed and decomposed, in UTF-8 and in Windows-1252.
		"Zürich":    {"Zürich", "Zu\u0308rich", "Z\xfcrich", " Zürich\u00a0", "Z\xfcrich\xa0"},
		"10 € – ab": {"10 € – ab", "10 \x80 \x96 ab"},
		// Strings that stay distinct.
		"": {"", "  "}, "01": {"01"}, "00": {"00"}, "01.0": {"01.0"}, "+7": {"+7"}, "7e0": {"7e0"}, "1,000": {"1,000"}, "1.2.3": {"1.2.3"},
		"-": {"-"}, ".": {"."}, "-.": {"-."}, "--7": {"--7"}, "-7-": {"-7-"}, "7.0a": {"7.0a"}, "yes": {"yes"}, "Yes": {"Yes"}, "tRUE": {"tRUE"}, "truE": {"truE"},
		"2026-03-12": {"2026-03-12"}, "10.0.0.1": {"10.0.0.1"}, "a.b": {"a.b"}, "７": {"７"},
	} {
		for _, spelling := range spellings {
			if got := PlainValue(spelling); got != value {
				t.Errorf("PlainValue(%q) = %q, want %q", spelling, got, value)
			}
		}
	}
}

// With math/big as the reference, two numbers have the same canonical form exactly if they are equal. PlainValue is
// also idempotent.
func TestPlainValueMatchesBigRationals(t *testing.T) {
	const seed = 11
	random := rand.New(rand.NewPCG(seed, 0))
	isPlain := regexp.MustCompile(`^-?((0|[1-9][0-9]*)(\.[0-9]*)?|\.[0-9]+)$`)
	numbers := map[string]string{} // values by their exact ratio
	for range 100_000 {
		text := make([]byte, 1+random.IntN(5))
		for i := range text {
			text[i] = "00012.-e\xfcT "[random.IntN(11)]
		}
		value := PlainValue(string(text))
		if twice := PlainValue(value); twice != value || !utf8.ValidString(value) {
			t.Fatalf("seed %d: PlainValue(%q) = %q, which maps to %q", seed, text, value, twice)
		}
		trimmed := strings.TrimSpace(string(text))
		if !isPlain.MatchString(trimmed) {
			if want := DecodeText(trimmed); value != strings.TrimSpace(want) {
				t.Fatalf("seed %d: PlainValue(%q) = %q, want it unchanged", seed, text, value)
			}
			continue
		}
		ratio, ok := new(big.Rat).SetString(trimmed)
		if !ok {
			t.Fatalf("%q is not a number", trimmed)
		}
		if known, seen := numbers[ratio.String()]; seen && known != value {
			t.Fatalf("seed %d: PlainValue(%q) = %q, but an equal number maps to %q", seed, text, value, known)
		}
		numbers[ratio.String()] = value
	}
	values := map[string]string{}
	for ratio, value := range numbers {
		if other, seen := values[value]; seen {
			t.Errorf("%s and %s are both %q", ratio, other, value)
		}
		values[value] = ratio
	}
}

func FuzzPlainValue(f *testing.F) {
	f.Add("7.0")
	f.Add("Z\xfcrich")
	f.Fuzz(func(t *testing.T, text string) {
		value := PlainValue(text)
		if again := PlainValue(value); again != value || !utf8.ValidString(value) || strings.TrimSpace(value) != value {
			t.Errorf("PlainValue(%q) = %q, which maps to %q", text, value, again)
		}
	})
}

// BenchmarkStringKey compares hashing the canonical form with hashing the raw string.
func BenchmarkStringKey(b *testing.B) {
	for name, text := range map[string]string{"code": "A123", "integer": "12345", "long": "Mozilla/5 0 (X11; Linux x86_64; rv:109)", "decimal": "7.0", "truth": "True", "accent": "Zürich"} {
		b.Run(name+"/plain", func(b *testing.B) {
			for b.Loop() {
				xxhash.Sum64String(canonical.Value(strings.TrimSpace(text)))
			}
		})
		b.Run(name+"/hash", func(b *testing.B) {
			for b.Loop() {
				xxhash.Sum64String(strings.TrimSpace(text))
			}
		})
	}
}
