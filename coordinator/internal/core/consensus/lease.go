package consensus

import (
	"reflect"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// setLease changes the leader lease of a running Raft. It must not be called concurrently with itself or ReloadConfig.
//
// A leader that stalls for longer than its lease steps down, so under overload a fixed lease ends every term within
// seconds, whatever the other timeouts are. hashicorp/raft 1.7 reads the lease from its configuration at every check,
// but ReloadConfig cannot change it, and a long lease from the start would rule out early elections. This function
// therefore writes the unexported field. If another version lacks that field, the lease stays fixed and
// TestExtendedLeaseOutlastsSilentFollowers fails.
//
// The lease only makes a leader without a quorum step down. A deposed leader can keep it for seconds, so reads must
// not rely on it, nor on VerifyLeader of hashicorp/raft. See Node.VerifyLeader.
func setLease(r *raft.Raft, lease time.Duration) {
	field := reflect.ValueOf(r).Elem().FieldByName("conf")
	if !field.IsValid() || field.Type() != reflect.TypeFor[atomic.Value]() {
		return
	}
	conf := (*atomic.Value)(field.Addr().UnsafePointer())
	if cfg, ok := conf.Load().(raft.Config); ok && cfg.LeaderLeaseTimeout != lease {
		cfg.LeaderLeaseTimeout = lease
		conf.Store(cfg)
	}
}
