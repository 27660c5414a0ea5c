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
	"github.com/weir-ml/weir/internal/blob/hang"
)

// States of a diagnostic result.
const (
	OK      = "ok"
	Warning = "warning"
	Error   = "error"
	Unknown = "unknown"
)

const (
	// Clock skew above warnSkew causes a warning. A machine with skew above maxSkew is not admitted, because
	// S3-compatible stores reject requests at 15 minutes of skew.
	warnSkew = 5 * time.Second
	maxSkew  = 10 * time.Minute
	// lowDiskBytes is the free space below which tasks are likely to fail soon.
	lowDiskBytes = 5 << 30
	// storeTimeout limits the blob store check.
	storeTimeout = 10 * time.Second
)

// Machine holds the local resources that Diagnose checks.
type Machine struct {
	Store blob.Store
	// StoreKeys is the digest of the machine's keys for the store, if they must equal the leader's.
	StoreKeys string
	// Dirs are checked for free disk space.
	Dirs []string
	// Certificate is the machine's certificate, or nil.
	Certificate *tls.Certificate
}

// Diagnose checks the machine's clock, blob store access, disk space and certificate. received is the local time at which the
// request arrived.
func (m Machine) Diagnose(ctx context.Context, request *weirv1.Examination, received time.Time) []*weirv1.Examined {
	findings := []*weirv1.Examined{CheckClock(request.GetClock().AsTime(), received), m.checkStore(ctx, request.GetStoreMarker())}
	if m.StoreKeys != "" && request.GetStoreKeys() != "" && m.StoreKeys != request.GetStoreKeys() {
		findings = append(findings, &weirv1.Examined{Check: "keys", State: Warning, Text: otherKeys})
	}
	devices := make(map[uint64]bool)
	for _, dir := range m.Dirs {
		if result := checkDisk(dir, devices); result != nil {
			findings = append(findings, result)
		}
	}
	if m.Certificate != nil && m.Certificate.Leaf != nil {
		findings = append(findings, checkCertificate(m.Certificate.Leaf.NotAfter, received))
	}
	return findings
}

// CheckClock reports the skew of a machine's clock, local, relative to the leader's clock, remote.
func CheckClock(remote, local time.Time) *weirv1.Examined {
	skew := local.Sub(remote).Round(time.Second)
	if skew.Abs() <= warnSkew {
		return &weirv1.Examined{Check: "clock", State: OK, Text: "in sync with the leader"}
	}
	result := &weirv1.Examined{
		Check: "clock", State: Warning, Text: fmt.Sprintf("%s %s the leader; enable NTP (timedatectl set-ntp true)", skew.Abs(), aheadOrBehind(skew)),
	}
	if skew.Abs() > maxSkew {
		result.State = Error
	}
	return result
}

// DiscountDelay withdraws the clock warning from a machine's findings if the round trip was so long that the delay of the
// request could explain the skew.
func DiscountDelay(findings []*weirv1.Examined, roundTrip time.Duration) {
	for _, f := range findings {
		if f.Check == "clock" && f.State == Warning && roundTrip > warnSkew {
			f.State = Unknown
			f.Text = fmt.Sprintf("the response took %s, too long to compare the clocks; repeat the check", roundTrip.Round(time.Second))
		}
	}
}

func aheadOrBehind(skew time.Duration) string {
	if skew > 0 {
		return "ahead of"
	}
	return "behind"
}

const otherKeys = "its keys for the blob store differ from the leader's; before you revoke the old keys, " +
	"restart all coordinators with the new ones, and then the agents"

// ErrOtherStore describes a store that has the cluster's identity, but not what the leader has just written.
var ErrOtherStore = errors.New("its blob store lacks what the leader has just written, so one of them uses an outdated copy; " +
	"restart that one with the current --storage")

// IsOtherStore reports whether a finding of Diagnose is ErrOtherStore. Findings have no codes, so this message must not change.
func IsOtherStore(finding *weirv1.Examined) bool { return finding.GetText() == ErrOtherStore.Error() }

// CheckKeyPrefix starts the keys of the temporary objects of diagnostics.
const CheckKeyPrefix = "cluster/checks/"

// checkStore returns within storeTimeout, although a call to a directory cannot be canceled.
func (m Machine) checkStore(ctx context.Context, marker string) *weirv1.Examined {
	if m.Store == nil {
		return &weirv1.Examined{Check: "store", State: Unknown, Text: "no blob store is configured"}
	}
	start, done := time.Now(), make(chan error, 1)
	go func() { // It exits when the store responds or is found to hang.
		ctx, cancel := context.WithTimeout(hang.FailFast(context.WithoutCancel(ctx)), time.Minute)
		defer cancel()
		done <- m.useStore(ctx, marker)
	}()
	var err error
	select {
	case err = <-done:
	case <-time.After(storeTimeout):
		text := fmt.Sprintf("it is slow or unreachable: a write, two reads and a deletion took more than %v", storeTimeout)
		return &weirv1.Examined{Check: "store", State: Warning, Text: text}
	}
	switch {
	case errors.Is(err, ErrOtherStore):
		return &weirv1.Examined{Check: "store", State: Error, Text: err.Error()}
	case err != nil:
		return &weirv1.Examined{Check: "store", State: Error, Text: fmt.Sprintf("not usable from this machine: %v", err)}
	}
	return &weirv1.Examined{Check: "store", State: OK, Text: fmt.Sprintf("written, read and deleted in %s", time.Since(start).Round(time.Millisecond))}
}

// useStore writes, reads and deletes an object, and reads the leader's marker unless that is "".
func (m Machine) useStore(ctx context.Context, marker string) error {
	key := CheckKeyPrefix + rand.Text()
	if _, err := m.Store.Create(ctx, key, []byte("weir")); err != nil {
		return err
	}
	content, err := m.Store.Get(ctx, key, 64)
	if err == nil && string(content) != "weir" {
		err = errors.New("the data read back differs from the data written")
	}
	if err = errors.Join(err, m.Store.Delete(ctx, key)); err != nil || marker == "" {
		return err
	}
	if _, err = m.Store.Get(ctx, marker, 64); errors.Is(err, blob.ErrNotFound) {
		return ErrOtherStore
	}
	return err
}

// checkDisk checks the free space for dir. It returns nil if the file system is already in seen.
func checkDisk(dir string, seen map[uint64]bool) *weirv1.Examined {
	for info, err := os.Stat(dir); (err != nil || !info.IsDir()) && dir != filepath.Dir(dir); info, err = os.Stat(dir) {
		dir = filepath.Dir(dir)
	}
	var s unix.Statfs_t
	var device unix.Stat_t
	if err := errors.Join(unix.Statfs(dir, &s), unix.Stat(dir, &device)); err != nil {
		return &weirv1.Examined{Check: "disk", State: Error, Text: fmt.Sprintf("%s: %v", dir, err)}
	}
	if seen[uint64(device.Dev)] {
		return nil
	}
	seen[uint64(device.Dev)] = true
	free := s.Bavail * uint64(s.Bsize)
	result := &weirv1.Examined{Check: "disk", State: OK, Text: fmt.Sprintf("%.1f GiB free in %s", float64(free)/(1<<30), dir)}
	if free < lowDiskBytes {
		result.State = Warning
		result.Text = result.Text + "; free up disk space"
	}
	return result
}

func checkCertificate(expires, now time.Time) *weirv1.Examined {
	result := &weirv1.Examined{
		Check: "identity", State: OK, Text: "the certificate is valid until " + expires.Format("2006-01-02") + " and is renewed automatically",
	}
	if now.After(expires) {
		result.State, result.Text = Error, "the certificate expired on "+expires.Format("2006-01-02")+"; restart the agent to get a new one"
	}
	return result
}

// ProbeAll probes the addresses concurrently and returns the results in the same order.
func ProbeAll(ctx context.Context, dial func(ctx context.Context, address string) (net.Conn, error), addresses []string) []*weirv1.Knock {
	results := make([]*weirv1.Knock, len(addresses))
	var wg sync.WaitGroup
	for i, address := range addresses {
		wg.Go(func() {
			nonce, err := Probe(ctx, dial, address)
			results[i] = &weirv1.Knock{Number: nonce}
			if err != nil {
				results[i].Problem = err.Error()
			}
		})
	}
	wg.Wait()
	return results
}
