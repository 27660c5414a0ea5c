package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/goreleaser/nfpm/v2"
	_ "github.com/goreleaser/nfpm/v2/deb" // This package and the next register themselves.
	"github.com/goreleaser/nfpm/v2/files"
	_ "github.com/goreleaser/nfpm/v2/rpm"
)

func (r release) deb(p platform, b binary) error {
	return r.systemPackage("deb", r.artifactPath(p, b, ".deb"), p, b)
}

func (r release) rpm(p platform, b binary) error {
	return r.systemPackage("rpm", r.artifactPath(p, b, ".rpm"), p, b)
}

// systemPackage writes a deb or rpm package. Installing it starts no service, because the units need configuration
// first.
func (r release) systemPackage(kind, path string, p platform, b binary) error {
	installed, err := r.installed(b)
	if err != nil {
		return err
	}
	staged, err := os.MkdirTemp("", "weir-package-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(staged)
	contents := files.Contents{
		{Source: b.path, Destination: "/usr/bin/weir", FileInfo: &files.ContentFileInfo{Mode: 0o755, MTime: r.commitTime}},
		{Destination: "/etc/weir", Type: files.TypeDir, FileInfo: &files.ContentFileInfo{Mode: 0o750, MTime: r.commitTime}},
	}
	for _, f := range installed {
		source := filepath.Join(staged, strings.ReplaceAll(f.path, "/", "_"))
		if err := os.WriteFile(source, f.content, 0o600); err != nil {
			return err
		}
		contents = append(contents, &files.Content{
			Source: source, Destination: f.path, FileInfo: &files.ContentFileInfo{Mode: f.mode, MTime: r.commitTime},
		})
	}
	description := "Fault-tolerant training, evaluation and serving of ML models.\nOne binary provides the coordinator, the agent and the CLI."
	relations := nfpm.Overridables{Contents: contents, Conflicts: []string{cloudsName}}
	scripts := filepath.Join(r.source, "tools", "package", "scripts")
	relations.Scripts = nfpm.Scripts{
		PostInstall: filepath.Join(scripts, "postinstall"),
		PreRemove:   filepath.Join(scripts, "preremove"),
		PostRemove:  filepath.Join(scripts, "postremove"),
	}
	if b.name() == cloudsName {
		description += "\nThis build also supports Google Cloud Storage and Azure Blob Storage."
		relations.Conflicts = []string{leanName}
	}
	if kind == "deb" { // Replaces lets dpkg swap the two builds. With rpm, every upgrade would swap them.
		relations.Replaces = relations.Conflicts
	}
	info := nfpm.WithDefaults(&nfpm.Info{
		Name: b.name(), Arch: p.goarch, Platform: p.goos, Version: r.version, VersionSchema: "none",
		Release: r.commitTime.Format("20060102150405"), // Builds of one version upgrade each other in order.
		Section: "science", Priority: "optional", Maintainer: "Weir <weir@localhost>", License: "Apache-2.0", MTime: r.commitTime, DisableGlobbing: true,
		Description: description, Overridables: relations,
	})
	if err := nfpm.PrepareForPackager(info, kind); err != nil {
		return err
	}
	packager, err := nfpm.Get(kind)
	if err != nil {
		return err
	}
	return create(path, func(w io.Writer) error { return packager.Package(info, w) })
}
