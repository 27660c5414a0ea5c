package dataloader

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/edition/encoding"
)

// sortFiles returns the files in the order in which their records are numbered.
func sortFiles(files []File, e edition.Edition) ([]File, error) {
	files = slices.Clone(files)
	slices.SortFunc(files, func(a, b File) int {
		if e.Has(encoding.NumbersInNames) {
			if order := compareNames(a.Path, b.Path); order != 0 {
				return order
			}
		}
		return cmp.Compare(a.Path, b.Path)
	})
	return joinLabels(files)
}

// orderedFiles returns Files in the order in which their records are numbered.
func (d Description) orderedFiles() ([]File, error) {
	if d.Ordered {
		return joinLabels(slices.Clone(d.Files))
	}
	return sortFiles(d.Files, d.Edition)
}

// commonFormat returns the format of the files, or an error if they differ.
func commonFormat(files []File) (string, error) {
	first, err := files[0].format()
	if err != nil {
		return "", fmt.Errorf("data: %w", err)
	}
	for _, f := range files {
		switch format, err := f.format(); {
		case err != nil:
			return "", fmt.Errorf("data: %w", err)
		case format != first:
			return "", fmt.Errorf("data: %s and %s have different formats", files[0].Path, f.Path)
		}
	}
	return first, nil
}

// idxName matches the name of an IDX file and captures its number of dimensions.
var idxName = regexp.MustCompile(`idx([1-4])-ubyte(\.gz)?$`)

// isLabelFile reports whether path names an IDX label file rather than an image file.
func isLabelFile(path string) bool {
	match := idxName.FindStringSubmatch(baseName(path))
	return match != nil && match[1] == "1"
}

// labelPath returns the path of the label file that belongs to an IDX image file.
func labelPath(path string) (string, error) {
	name := baseName(path)
	pos := strings.LastIndex(name, "images")
	if pos < 0 {
		return "", fmt.Errorf("data: no label file found for %s; name the files …images-idx3-ubyte and …labels-idx1-ubyte", path)
	}
	labels := name[:pos] + "labels" + name[pos+len("images"):]
	dimensionsPos := idxName.FindStringSubmatchIndex(labels)[2]
	labels = labels[:dimensionsPos] + "1" + labels[dimensionsPos+1:]
	dir := strings.LastIndex(path, name)
	return path[:dir] + labels + path[dir+len(name):], nil
}

// joinLabels attaches a label file to every IDX image file: the one in files if the run recorded both, or else the one
// in the same directory. Files of other formats are unchanged.
func joinLabels(files []File) ([]File, error) {
	labels := make(map[string]File)
	var joined []File
	for _, f := range files {
		if isLabelFile(f.Path) {
			labels[f.Path] = f
		} else {
			joined = append(joined, f)
		}
	}
	for i, f := range joined {
		if f.Labels != nil || !idxName.MatchString(baseName(f.Path)) { // Prepare may have joined them already.
			continue
		}
		path, err := labelPath(f.Path)
		if err != nil {
			return nil, err
		}
		found, isListed := labels[path]
		if !isListed {
			found = File{Path: path}
		}
		joined[i].Labels = &found
		delete(labels, path)
	}
	for _, f := range files {
		if _, isUnpaired := labels[f.Path]; isUnpaired {
			return nil, fmt.Errorf("data: %s contains only labels; specify the image file too", f.Path)
		}
	}
	return joined, nil
}

// compareNames compares names in natural order, so that f9 sorts before f10.
func compareNames(a, b string) int {
	isDigit := func(r rune) bool { return r >= '0' && r <= '9' }
	for a != "" && b != "" {
		wordA := strings.IndexFunc(a, isDigit)
		wordB := strings.IndexFunc(b, isDigit)
		if wordA < 0 || wordB < 0 || a[:wordA] != b[:wordB] {
			break
		}
		a, b = strings.TrimLeft(a[wordA:], "0"), strings.TrimLeft(b[wordB:], "0")
		restA := strings.TrimLeftFunc(a, isDigit)
		restB := strings.TrimLeftFunc(b, isDigit)
		numberA, numberB := a[:len(a)-len(restA)], b[:len(b)-len(restB)]
		if numberA != numberB {
			return cmp.Or(cmp.Compare(len(numberA), len(numberB)), cmp.Compare(numberA, numberB))
		}
		a, b = restA, restB
	}
	return cmp.Compare(a, b)
}
