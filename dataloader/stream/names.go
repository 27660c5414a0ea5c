package stream

import (
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// components splits the name of a segment, without the parameters of a URL or the digest of a stored file.
func components(name string) []string {
	if strings.Contains(name, "://") {
		name, _, _ = strings.Cut(name, "?")
	} else if strings.HasPrefix(name, "stored:") {
		_, name, _ = strings.Cut(name, "/")
	}
	return strings.Split(name, "/")
}

// ShortNames returns the names of segments below the directory that they all share. It keeps key=value directories.
func ShortNames(segments []*weirv1.Segment) []string {
	if len(segments) == 0 {
		return nil
	}
	shared := components(segments[0].Name)
	for _, s := range segments {
		parts, n := components(s.Name), 0
		for n < min(len(shared), len(parts)-1) && parts[n] == shared[n] {
			n++
		}
		shared = shared[:n]
	}
	for len(shared) > 0 && strings.Contains(shared[len(shared)-1], "=") {
		shared = shared[:len(shared)-1]
	}
	names := make([]string, len(segments))
	for i, s := range segments {
		names[i] = strings.Join(components(s.Name)[len(shared):], "/")
	}
	return names
}

// Find returns the numbers of the segments that name selects. name is a segment number, or a name or glob that matches
// the end of a path. A plain name that matches several files is an error, since partitions often repeat their file names.
func Find(segments []*weirv1.Segment, name string) (numbers []uint64, err error) {
	depth, first := strings.Count(name, "/")+1, ""
	for _, s := range segments {
		parts := components(s.Name)
		end := strings.Join(parts[max(len(parts)-depth, 0):], "/")
		if matches, _ := path.Match(name, end); !matches && !slices.Contains([]string{end, s.Name, strconv.FormatUint(s.Number, 10)}, name) {
			continue
		}
		if first == "" {
			first = s.Name
		} else if s.Name != first && !strings.ContainsAny(name, "*?[") {
			return nil, fmt.Errorf("the segments %d and %d both have this name; add the directory, or use the number", numbers[0], s.Number)
		}
		numbers = append(numbers, s.Number)
	}
	return numbers, nil
}
