package kubernetes

import (
	"regexp"
	"strings"
)

// exceededQuota matches the error of the ResourceQuota admission plugin. The groups are lists such as
// "requests.cpu=2,requests.memory=1Gi".
var exceededQuota = regexp.MustCompile(`exceeded quota: \S+, requested: (\S+), used: \S*, limited: (\S+)`)

// waitsForQuota reports whether a pod that was forbidden with this message can be admitted later: either the usage of a
// new quota is not computed yet, or other pods use the quota. A pod that alone exceeds the quota never fits.
func waitsForQuota(message string) bool {
	match := exceededQuota.FindStringSubmatch(message)
	if match == nil {
		return strings.Contains(message, "exceeded quota") || strings.Contains(message, "status unknown for quota")
	}
	limits := quantities(match[2])
	for name, requested := range quantities(match[1]) {
		if limit, ok := limits[name]; ok && requested > limit {
			return false
		}
	}
	return true
}

func quantities(pairs string) map[string]float64 {
	parsed := make(map[string]float64)
	for pair := range strings.SplitSeq(pairs, ",") {
		name, value, _ := strings.Cut(pair, "=")
		parsed[name] = quantity(value)
	}
	return parsed
}
