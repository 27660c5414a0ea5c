package gateway

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
)

// maxLogBytes is the size at which the gateway's log is rotated. One older file is kept.
const maxLogBytes = 16 << 20

// rotateLog copies an oversized log to path+".1" and truncates it. The writer appends, so it can keep the file open.
// Lines written between the two operations are lost.
func rotateLog(path string) error {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) || err == nil && info.Size() <= maxLogBytes {
		return nil
	}
	if err != nil {
		return err
	}
	from, err := os.Open(path)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := os.OpenFile(path+".1", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(to, from)
	// Truncate even if the copy failed: on a full disk, the space matters more than the lines.
	return errors.Join(err, to.Close(), os.Truncate(path, 0))
}

// lastLine returns the last line of a log, or "" if it cannot be read.
func lastLine(path string) string {
	const longest = 4 << 10
	file, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer file.Close()
	end, _ := file.Seek(0, io.SeekEnd) // 0 if the file is not seekable
	content := make([]byte, min(end, longest))
	n, _ := file.ReadAt(content, end-int64(len(content))) // a partial read is good enough
	content = bytes.TrimSpace(content[:n])
	return string(content[bytes.LastIndexByte(content, '\n')+1:])
}
