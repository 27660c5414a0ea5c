// Package python embeds the Python package in the binary: the runtimes for imported models, and the library that user
// commands import.
package python

import (
	"archive/zip"
	"bytes"
	"embed"
	"sync"
)

// Weir holds the source files of the Python package weir.
//
//go:embed weir/*.py weir/*/*.py weir/*/*/*.py
var Weir embed.FS

// Archive returns the package as a zip file that can be put on PYTHONPATH.
var Archive = sync.OnceValue(func() []byte {
	var content bytes.Buffer
	w := zip.NewWriter(&content)
	if err := w.AddFS(Weir); err != nil {
		panic("python: " + err.Error()) // in-memory I/O cannot fail
	}
	if err := w.Close(); err != nil {
		panic("python: " + err.Error())
	}
	return content.Bytes()
})
