package raw

import "runtime/debug"

// ReturnGarbage gives unreachable memory back to the operating system now, if the caller has dropped buffers of about
// this many bytes and they are worth a garbage collection. A process that allocates nothing in its steady state would
// otherwise keep them for minutes, although its limit also has to cover shared memory and child processes.
func ReturnGarbage(bytes int) {
	const large = 64 << 20
	if bytes >= large {
		debug.FreeOSMemory()
	}
}
