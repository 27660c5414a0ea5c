package output

import (
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/weir-ml/weir/internal/apijson"
	"github.com/weir-ml/weir/internal/cli/progress"
)

// Enum is plain.Enum for a value in hand.
func Enum(value protoreflect.Enum) string { return apijson.Enum(value.Descriptor(), value.Number()) }

// Age says how long ago t was, in one unit.
func Age(t *timestamppb.Timestamp, now time.Time) string {
	if t == nil {
		return "-"
	}
	return Duration(now.Sub(t.AsTime())) + " ago"
}

// Duration formats d compactly for tables and progress lines.
func Duration(d time.Duration) string { return progress.Duration(d) }

// ShortDigest is how a digest is shown in tables.
func ShortDigest(digest string) string {
	if len(digest) > 12 {
		return digest[:12]
	}
	return digest
}

// OneLine makes a text fit for a line of its own: names of columns may have ends of lines in them. No text may steer the terminal.
func OneLine(text string) string {
	return strings.Join(strings.FieldsFunc(text, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) }), " ")
}

// MaxExcerpt is how much of a long text is shown beside others. Programs get all of it by -o json.
const MaxExcerpt = 200

// Excerpt is OneLine of no more than MaxExcerpt letters.
func Excerpt(text string) string { return Truncate(OneLine(text), MaxExcerpt) }

// Truncate shortens a text to some letters, of which the last one says so.
func Truncate(text string, most int) string {
	if letters := []rune(text); len(letters) > most {
		return string(letters[:most-1]) + "…"
	}
	return text
}

// ThreeDigits writes a number with three digits that count, and without an exponent.
func ThreeDigits(x float64) string {
	rounded, err := strconv.ParseFloat(fmt.Sprintf("%.3g", x), 64)
	if err != nil {
		return fmt.Sprint(x)
	}
	return strconv.FormatFloat(rounded, 'f', -1, 64)
}

// OrDash returns text, or "-" if it is empty.
func OrDash(text string) string {
	if text == "" {
		return "-"
	}
	return text
}

// Join returns a comma-separated list, or "-" if there are no names.
func Join(names []string) string { return OrDash(strings.Join(names, ", ")) }

// JoinFirst is commas for names of which there may be thousands.
func JoinFirst(names []string) string {
	const most = 5
	if len(names) <= most {
		return Join(names)
	}
	return fmt.Sprintf("%s and %d more", Join(names[:most-1]), len(names)-most+1)
}

// ShortJSON keeps a JSON value short enough for a column.
func ShortJSON(value string) string {
	const most = 40
	if value = strings.Trim(value, `"`); len(value) > most {
		return strings.ToValidUTF8(value[:most], "") + "…"
	}
	return value
}

// MaxTitle keeps names on the screen. Those of experiments may have 500 letters.
const MaxTitle = 60
