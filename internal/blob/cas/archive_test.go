package cas_test

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/blob/cas"
)

func TestArchiveRoundTrip(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	for name, mode := range map[string]os.FileMode{"run.sh": 0o755, "with a space/straße/数据.csv": 0o640, "locked/in": 0o400, "left out": 0o600} {
		path := filepath.Join(from, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(name), mode); err != nil {
			t.Fatal(err)
		}
	}
	for _, err := range []error{
		os.Mkdir(filepath.Join(from, "empty"), 0o700),
		os.Symlink("with a space/nothing here", filepath.Join(from, "link")),
		os.Chmod(filepath.Join(from, "locked"), 0o500),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { // Only root could delete the read-only directories.
		for _, dir := range []string{from, to} {
			_ = os.Chmod(filepath.Join(dir, "locked"), 0o700)
		}
	})
	names, err := cas.ListTree(from)
	if err != nil {
		t.Fatal(err)
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name == "left out" })
	var packed, repacked bytes.Buffer
	if err := cas.Archive(&packed, from, names); err != nil {
		t.Fatal(err)
	}
	if err := cas.Unpack(bytes.NewReader(packed.Bytes()), to); err != nil {
		t.Fatal(err)
	}
	if err := cas.Archive(&repacked, to, nil); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(packed.Bytes(), repacked.Bytes()) {
		t.Error("the directory changed in the round trip")
	}
	if info, err := os.Stat(filepath.Join(to, "run.sh")); err != nil || info.Mode() != 0o755 {
		t.Errorf("%v, %v", info, err)
	}
}

func TestUnpackRejectsPathTraversal(t *testing.T) {
	outside := t.TempDir()
	for _, entries := range [][]tar.Header{
		{{Name: "../x", Typeflag: tar.TypeReg}},
		{{Name: filepath.Join(outside, "x"), Typeflag: tar.TypeReg}},
		{{Name: "link", Typeflag: tar.TypeSymlink, Linkname: outside}, {Name: "link/x", Typeflag: tar.TypeReg}},
		{{Name: "x", Typeflag: tar.TypeLink, Linkname: "/etc/passwd"}},
	} {
		var packed bytes.Buffer
		w := tar.NewWriter(&packed)
		for _, entry := range entries {
			if err := w.WriteHeader(&entry); err != nil {
				t.Fatal(err)
			}
		}
		dir := filepath.Join(t.TempDir(), "inside")
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := cas.Unpack(&packed, dir); err == nil {
			t.Errorf("Unpack accepted %+v", entries)
		}
		for _, path := range []string{filepath.Join(dir, "../x"), filepath.Join(outside, "x")} {
			if _, err := os.Lstat(path); err == nil {
				t.Errorf("%+v wrote %s", entries, path)
			}
		}
	}
}

func TestOnlyArchiveRemainingSkipsMissingFiles(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "train.py"), []byte("pass"), 0o644); err != nil {
		t.Fatal(err)
	}
	names := []string{"train.py", "train.py~"}
	var got, want bytes.Buffer
	if err := errors.Join(cas.ArchiveRemaining(&got, dir, names), cas.Archive(&want, dir, nil)); err != nil || !bytes.Equal(got.Bytes(), want.Bytes()) {
		t.Errorf("a missing file changed the archive: %v", err)
	}
	if err := cas.Archive(io.Discard, dir, names); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Archive with a missing file: got %v, want ErrNotExist", err)
	}
}
