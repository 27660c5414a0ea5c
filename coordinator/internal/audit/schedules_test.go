package audit_test

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/audit"
)

func TestScheduleSearch(t *testing.T) {
	added := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	recordAt := func(hours time.Duration, action, subject, token, problem string) *weirv1.AuditRecord {
		return &weirv1.AuditRecord{Time: timestamppb.New(added.Add(hours * time.Hour)), Action: action, Subject: subject, Token: token, Problem: problem}
	}
	removal := recordAt(2, "RemovePerson", "person lea", "admin", "")
	byToken, bySecret := recordAt(0, "PutSchedule", "schedule nightly", "t1", ""), recordAt(0, "PutSchedule", "schedule nightly", "", "")
	for name, c := range map[string]struct {
		records       []*weirv1.AuditRecord // newest first
		byUser, found bool
	}{
		"added with a token":                {[]*weirv1.AuditRecord{byToken}, true, true},
		"added with the secret":             {[]*weirv1.AuditRecord{removal, bySecret}, false, true},
		"only the removal is recorded":      {[]*weirv1.AuditRecord{removal}, true, true},
		"a later addition was refused":      {[]*weirv1.AuditRecord{recordAt(1, "PutSchedule", "schedule nightly", "t2", "denied"), bySecret}, false, true},
		"records of an earlier schedule":    {[]*weirv1.AuditRecord{recordAt(-1, "PutSchedule", "schedule nightly", "t1", "")}, false, false},
		"records of other users, schedules": {[]*weirv1.AuditRecord{recordAt(2, "RemovePerson", "person leah", "admin", ""), recordAt(0, "PutSchedule", "schedule nightly2", "t1", "")}, false, false},
	} {
		search := audit.NewScheduleSearch([]*weirv1.Schedule{{Name: "nightly", User: "lea", CreatedAt: timestamppb.New(added)}})
		for _, record := range c.records {
			if !search.Visit(record) {
				break
			}
		}
		if byUser, found := search.AddedByUser("nightly"); byUser != c.byUser || found != c.found {
			t.Errorf("%s: by a user: %v, found: %v", name, byUser, found)
		}
	}
}
