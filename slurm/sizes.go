package slurm

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"
)

// sizeUnits lists the suffixes for 1024^1, 1024^2 and so on.
const sizeUnits = "KMGTP"

// ParseSize parses a size such as 500, 4G or 1.5GB and returns bytes. The default unit is MiB. Fractions are accepted
// because sacct prints them.
func ParseSize(text string) (uint64, error) {
	number := strings.TrimRight(text, "KMGTPBkmgtpb")
	unit := cmp.Or(strings.ToUpper(text[len(number):]), "M")
	power := strings.IndexByte(sizeUnits, unit[0]) + 1
	count, err := strconv.ParseFloat(number, 64)
	bytes := math.Ldexp(count, 10*power)
	if err != nil || strings.Trim(number, "0123456789.") != "" || power == 0 || (unit[1:] != "" && unit[1:] != "B") || bytes >= 1<<62 {
		return 0, fmt.Errorf("invalid size %q; use a number of megabytes, or a number with the suffix K, M, G or T", text)
	}
	return uint64(bytes), nil
}

// FormatSize formats a memory size as Slurm does: in MiB, or in the largest unit of which it is a multiple of one half,
// such as 4000M, 4G or 1.50G.
func FormatSize(bytes uint64) string { return formatExact(float64((bytes+1<<20-1)>>20), 'M') }

// FormatUsage is like FormatSize for measured memory, whose smallest unit is KiB.
func FormatUsage(bytes uint64) string { return formatExact(float64(bytes>>10), 'K') }

func formatExact(count float64, unit byte) string {
	i := strings.IndexByte(sizeUnits, unit)
	for ; count >= 1024 && math.Mod(count, 512) == 0 && i < len(sizeUnits)-1; i++ {
		count /= 1024
	}
	return formatCount(count, sizeUnits[i])
}

// FormatSizeIn formats a size in one of the units K, M, G, T and P.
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
