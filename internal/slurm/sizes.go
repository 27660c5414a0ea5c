package slurm

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// sizeUnits are the powers of 1024, from the first.
const sizeUnits = "KMGTP"

// ParseSize reads a size such as 500, 4G or 1.5GB and returns bytes. A bare number counts mebibytes. Fractions are what sacct prints.
func ParseSize(text string) (uint64, error) {
	number := strings.TrimRight(text, "KMGTPBkmgtpb")
	unit := strings.ToUpper(text[len(number):])
	if unit == "" {
		unit = "M"
	}
	power := strings.IndexByte(sizeUnits, unit[0]) + 1
	count, err := strconv.ParseFloat(number, 64)
	bytes := math.Ldexp(count, 10*power)
	if err != nil || strings.Trim(number, "0123456789.") != "" || power == 0 || unit[1:] != "" && unit[1:] != "B" || bytes >= 1<<62 {
		return 0, fmt.Errorf("invalid size %q; use a number of megabytes, or a number with the suffix K, M, G or T", text)
	}
	return uint64(bytes), nil
}

// FormatSize writes memory as Slurm does: in mebibytes, or in a larger unit that holds it in halves, such as 4000M, 4G and 1.50G.
func FormatSize(bytes uint64) string { return formatExact(float64((bytes+1<<20-1)>>20), 'M') }

// FormatUsage writes memory that was measured, in the same way but from kibibytes.
func FormatUsage(bytes uint64) string { return formatExact(float64(bytes>>10), 'K') }

func formatExact(count float64, unit byte) string {
	at := strings.IndexByte(sizeUnits, unit)
	for ; count >= 1024 && math.Mod(count, 512) == 0 && at < len(sizeUnits)-1; at++ {
		count /= 1024
	}
	return formatCount(count, sizeUnits[at])
}

// FormatSizeIn writes a size in one of the units K, M, G, T and P.
func FormatSizeIn(bytes uint64, unit byte) string {
	return formatCount(math.Ldexp(float64(bytes), -10*(strings.IndexByte(sizeUnits, unit)+1)), unit)
}

func formatCount(count float64, unit byte) string {
	switch count {
	case 0:
		return "0"
	case math.Trunc(count):
		return fmt.Sprintf("%.0f%c", count, unit)
	}
	return fmt.Sprintf("%.2f%c", count, unit)
}
