package dataloader

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// Only features that lose significant precision as float32 are reported.
func TestPrecisionLossIsReported(t *testing.T) {
	var text strings.Builder
	text.WriteString("seconds,metres,latitude,year,number,constant,label\n")
	for i := range 200 {
		fmt.Fprintf(&text, "%d,%.2f,%.5f,%d,%d,1700000001,%d\n", 1_700_000_000+i*7, 5_334_567+float64(i)/100, 52+float64(i)/1000, 2000+i%20, 5_000_000+i%20, i%2)
	}
	var reported []string
	d := Description{Files: []File{writeFile(t, "a.csv", text.String())}, Label: "label", Holdout: 0.5}
	d.Coarse = func(column string, step float64) { reported = append(reported, fmt.Sprint(column, " ", step)) }
	load(t, d)
	if want := []string{"seconds 128", "metres 0.5"}; !slices.Equal(reported, want) {
		t.Errorf("reported %q, want %q", reported, want)
	}
}
