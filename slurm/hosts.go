package slurm

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
)

const (
	// MaxHosts limits the number of names that a host list expands to.
	MaxHosts = 1 << 16
	// maxHostBytes is the longest name that DNS allows.
	maxHostBytes = 253
	digits       = "0123456789"
)

// ExpandHosts expands a host list such as "login,gpu[01-03,7],rack[1-2]n[1-4]", preserving its order.
func ExpandHosts(list string) ([]string, error) {
	var hosts []string
	for _, pattern := range splitOutsideBrackets(list) {
		names, err := expandPattern(pattern, MaxHosts-len(hosts))
		if err != nil {
			return nil, fmt.Errorf("invalid host list %q: %w", list, err)
		}
		hosts = append(hosts, names...)
	}
	return hosts, nil
}

// splitOutsideBrackets splits at commas and white space, and drops empty parts.
func splitOutsideBrackets(list string) []string {
	var parts []string
	start, inBrackets := 0, false
	for i := 0; i <= len(list); i++ {
		switch {
		case i == len(list) || (!inBrackets && strings.IndexByte(", \t\n", list[i]) >= 0):
			if i > start {
				parts = append(parts, list[start:i])
			}
			start = i + 1
		case list[i] == '[' || list[i] == ']':
			inBrackets = list[i] == '['
		}
	}
	return parts
}

// expandPattern expands one element of a host list. It fails if there are more than limit names.
func expandPattern(pattern string, limit int) ([]string, error) {
	names := []string{""}
	for pattern != "" {
		prefix, rest, hasOpen := strings.Cut(pattern, "[")
		ranges, rest, hasClose := strings.Cut(rest, "]")
		if hasOpen != hasClose || strings.Contains(prefix, "]") {
			return nil, fmt.Errorf("unbalanced brackets in %q", pattern)
		}
		numbers := []string{""}
		if hasOpen {
			var err error
			if numbers, err = expandRanges(ranges); err != nil {
				return nil, err
			}
		}
		if len(names)*len(numbers) > limit {
			return nil, fmt.Errorf("more than %d names", MaxHosts)
		}
		expanded := make([]string, 0, len(names)*len(numbers))
		for _, name := range names {
			for _, number := range numbers {
				if len(name)+len(prefix)+len(number) > maxHostBytes {
					return nil, fmt.Errorf("a host name is longer than %d characters", maxHostBytes)
				}
				expanded = append(expanded, name+prefix+number)
			}
		}
		names, pattern = expanded, rest
	}
	return names, nil
}

// expandRanges expands the contents of brackets. The first number of each range sets its zero-padded width.
func expandRanges(ranges string) ([]string, error) {
	var numbers []string
	for part := range strings.SplitSeq(ranges, ",") {
		from, to, isRange := strings.Cut(part, "-")
		if !isRange {
			to = from
		}
		first, firstErr := strconv.ParseUint(from, 10, 32)
		last, lastErr := strconv.ParseUint(to, 10, 32)
		if cmp.Or(firstErr, lastErr) != nil || last < first || len(from) > maxHostBytes {
			return nil, fmt.Errorf("invalid range %q; use a form such as 01-16", part)
		}
		if uint64(len(numbers))+last-first >= MaxHosts {
			return nil, fmt.Errorf("more than %d names", MaxHosts)
		}
		for n := first; n <= last; n++ {
			numbers = append(numbers, fmt.Sprintf("%0*d", len(from), n))
		}
	}
	return numbers, nil
}

// splitHost splits the trailing number off a host name. number is "" if there is none or it exceeds 32 bits.
func splitHost(host string) (prefix, number string, value uint64) {
	prefix = strings.TrimRight(host, digits)
	value, err := strconv.ParseUint(host[len(prefix):], 10, 32)
	if err != nil {
		return host, "", 0
	}
	return prefix, host[len(prefix):], value
}

// CompareHosts compares names in natural order, in which n2 precedes n10.
func CompareHosts(a, b string) int {
	prefixA, _, valueA := splitHost(a)
	prefixB, _, valueB := splitHost(b)
	return cmp.Or(strings.Compare(prefixA, prefixB), cmp.Compare(valueA, valueB), strings.Compare(a, b))
}

// CompressHosts is the inverse of ExpandHosts. It preserves order, so only adjacent names share brackets.
func CompressHosts(hosts []string) string {
	var parts []string
	for len(hosts) > 0 {
		prefix, number, _ := splitHost(hosts[0])
		count := 1
		for ; number != "" && count < len(hosts); count++ {
			if next, number, _ := splitHost(hosts[count]); next != prefix || number == "" {
				break
			}
		}
		if count == 1 {
			parts = append(parts, hosts[0])
		} else {
			parts = append(parts, prefix+"["+compressNumbers(hosts[:count])+"]")
		}
		hosts = hosts[count:]
	}
	return strings.Join(parts, ",")
}

// compressNumbers formats the numbers of hosts with a common prefix as ranges.
func compressNumbers(hosts []string) string {
	var ranges []string
	for len(hosts) > 0 {
		prefix, first, value := splitHost(hosts[0])
		count := 1
		for count < len(hosts) && hosts[count] == fmt.Sprintf("%s%0*d", prefix, len(first), value+uint64(count)) {
			count++
		}
		if count > 1 {
			first += "-" + hosts[count-1][len(prefix):]
		}
		ranges, hosts = append(ranges, first), hosts[count:]
	}
	return strings.Join(ranges, ",")
}
