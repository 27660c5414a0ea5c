package plugin

import (
	"bytes"
	"os"
	"strconv"
)

// PeakPrivateBytes returns the most memory that a process has used, without mapped files and shared memory. It returns
// 0 on a system without /proc.
func PeakPrivateBytes(pid int) uint64 {
	status, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status") // Missing fields count as 0.
	field := func(name string) uint64 {
		_, rest, _ := bytes.Cut(status, []byte("\n"+name+":"))
		number, _, _ := bytes.Cut(rest, []byte("kB"))
		kib, _ := strconv.ParseUint(string(bytes.TrimSpace(number)), 10, 64)
		return kib << 10
	}
	peak := field("VmHWM")
	return peak - min(peak, field("RssFile")+field("RssShmem"))
}
