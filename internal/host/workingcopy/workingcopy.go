// Package workingcopy tracks Python code that a process imports through an editable install, from outside its recorded code.
// The process lists such modules in a report file; see python/weir/startup/weir_editable.py. This package reads that file,
// and detects later changes to the modules. Start with Read.
package workingcopy

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// The variables that configure a Python process.
const (
	// CodeVariable names the directory with the recorded code.
	CodeVariable = "WEIR_CODE"
	// ReportVariable names the report file. Each line has a module, a tab and a path.
	ReportVariable = "WEIR_WORKING_COPIES"
)

const (
	maxReportBytes = 8 << 10
	maxEntries     = 50_000   // below one package
	maxHashedBytes = 16 << 20 // of one file; its size stands for the rest
)

// Import is a package or module from a working copy.
type Import struct {
	Module string
	// Path is the directory of a package, or the file of a module.
	Path string
}

// Read returns the distinct imports in a report, in order. It skips lines that are incomplete or invalid.
func Read(report io.ReaderAt) (imports []Import) {
	content, _ := io.ReadAll(io.NewSectionReader(report, 0, maxReportBytes)) // After an error, the complete lines still count.
	for line := range strings.Lines(strings.ToValidUTF8(string(content), "?")) {
		line, isComplete := strings.CutSuffix(line, "\n")
		module, path, _ := strings.Cut(line, "\t")
		if found := (Import{module, path}); isComplete && filepath.IsAbs(path) && !slices.Contains(imports, found) {
			imports = append(imports, found)
		}
	}
	return imports
}

// IsNative reports whether a file is a compiled library.
func IsNative(name string) bool {
	return filepath.Ext(name) == ".so" || filepath.Ext(name) == ".dylib"
}

// Files returns the regular files at or below root, apart from hidden files and bytecode. It follows links to files.
func Files(root string) (paths []string, err error) {
	if info, err := os.Stat(root); err == nil && info.IsDir() {
		root += string(filepath.Separator) // WalkDir would not enter a directory that is itself a link.
	}
	numEntries := 0
	err = filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		numEntries++
		if numEntries > maxEntries {
			return fmt.Errorf("%s has more than %d files", root, maxEntries)
		}
		isSkipped := strings.HasPrefix(entry.Name(), ".") || entry.Name() == "__pycache__"
		if isSkipped && entry.IsDir() {
			return fs.SkipDir
		}
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && !isSkipped {
			paths = append(paths, path)
		}
		return nil
	})
	return paths, err
}

// Fingerprint identifies the content of the modules at or below root. It returns "" if they cannot be read.
func Fingerprint(root string) string {
	paths, err := Files(root)
	if err != nil {
		return ""
	}
	sum := sha256.New()
	for _, path := range paths {
		if filepath.Ext(path) != ".py" && !IsNative(path) {
			continue
		}
		fmt.Fprintln(sum, strings.TrimPrefix(path, root))
		if err := hashFile(sum, path); err != nil {
			return ""
		}
	}
	return fmt.Sprintf("%.8x", sum.Sum(nil))
}

func hashFile(sum io.Writer, path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	info, err := file.Stat()
	if err == nil {
		fmt.Fprintln(sum, info.Size())
		_, err = io.Copy(sum, io.LimitReader(file, min(info.Size(), maxHashedBytes)))
	}
	return errors.Join(err, file.Close())
}
