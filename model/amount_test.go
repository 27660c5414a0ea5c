package model

import (
	"strconv"
	"testing"
)

func TestAmountParsesCurrencies(t *testing.T) {
	for text, want := range map[string]string{
		"$1000.50": "1000.50", "$5": "5", "$ 5": "5", "5$": "5", "12,50 €": "12.50", "€12.50": "12.50", "£0.99": "0.99", "$.50": ".50", "¥1,234": "1234",
		"$1,234.50": "1234.50", "$85,000": "85000", "$1,234,567": "1234567", "€1.234,50": "1234.50", "€1.234.567": "1234567", "₹1,00,000.50": "100000.50",
		"-$5.25": "-5.25", "$-5.25": "-5.25", "($5.25)": "-5.25", "$0.125": "0.125", "$1234.567": "1234.567", "$3.4591": "3.4591",
		"12.5%": "12.5", "-3 %": "-3", "1.234%": "1.234",
		// Ambiguous, or not an amount.
		"%": "", "1,234%": "", "5%%": "", "$5%": "", "a%": "",
		"€1.234": "", "€1,234": "", "$1.234": "", "$1,23,4": "", "$1,2345.5": "", "$": "", "": "", "5": "", "five $": "", "$5$": "", "$1.2.3": "", "$--5": "",
		"$1e5": "", "$ 5 6": "", "US$5": "", "$5-6": "", "$,5,": "",
	} {
		if got := Amount(text); got != want {
			t.Errorf("Amount(%q) = %q, want %q", text, got, want)
		}
	}
}

func FuzzAmount(f *testing.F) {
	f.Add("$1,234.50")
	f.Add("(12,50 €)")
	f.Add("-%")
	f.Fuzz(func(t *testing.T, text string) {
		if number := Amount(text); number != "" {
			if _, err := strconv.ParseFloat(number, 32); err != nil && len(number) < 30 {
				t.Errorf("Amount(%q) = %q: %v", text, number, err)
			}
		}
	})
}
