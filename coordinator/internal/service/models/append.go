package models

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"hash/crc32"
	"path"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/workflow"
)

// nameLocks serializes the creation of versions for each name, so that no version is added between an append's read of
// the latest version and the append's commit. In-memory locks suffice because only the leader adds datasets, and it has
// applied all entries of earlier terms. Names share a fixed number of locks.
type nameLocks [256]wait.Mutex

func newNameLocks() *nameLocks {
	locks := new(nameLocks)
	for i := range locks {
		locks[i] = make(wait.Mutex, 1)
	}
	return locks
}

func (l *nameLocks) lock(ctx context.Context, name string) (unlock func(), err error) {
	return l[crc32.ChecksumIEEE([]byte(name))%uint32(len(l))].Lock(ctx)
}

// appendFiles combines the files of a dataset's latest version with the files in value, stores the result as a directory,
// and makes it the content of the added version. It returns the files and the partitions that value replaces. The
// caller must hold the lock for the dataset's name.
func (c *call) appendFiles(ctx context.Context, added *weirv1.NamedVersion, value string) (replaced []string, err error) {
	if added.Kind != access.KindData || added.Value != "" {
		return nil, status.Error(codes.InvalidArgument, "append: it needs a version with the kind 'data' and no value; remove one of the two")
	}
	if problem := workflow.CheckBase(added.Name); problem != "" {
		return nil, status.Errorf(codes.InvalidArgument, "%q: %s", added.Name, problem)
	}
	var latest *weirv1.NameUse
	var owner string
	if err := c.Read(ctx, func(m *state.Machine) {
		latest, _ = m.Find(access.KindData, workflow.Name{Base: added.Name, Version: workflow.Latest}) // An append can create the dataset.
		owner = access.TeamName(cmp.Or(m.NameRecord(access.KindData, added.Name).GetTeam(), c.Team()))
	}); err != nil {
		return nil, err
	}
	if !c.Teams().Has(owner) {
		return nil, status.Errorf(codes.PermissionDenied, "dataset %s: it belongs to team %s; add the files under another name", added.Name, owner)
	}
	objects := c.owners.For(c.Term).ObjectsOf(owner)
	var members []cas.Member
	if latest != nil {
		if members, err = membersOf(ctx, objects, latest.Written, latest.Value); err != nil {
			return nil, err
		}
	}
	members, replaced = withoutPartitions(members, value)
	var names []string
	for _, member := range members {
		names = append(names, member.Name)
	}
	slices.Sort(names)
	appended, err := membersOf(ctx, objects, "append", value)
	if err != nil {
		return nil, err
	}
	for _, member := range appended {
		if _, found := slices.BinarySearch(names[:len(members)], member.Name); found {
			replaced = append(replaced, member.Name)
		} else {
			names = append(names, member.Name)
		}
	}
	if skipped := source.Skipped(names); skipped != "" {
		return nil, status.Errorf(codes.InvalidArgument, "dataset %s: %s would not be read after the append; "+
			"all files must be in one directory or in its key=value subdirectories", added.Name, skipped)
	}
	merged, err := objects.PutMembers(ctx, added.Name, append(members, appended...))
	if err != nil {
		return nil, err
	}
	encoded, err := json.Marshal(merged)
	added.Value = string(encoded)
	added.Digest = merged.Digest
	added.Bytes = uint64(merged.Bytes)
	return replaced, err
}

// withoutPartitions removes the files of the partitions that a cas.Appendix replaces, and returns the partitions that had any.
func withoutPartitions(members []cas.Member, value string) (kept []cas.Member, replaced []string) {
	var appendix cas.Appendix
	_ = json.Unmarshal([]byte(value), &appendix) // membersOf reports an invalid value.
	slices.Sort(appendix.Partitions)
	for _, member := range members {
		partition := path.Dir(member.Name)
		if _, isReplaced := slices.BinarySearch(appendix.Partitions, partition); isReplaced {
			replaced = append(replaced, partition+"/")
		} else {
			kept = append(kept, member)
		}
	}
	return kept, slices.Compact(replaced)
}

// membersOf lists the files of a JSON value that is a cas.File. subject names the value in errors.
func membersOf(ctx context.Context, objects cas.Store, subject, value string) ([]cas.Member, error) {
	var file cas.File
	if json.Unmarshal([]byte(value), &file) != nil || file.Name == "" || cas.CheckDigest(file.Digest) != nil {
		return nil, status.Errorf(codes.InvalidArgument, "%s: not a stored file or directory; add all files with 'weir data add'", subject)
	}
	members, err := objects.Members(ctx, file)
	if errors.Is(err, cas.ErrNotPlain) {
		return nil, status.Errorf(codes.InvalidArgument, "%s: %v; add all files with 'weir data add'", subject, err)
	}
	return members, err
}
