package dataloader

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
)

func TestSkimmedTextsHaveTheNeededRecords(t *testing.T) {
	for _, flaw := range []string{"", "two lines", "windows-1252"} {
		files, random := new(memoryFiles), rand.New(rand.NewPCG(1, 2))
		d := ordersOf(files.add("1.csv", ordersCSV(random, 500, flaw)), files.add("2.csv", ordersCSV(random, 500, "")))
		parts, _ := divideToJSON(t, files.open, d, nil)
		read := func(skims bool) (needed [][]string, records, blank int) {
			needsNext := func() bool { return !skims || records%7 == 0 }
			if err := SkimTexts(t.Context(), files.open, parts.Train, []string{"bought", "city"}, needsNext, func(fields []string) error {
				if records%7 == 0 {
					needed = append(needed, slices.Clone(fields))
				} else if fields[0] == "" {
					blank++
				}
				records++
				return nil
			}); err != nil {
				t.Fatal(err)
			}
			return needed, records, blank
		}
		want, _, _ := read(false)
		if got, records, blank := read(true); !reflect.DeepEqual(got, want) || records != parts.Train.Records || blank == 0 {
			t.Errorf("%q: %d records, %d skimmed; got %q, want %q", flaw, records, blank, got, want)
		}
	}
}
