package enroll

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
)

// States of a finding.
const (
	OK      = "ok"
	Warning = "warning"
	Error   = "error"
	Unknown = "unknown"
)

const (
	// clockSkew is how far two clocks may be apart before somebody is told, and maxSkew before a machine is not let in: stores of the protocol
	// of S3 refuse requests from a quarter of an hour.
	clockSkew = 5 * time.Second
	maxSkew   = 10 * time.Minute
	// lowDisk is the space below which tasks soon fail.
	lowDisk = 5 << 30
	// storeTime is how long the store may take to write, read and delete a few bytes.
	storeTime = 10 * time.Second
)

// Machine is what can be looked at from the inside.
type Machine struct {
	Store blob.Store
	// Folders need space.
	Folders []string
	// Certificate is the one that it shows, or nil.
	Certificate *tls.Certificate
}

// Look examines a machine. clock is that of whoever asks, asked when the question came.
func (m Machine) Look(ctx context.Context, clock, asked time.Time) []*weirv1.Examined {
	findings := []*weirv1.Examined{LookAtClock(clock, asked), m.lookAtStore(ctx)}
	devices := make(map[uint64]bool)
	for _, folder := range m.Folders {
		if found := lookAtDisk(folder, devices); found != nil {
			findings = append(findings, found)
		}
	}
	if m.Certificate != nil && m.Certificate.Leaf != nil {
		findings = append(findings, lookAtIdentity(m.Certificate.Leaf.NotAfter, asked))
	}
	return findings
}

// LookAtClock compares the clock of a machine with that of another one.
func LookAtClock(theirs, ours time.Time) *weirv1.Examined {
	off := ours.Sub(theirs).Round(time.Second)
	if off.Abs() <= clockSkew {
		return &weirv1.Examined{Check: "clock", State: OK, Text: "in sync with the leader"}
	}
	found := &weirv1.Examined{Check: "clock", State: Warning, Text: fmt.Sprintf("%s %s the leader; enable NTP (timedatectl set-ntp true)", off.Abs(), aheadOrBehind(off))}
	if off.Abs() > maxSkew {
		found.State = Error
	}
	return found
}

func aheadOrBehind(off time.Duration) string {
	if off > 0 {
		return "ahead of"
	}
	return "behind"
}

func (m Machine) lookAtStore(ctx context.Context) *weirv1.Examined {
	if m.Store == nil {
		return &weirv1.Examined{Check: "store", State: Unknown, Text: "no blob store is configured"}
	}
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	key := "cluster/checks/" + rand.Text()
	began := time.Now()
	_, err := m.Store.Create(ctx, key, []byte("weir"))
	if err == nil {
		var content []byte
		if content, err = m.Store.Get(ctx, key, 64); err == nil && string(content) != "weir" {
			err = errors.New("the data read back differs from the data written")
		}
		err = errors.Join(err, m.Store.Delete(ctx, key))
	}
	if err != nil {
		return &weirv1.Examined{Check: "store", State: Error, Text: fmt.Sprintf("not usable from this machine: %v", err)}
	}
	return &weirv1.Examined{Check: "store", State: OK, Text: fmt.Sprintf("written, read and deleted in %s", time.Since(began).Round(time.Millisecond))}
}

// lookAtDisk returns nil for a file system that was looked at.
func lookAtDisk(folder string, seen map[uint64]bool) *weirv1.Examined {
	for info, err := os.Stat(folder); (err != nil || !info.IsDir()) && folder != filepath.Dir(folder); info, err = os.Stat(folder) {
		folder = filepath.Dir(folder)
	}
	var s unix.Statfs_t
	var device unix.Stat_t
	if err := errors.Join(unix.Statfs(folder, &s), unix.Stat(folder, &device)); err != nil {
		return &weirv1.Examined{Check: "disk", State: Error, Text: fmt.Sprintf("%s: %v", folder, err)}
	}
	if seen[uint64(device.Dev)] {
		return nil
	}
	seen[uint64(device.Dev)] = true
	free := s.Bavail * uint64(s.Bsize)
	found := &weirv1.Examined{Check: "disk", State: OK, Text: fmt.Sprintf("%.1f GiB free in %s", float64(free)/(1<<30), folder)}
	if free < lowDisk {
		found.State, found.Text = Warning, found.Text+"; free up disk space"
	}
	return found
}

func lookAtIdentity(expires, now time.Time) *weirv1.Examined {
	found := &weirv1.Examined{Check: "identity", State: OK, Text: "the certificate is valid until " + expires.Format("2006-01-02") + " and is renewed automatically"}
	if now.After(expires) {
		found.State, found.Text = Error, "the certificate expired on "+expires.Format("2006-01-02")+"; restart the agent to get a new one"
	}
	return found
}

// KnockAll connects to many doors at once.
func KnockAll(ctx context.Context, dial func(ctx context.Context, address string) (net.Conn, error), addresses []string) []*weirv1.Knock {
	knocks := make([]*weirv1.Knock, len(addresses))
	var knocking sync.WaitGroup
	for i, address := range addresses {
		knocking.Go(func() {
			number, err := Knock(ctx, dial, address)
			knocks[i] = &weirv1.Knock{Number: number}
			if err != nil {
				knocks[i].Problem = err.Error()
			}
		})
	}
	knocking.Wait()
	return knocks
}
