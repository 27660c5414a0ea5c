package sqlquery

import (
	"fmt"
	"math/big"
	"strings"
	"testing"
)

// Whichever type is inferred, an integer near the limit of a float64 or an int64 must come out as it went in.
func TestInferredTypesRoundNoInteger(t *testing.T) {
	var names, integers []string
	for _, bits := range []uint{31, 53, 63, 64} {
		for offset := range int64(3) {
			x := new(big.Int).Lsh(big.NewInt(1), bits)
			x.Add(x, big.NewInt(offset-1))
			integers = append(integers, x.String(), "-"+x.String())
		}
	}
	for i := range integers {
		names = append(names, fmt.Sprint("c", i))
	}
	for _, other := range []string{"1", "0.5"} {
		lines := []string{strings.Join(names, ","), strings.Join(integers, ","), other + strings.Repeat(","+other, len(names)-1)}
		tables := writeTables(t, map[string]string{"numbers.csv": strings.Join(lines, "\n")})
		got, err := run(t.Context(), t, Query{Text: "SELECT * FROM numbers", Tables: tables})
		if err != nil {
			t.Fatal(err)
		}
		for i, want := range integers {
			if text := got.records[0][i]; strings.TrimSuffix(text, ".0") != want {
				t.Errorf("beside %s, %s became the %s %s", other, want, Type(got.fields[i]), text)
			}
		}
	}
}

func TestCodesAmongNumbersAreTextWithAWarning(t *testing.T) {
	for values, want := range map[string]string{
		"98 05 840":      `leading zero or plus sign of "05"`,
		"98 +5 8.5":      `leading zero or plus sign of "+5"`,
		"98 05 840 7 -x": `"-x" is not a number`,
		"98 05 07":       "", // mostly codes
	} {
		tables := writeTables(t, map[string]string{"stock.csv": "units\n" + strings.Join(strings.Fields(values), "\n")})
		got, err := run(t.Context(), t, Query{Text: "SELECT max(units) AS most FROM stock", Tables: tables})
		if err != nil {
			t.Fatal(err)
		}
		warning := strings.Join(got.warnings, "\n")
		if got.fields[0].Storage != textType.Storage || !strings.Contains(warning, want) || (warning == "") != (want == "") {
			t.Errorf("%s: got the type %s and the warning %q, want text and %q", values, Type(got.fields[0]), warning, want)
		}
	}
}
