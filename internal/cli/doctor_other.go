//go:build !linux

package cli

func checkClock() finding { return finding{"clock", "ok", "managed by the operating system"} }
