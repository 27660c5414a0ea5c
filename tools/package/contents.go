package main

import (
	"bytes"
	"compress/gzip"
	"os"
	"path/filepath"
	"strings"
)

// file is one file of a release, with its path in the artifact.
type file struct {
	path    string
	content []byte
	mode    os.FileMode
}

// docDir holds the licenses in packages and images.
const docDir = "usr/share/doc/weir/"

// installed returns the files of a system package, except the binary, with their installation paths.
func (r release) installed(b binary) (files []file, err error) {
	add := func(path string, content []byte) { files = append(files, file{path, content, 0o644}) }
	add("/"+docDir+noticesFile, b.notices)
	for _, from := range []struct{ pattern, to string }{
		{filepath.Join(r.built, "man", "*.1"), "/usr/share/man/man1/"},
		{filepath.Join(r.built, "completions", "weir.bash"), "/usr/share/bash-completion/completions/"},
		{filepath.Join(r.built, "completions", "_weir"), "/usr/share/zsh/site-functions/"},
		{filepath.Join(r.built, "completions", "weir.fish"), "/usr/share/fish/vendor_completions.d/"},
		{filepath.Join(r.source, "deploy", "systemd", "*.service"), "/usr/lib/systemd/system/"},
		{filepath.Join(r.source, "LICENSE"), "/" + docDir},
	} {
		paths, err := filepath.Glob(from.pattern)
		if err != nil {
			return nil, err
		}
		for _, path := range paths {
			content, err := os.ReadFile(path)
			if err != nil {
				return nil, err
			}
			name := filepath.Base(path)
			switch {
			case strings.HasSuffix(name, ".1"):
				name, content = name+".gz", compress(content)
			case strings.HasSuffix(name, ".service"): // The units in the repository assume a manual installation.
				content = bytes.ReplaceAll(content, []byte("/usr/local/bin/"), []byte("/usr/bin/"))
			case name == "weir.bash":
				name = "weir"
			case name == "LICENSE":
				name = "copyright"
			}
			add(from.to+name, content)
		}
	}
	return files, nil
}

// compress gzips a man page without a timestamp, for reproducibility.
func compress(content []byte) []byte {
	var b bytes.Buffer
	w, _ := gzip.NewWriterLevel(&b, gzip.BestCompression) // the level is valid
	_, _ = w.Write(content)                               // writes to memory cannot fail
	_ = w.Close()
	return b.Bytes()
}
