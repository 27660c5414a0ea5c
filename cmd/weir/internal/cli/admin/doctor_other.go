//go:build !linux

package admin

func checkClock() finding { return finding{"clock", "ok", "managed by the operating system"} }
