package code

import (
	"archive/tar"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

const (
	// maxArchives bounds the versions of one code directory that a comparison reads.
	maxArchives = 8
	// maxFiles bounds the differing files that it lists for one code directory.
	maxFiles = 50
)

// Opener returns the content of a stored archive.
type Opener func(digest string) (io.Reader, error)

// Compare returns rows for the commits and the code files in which runs differ. all includes equal commits. isLock selects the
// entries of Run.code that are not archives.
func Compare(runs []*weirv1.Run, all bool, isLock func(name string) bool, open Opener) (rows []*weirv1.ComparedSetting) {
	commits := make([]string, len(runs))
	archives := make(table) // by code directory
	for i, run := range runs {
		commits[i] = Commit(run)
		for _, folder := range run.GetCode() {
			if !isLock(folder.GetName()) {
				archives.set(folder.GetName(), i, len(runs), folder.GetContent().GetDigest())
			}
		}
	}
	if numCommits := len(distinct(commits)); numCommits > 1 || (all && numCommits > 0) {
		rows = append(rows, newRow("git commit", commits))
	}
	for _, dir := range slices.Sorted(maps.Keys(archives)) {
		if len(distinct(archives[dir])) < 2 {
			continue
		}
		files, err := compareArchives(dir, archives[dir], open)
		if err != nil {
			files = []*weirv1.ComparedSetting{newRow(path.Clean(dir)+"/ (files not compared)", archives[dir])}
		}
		rows = append(rows, files...)
	}
	return rows
}

// compareArchives returns the files that differ between the runs that have the code directory dir.
func compareArchives(dir string, digests []string, open Opener) (rows []*weirv1.ComparedSetting, err error) {
	versions := distinct(digests)
	if len(versions) > maxArchives {
		return nil, errors.New("too many versions")
	}
	files := make(table) // a column for each version
	for i, digest := range versions {
		archive, err := open(digest)
		if err == nil {
			err = hashFiles(archive, func(name, sum string) { files.set(name, i, len(versions), sum) })
		}
		if err != nil {
			return nil, err
		}
	}
	maps.DeleteFunc(files, func(_ string, sums []string) bool { return slices.Min(sums) == slices.Max(sums) })
	for _, name := range slices.Sorted(maps.Keys(files)) {
		values := make([]string, len(digests))
		if len(rows) == maxFiles {
			return append(rows, newRow(fmt.Sprintf("and %d more", len(files)-maxFiles), values)), nil
		}
		for i, digest := range digests {
			if digest != "" {
				values[i] = files[name][slices.Index(versions, digest)]
			}
		}
		rows = append(rows, newRow(path.Join(dir, name), values))
	}
	return rows, nil
}

// hashFiles calls found with the abbreviated SHA-256 of each file of an archive. The content of a link is its target.
func hashFiles(archive io.Reader, found func(name, sum string)) error {
	for r := tar.NewReader(archive); ; {
		header, err := r.Next()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		sum := sha256.New()
		sum.Write([]byte(header.Linkname))
		if _, err := io.Copy(sum, r); err != nil {
			return err
		}
		if header.Typeflag != tar.TypeDir {
			found(strings.ToValidUTF8(header.Name, "?"), fmt.Sprintf("%.6x", sum.Sum(nil)))
		}
	}
}

// table has rows of equal width by name.
type table map[string][]string

func (t table) set(name string, column, width int, value string) {
	if t[name] == nil {
		t[name] = make([]string, width)
	}
	t[name][column] = value
}

// distinct returns the distinct values that are not empty.
func distinct(values []string) []string {
	sorted := slices.Compact(slices.Sorted(slices.Values(values)))
	return slices.DeleteFunc(sorted, func(value string) bool { return value == "" })
}

func newRow(name string, values []string) *weirv1.ComparedSetting {
	return &weirv1.ComparedSetting{Name: name, Label: name, Values: values}
}
