package model

import (
	"strings"

	"github.com/weir-ml/weir/internal/text/canonical"
)

// PlainValue returns the canonical form of a value. Category keys and class labels derive from it, so that 7 and 7.0
// are equal regardless of which program wrote them:
//
//	7  7.0  7.00  7.                  become 7; digits are compared as text, at any length
//	.5  0.5  0.50                     become 0.5
//	0  -0  0.0  false  False  FALSE   become 0
//	1  1.0  true  True  TRUE          become 1
//
// A number is an optional minus sign, digits and at most one point. All other strings stay distinct: 01, +7, 7e0,
// 1,000, yes. Surrounding spaces are trimmed, Unicode is normalized to NFC, and invalid UTF-8 is decoded by DecodeText.
func PlainValue(text string) string { return canonical.Value(strings.TrimSpace(text)) }

// DecodeText returns text as UTF-8. Invalid UTF-8 is decoded as Windows-1252, which spreadsheets on Windows write in
// Western Europe and the Americas. Natural text in that encoding is practically never valid UTF-8.
func DecodeText(text string) string { return canonical.DecodeText(text) }
