//go:build !linux

package transport

import "syscall"

func delivery(syscall.Conn) (acknowledged, unsent uint64, ok bool) { return 0, 0, false }
