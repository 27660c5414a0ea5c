// Package humanize formats numbers, sizes and durations for messages, and suggests corrections of mistyped names.
//
// Some of its output is stored in the replicated state, so the output of an existing function must not change.
package humanize

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Duration formats d in at most two units, such as "2 h 5 min".
func Duration(d time.Duration) string {
	switch {
	case d < time.Second:
		return fmt.Sprintf("%d ms", max(d, 0).Milliseconds())
	case d < 10*time.Second:
		return strings.TrimSuffix(fmt.Sprintf("%.1f", d.Seconds()), ".0") + " s"
	case d < time.Minute:
		return fmt.Sprintf("%.0f s", d.Seconds())
	case d < time.Hour:
		return twoUnits(d, time.Minute, "min", time.Second, "s")
	case d < 48*time.Hour:
		return twoUnits(d, time.Hour, "h", time.Minute, "min")
	}
	return twoUnits(d, 24*time.Hour, "days", time.Hour, "h")
}

// Seconds formats a time like Duration, but gives times below a second three digits, such as "0.46 ms".
func Seconds(s float64) string {
	if s < 0.9995 {
		return fmt.Sprintf("%.3g ms", 1000*s)
	}
	return Duration(time.Duration(s * float64(time.Second)))
}

func twoUnits(d, large time.Duration, largeName string, small time.Duration, smallName string) string {
	text := fmt.Sprintf("%d %s", d/large, largeName)
	if rest := d % large / small; rest > 0 {
		text += fmt.Sprintf(" %d %s", rest, smallName)
	}
	return text
}

// Count formats n with thousands separators, such as "1,234,567".
func Count[T int | uint64](n T) string {
	text := fmt.Sprint(n)
	for i := len(text) - 3; i > 0 && text[i-1] != '-'; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// Plural formats n with the matching form of a noun, such as "1 copy" or "2 copies".
func Plural(n int, singular, plural string) string {
	if n == 1 {
		return "1 " + singular
	}
	return fmt.Sprintf("%d %s", n, plural)
}

// Amount is Plural for a noun whose plural adds an s.
func Amount(n int, noun string) string { return Plural(n, noun, noun+"s") }

// Bytes formats a size in the largest binary unit that it fills, such as "512 B" or "1.5 GiB".
func Bytes(size uint64) string {
	if size < 1024 {
		return fmt.Sprintf("%d B", size)
	}
	value, unit := BinaryUnit(size)
	return fmt.Sprintf("%.1f %s", value, unit)
}

// BinaryUnit converts a size to the largest unit that it fills, from B to TiB.
func BinaryUnit(size uint64) (value float64, unit string) {
	value, units := float64(size), []string{"B", "KiB", "MiB", "GiB", "TiB"}
	for value >= 1024 && len(units) > 1 {
		value, units = value/1024, units[1:]
	}
	return value, units[0]
}

// ThreeDigits formats x with three significant digits and no exponent.
func ThreeDigits(x float64) string {
	rounded, err := strconv.ParseFloat(fmt.Sprintf("%.3g", x), 64)
	if err != nil {
		return fmt.Sprint(x)
	}
	return strconv.FormatFloat(rounded, 'f', -1, 64)
}

// List joins words as in a sentence, such as "a, b and c" for the conjunction "and".
func List(words []string, conjunction string) string {
	if len(words) < 2 {
		return strings.Join(words, "")
	}
	return strings.Join(words[:len(words)-1], ", ") + " " + conjunction + " " + words[len(words)-1]
}

// Excerpt returns text if it has at most limit bytes. Otherwise it returns the valid UTF-8 in the first limit bytes,
// followed by an ellipsis.
func Excerpt(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(text[:limit], "") + "…"
}

// Truncate shortens text to at most limit runes, the last of which is then an ellipsis.
func Truncate(text string, limit int) string {
	if runes := []rune(text); len(runes) > limit {
		return string(runes[:limit-1]) + "…"
	}
	return text
}
