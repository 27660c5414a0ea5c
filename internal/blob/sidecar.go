package blob

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path"
	"strings"
	"syscall"

	"github.com/weir-ml/weir/internal/host/checksum"
)

// sidecarDir has a small file with the checksum of each object, on a file system without extended attributes, such as NFSv3.
//
// A sidecar cannot be replaced atomically with its object, and earlier releases do not update it. It therefore names the
// version of the file that it describes. If it is stale, torn or missing, the object is unchecked, and not damaged.
const sidecarDir = "~checksums"

func sidecarOf(key string) string {
	name := sha256.Sum256([]byte(key))
	return fmt.Sprintf("%s/%x/%x", sidecarDir, name[:1], name[1:16])
}

// versionOf changes when a file is written or replaced.
func versionOf(file *os.File) string {
	info, err := file.Stat()
	if err != nil {
		return ""
	}
	return fmt.Sprintln(info.Sys().(*syscall.Stat_t).Ino, info.ModTime().UnixNano())
}

func (d *directory) writeSidecar(key string, file *os.File, sum checksum.Sum) {
	name := sidecarOf(key)
	if d.root.MkdirAll(path.Dir(name), 0o750) == nil {
		_ = d.root.WriteFile(name, []byte(string(sum)+" "+versionOf(file)), 0o640) // see sidecarDir
	}
}

func (d *directory) readSidecar(key string, file *os.File) checksum.Sum {
	content, _ := d.root.ReadFile(sidecarOf(key)) // see sidecarDir
	if sum, version, _ := strings.Cut(string(content), " "); version != "" && version == versionOf(file) {
		return checksum.Sum(sum)
	}
	return ""
}

// keepingSidecar calls touch, which changes the version of an object but not its content.
func (d *directory) keepingSidecar(key string, touch func() error) error {
	file, err := d.root.Open(key)
	if err != nil {
		return err
	}
	defer file.Close() // read-only
	if sum := d.readSidecar(key, file); sum != "" {
		defer d.writeSidecar(key, file, sum)
	}
	return touch()
}
