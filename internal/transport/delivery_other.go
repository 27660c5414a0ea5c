//go:build !linux

package transport

import (
	"syscall"
	"time"
)

func delivery(syscall.Conn) (acknowledged, unsent uint64, ok bool) { return 0, 0, false }

func minRoundTrip(syscall.Conn) time.Duration { return 0 }

func limitRate(syscall.Conn, float64) {}
